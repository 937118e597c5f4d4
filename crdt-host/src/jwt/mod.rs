//! Verifies signed tokens (JWT, RFC 7519) from an application's identity provider. `docs/access/sign-in.md` is the
//! guide.

mod key;
mod keyring;
mod provider;
mod source;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, AlgorithmFamily, Header, Validation};
use serde_json::Value;
use tokio::time::timeout;

use crate::access::{Credential, Rights, User};
use key::Key;
use keyring::Keyring;
use source::Source;

/// The maximum token size. A token must fit into the first message of a browser client.
const MAX_TOKEN_BYTES: usize = 15 << 10;
/// The longest name of a user in bytes, as in OpenID Connect.
const MAX_NAME_BYTES: usize = 255;
/// How often a wait for a token's expiry rechecks the wall clock, which can jump.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The default claim for permissions. Identity providers put no values of their own into it, so it is parsed strictly.
const DEFAULT_RIGHTS_CLAIM: &str = "rights";

const EXPIRED: &str = "the token has expired";
const INVALID_SIGNATURE: &str = "the token has an invalid signature";

/// The settings for signed tokens. Each field has the meaning of the option `--jwt-…` with its name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JwtOptions {
    /// The file with the shared secret.
    pub secret_file: Option<PathBuf>,
    /// The path or URL of a JWKS.
    pub keys: Option<String>,
    /// The certificate authorities for an HTTPS URL. Defaults to the system store.
    pub ca: PathBuf,
    /// The algorithm of the secret, or of RSA keys that name none. Default HS256 and RS256.
    pub algorithm: Option<String>,
    /// An accepted value of `iss`, in addition to `issuers`.
    pub issuer: Option<String>,
    /// The accepted values of `iss`. All issuers share the keys and the names of users.
    pub issuers: Vec<String>,
    /// The claim `aud` must contain one of these. In a token without it, `client_id` or else `azp` takes its place.
    pub audiences: Vec<String>,
    /// The permissions of all users. The permissions in a token add to them.
    pub rights: Vec<String>,
    /// The claim with the name of the user. With a leading `/`, it is a JSON Pointer. Default `sub`.
    pub user_claim: String,
    /// The claim with permissions, in the same syntax as `user_claim`. Default `rights`.
    pub rights_claim: String,
    /// The tolerated clock skew between the identity provider and the host. Default 5 s.
    pub leeway: Duration,
}

impl Default for JwtOptions {
    fn default() -> Self {
        Self {
            secret_file: None,
            keys: None,
            ca: crate::client::SYSTEM_STORE.into(),
            algorithm: None,
            issuer: None,
            issuers: Vec::new(),
            audiences: Vec::new(),
            rights: Vec::new(),
            user_claim: "sub".to_owned(),
            rights_claim: DEFAULT_RIGHTS_CLAIM.to_owned(),
            leeway: Duration::from_secs(5),
        }
    }
}

/// Verifies signed tokens, and maps them to users.
#[derive(Debug)]
pub struct Verifier {
    keyring: Arc<Keyring>,
    /// The checks of the claims. Each key adds its algorithm.
    validation: Validation,
    rights: Rights,
    options: JwtOptions,
}

/// The reason why a token is rejected. The message never quotes a token with an invalid signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    Invalid(String),
    Expired,
    /// The host may lack the key of the token.
    UnknownKey(&'static str),
    /// The host lacks the token's key, and cannot fetch the JWKS.
    NoKeys,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Invalid(text) => text,
            Self::Expired => EXPIRED,
            Self::UnknownKey(text) => text,
            Self::NoKeys => "this host cannot read the keys of --jwt-keys at present; try again later",
        })
    }
}

impl Verifier {
    /// Checks the options, and reads the files that they name.
    ///
    /// # Errors
    /// If an option is missing or invalid, or a file has no usable key. The text names the option, and never a secret.
    pub fn load(options: &JwtOptions) -> Result<Self, String> {
        if options.secret_file.is_none() && options.keys.is_none() {
            return Err("signed tokens need --jwt-secret-file FILE or --jwt-keys FILE|URL".to_owned());
        }
        let issuers: Vec<_> =
            options.issuer.iter().chain(&options.issuers).filter(|name| !name.is_empty()).collect();
        if issuers.is_empty() {
            return Err("signed tokens need --jwt-issuer, the value of their claim `iss`".to_owned());
        }
        if options.audiences.is_empty() || options.audiences.iter().any(String::is_empty) {
            return Err("signed tokens need --jwt-audience, a value of their claim `aud`".to_owned());
        }
        let mut validation = Validation::default();
        validation.set_required_spec_claims(&["exp", "iss"]);
        validation.set_issuer(&issuers);
        validation.set_audience(&options.audiences);
        validation.validate_nbf = true;
        validation.leeway = options.leeway.as_secs_f64().ceil() as u64;
        let source = options.keys.as_deref().map(|keys| Source::parse(keys, &options.ca)).transpose()?;
        let keyring = Keyring::load(options.secret_file.clone(), source, options.algorithm()?)?;
        provider::install();
        let claim = &options.rights_claim;
        if ["role", "group", "scope", "scp", "permission"].iter().any(|word| claim.contains(word)) {
            tracing::warn!(
                claim,
                hint = "the host reads the identity provider's roles in this claim as its own permissions; \
                    use a dedicated --jwt-rights-claim",
                "a role of the login with the name admin, operator or unlimited can grant the host permission of that name"
            );
        }
        Ok(Self {
            keyring: Arc::new(keyring),
            validation,
            rights: options.rights()?,
            options: options.clone(),
        })
    }

