//! The header of a snapshot, which is its first piece.
//!
//! ```text
//! version   2 or 3; or 4, which is version 2 for a store that can contain version 6 of the document format
//! cluster   its name
//! end       the number of updates that were applied before the state
//! counts    only in version 3: the number of replicas in the document, then for each of them, ascending by id, a
//!           number n if exactly its updates 1 to n are applied, and 0 otherwise
//! updates   the version vector of all other applied updates
//! parts     the version vector of the updates of which the document may have only parts
//! ```
//! The other pieces name each replica of the document, so version 3 saves 18 bytes for each. A node writes it only
//! for more ids than both [`MANY_REPLICAS`] and `max_replicas`, where that saving matters.

use crdt_core::Dot;
use crdt_core::clock::CausalContext;

use crate::proto::config::Config;
use crate::proto::error::{FrameError, RecoverError};
use crate::proto::log::Position;
use crate::proto::wire::vector;
use crate::proto::wire::{Reader, Writer};

const WITH_IDS: u8 = 2;
const WITH_COUNTS: u8 = 3;
const WITH_V6: u8 = 4;
/// Up to this many replicas, a header lists their ids.
const MANY_REPLICAS: usize = 16_384;

/// The metadata of a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::proto) struct Header {
    /// The number of updates that were applied before the snapshot.
    pub(in crate::proto) end: Position,
    pub(in crate::proto) updates: CausalContext,
    /// Updates of which the document may have only parts.
    pub(in crate::proto) fragments: CausalContext,
    /// Whether the pieces and the records can be in version 6 of the document format.
    pub(in crate::proto) uses_v6: bool,
}

/// A header whose version is supported. Its vectors can be read only after the document.
pub(in crate::proto) struct HeaderReader<'a> {
    version: u8,
    rest: Reader<'a>,
}

impl Header {
    /// Encodes the header. `seen` has the dots of the document in the snapshot.
    pub(in crate::proto) fn encode(&self, seen: &CausalContext, config: &Config) -> Vec<u8> {
        let has_many = self.updates.replicas() > config.max_replicas.max(MANY_REPLICAS);
        let old = if has_many { WITH_COUNTS } else { WITH_IDS };
        self.encode_as(if self.uses_v6 { WITH_V6 } else { old }, seen, config)
    }

    fn encode_as(&self, version: u8, seen: &CausalContext, config: &Config) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(version);
        writer.bytes(config.cluster.as_bytes());
        writer.number(self.end);
        let mut counted = CausalContext::default();
        if version == WITH_COUNTS {
            writer.count(seen.replicas());
            for (id, _) in seen.iter() {
                let contiguous = self.updates.get(id).filter(|seqs| seqs.runs() == 1);
                let count = contiguous.map_or(0, |seqs| seqs.prefix());
                writer.number(count);
                counted.insert_range(id, 1, count);
            }
        }
        vector::encode(&self.updates.difference(&counted), &mut writer);
        vector::encode(&self.fragments, &mut writer);
        writer.finish()
    }

    /// Checks the version and the cluster name, and returns a reader for the rest of the header.
    pub(in crate::proto) fn open<'a>(
        bytes: &'a [u8],
        config: &Config,
    ) -> Result<HeaderReader<'a>, RecoverError> {
        let (cluster, opened) = Self::read_prefix(bytes)?;
        if cluster != config.cluster {
            return Err(RecoverError::OtherCluster { found: cluster.to_owned() });
        }
        Ok(opened)
    }

    /// Returns the name of the cluster, and a reader for the rest of the header.
    pub(super) fn read_prefix(bytes: &[u8]) -> Result<(&str, HeaderReader<'_>), RecoverError> {
        let mut rest = Reader::new(bytes);
        let version = rest.u8().map_err(corrupt)?;
        if !(WITH_IDS..=WITH_V6).contains(&version) {
            return Err(RecoverError::Version { found: version });
        }
        let cluster = rest.str().map_err(corrupt)?;
        Ok((cluster, HeaderReader { version, rest }))
    }
}

impl HeaderReader<'_> {
    /// Reads the rest of the header. `seen` has the dots of the document in the snapshot.
    pub(in crate::proto) fn read(mut self, seen: &CausalContext) -> Result<Header, RecoverError> {
        let header = self.read_all(seen).map_err(corrupt)?;
        self.rest.finish().map_err(corrupt)?;
        Ok(header)
    }

    fn read_all(&mut self, seen: &CausalContext) -> Result<Header, FrameError> {
        let reader = &mut self.rest;
        let end = reader.number()?;
        let mut updates = CausalContext::default();
        if self.version == WITH_COUNTS {
            if reader.number()? != seen.replicas() as u64 {
                return Err(FrameError::Value);
            }
            for (id, _) in seen.iter() {
                let count = reader.number()?;
                if count > Dot::MAX_SEQ {
                    return Err(FrameError::Order);
                }
                updates.insert_range(id, 1, count);
            }
        }
        updates.union_with(&vector::read(reader)?);
        Ok(Header { end, updates, fragments: vector::read(reader)?, uses_v6: self.version == WITH_V6 })
    }
}

fn corrupt(error: FrameError) -> RecoverError {
    RecoverError::Corrupt { reason: error.to_string() }
}

#[cfg(test)]
mod tests {
    use crdt_core::ReplicaId;

    use super::*;

    fn dots(dots: &[(u128, u64)]) -> CausalContext {
        dots.iter().map(|(id, seq)| Dot::new(ReplicaId::from_u128(*id), *seq)).collect()
    }

    /// Replica 2 has a gap, 3 only removed, 4 has dots from an incomplete state transfer, and 5 lacks its first update.
    #[test]
    fn a_head_comes_back_in_both_versions() {
        let updates = dots(&[(1, 1), (1, 2), (2, 1), (2, 3), (3, 1), (5, 2)]);
        let seen = dots(&[(1, 9), (2, 1), (4, 1), (5, 1)]);
        let head = Header { end: 7, updates, fragments: dots(&[(4, 1)]), uses_v6: false };
        let config = Config { max_replicas: 1, ..Config::new("c") };
        assert_eq!(head.encode(&seen, &config)[0], WITH_IDS, "few replicas keep their ids");
        for version in [WITH_IDS, WITH_COUNTS] {
            let bytes = head.encode_as(version, &seen, &config);
            let read = |seen| Header::open(&bytes, &config).and_then(|head| head.read(seen));
            assert_eq!((bytes[0], read(&seen).as_ref()), (version, Ok(&head)));
            assert_eq!(
                read(&head.fragments).is_err(),
                version == WITH_COUNTS,
                "a document with other replicas"
            );
        }
    }
}
