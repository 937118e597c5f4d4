//! Certificates: the authority of a cluster, and the identities of its nodes.

use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ED25519, SanType,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::validity::{Validity, clamp_cert_time};
use crate::net::env;

/// The validity period of a generated certificate authority.
const CA_LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// The validity period of a generated node certificate. It can be renewed under the same name.
const NODE_LIFETIME: Duration = Duration::from_secs(365 * 24 * 3600);
/// Certificates are backdated by this much, to tolerate clock skew on new machines.
const SKEW: Duration = Duration::from_secs(3600);

/// A certificate authority for one cluster.
///
/// It is meant for demos, tests, and clusters without their own authority. Any other authority works too, if
/// its certificates are valid for TLS clients and servers and have the URI `crdt://CLUSTER/NAME` as subject
/// alternative name.
///
/// ```
/// use crdt_sync::certs::Ca;
///
/// let ca = Ca::generate("shop")?;
/// let tokyo = ca.issue("tokyo")?;
/// assert_eq!((tokyo.cluster(), tokyo.name()), ("shop", "tokyo"));
/// # Ok::<(), crdt_sync::certs::CertError>(())
/// ```
pub struct Ca {
    cluster: String,
    cert: CertificateDer<'static>,
    cert_pem: String,
    issuer: Issuer<'static, KeyPair>,
}

/// The identity of a node: its name, certificate and key, and the authorities that it trusts.
pub struct Identity {
    cluster: String,
    name: String,
    chain: Vec<CertificateDer<'static>>,
    key: PrivatePkcs8KeyDer<'static>,
    authorities: Vec<CertificateDer<'static>>,
    cert_pem: String,
    key_pem: String,
}

/// An error from creating, loading or saving a certificate or identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CertError {
    /// A cluster or node name is empty, longer than 128 bytes, or has characters other than letters, digits,
    /// `-`, `_` and `.`.
    #[error("invalid name {name:?}: use 1 to 128 letters, digits, '-', '_' and '.'")]
    Name {
        /// The invalid name.
        name: String,
    },
    /// The text is not PEM of the expected kind.
    #[error("the text is not {expected} in PEM format")]
    Pem {
        /// The expected kind.
        expected: &'static str,
    },
    /// The certificate has no URI `crdt://CLUSTER/NAME` as subject alternative name.
    #[error("the certificate has no URI crdt://CLUSTER/NAME; issue one that names the node")]
    NoName,
    /// The secret of a cluster does not consist of 64 hexadecimal digits.
    #[error(
        "a secret must have 64 random hexadecimal digits; make one with `openssl rand -hex 32` or Identity::new_secret"
    )]
    Secret,
    /// Generating or signing failed.
    #[error("cannot create the certificate: {reason}")]
    Signing {
        /// The message of the library.
        reason: String,
    },
    /// A file cannot be read or written, or belongs to another node.
    #[error("{reason}")]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The failed operation and its cause.
        reason: String,
    },
}

impl Ca {
    /// Creates an authority with its own key, valid for ten years.
    ///
    /// # Errors
    /// If the name does not fit into a URI.
    #[doc(alias("self-signed", "mTLS"))]
    pub fn generate(cluster: &str) -> Result<Self, CertError> {
        Self::with_key(cluster, generate_key()?)
    }

    /// Makes a certificate for the key of an authority. All certificates for one key and cluster accept the same nodes.
    pub(super) fn with_key(cluster: &str, key: KeyPair) -> Result<Self, CertError> {
        check_name(cluster)?;
        let mut params = params(&format!("{cluster} authority"), env::wall(), CA_LIFETIME);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
        params.subject_alt_names = vec![uri(&format!("crdt://{cluster}"))?];
        let cert = params.self_signed(&key).map_err(|error| signing_error(&error))?;
        let cert_pem = cert.pem();
        let cert = cert.der().clone();
        Ok(Self { cluster: cluster.to_owned(), cert, cert_pem, issuer: Issuer::new(params, key) })
    }

    /// Restores an authority from its certificate and key, as written by [`cert_pem`](Ca::cert_pem) and
    /// [`key_pem`](Ca::key_pem).
    ///
    /// # Errors
    /// If the texts are not a certificate and its key.
    pub fn from_pem(cluster: &str, cert_pem: &str, key_pem: &str) -> Result<Self, CertError> {
        check_name(cluster)?;
        let key = KeyPair::from_pem(key_pem).map_err(|_| CertError::Pem { expected: "a private key" })?;
        let cert = read_cert(cert_pem)?;
        let issuer = Issuer::from_ca_cert_der(&cert, key);
        let issuer = issuer.map_err(|_| CertError::Pem { expected: "an authority's certificate" })?;
        Ok(Self { cluster: cluster.to_owned(), cert, cert_pem: cert_pem.to_owned(), issuer })
    }

