//! A `ring` backend for `jsonwebtoken`, whose built-in providers would add a second cryptography library.

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::signature::{Error as Mismatch, Verifier};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind};
use ring::hmac;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};

static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(Error::from(ErrorKind::UnsupportedAlgorithm)),
    verifier_factory: |algorithm, key| Ok(Box::new(RingVerifier { algorithm: *algorithm, key: key.clone() })),
    key_utils: KeyUtils::new_unimplemented(),
};

/// Makes `ring` the provider of this process, unless the program has another one.
pub(super) fn install() {
    if CryptoProvider::try_get_default().is_none() {
        // Fails only if another thread has installed a provider first.
        let _ = RING.install_default();
    }
}

struct RingVerifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), Mismatch> {
        let verified = match self.key.kind() {
            _ if self.key.family() != self.algorithm.family() => None,
            DecodingKeyKind::RsaModulusExponent { n, e } => rsa_parameters(self.algorithm)
                .and_then(|scheme| RsaPublicKeyComponents { n, e }.verify(scheme, message, signature).ok()),
            DecodingKeyKind::SecretOrDer(key) => verify(self.algorithm, key, message, signature),
        };
        verified.ok_or_else(Mismatch::new)
    }
}

fn rsa_parameters(algorithm: Algorithm) -> Option<&'static signature::RsaParameters> {
    Some(match algorithm {
        Algorithm::RS256 => &signature::RSA_PKCS1_2048_8192_SHA256,
        Algorithm::RS384 => &signature::RSA_PKCS1_2048_8192_SHA384,
        Algorithm::RS512 => &signature::RSA_PKCS1_2048_8192_SHA512,
        Algorithm::PS256 => &signature::RSA_PSS_2048_8192_SHA256,
        Algorithm::PS384 => &signature::RSA_PSS_2048_8192_SHA384,
        Algorithm::PS512 => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

/// Verifies an HMAC or elliptic curve signature.
fn verify(algorithm: Algorithm, key: &[u8], message: &[u8], signed: &[u8]) -> Option<()> {
    let verify_hmac = |hash| hmac::verify(&hmac::Key::new(hash, key), message, signed).ok();
    let verify_curve = |curve: &'static dyn signature::VerificationAlgorithm| {
        UnparsedPublicKey::new(curve, key).verify(message, signed).ok()
    };
    match algorithm {
        Algorithm::HS256 => verify_hmac(hmac::HMAC_SHA256),
        Algorithm::HS384 => verify_hmac(hmac::HMAC_SHA384),
        Algorithm::HS512 => verify_hmac(hmac::HMAC_SHA512),
        Algorithm::ES256 => verify_curve(&signature::ECDSA_P256_SHA256_FIXED),
        Algorithm::ES384 => verify_curve(&signature::ECDSA_P384_SHA384_FIXED),
        Algorithm::EdDSA => verify_curve(&signature::ED25519),
        _ => None,
    }
}
