//! Resets the connections of an earlier incarnation at the same address.
//!
//! A killed process does not close its connections, so its peers would notice only at the idle timeout. A new process
//! with the same key and address responds to their next packet with a stateless reset (RFC 9000, section 10.3). A peer
//! accepts the reset only with the correct token, so tokens are derived from the node's private key, which survives
//! restarts.

use std::hash::Hasher;
use std::sync::Arc;

use quinn::crypto::{CryptoError, HmacKey};
use quinn::{ConnectionId, ConnectionIdGenerator, EndpointConfig};
use siphasher::sip128::{Hasher128, SipHasher24};

use crate::net::env;

/// Derives reset tokens from connection ids. A peer sees only the tokens of random ids.
struct Signer([u8; 16]);

impl Signer {
    fn signature(&self, data: &[u8]) -> [u8; 16] {
        let mut hasher = SipHasher24::new_with_key(&self.0);
        hasher.write(data);
        hasher.finish128().as_bytes()
    }
}

impl HmacKey for Signer {
    fn sign(&self, data: &[u8], out: &mut [u8]) {
        out.copy_from_slice(&self.signature(data));
    }

    fn signature_len(&self) -> usize {
        16
    }

    fn verify(&self, data: &[u8], signature: &[u8]) -> Result<(), CryptoError> {
        if self.signature(data) == signature { Ok(()) } else { Err(CryptoError) }
    }
}

/// Generates random connection ids. The default generator would reject an earlier process's ids, so no reset would be
/// sent.
struct RandomCidGenerator;

impl ConnectionIdGenerator for RandomCidGenerator {
    fn generate_cid(&mut self) -> ConnectionId {
        ConnectionId::new(&env::random::<8>())
    }

    fn cid_len(&self) -> usize {
        8
    }

    fn cid_lifetime(&self) -> Option<std::time::Duration> {
        None
    }
}

/// Returns the settings of the endpoint of a node with this private key.
pub(in crate::net) fn endpoint_config(private_key: &[u8]) -> EndpointConfig {
    let key = Signer(*b"crdt-sync reset!").signature(private_key);
    let mut config = EndpointConfig::new(Arc::new(Signer(key)));
    config.cid_generator(|| Box::new(RandomCidGenerator));
    config
}