    /// Returns the authority's certificate. It is public.
    #[must_use]
    pub fn cert_pem(&self) -> &str {
        &self.cert_pem
    }

    /// Returns the authority's key. Keep it secret: its owner can join the cluster under any name.
    #[must_use]
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Creates an identity for the node `name`, with a new key, valid for a year.
    ///
    /// # Errors
    /// If the name does not fit into a URI.
    pub fn issue(&self, name: &str) -> Result<Identity, CertError> {
        self.issue_for(name, env::wall(), NODE_LIFETIME)
    }

    /// Creates an identity like [`issue`](Ca::issue), valid from `from` for `life`. The year of a certificate
    /// is at most 9999, so a longer validity ends with that year.
    ///
    /// # Errors
    /// If the name does not fit into a URI.
    pub fn issue_for(&self, name: &str, from: SystemTime, life: Duration) -> Result<Identity, CertError> {
        self.certify(&generate_key()?, name, from, life)
    }

    /// Returns the identity of a node with this key.
    pub(super) fn certify(
        &self,
        key: &KeyPair,
        name: &str,
        from: SystemTime,
        life: Duration,
    ) -> Result<Identity, CertError> {
        check_name(name)?;
        let mut params = params(name, from, life);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.subject_alt_names = vec![uri(&format!("crdt://{}/{name}", self.cluster))?];
        params.use_authority_key_identifier_extension = true;
        let cert = params.signed_by(key, &self.issuer).map_err(|error| signing_error(&error))?;
        Ok(Identity {
            cluster: self.cluster.clone(),
            name: name.to_owned(),
            chain: vec![cert.der().clone()],
            key: PrivatePkcs8KeyDer::from(key.serialize_der()),
            authorities: vec![self.cert.clone()],
            cert_pem: cert.pem(),
            key_pem: key.serialize_pem(),
        })
    }
}

impl Identity {
    /// Returns the identity with this certificate and key. The cluster and the node name come from the
    /// certificate. `ca_pem` contains the trusted authority, or several, one after another.
    ///
    /// ```
    /// use crdt_sync::{Identity, certs::Ca};
    /// use std::fs;
    ///
    /// # let dir = std::env::temp_dir().join(format!("crdt-sync-pem-{}", std::process::id()));
    /// # fs::create_dir_all(&dir)?;
    /// // Once, where the authority's key is kept: three texts for each node, to be carried to it.
    /// let ca = Ca::generate("shop")?;
    /// let tokyo = ca.issue("tokyo")?;
    /// fs::write(dir.join("ca.pem"), ca.cert_pem())?;
    /// fs::write(dir.join("node.pem"), tokyo.cert_pem())?;
    /// fs::write(dir.join("node.key"), tokyo.key_pem())?; // a secret
    ///
    /// // At each start of the node.
    /// let read = |file| fs::read_to_string(dir.join(file));
    /// let tokyo = Identity::from_pem(&read("ca.pem")?, &read("node.pem")?, &read("node.key")?)?;
    /// assert_eq!(tokyo.name(), "tokyo");
    /// # fs::remove_dir_all(dir)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If the texts are not certificates and a key, or the certificate names no node.
    pub fn from_pem(ca_pem: &str, cert_pem: &str, key_pem: &str) -> Result<Self, CertError> {
        let authorities = read_certs(ca_pem)?;
        let chain = read_certs(cert_pem)?;
        let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes());
        let Ok(PrivateKeyDer::Pkcs8(key)) = key else {
            return Err(CertError::Pem { expected: "a private key in PKCS #8" });
        };
        let (cluster, name) = node_of(&chain[0]).ok_or(CertError::NoName)?;
        let cert_pem = cert_pem.to_owned();
        let key_pem = key_pem.to_owned();
        Ok(Self { cluster, name, chain, key, authorities, cert_pem, key_pem })
    }

    /// Returns the cluster that the node belongs to.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Returns the name of the node. It stays when the key changes.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the node's certificate.
    #[must_use]
    pub fn cert_pem(&self) -> &str {
        &self.cert_pem
    }

    /// Returns the node's key. Keep it secret.
    #[must_use]
    pub fn key_pem(&self) -> &str {
        &self.key_pem
    }

    /// Returns the earliest expiry time in the node's certificate chain. Peers reject the node from then on, so install
    /// a new certificate beforehand with [`Node::reload`](crate::Node::reload). Returns `None` if a certificate's dates
    /// cannot be parsed.
    ///
    /// ```
    /// use crdt_sync::certs::Ca;
    /// use std::time::{Duration, SystemTime};
    ///
    /// let now = SystemTime::now();
    /// let (week, second) = (Duration::from_secs(7 * 24 * 3600), Duration::from_secs(1));
    /// let tokyo = Ca::generate("shop")?.issue_for("tokyo", now, week)?;
    /// let ends = tokyo.ends().expect("it was just made");
    /// assert!(ends > now + week - second && ends <= now + week);
    /// # Ok::<(), crdt_sync::certs::CertError>(())
    /// ```
    #[doc(alias("not_after", "expiry"))]
    #[must_use]
    pub fn ends(&self) -> Option<SystemTime> {
        self.validity().map(|validity| validity.until)
    }

    pub(super) fn trust(&mut self, authority: Ca) {
        self.authorities.push(authority.cert);
    }

    /// Returns whether the certificate has expired or is not yet valid, but would otherwise be accepted.
    pub(in crate::net) fn is_outside_validity(&self) -> bool {
        let Some(validity) = self.validity() else { return false };
        !validity.contains(env::wall()) && validity.allows(&self.chain, &self.authorities)
    }

    pub(in crate::net) fn validity(&self) -> Option<Validity> {
        Validity::of(&self.chain)
    }

    pub(in crate::net) fn chain(&self) -> Vec<CertificateDer<'static>> {
        self.chain.clone()
    }

    pub(in crate::net) fn key(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(self.key.clone_key())
    }

    pub(in crate::net) fn authorities(&self) -> &[CertificateDer<'static>] {
        &self.authorities
    }
}

