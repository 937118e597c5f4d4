//! Gossip of the member list between peers, and its wire format.
//!
//! The first frame on a link has the hash of the table. If the hashes of the two peers differ, they send each other all
//! rows. Later, a node sends each row that changes.
//!
//! ```text
//! address   at which the sender sees the receiver, a string, or nothing
//! hash      8 bytes behind a 1, or a 0
//! lines     as in the module `lines`, each with: name, turn, mark (0 here, 1 missed), start (4 bytes),
//!           count of addresses, addresses, and after an orderly stop its kind (1 stopped, 2 departed),
//!           and a further 1 if a stopped member is replaced
//! ```
//! Later versions may add further bytes, or rows with another mark. This version ignores them.

use std::hash::Hasher;
use std::time::Duration;

use siphasher::sip::SipHasher24;

use super::{Link, MAX_ADDRESSES, MAX_VERSION, Mark, Members, Row};
use crate::proto::config::Config;
use crate::proto::error::FrameError;
use crate::proto::names::{is_address, is_valid_name};
use crate::proto::peer_id::PeerId;
use crate::proto::wire::rows::{self, Rows};
use crate::proto::wire::{Reader, Writer};

impl Members {
    /// Returns whether there is something to send to the peer.
    pub(in crate::proto) fn has_pending(&self, peer: PeerId) -> bool {
        self.is_enabled() && self.links.get(&peer).is_some_and(Link::has_pending)
    }

    /// Returns whether the peer has yet to request the table with its first hash, in a cluster whose members dial each other.
    pub(in crate::proto) fn awaits_first_table(&self, peer: PeerId) -> bool {
        #[cfg(any(feature = "quic", feature = "sim"))]
        if self.dial_schedule.is_none() {
            return false;
        }
        self.links.get(&peer).is_some_and(|link| !link.comparison.has_begun())
    }

    /// Appends the peers that have a [pending](Self::has_pending) frame.
    pub(in crate::proto) fn list_waiting(&mut self, peers: &mut Vec<PeerId>) {
        if self.is_enabled() {
            self.links.settle(|_, link| !link.has_pending());
            peers.extend(self.links.active().map(|(id, _)| *id));
        }
    }

    /// Returns the next frame body for the peer, of about `limit` bytes.
    pub(in crate::proto) fn next_body(&mut self, peer: PeerId, limit: usize) -> Option<Vec<u8>> {
        let sends_hash = self.links.get(&peer)?.send_summary;
        let link = self.links.get_mut(&peer).filter(|link| sends_hash || !link.rows.is_empty())?;
        link.send_summary = false;
        link.rows.append(&mut link.deferred);
        let mut rows = Rows::default();
        while rows.len() < limit
            && let Some(name) = link.rows.pop_first()
        {
            // The member may have been forgotten in the meantime.
            if let Some(known) = self.rows.get(&name).filter(|known| !known.is_from_store) {
                rows.push(known.row.encode(&name));
            }
        }
        let mut body = Writer::default();
        body.bytes(link.address.as_deref().unwrap_or_default().as_bytes());
        body.flag(sends_hash);
        if sends_hash {
            body.raw(&self.sum.to_le_bytes());
        }
        rows.write(&mut body);
        Some(body.finish())
    }

    /// Reads a frame body from a peer. Returns whether it had a hash or a newer row.
    pub(in crate::proto) fn handle(
        &mut self,
        peer: PeerId,
        body: &[u8],
        now: Duration,
        config: &Config,
    ) -> Result<bool, FrameError> {
        let mut reader = Reader::new(body);
        let observed = reader.str()?;
        let hash = if reader.flag()? { Some(u64::from_le_bytes(reader.array()?)) } else { None };
        let mut is_useful = hash.is_some();
        rows::read(&mut reader, |row| {
            if let Some((name, row)) = Row::decode(row)? {
                is_useful |= self.merge(name, row, Some(peer), now, config);
            }
            Ok(())
        })?;
        reader.finish()?;
        let Some(link) = self.links.get_mut(&peer) else { return Ok(is_useful) };
        if hash.is_some_and(|theirs| link.comparison.needs_all(self.sum, theirs)) {
            link.rows = self.rows.keys().cloned().collect();
        }
        if is_address(observed) && link.observed_address.as_deref() != Some(observed) {
            link.observed_address = Some(observed.to_owned());
            self.refresh_local_row(now, config);
        }
        Ok(is_useful)
    }
}

