//! Keys from a shared secret or from a JWKS (RFC 7517). Each key has one algorithm.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind};
use ring::digest::{Context, SHA256};
use serde_json::Value;

use crate::file;

/// The shortest secret in bytes (RFC 7518, section 3.2).
const MIN_SECRET_BYTES: usize = 32;
const EXACT_BYTES: &str = "or give the exact bytes to --jwt-keys, as an `oct` key in a JWKS file";
const NO_JWKS: &str = "invalid JWKS: expected a JSON object with a list `keys`";

/// A key that checks signatures.
#[derive(Clone, Debug)]
pub(super) struct Key {
    /// The field `kid`.
    pub(super) id: Option<String>,
    pub(super) algorithm: Algorithm,
    pub(super) material: DecodingKey,
    /// Identifies the key across reloads.
    pub(super) hash: [u8; 32],
}

/// Parses shared secrets and key sets.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyParser {
    /// The algorithm for keys of the same family that have no `alg`.
    pub(super) algorithm: Option<Algorithm>,
    /// Whether the source is publicly readable, and therefore must not contain shared secrets.
    pub(super) is_public: bool,
}

impl KeyParser {
    /// Parses a secret file. The secret is its text as UTF-8, without the line breaks at the end.
    pub(super) fn parse_secret_file(self, content: &[u8]) -> Result<Key, String> {
        let text = file::decode(content)
            .map_err(|_| format!("the secret is not text; save the file as UTF-8, {EXACT_BYTES}"))?;
        let secret = text.trim_end_matches(['\r', '\n']);
        let is_json = serde_json::from_str::<Value>(secret).is_ok_and(|json| json.is_object());
        if is_json || secret.trim_start().starts_with("-----BEGIN") {
            return Err(
                "expected a shared secret, but found a key; give public keys to --jwt-keys as a JWKS"
                    .to_owned(),
            );
        }
        // Some identity providers sign with these characters, and others drop them.
        if secret != secret.trim() || secret.contains(['\r', '\u{feff}']) {
            return Err(format!(
                "the secret has white space around it, or a carriage return or byte order mark inside; remove that, {EXACT_BYTES}"
            ));
        }
        self.build_key(None, None, Algorithm::HS256, hmac_key(secret.as_bytes())?)
    }

    /// Parses a JWKS. Skips unusable keys, and also returns the reason for the first skipped one.
    pub(super) fn parse_jwks(self, json: &[u8]) -> Result<(Vec<Key>, Option<String>), String> {
        let json = file::text(json).map_err(|error| format!("{NO_JWKS}: {error}"))?;
        let set: Value = serde_json::from_str(&json).map_err(|error| format!("{NO_JWKS}: {error}"))?;
        let entries = set["keys"].as_array().ok_or(NO_JWKS)?;
        let mut keys = Vec::new();
        let mut first_reason = None;
        for (number, entry) in (1..).zip(entries) {
            match self.jwk(entry) {
                Ok(key) => keys.push(key),
                Err(reason) => drop(first_reason.get_or_insert_with(|| format!("key {number}: {reason}"))),
            }
        }
        Ok((keys, first_reason))
    }

    fn jwk(self, jwk: &Value) -> Result<Key, String> {
        let verifies = jwk["key_ops"].as_array().is_none_or(|uses| uses.iter().any(|name| name == "verify"));
        if !verifies || jwk["use"].as_str().is_some_and(|usage| usage != "sig") {
            return Err("the key is not for signatures".to_owned());
        }
        let (default_alg, material) = match (jwk["kty"].as_str(), jwk["crv"].as_str()) {
            (Some("RSA"), _) => (Algorithm::RS256, rsa_key(jwk)?),
            (Some("EC"), Some("P-256")) => (Algorithm::ES256, ec_key(jwk, 32)?),
            (Some("EC"), Some("P-384")) => (Algorithm::ES384, ec_key(jwk, 48)?),
            (Some("OKP"), Some("Ed25519")) => (Algorithm::EdDSA, ed25519_key(jwk)?),
            (Some("oct"), _) if self.is_public => {
                return Err("a symmetric key (`oct`) is not accepted from a URL; use a file".to_owned());
            }
            (Some("oct"), _) => (Algorithm::HS256, hmac_key(&base64_field(jwk, "k")?)?),
            _ => return Err("unsupported key type; use RSA, P-256, P-384, Ed25519 or oct".to_owned()),
        };
        let declared_alg =
            jwk["alg"].as_str().map(str::parse).transpose().map_err(|_| "`alg` is not supported")?;
        self.build_key(jwk["kid"].as_str(), declared_alg, default_alg, material)
    }