/// The key is not shown.
impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity(crdt://{}/{})", self.cluster, self.name)
    }
}

/// The key is not shown.
impl fmt::Debug for Ca {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ca(crdt://{})", self.cluster)
    }
}

/// Returns the cluster and the node of a certificate, if it names exactly one node.
pub(in crate::net) fn node_of(cert: &CertificateDer<'_>) -> Option<(String, String)> {
    let cert = webpki::EndEntityCert::try_from(cert).ok()?;
    let mut names = cert.valid_uri_names().filter_map(|uri| uri.strip_prefix("crdt://"));
    let (cluster, name) = names.next()?.split_once('/')?;
    let is_unique = names.next().is_none();
    let valid = is_unique && check_name(cluster).is_ok() && check_name(name).is_ok();
    valid.then(|| (cluster.to_owned(), name.to_owned()))
}

pub(in crate::net) fn check_name(name: &str) -> Result<(), CertError> {
    let valid_len = (1..=128).contains(&name.len());
    let valid_chars = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if valid_len && valid_chars { Ok(()) } else { Err(CertError::Name { name: name.to_owned() }) }
}

fn read_cert(text: &str) -> Result<CertificateDer<'static>, CertError> {
    CertificateDer::from_pem_slice(text.as_bytes()).map_err(|_| CertError::Pem { expected: "a certificate" })
}

fn read_certs(text: &str) -> Result<Vec<CertificateDer<'static>>, CertError> {
    let certs: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    certs.ok().filter(|certs| !certs.is_empty()).ok_or(CertError::Pem { expected: "a certificate" })
}

fn params(common_name: &str, from: SystemTime, life: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = clamp_cert_time(Some(from.checked_sub(SKEW).unwrap_or(from))).into();
    params.not_after = clamp_cert_time(from.checked_add(life)).into();
    params
}

fn uri(uri: &str) -> Result<SanType, CertError> {
    let uri = Ia5String::try_from(uri).map_err(|error| signing_error(&error))?;
    Ok(SanType::URI(uri))
}

pub(super) fn signing_error(error: &impl ToString) -> CertError {
    CertError::Signing { reason: error.to_string() }
}

/// Follows the default algorithm of rcgen, so that its maintainers can retire a curve.
fn generate_key() -> Result<KeyPair, CertError> {
    #[cfg(feature = "sim")]
    if crate::net::simulation::Simulation::current().is_some() {
        // The length of an ECDSA signature is random, so a history would not replay.
        return ed25519_key(env::random());
    }
    KeyPair::generate().map_err(|error| signing_error(&error))
}

pub(super) fn ed25519_key(seed: [u8; 32]) -> Result<KeyPair, CertError> {
    /// An Ed25519 key in PKCS #8 consists of these bytes and its seed (RFC 8410, section 7).
    const PKCS8_PREFIX: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
    let der = PrivatePkcs8KeyDer::from([&PKCS8_PREFIX[..], &seed[..]].concat());
    KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ED25519).map_err(|error| signing_error(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_keys_use_the_default_algorithm_of_rcgen() {
        let default = KeyPair::generate().unwrap().algorithm();
        let ca = Ca::generate("test").unwrap();
        let node_key = KeyPair::from_pem(&ca.issue("a").unwrap().key_pem).unwrap();
        assert_eq!(ca.issuer.key().algorithm(), default);
        assert_eq!(node_key.algorithm(), default);
    }

    #[test]
    fn a_secret_gives_each_identity_a_new_ed25519_key() {
        let secret = Identity::new_secret();
        let [first, second] = [(); 2].map(|()| Identity::from_secret("test", "a", &secret).unwrap().key_pem);
        assert_eq!(KeyPair::from_pem(&first).unwrap().algorithm(), &PKCS_ED25519);
        assert_ne!(first, second);
    }
}
