//! Identities from a secret that all nodes of a cluster share.

use rcgen::{KeyPair, PKCS_ED25519};
use rustls::pki_types::PrivatePkcs8KeyDer;
use sha2::{Digest, Sha256};

use super::certs::{Ca, CertError, Identity, signing_error};
use crate::net::env;

/// An Ed25519 key in PKCS #8 consists of these bytes and its seed (RFC 8410, section 7).
const PKCS8_PREFIX: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

impl Identity {
    /// Returns an identity for the node `name`, without any file. It links to all nodes with the same cluster name and secret.
    ///
    /// The key of a certificate authority is derived from the secret, and each node uses it to sign its own
    /// certificate. Links therefore use mutual TLS as usual. Anyone with the secret can assume any name, and can be
    /// excluded only by changing the secret on all other nodes. If that matters, issue [certificates](Ca) instead.
    ///
    /// ```
    /// use crdt_sync::Identity;
    ///
    /// let secret = Identity::new_secret(); // once; then keep it like a password, and give it to each node
    /// let tokyo = Identity::from_secret("shop", "tokyo", &secret)?;
    /// assert_eq!((tokyo.cluster(), tokyo.name()), ("shop", "tokyo"));
    /// assert!(Identity::from_secret("shop", "tokyo", "hunter2").is_err());
    /// # Ok::<(), crdt_sync::certs::CertError>(())
    /// ```
    ///
    /// # Errors
    /// If a name does not fit into a URI, or the secret is not 64 hexadecimal digits. Passwords are rejected, because
    /// anyone who obtains a certificate could brute-force them offline. Whitespace around the digits is allowed.
    #[doc(alias("password", "psk", "pre-shared key"))]
    pub fn from_secret(cluster: &str, name: &str, secret: &str) -> Result<Self, CertError> {
        let digits = secret.trim_start_matches('\u{feff}').trim().to_ascii_lowercase();
        if digits.len() != 64 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(CertError::Secret);
        }
        let seed = Sha256::new_with_prefix("crdt-sync authority 1")
            .chain_update(digits)
            .chain_update(cluster)
            .finalize();
        let der = PrivatePkcs8KeyDer::from([&PKCS8_PREFIX[..], &seed[..]].concat());
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ED25519)
            .map_err(|error| signing_error(&error))?;
        // Expiry would protect nothing, because the secret can sign a new certificate. The dates ignore the clock,
        // because an embedded device may start before its clock is set.
        Ca::with_key(cluster, key)?.issue_for(name, std::time::UNIX_EPOCH, std::time::Duration::MAX)
    }

    /// Returns a random secret for [`from_secret`](Identity::from_secret), as `openssl rand -hex 32` does.
    #[must_use]
    pub fn new_secret() -> String {
        env::random::<32>().iter().map(|byte| format!("{byte:02x}")).collect()
    }
}