    /// Fetches the JWKS now, and returns the number of usable keys, including the secret.
    ///
    /// # Errors
    /// If the JWKS cannot be fetched or is invalid, the old keys are kept. If it has only unusable keys, they are
    /// revoked.
    pub async fn refresh(&self) -> Result<usize, String> {
        self.keyring.refresh().await?;
        Ok(self.keyring.keys.borrow().count())
    }

    /// Reloads the secret, and triggers a fetch of the JWKS.
    pub(crate) fn reload(&self) -> Result<(), String> {
        self.keyring.reload()
    }

    /// Refreshes the keys periodically. Never returns.
    pub(crate) async fn maintain(&self) {
        self.keyring.maintain().await;
    }

    /// Returns the error of the last JWKS fetch, or an error if there is no key.
    pub(crate) fn error(&self) -> Option<String> {
        self.keyring.keys.borrow().error()
    }

    /// Verifies a token, and returns its user. An unknown key can trigger a fetch of the JWKS.
    pub(crate) async fn authenticate(&self, token: &str) -> Result<User, Rejection> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(invalid(format!("the token has more than {MAX_TOKEN_BYTES} bytes")));
        }
        let header = jsonwebtoken::decode_header(token)
            .map_err(|_| invalid("the token is malformed, or its algorithm is not supported"))?;
        let mut verified = self.verify(token, &header);
        if matches!(verified, Err(Rejection::UnknownKey(_))) {
            self.keyring.refresh_for_unknown_key().await;
            verified = self.verify(token, &header);
        }
        match verified {
            Ok((claims, key)) => self.read_claims(&claims, key),
            Err(Rejection::UnknownKey(_)) if self.keyring.is_stale() => Err(Rejection::NoKeys),
            Err(rejection) => Err(rejection),
        }
    }

    /// Waits until a token expires or its key is revoked. Returns the reason.
    pub(crate) async fn until_invalid(&self, key: [u8; 32], expires_at: Duration) -> &'static str {
        let mut keys = self.keyring.keys.subscribe();
        while let Some(remaining) = expires_at.checked_sub(now()) {
            if !keys.borrow_and_update().iter().any(|current| current.hash == key) {
                return "the signing key of the token was withdrawn; get a new token";
            }
            // Both results lead to the next check.
            let _ = timeout(remaining.min(CLOCK_CHECK_INTERVAL), keys.changed()).await;
        }
        EXPIRED
    }

    /// Returns the claims of a valid token, and the hash of its key.
    fn verify(&self, token: &str, header: &Header) -> Result<(Value, [u8; 32]), Rejection> {
        let keys = self.keyring.keys.borrow();
        let matches_kid = |key: &&Key| key.id.is_some() && key.id == header.kid;
        let named = keys.iter().find(matches_kid);
        let is_candidate = |key: &&Key| match named {
            Some(_) => matches_kid(key),
            None => key.id.is_none() || header.kid.is_none(),
        };
        let mut reason = match header.kid {
            Some(_) => "the token has an unknown key (`kid`)",
            None => "this host has no key for the algorithm of the token",
        };
        for key in keys.iter().filter(is_candidate).filter(|key| key.algorithm == header.alg) {
            let mut validation = self.validation.clone();
            validation.algorithms = vec![key.algorithm];
            match jsonwebtoken::decode(token, &key.material, &validation) {
                Ok(data) => return Ok((data.claims, key.hash)),
                Err(error) if *error.kind() == ErrorKind::InvalidSignature => reason = INVALID_SIGNATURE,
                Err(error) => return Err(to_rejection(error.kind())),
            }
        }
        Err(match named {
            Some(_) if reason == INVALID_SIGNATURE => invalid(INVALID_SIGNATURE),
            Some(key) => {
                invalid(format!("the token has the wrong algorithm; its key is for {:?}", key.algorithm))
            }
            None => Rejection::UnknownKey(reason),
        })
    }

    fn read_claims(&self, claims: &Value, key: [u8; 32]) -> Result<User, Rejection> {
        let JwtOptions { user_claim, leeway, .. } = &self.options;
        self.check_client(claims)?;
        let expires = claims["exp"].as_f64().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        let expires = expires.ok_or_else(|| invalid("the claim `exp` is not valid"))?;
        // A link closes at `exp`. If the client then reconnects with the same token, the new link lasts until the
        // leeway ends.
        let ends = [expires, expires.saturating_add(*leeway)].into_iter().find(|end| now() < *end);
        let ends = ends.ok_or(Rejection::Expired)?;
        let name = match claim(claims, user_claim) {
            Value::String(name) => name.clone(),
            Value::Number(number) if !number.is_f64() => number.to_string(),
            _ => {
                return Err(invalid(format!(
                    "the token needs a string or an integer in the claim `{user_claim}`"
                )));
            }
        };
        if name.is_empty() || name.len() > MAX_NAME_BYTES || name.contains(char::is_control) {
            let text = format!(
                "the claim `{user_claim}` needs 1 to {MAX_NAME_BYTES} bytes without control characters"
            );
            return Err(invalid(text));
        }
        Ok(User::new(&name, Credential::Signed { key, ends }, self.read_rights(claims)?))
    }

    /// Checks `client_id` or `azp` of a token without `aud`. If `aud` is present, it has already been validated, and
    /// those claims only identify the sender.
    fn check_client(&self, claims: &Value) -> Result<(), Rejection> {
        match ["aud", "client_id", "azp"].into_iter().find(|name| !claims[name].is_null()) {
            Some("aud") => Ok(()),
            Some(name) if self.options.audiences.iter().any(|audience| claims[name] == *audience) => Ok(()),
            Some(name) => Err(invalid(format!(
                "the token has the wrong audience; without `aud`, `{name}` must equal --jwt-audience"
            ))),
            None => Err(invalid("the token needs a claim `aud`, `client_id` or `azp`")),
        }
    }

    fn read_rights(&self, claims: &Value) -> Result<Rights, Rejection> {
        let rights_claim = &self.options.rights_claim;
        let words = match claim(claims, rights_claim) {
            Value::Null => Some(Vec::new()),
            Value::String(words) => Some(words.split_whitespace().collect()),
            Value::Array(words) => words.iter().map(Value::as_str).collect(),
            _ => None,
        };
        let words =
            words.ok_or_else(|| invalid(format!("the claim `{rights_claim}` must be a list of strings")))?;
        let mut rights = self.rights.clone();
        let added = if rights_claim == DEFAULT_RIGHTS_CLAIM {
            words.iter().try_for_each(|word| rights.add(word).map_err(|error| (*word, error)))
        } else {
            rights.add_from_claim(&words)
        };
        added.map_err(|(word, error)| {
            invalid(format!("the claim `{rights_claim}` has the invalid permission {word:?}: {error}"))
        })?;
        Ok(rights)
    }
}

