//! Encodes digests: the dots of a delta, without its entries.

use alloc::vec::Vec;

use super::header::{count_entries, decode_dots, encode_header};
use super::{DecodeError, Limits, Reader};
use crate::clock::CausalContext;
use crate::doc::Digest;
use crate::few::Few;

/// The first byte. It differs from that of a delta. Otherwise the digest of a document without live dots
/// would equal a delta that removes all its dots.
const DIGEST: u8 = 0xd1;

impl Digest {
    /// Encodes the digest, for a replica that responds with [`delta_since`](crate::Doc::delta_since). Equal digests
    /// have equal bytes. Each run of live or removed dots takes a few bytes.
    ///
    /// ```
    /// use crdt_core::{Delta, Digest, Doc, OrSet, Replica, codec::Limits};
    ///
    /// let (mut us, mut here) = (Replica::random(), Doc::<OrSet<String>>::default());
    /// let _ = here.update(&mut us, |cart| cart.insert("apple".to_owned()));
    /// let mut there = here.clone();
    /// let _ = here.update(&mut us, |cart| cart.remove("apple"));
    ///
    /// // One asks, the other answers, over whatever there is between them.
    /// let question = there.digest().encode();
    /// let answer = here.delta_since(&Digest::decode(&question, &Limits::default())?).encode()?;
    /// there.merge(Delta::decode(&answer, &Limits::default())?);
    /// assert_eq!(here, there);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (live, dead) = self.dots();
        encode_header(DIGEST, &live, &dead, 0).into_bytes()
    }

    /// Decodes a digest.
    ///
    /// # Errors
    /// If the bytes are not a digest, or exceed the limits. Memory is bounded by the length of the input,
    /// plus one bit for each of the live [entries](Limits::max_entries) that it may claim.
    pub fn decode(bytes: &[u8], limits: &Limits) -> Result<Self, DecodeError> {
        if bytes.len() > limits.max_bytes {
            return Err(DecodeError::TooLarge { limit: "max_bytes" });
        }
        let mut input = Reader::new(bytes, limits);
        let [version] = input.array()?;
        if version != DIGEST {
            return Err(DecodeError::Version { found: version });
        }
        let mut live = Few::default();
        let mut dead = CausalContext::default();
        decode_dots(&mut input, limits, true, &mut live, &mut dead)?;
        count_entries(&live, limits)?;
        input.finish()?;
        Ok(Self::from_dots(&live, &dead))
    }
}
