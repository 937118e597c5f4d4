//! The messages between the demo and its regions: one JSON value per line, one response to each command.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::ops::{Add, Sub};

use crdt_examples::shop::{Change, View};
use crdt_sync::Token;
use serde::{Deserialize, Serialize};

/// A region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RegionId {
    Tokyo,
    London,
    SaoPaulo,
}

impl RegionId {
    /// All regions, in the order in which they start and are printed.
    pub(crate) const ALL: [Self; 3] = [Self::Tokyo, Self::London, Self::SaoPaulo];

    /// The name in the certificate.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Tokyo => "tokyo",
            Self::London => "london",
            Self::SaoPaulo => "sao-paulo",
        }
    }

    /// The other two.
    pub(crate) fn others(self) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(move |&other| other != self)
    }
}

impl fmt::Display for RegionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// A command to a region.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Start the node. This is the first command, and it is sent once.
    Start(Start),
    /// Write each change as one update, and wait until `copies` other processes have them.
    Write { changes: Vec<Change>, copies: usize },
    /// Cut every link.
    Cut,
    /// Cut the link to the region with this name.
    CutLink(String),
    /// Heal the partition.
    Heal,
    /// Report the progress of the region.
    Pulse,
    /// Report the state of the region.
    Show,
}

/// The settings of a node. The secret passes through the pipe and is never written to a disk.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) name: String,
    pub(crate) secret: String,
    pub(crate) listen: SocketAddr,
    pub(crate) peers: Vec<SocketAddr>,
    /// Whether the node starts partitioned from its peers.
    pub(crate) apart: bool,
}

/// A response from a region.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// The node runs and listens on this address.
    Started(SocketAddr),
    /// The changes are written. The token covers them.
    Written(Token),
    /// The requested change to the links is applied.
    Done,
    Pulse(Pulse),
    View(View),
    /// The region could not execute the command.
    Refused(String),
}

/// The replication status of a region.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pulse {
    pub(crate) fingerprint: u128,
    /// The applied updates.
    pub(crate) applied: Token,
    /// The linked regions.
    pub(crate) linked: BTreeSet<String>,
    pub(crate) sent: Sent,
}

/// The traffic that a process has sent since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sent {
    /// All UDP payload, with handshakes and acknowledgements.
    pub(crate) bytes: u64,
    /// The part of it that is in frames of the replication protocol.
    pub(crate) frame_bytes: u64,
    pub(crate) frames: u64,
}

impl Add for Sent {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            bytes: self.bytes + other.bytes,
            frame_bytes: self.frame_bytes + other.frame_bytes,
            frames: self.frames + other.frames,
        }
    }
}

/// The result is never negative. For a moment, the traffic of a link that is being replaced is in neither
/// sum.
impl Sub for Sent {
    type Output = Self;

    fn sub(self, before: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_sub(before.bytes),
            frame_bytes: self.frame_bytes.saturating_sub(before.frame_bytes),
            frames: self.frames.saturating_sub(before.frames),
        }
    }
}

#[cfg(test)]
mod tests {
    use crdt_core::clock::CausalContext;
    use crdt_core::{Dot, ReplicaId};
    use crdt_examples::process::{read_message, write_message};
    use serde::de::DeserializeOwned;

    use super::*;

    fn round_trip<T: Serialize + DeserializeOwned>(message: &T) -> T {
        let mut line = Vec::new();
        write_message(&mut line, message).unwrap();
        assert_eq!(line.iter().filter(|&&byte| byte == b'\n').count(), 1);
        read_message(&mut &line[..]).unwrap().expect("a message")
    }

    #[test]
    fn messages_with_any_content_pass_unchanged() {
        let changes = vec![Change::set("motto", "two\nlines, \"quoted\""), Change::Open(u64::MAX)];
        let order = Order::Write { changes, copies: 2 };
        assert_eq!(round_trip(&order), order);

        let mut applied = CausalContext::default();
        applied.insert(Dot::new(ReplicaId::from_u128(u128::MAX - 1), 7));
        let pulse = Pulse {
            fingerprint: u128::MAX,
            applied: Token::new(applied),
            linked: BTreeSet::from(["london".to_owned()]),
            sent: Sent { bytes: u64::MAX, frame_bytes: 2, frames: 1 },
        };
        assert_eq!(round_trip(&pulse), pulse);
        let view = Answer::View(View { likes: i128::from(i64::MIN), ..View::default() });
        assert_eq!(round_trip(&view), view);
    }
}