impl JwtOptions {
    fn algorithm(&self) -> Result<Option<Algorithm>, String> {
        let Some(name) = &self.algorithm else { return Ok(None) };
        let algorithm = name.parse::<Algorithm>().ok().filter(|algorithm| match algorithm.family() {
            AlgorithmFamily::Hmac => true,
            _ => self.keys.is_some(),
        });
        let text = "--jwt-algorithm takes HS256, HS384 or HS512; with --jwt-keys, also a name such as RS512 or PS256";
        algorithm.map(Some).ok_or_else(|| text.to_owned())
    }

    fn rights(&self) -> Result<Rights, String> {
        let mut rights = Rights::default();
        for word in self.rights.iter().flat_map(|words| words.split_whitespace()) {
            rights.add(word).map_err(|error| format!("--jwt-rights {word:?}: {error}"))?;
        }
        rights.check_patterns("--jwt-rights");
        if rights.is_privileged() {
            return Err(
                "--jwt-rights applies to all users, so it cannot give `operator`, `admin` or `unlimited`"
                    .into(),
            );
        }
        if rights.has_contradiction() {
            return Err("--jwt-rights has two different permissions for one pattern; \
                 keep one (`write` includes `read`)"
                .to_owned());
        }
        Ok(rights)
    }
}

fn claim<'a>(claims: &'a Value, name: &str) -> &'a Value {
    if name.starts_with('/') { claims.pointer(name).unwrap_or(&Value::Null) } else { &claims[name] }
}

fn to_rejection(error: &ErrorKind) -> Rejection {
    match error {
        ErrorKind::ExpiredSignature => Rejection::Expired,
        ErrorKind::ImmatureSignature => invalid("the token is not valid yet (`nbf`); compare the clocks"),
        ErrorKind::InvalidIssuer => invalid("the token has the wrong issuer; `iss` must equal --jwt-issuer"),
        ErrorKind::InvalidAudience => {
            invalid("the token has the wrong audience; `aud` must contain --jwt-audience")
        }
        ErrorKind::MissingRequiredClaim(name) => invalid(format!("the token needs a valid claim `{name}`")),
        ErrorKind::InvalidClaimFormat(name) => invalid(format!("the claim `{name}` is not valid")),
        _ => invalid("the token is malformed"),
    }
}

fn invalid(text: impl Into<String>) -> Rejection {
    Rejection::Invalid(text.into())
}

/// Returns the time since the Unix epoch.
fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}