impl Row {
    /// Returns this row's contribution to the hash of a table. Unreachable members contribute nothing, because nodes
    /// forget them at different times.
    pub(super) fn hash(&self, name: &str) -> u64 {
        if self.is_unreachable() {
            return 0;
        }
        let mut hasher = SipHasher24::new();
        hasher.write(&self.encode(name));
        hasher.finish()
    }

    fn encode(&self, name: &str) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.bytes(name.as_bytes());
        writer.number(self.version);
        writer.flag(self.is_unreachable());
        writer.raw(&self.incarnation);
        writer.count(self.addresses.len());
        for address in &self.addresses {
            writer.bytes(address.as_bytes());
        }
        match self.mark {
            Mark::Here | Mark::Missed => {}
            Mark::Stopped => writer.u8(1),
            Mark::Replaced => writer.raw(&[1, 1]),
            Mark::Departed => writer.u8(2),
        }
        writer.finish()
    }

    /// Decodes a row. Returns `None` if this version cannot use it.
    fn decode(bytes: &[u8]) -> Result<Option<(String, Self)>, FrameError> {
        let mut reader = Reader::new(bytes);
        let name = reader.str()?;
        let version = reader.number()?;
        let mark = reader.u8()?;
        let incarnation = reader.array()?;
        let mut addresses = Vec::new();
        for _ in 0..reader.number()? {
            let address = reader.str()?;
            if is_address(address) && addresses.len() < MAX_ADDRESSES {
                addresses.push(address.to_owned());
            }
        }
        let mark = match (mark, reader.rest()) {
            (0, _) => Mark::Here,
            (1, [1, 1, ..]) => Mark::Replaced,
            (1, [1, ..]) => Mark::Stopped,
            (1, [2, ..]) => Mark::Departed,
            (1, _) => Mark::Missed,
            _ => return Ok(None),
        };
        let is_valid = is_valid_name(name) && version < MAX_VERSION;
        if !is_valid {
            return Ok(None);
        }
        Ok(Some((name.to_owned(), Self { version, mark, incarnation, addresses })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shutdown_marks_are_backward_compatible() {
        let row = |mark| Row { version: 3, mark, incarnation: [2; 4], addresses: vec!["a:1".to_owned()] };
        assert!(row(Mark::Replaced).encode("a").starts_with(&row(Mark::Stopped).encode("a")));
        for mark in [Mark::Missed, Mark::Stopped, Mark::Replaced, Mark::Departed] {
            let bytes = row(mark).encode("a");
            assert!(bytes.starts_with(&row(Mark::Missed).encode("a")) && row(mark).hash("a") == 0);
            assert_eq!(Row::decode(&bytes).expect("a sound line"), Some(("a".to_owned(), row(mark))));
        }
    }

    /// A malicious member invents others, and marks each one as unreachable at once to make space for the next.
    #[test]
    fn a_peer_that_reads_nothing_collects_no_forgotten_members() {
        let (silent, liar, now) = (PeerId(1), PeerId(2), Duration::ZERO);
        let mut config = Config::new("c");
        (config.name, config.max_members) = ("own".to_owned(), 10);
        let mut members = Members::new(&config, [1; 4]);
        members.on_hello(silent, "silent", true, now, &config);
        for number in 0..1_000 {
            for mark in [Mark::Here, Mark::Missed] {
                let row = Row { version: 1, mark, incarnation: [2; 4], addresses: Vec::new() };
                let mut body = Writer::default();
                body.bytes(b"");
                body.flag(false);
                body.raw(&[1, 0]);
                body.bytes(&row.encode(&format!("invented-{number}")));
                members.handle(liar, &body.finish(), now, &config).expect("a sound frame");
            }
        }
        let names = members.links.get(&silent).expect("the link stays").rows.len();
        assert!(names <= 20, "{names} names");
        let body = members.next_body(silent, usize::MAX).expect("something is left");
        let (mut names, mut from) = (Vec::new(), Reader::new(&body[10..]));
        let read = rows::read(&mut from, |row| Row::decode(row).map(|row| names.extend(row.map(|it| it.0))));
        assert!(read.is_ok() && names.contains(&"invented-999".to_owned()), "{names:?}");
    }
}