    fn build_key(
        self,
        id: Option<&str>,
        declared_alg: Option<Algorithm>,
        default_alg: Algorithm,
        material: DecodingKey,
    ) -> Result<Key, String> {
        let has_choice = matches!(default_alg.family(), AlgorithmFamily::Hmac | AlgorithmFamily::Rsa);
        let fits = |algorithm: &Algorithm| {
            *algorithm == default_alg || (has_choice && algorithm.family() == default_alg.family())
        };
        let algorithm = declared_alg.or(self.algorithm.filter(fits)).unwrap_or(default_alg);
        if !fits(&algorithm) {
            return Err("`alg` does not match the type of the key".to_owned());
        }
        let mut hash = Context::new(&SHA256);
        hash.update(match material.kind() {
            DecodingKeyKind::SecretOrDer(bytes) => bytes,
            DecodingKeyKind::RsaModulusExponent { n, .. } => n,
        });
        let hash = hash.finish().as_ref().try_into().expect("SHA-256 has 32 bytes");
        Ok(Key { id: id.map(str::to_owned), algorithm, material, hash })
    }
}

fn hmac_key(secret: &[u8]) -> Result<DecodingKey, String> {
    if secret.len() < MIN_SECRET_BYTES {
        return Err(format!(
            "a secret needs at least {MIN_SECRET_BYTES} bytes; make one with `openssl rand -hex 32`"
        ));
    }
    DecodingKey::from_secret(secret).map_err(|error| error.to_string())
}

fn rsa_key(jwk: &Value) -> Result<DecodingKey, String> {
    let modulus = integer_field(jwk, "n")?;
    if !(256..=1024).contains(&modulus.len()) {
        return Err("an RSA key needs 2048 to 8192 bits".to_owned());
    }
    Ok(DecodingKey::from_rsa_raw_components(&modulus, &integer_field(jwk, "e")?))
}

/// Returns the uncompressed point of an EC key (SEC 1, section 2.3.3).
fn ec_key(jwk: &Value, width: usize) -> Result<DecodingKey, String> {
    let mut point = vec![4];
    for name in ["x", "y"] {
        let coordinate = integer_field(jwk, name)?;
        let zeros = width.checked_sub(coordinate.len()).ok_or_else(|| format!("`{name}` is too long"))?;
        point.extend(std::iter::repeat_n(0, zeros).chain(coordinate));
    }
    Ok(DecodingKey::from_ec_der(&point))
}

fn ed25519_key(jwk: &Value) -> Result<DecodingKey, String> {
    let point = base64_field(jwk, "x")?;
    if point.len() == 32 {
        Ok(DecodingKey::from_ed_der(&point))
    } else {
        Err("`x` of an Ed25519 key must have 32 bytes".to_owned())
    }
}

/// Returns a number without leading zeros. Some libraries add one, and others drop those that RFC 7518 requires.
fn integer_field(jwk: &Value, name: &str) -> Result<Vec<u8>, String> {
    Ok(base64_field(jwk, name)?.into_iter().skip_while(|byte| *byte == 0).collect())
}

fn base64_field(jwk: &Value, name: &str) -> Result<Vec<u8>, String> {
    let bytes =
        jwk[name].as_str().and_then(|text| BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok());
    bytes.ok_or_else(|| format!("`{name}` must be a string in base64url"))
}
