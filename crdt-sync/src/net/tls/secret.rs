//! Identities from a secret that all nodes of a cluster share.

use sha2::{Digest, Sha256};

use super::certs::{Ca, CertError, Identity, ed25519_key};
use crate::net::env;

impl Identity {
    /// Returns an identity for the node `name`, without any file. It links to all nodes with the same cluster name and secret.
    ///
    /// The key of a certificate authority is derived from the secret, and each node uses it to sign its own
    /// certificate. Links therefore use mutual TLS as usual. Anyone with the secret can assume any name, and can be
    /// excluded only by [rotating](Identity::also_trust_secret) the secret on all other nodes. If that matters, issue
    /// [certificates](Ca) instead.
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
        // The authority has an Ed25519 key, so a stronger node key would only slow down each handshake.
        let key = ed25519_key(env::random())?;
        // Expiry would protect nothing, because the secret can sign a new certificate. The dates ignore the clock,
        // because an embedded device may start before its clock is set.
        authority(cluster, secret)?.certify(&key, name, std::time::UNIX_EPOCH, std::time::Duration::MAX)
    }

    /// Returns this identity, which then also accepts peers that use `secret`. Its own certificate does not change.
    ///
    /// To rotate the secret without downtime, give all nodes each of these identities in turn, through
    /// [`Node::reload`](crate::Node::reload) or a rolling deployment. Finish a step on all nodes before you begin the next.
    /// **A thief of the old secret keeps access until the last step.**
    ///
    /// ```
    /// use crdt_sync::Identity;
    ///
    /// let (old, new) = (Identity::new_secret(), Identity::new_secret());
    /// let first = Identity::from_secret("shop", "tokyo", &old)?.also_trust_secret(&new)?;
    /// let second = Identity::from_secret("shop", "tokyo", &new)?.also_trust_secret(&old)?;
    /// let third = Identity::from_secret("shop", "tokyo", &new)?;
    /// assert!(third.also_trust_secret("hunter2").is_err());
    /// # Ok::<(), crdt_sync::certs::CertError>(())
    /// ```
    ///
    /// # Errors
    /// If the secret is not 64 hexadecimal digits.
    #[doc(alias("rotate", "rotation"))]
    pub fn also_trust_secret(mut self, secret: &str) -> Result<Self, CertError> {
        self.trust(authority(self.cluster(), secret)?);
        Ok(self)
    }

    /// Returns a random secret for [`from_secret`](Identity::from_secret), as `openssl rand -hex 32` does.
    #[must_use]
    pub fn new_secret() -> String {
        env::random::<32>().iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// Derives the authority of a cluster. Its key must never change, because nodes of all releases derive it too.
fn authority(cluster: &str, secret: &str) -> Result<Ca, CertError> {
    let digits = secret.trim_start_matches('\u{feff}').trim().to_ascii_lowercase();
    if digits.len() != 64 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err(CertError::Secret);
    }
    let seed = Sha256::new_with_prefix("crdt-sync authority 1")
        .chain_update(digits)
        .chain_update(cluster)
        .finalize();
    Ca::with_key(cluster, ed25519_key(seed.into())?)
}
