//! A long version vector as its difference from the vector of the peer.
//!
//! Each incarnation of a writing node adds a replica id, and two nodes agree on nearly all of them. The receiver
//! divides its own vector into *buckets* by the first bits of the ids, and sends one hash for each. The peer responds
//! with the buckets that differ.
//!
//! ```text
//! buckets   number of bits, then 8 bytes for each of the 2^bits buckets
//! rest      length, one bit for each bucket (1: equal), version vector of the other buckets,
//!           whether the sender has a store, and if so the version vector of the updates that the store lacks
//! ```

use std::hash::Hasher;

use crdt_core::ReplicaId;
use crdt_core::clock::CausalContext;
use siphasher::sip::SipHasher24;

use crate::proto::error::FrameError;
use crate::proto::wire::{Reader, Writer};

/// 4,096 buckets suit four million ids.
const MAX_BITS: u8 = 12;

/// The hashes of the buckets of one vector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::proto) struct Buckets {
    bits: u8,
    hashes: Vec<u64>,
}

/// The response to [`Buckets`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::proto) struct Rest {
    /// One bit for each bucket. It is set if both vectors have the same bucket.
    equal: Vec<u8>,
    /// The updates of the sender in the other buckets.
    differing: CausalContext,
    /// The updates of the sender that are not durable. `None` if it has no durable store.
    pub(in crate::proto) unstored: Option<CausalContext>,
}

impl Buckets {
    pub(in crate::proto) fn new(vector: &CausalContext) -> Self {
        Self::with_bits(vector, bits_for(vector))
    }

    fn with_bits(vector: &CausalContext, bits: u8) -> Self {
        let mut hashers = vec![SipHasher24::new(); 1 << bits];
        for (id, seen) in vector.iter() {
            let hasher = &mut hashers[bucket(id, bits)];
            for (first, last) in seen.iter() {
                hasher.write(id.as_bytes());
                hasher.write(&first.to_le_bytes());
                hasher.write(&last.to_le_bytes());
            }
        }
        Self { bits, hashes: hashers.iter().map(Hasher::finish).collect() }
    }

    /// Returns the response of a node whose version vector is `vector`.
    pub(in crate::proto) fn diff(&self, vector: &CausalContext, durable: Option<&CausalContext>) -> Rest {
        let local = Self::with_bits(vector, self.bits);
        let mut equal = vec![0; self.hashes.len().div_ceil(8)];
        for (bucket, (own, theirs)) in local.hashes.iter().zip(&self.hashes).enumerate() {
            equal[bucket / 8] |= u8::from(own == theirs) << (bucket % 8);
        }
        let differing = select(vector, |id| !is_set(&equal, bucket(id, self.bits)));
        Rest { equal, differing, unstored: durable.map(|durable| vector.difference(durable)) }
    }

    pub(in crate::proto) fn encode(&self, writer: &mut Writer) {
        writer.u8(self.bits);
        for hash in &self.hashes {
            writer.raw(&hash.to_le_bytes());
        }
    }

    pub(in crate::proto) fn decode(reader: &mut Reader<'_>) -> Result<Self, FrameError> {
        let bits = reader.u8()?;
        if bits > MAX_BITS {
            return Err(FrameError::Value);
        }
        let hashes = (0..1 << bits).map(|_| reader.array().map(u64::from_le_bytes));
        Ok(Self { bits, hashes: hashes.collect::<Result<_, _>>()? })
    }
}

impl Rest {
    /// Reconstructs the sender's whole vector. `hashed` is the vector whose buckets were in the request.
    pub(in crate::proto) fn vector(&self, hashed: &CausalContext) -> CausalContext {
        let bits = bits_for(hashed);
        let mut vector = select(hashed, |id| is_set(&self.equal, bucket(id, bits)));
        vector.union_with(&self.differing);
        vector
    }

    pub(in crate::proto) fn encode(&self, writer: &mut Writer) {
        writer.bytes(&self.equal);
        super::encode(&self.differing, writer);
        writer.flag(self.unstored.is_some());
        if let Some(unstored) = &self.unstored {
            super::encode(unstored, writer);
        }
    }

    pub(in crate::proto) fn decode(reader: &mut Reader<'_>) -> Result<Self, FrameError> {
        let equal = reader.bytes()?.to_vec();
        let differing = super::read(reader)?;
        let unstored = if reader.flag()? { Some(super::read(reader)?) } else { None };
        Ok(Self { equal, differing, unstored })
    }
}

/// Returns the bits for about 2 √n buckets. The hashes then take as many bytes as one or two buckets.
fn bits_for(vector: &CausalContext) -> u8 {
    let bits = vector.replicas().checked_ilog2().map_or(0, |log| log.div_ceil(2) + 1);
    bits.min(MAX_BITS.into()) as u8
}

fn bucket(id: ReplicaId, bits: u8) -> usize {
    let [high, low, ..] = *id.as_bytes();
    usize::from(u16::from_be_bytes([high, low])) >> (16 - bits)
}

fn is_set(bits: &[u8], at: usize) -> bool {
    bits.get(at / 8).is_some_and(|byte| byte >> (at % 8) & 1 == 1)
}

fn select(vector: &CausalContext, is_selected: impl Fn(ReplicaId) -> bool) -> CausalContext {
    vector.iter().filter(|(id, _)| is_selected(*id)).map(|(id, seen)| (id, seen.clone())).collect()
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use crdt_core::Dot;

    use super::*;

    fn incarnations(numbers: Range<u64>, seq: u64) -> CausalContext {
        let id =
            |number: u64| ReplicaId::from_u128(u128::from(number.wrapping_mul(0x9e37_79b9_7f4a_7c15)) << 64);
        numbers.map(|number| Dot::new(id(number), seq)).collect()
    }

    /// Sends `theirs` to a node with `ours`, and returns the bytes in both directions.
    fn send(theirs: &CausalContext, ours: &CausalContext) -> usize {
        let mut request = Writer::default();
        Buckets::new(ours).encode(&mut request);
        let request = request.finish();
        let mut response = Writer::default();
        Buckets::decode(&mut Reader::new(&request)).expect("hashes").diff(theirs, None).encode(&mut response);
        let response = response.finish();
        assert_eq!(&Rest::decode(&mut Reader::new(&response)).expect("an answer").vector(ours), theirs);
        request.len() + response.len()
    }

    #[test]
    fn the_receiver_gets_exactly_the_vector_of_the_sender() {
        let mut gaps = incarnations(0..500, 1);
        gaps.union_with(&incarnations(7..9, 3));
        let vectors = [
            incarnations(0..0, 1),
            incarnations(0..1, 1),
            incarnations(0..500, 1),
            incarnations(3..510, 1),
            gaps,
        ];
        for theirs in &vectors {
            for ours in &vectors {
                assert!(send(theirs, ours) <= 600 + 20 * theirs.replicas());
            }
        }
    }

    #[test]
    fn sixteen_thousand_ids_with_five_new_ones_take_less_than_ten_kilobytes() {
        let old = incarnations(0..16_000, 1);
        assert!(send(&old, &old) < 2_100);
        assert!(send(&incarnations(0..16_005, 1), &old) < 10_000);
    }

    #[test]
    fn too_many_or_missing_hashes_are_rejected() {
        assert_eq!(Buckets::decode(&mut Reader::new(&[255])), Err(FrameError::Value));
        assert_eq!(Buckets::decode(&mut Reader::new(&[MAX_BITS, 0])), Err(FrameError::Truncated));
    }
}
