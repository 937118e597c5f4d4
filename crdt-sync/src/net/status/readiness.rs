//! One answer to "is this node well?".

use std::fmt;
use std::time::Duration;

use crate::net::transport::link_error::LinkError;
use crate::proto::Silent;
use crate::store::StoreError;

/// Whether a node can do its work, and everything that is wrong with it, from
/// [`Node::readiness`](crate::Node::readiness).
///
/// Three readers need three answers:
/// - **A load balancer** asks whether to send requests here: [`is_ready`](Readiness::is_ready). A node is not
///   ready if it refuses writes, shows an incomplete document, or cannot store new data. It *is* ready if it has lost
///   its peers: a node reads and writes while it is alone, and the others get its writes when they meet again. A
///   rule that took such nodes out of service would stop a whole cluster if its network fails, or on the day on
///   which its certificates end.
/// - **A supervisor** asks whether to restart the process: [`needs_restart`](Readiness::needs_restart). A restart
///   mends neither a network nor a disk, and costs a node without a store its document.
/// - **A person, or an alert,** reads [`reasons`](Readiness::reasons), the warnings too.
///
/// It prints as one line: `ready`, `ready, but …` or `not ready: …`.
///
/// ```
/// use crdt_core::OrSet;
/// use crdt_sync::{Node, Reason, certs::Ca};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::<OrSet<String>>::builder()
///     .listen("127.0.0.1:0".parse()?)
///     .identity(Ca::generate("shop")?.issue("tokyo")?)
///     .start()
///     .await?;
/// assert_eq!(node.readiness().to_string(), "ready");
/// node.freeze()?;
/// assert!(!node.readiness().is_ready());
/// assert!(matches!(node.readiness().reasons[..], [Reason::Frozen { .. }]));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Readiness {
    /// Everything that is wrong. Those that make the node not ready come first.
    pub reasons: Vec<Reason>,
}

/// Something that is wrong with a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The node was shut down, or is being shut down. It refuses writes. **Not ready.**
    Stopped,
    /// The tokio runtime on which the node was started is gone. It refuses writes, stores nothing and has no
    /// links. **Not ready, and needs a restart.**
    NoRuntime,
    /// The document could not be read for a second: a closure of `update` or `read` does not return. This is
    /// also the answer if the call comes from within such a closure. **Not ready, and needs a restart** if it
    /// stays. A named document counts after 30 seconds.
    Busy,
    /// The node is [frozen](crate::Node::freeze) and refuses writes. **Not ready.**
    Frozen {
        /// Updates of peers that wait until it thaws.
        held: usize,
    },
    /// The node started without data. It waits for one dial of each configured address, and for the data of each linked member.
    /// If no peer with data answers, it continues without them. A refusal is an answer. **Not ready.**
    Joining,
    /// The store refuses to write. New data is lost with the process if no peer has it. **Not
    /// ready.**
    StoreFailing {
        /// For how long it has failed.
        since: Duration,
        /// How it failed last.
        error: StoreError,
    },
    /// The store has not returned from a write: the disk hangs. **Not ready.**
    StoreBlocked {
        /// For how long the write has taken.
        since: Duration,
    },
    /// There is no link to any peer, although peers are configured or were linked before. Reads and writes
    /// continue.
    Isolated {
        /// The time since the last packet from any peer.
        since: Duration,
        /// The last error of a link, if there was one.
        error: Option<LinkError>,
    },
    /// The node's own certificate has ended. Peers refuse it: the node has no links, or loses them now. Reads
    /// and writes continue. Show it a new one with [`Node::reload`](crate::Node::reload).
    CertificateEnded {
        /// For how long it has been over.
        since: Duration,
    },
    /// The node's own certificate begins later, by the clock of this machine, which may be wrong.
    CertificateNotYetValid {
        /// How long until it begins.
        begins_in: Duration,
    },
    /// The node's own certificate ends within 30 days.
    CertificateEnds {
        /// How long it is still valid.
        ends_in: Duration,
    },
    /// The UDP socket of the node does not work any more. There are no links.
    SocketDead,
    /// A state transfer brings data that this node lacked, or named documents arrive after a new link. Until this ends,
    /// reads may show old values.
    CatchingUp,
    /// The clock of this machine was set, within the last hour, by more than
    /// [`Config::max_drift`](crate::Config::max_drift). A machine that was asleep looks the same. Writes from the
    /// time when the clock was ahead win against later writes.
    ClockStepped {
        /// Whether it was set to a later time.
        forward: bool,
        /// By how much.
        by: Duration,
        /// How long ago.
        ago: Duration,
    },
    /// A write with a stamp from the future arrived within the last hour: the clock of its writer is ahead, or the
    /// one of this machine is behind.
    StampAhead {
        /// How far the stamp was ahead of this clock.
        ahead: Duration,
        /// How long ago it arrived.
        ago: Duration,
    },
    /// Another process has continued from a copy of this node's store: its disk was cloned, or restored from an image
    /// of the whole disk. Both took over the same rights of a [`BoundedCounter`](crdt_core::BoundedCounter), so units
    /// may have been sold twice. One of the two has given its rights back. Stop one process. Start the other one with
    /// [`RedbOptions::moved`](crate::store::RedbOptions::moved), so that it takes over the rest.
    StoreCloned,
    /// The node started from an empty or copied store, so the changes of its [checked guests](crate::Node::attach_checked)
    /// wait. It needs the data of one member that has lost nothing, or of all members. Retire those that do not return.
    GuestsWait,
    /// At least 80 % of a limit of [`Config`](crate::Config) are used.
    LimitNear {
        /// The name of the setting.
        limit: &'static str,
        /// How much is used.
        used: u64,
        /// How much is allowed.
        allowed: u64,
    },
    /// A peer has a lower limit than the data of this node needs. It gets nothing newer until its limit is raised.
    TooLargeForPeer {
        /// Who it is.
        peer: String,
        /// How many bytes it would have to take at once.
        bytes: u64,
    },
    /// An operator has [retired](crate::Node::retire) this node, and a peer has told it so. It refuses writes.
    /// **Not ready.**
    Retired,
    /// A host that keeps all documents has started with data, and lacks changes that its peers have. If no peer answers,
    /// the host continues without them. Its name is `catching_up`, too. **Not ready.**
    Behind {
        /// The documents that have not arrived yet, as far as they are known.
        documents: usize,
    },
    /// Earlier starts of this node have rights of a [`BoundedCounter`](crdt_core::BoundedCounter) that no node can use,
    /// because the store was lost or restored. The first holder of a document also reports those of former holders.
    /// [`Host::reclaim`](crate::Host::reclaim) returns them.
    RightsStranded {
        /// Their sum over all counters. A named document counts after the program has opened it, or soon after the start if
        /// the host keeps it as [`Json`](crdt_core::Json).
        rights: u64,
    },
    /// The program has [announced](crate::Host::announce_stop) its stop. The node still works. **Not ready.**
    Stopping,
    /// Linked hosts have another [placement](crate::HostBuilder::placement). A document passes only between hosts that both
    /// settings name as its holders, and from former holders to them.
    PlacementDiffers {
        /// Their names.
        peers: Vec<String>,
    },
    /// The host has documents that its placement gives to other hosts. It drops each one when all its holders have stored it.
    HandingOver {
        /// Their number.
        documents: usize,
        /// The holders that have no link or another placement.
        awaited: Vec<String>,
    },
    /// The host may lack documents that it holds, because its store was empty or restored, or because of a new placement. It
    /// needs the data of one holder that has lost nothing, or of all members. Retire those that do not return.
    AwaitsKeepers {
        /// The prefixes of these documents in the placement. The empty one stands for all other names.
        prefixes: Vec<String>,
        /// The members whose data is missing.
        silent: Silent,
    },
    /// The store is older than the tombstones of the cluster, so peers refuse it. It can have deleted documents. Start the host
    /// with an empty store. **Not ready.**
    StoreRefused,
    /// Documents have a [fragment](crate::proto::Engine::is_partial) from version 0.1.4 or earlier, and can show half an update.
    /// A member with the rest completes them.
    Partial {
        /// Their names, sorted. A resting document counts once it was loaded, or once the host has counted its conflicts.
        documents: Vec<String>,
    },
    /// The host lacks data of a linked peer, because their exchange has failed, for example at
    /// [`Config::max_pending_bytes`](crate::Config::max_pending_bytes). It tries again each minute.
    NotReceived {
        /// The names of the documents, sorted.
        documents: Vec<String>,
    },
    /// [`Config::retire_after`](crate::Config::retire_after) cannot act, because too few members are present to rule out a cut.
    /// Start the absent members, or [retire](crate::Node::retire) those that are gone for good.
    RetirementBlocked {
        /// The names of the absent members, sorted.
        members: Vec<String>,
    },
    /// Running nodes cannot link to this one, because one side has retired the other. Both sides may accept writes, which the other
    /// side never gets. Restart the retired nodes under new names, with stores from `Backup::restore_as_new`.
    ///
    /// The warning ends four times [`NetConfig::dial_backoff_max`](crate::NetConfig::dial_backoff_max) after the last rejected link.
    Split {
        /// The names of the nodes on the other side, sorted.
        members: Vec<String>,
    },
    /// This build cannot decode some keys or values, for example after a change of their type. Reads skip them, and the node keeps
    /// them for other builds. A named document counts once it was loaded.
    Unreadable {
        /// The number of such entries in all documents.
        entries: usize,
        /// The name of one document with such an entry. It is empty for the document of a [`Node`](crate::Node).
        document: String,
        /// The fields and keys that lead to the first one, as text.
        path: String,
        /// The message of its deserialiser.
        error: String,
    },
    /// Most entries of a loaded document with at least 10,000 belong to counters with over four entries for each member. Former
    /// incarnations have left them. Use [`reuse_replica_ids`](crate::Builder::reuse_replica_ids), and compact the counters.
    CountersBloated {
        /// The name of one such document. It is empty for the document of a [`Node`](crate::Node).
        document: String,
        /// An estimate of the entries of these counters.
        entries: usize,
    },
    /// Most entries of a loaded document with at least 10,000 are tombstones, and garbage collection cannot run.
    GcBlocked {
        /// The name of one such document. It is empty for the document of a [`Node`](crate::Node).
        document: String,
        /// An estimate of their number.
        tombstones: usize,
        /// Each cause with its remedy, for people. Programs can read [`blockers`](crate::proto::Status::blockers).
        obstacles: Vec<String>,
    },
}

impl Reason {
    /// Returns whether the node is not ready for this reason. The others are warnings.
    #[must_use]
    pub fn blocks(&self) -> bool {
        let refuses = matches!(
            self,
            Self::Stopped
                | Self::Stopping
                | Self::NoRuntime
                | Self::Busy
                | Self::Frozen { .. }
                | Self::Retired
                | Self::StoreRefused
        );
        refuses
            || matches!(
                self,
                Self::Joining | Self::Behind { .. } | Self::StoreFailing { .. } | Self::StoreBlocked { .. }
            )
    }

    /// Returns a name that stays the same while the reason lasts, for labels and alerts: `isolated`,
    /// `store_failing`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Stopped => "stopped",
            Self::Stopping => "stopping",
            Self::NoRuntime => "no_runtime",
            Self::Busy => "busy",
            Self::Frozen { .. } => "frozen",
            Self::Joining => "joining",
            Self::StoreFailing { .. } => "store_failing",
            Self::StoreBlocked { .. } => "store_blocked",
            Self::Isolated { .. } => "isolated",
            Self::CertificateEnded { .. } => "certificate_ended",
            Self::CertificateNotYetValid { .. } => "certificate_not_yet_valid",
            Self::CertificateEnds { .. } => "certificate_ends",
            Self::SocketDead => "socket_dead",
            Self::CatchingUp | Self::Behind { .. } => "catching_up",
            Self::ClockStepped { .. } => "clock_stepped",
            Self::StampAhead { .. } => "stamp_ahead",
            Self::StoreCloned => "store_cloned",
            Self::GuestsWait => "guests_wait",
            Self::LimitNear { .. } => "limit_near",
            Self::TooLargeForPeer { .. } => "too_large_for_peer",
            Self::Retired => "retired",
            Self::RightsStranded { .. } => "rights_stranded",
            Self::PlacementDiffers { .. } => "placement_differs",
            Self::HandingOver { .. } => "handing_over",
            Self::AwaitsKeepers { .. } => "awaits_keepers",
            Self::StoreRefused => "store_refused",
            Self::Partial { .. } => "partial",
            Self::NotReceived { .. } => "not_received",
            Self::RetirementBlocked { .. } => "retirement_blocked",
            Self::Split { .. } => "split",
            Self::Unreadable { .. } => "unreadable",
            Self::CountersBloated { .. } => "counters_bloated",
            Self::GcBlocked { .. } => "gc_blocked",
        }
    }

    /// Returns whether it may pass within seconds, as at every start. It is no news for a log before it has
    /// lasted.
    pub(in crate::net) fn may_pass(&self) -> bool {
        matches!(
            self,
            Self::Busy
                | Self::Stopping
                | Self::Joining
                | Self::Behind { .. }
                | Self::StoreBlocked { .. }
                | Self::Isolated { .. }
                | Self::CatchingUp
                | Self::GuestsWait
                | Self::HandingOver { .. }
                | Self::AwaitsKeepers { .. }
                | Self::RetirementBlocked { .. }
                | Self::GcBlocked { .. }
        )
    }
}

impl Readiness {
    pub(in crate::net) fn new(mut reasons: Vec<Reason>) -> Self {
        reasons.sort_by_key(|reason| !reason.blocks());
        Self { reasons }
    }

    /// Returns whether a load balancer should send requests to this node.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        !self.reasons.iter().any(Reason::blocks)
    }

    /// Returns whether only a restart of the process helps.
    #[must_use]
    pub fn needs_restart(&self) -> bool {
        self.reasons.iter().any(|reason| matches!(reason, Reason::NoRuntime | Reason::Busy))
    }
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let begin = match (self.is_ready(), self.reasons.is_empty()) {
            (true, true) => return f.write_str("ready"),
            (true, false) => "ready, but ",
            (false, _) => "not ready: ",
        };
        for (at, reason) in self.reasons.iter().enumerate() {
            write!(f, "{}{reason}", if at == 0 { begin } else { "; " })?;
        }
        Ok(())
    }
}

fn handing_over(f: &mut fmt::Formatter<'_>, documents: usize, awaited: &[String]) -> fmt::Result {
    write!(f, "the host still has documents of other holders ({documents})")?;
    if awaited.is_empty() { Ok(()) } else { write!(f, ", and waits for {}", awaited.join(", ")) }
}

fn awaits_keepers(f: &mut fmt::Formatter<'_>, prefixes: &[String], silent: &Silent) -> fmt::Result {
    f.write_str("the host may lack documents that it holds")?;
    if prefixes != [""] {
        let shown: Vec<&str> =
            prefixes.iter().take(8).map(|it| if it.is_empty() { "*" } else { it }).collect();
        write!(f, " ({}{})", shown.join(", "), if shown.len() < prefixes.len() { ", and more" } else { "" })?;
    }
    write!(f, ", and {silent}; start them, or retire those that are gone for good")
}

/// Returns the words that name a document, unless it is that of a node.
fn inside(document: &str) -> String {
    if document.is_empty() { String::new() } else { format!(" in {document:?}") }
}

/// The texts come from peers, so `Debug` escapes them.
fn unreadable(f: &mut fmt::Formatter<'_>, entries: usize, [document, path, error]: [&str; 3]) -> fmt::Result {
    write!(
        f,
        "reads skip {entries} entries that this build cannot decode, such as {path:?}{}: ",
        inside(document)
    )?;
    write!(f, "{error:?}; fix the type, finish the upgrade, or remove them")
}

fn gc_blocked(
    f: &mut fmt::Formatter<'_>,
    document: &str,
    tombstones: usize,
    obstacles: &[String],
) -> fmt::Result {
    let causes = obstacles.join("; ");
    write!(f, "about {tombstones} tombstones{} wait for garbage collection: {causes}", inside(document))
}

/// Writes a text, and the first names.
fn with_names(f: &mut fmt::Formatter<'_>, text: &str, documents: &[String]) -> fmt::Result {
    let (shown, others) = documents.split_at(documents.len().min(20));
    write!(f, "{text}: {shown:?}")?;
    if others.is_empty() { Ok(()) } else { write!(f, " and {} more", others.len()) }
}

const PARTIAL: &str = "an earlier version has left half a state transfer; start the member that has the rest, or delete these \
                       documents and write them again";

const NOT_RECEIVED: &str = "the exchange of these documents has failed; the log names the cause at `document refused`, such as \
                            the limit max_pending_bytes";

const RETIREMENT_BLOCKED: &str = "too few members are present to retire the absent ones automatically; start them, or \
                                  retire those that are gone for good";

const SPLIT: &str = "the cluster is split, because retired nodes still run; restore their stores as new, and give them new \
                     names; this node exchanges no writes with";

const BLOATED: &str = "most of them from former incarnations; compact these counters, or use a new key for each period; \
                       `reuse_replica_ids` prevents this on a `Node` without `Json` or `BoundedCounter`";

const GUESTS_WAIT: &str =
    "the store was empty or a copy, so the changes of checked pages wait for the data of the other members";

const REFUSED: &str = "peers refuse the store of this host, because it is older than their tombstones; start this host with an \
                       empty store, or restore it with `--as-new`";

const STRANDED: &str = "units of stock cannot be sold, because their store was lost or restored; run `crdt-host reclaim \
                        --gone-for-good` on this host, or call `reclaim` or `reclaim_rights` in Rust";

impl fmt::Display for Reason {
    #[allow(clippy::too_many_lines, reason = "one arm for each reason")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped => f.write_str("the node was shut down"),
            Self::Stopping => f.write_str("the node is about to stop, and still serves requests"),
            Self::NoRuntime => f.write_str("the tokio runtime of the node is gone"),
            Self::Busy => {
                f.write_str("a closure of update or read has run for too long and blocks the document")
            }
            Self::Frozen { held } => write!(f, "the node is frozen and has deferred {held} updates"),
            Self::Joining => f.write_str("the node is new and does not have all data yet"),
            Self::StoreFailing { since, error } => {
                write!(f, "the store has failed for {}: {error}", Rough(*since))
            }
            Self::StoreBlocked { since } => {
                write!(f, "the store has not returned from a write for {}", Rough(*since))
            }
            Self::Isolated { since, error } => {
                write!(f, "no peer has been linked for {}", Rough(*since))?;
                error.as_ref().map_or(Ok(()), |error| write!(f, " ({error})"))
            }
            Self::CertificateEnded { since } => {
                write!(f, "the node's certificate ended {} ago, and peers refuse it", Rough(*since))
            }
            Self::CertificateNotYetValid { begins_in } => {
                write!(f, "the node's certificate begins in {}, by this machine's clock", Rough(*begins_in))
            }
            Self::CertificateEnds { ends_in } => {
                write!(f, "the node's certificate ends in {}", Rough(*ends_in))
            }
            Self::Retired => f.write_str("this node was retired; give it a new name and an empty store"),
            Self::SocketDead => f.write_str("the UDP socket of the node does not work any more"),
            Self::CatchingUp => f.write_str("a state transfer is incomplete"),
            Self::Behind { documents: 0 } => {
                f.write_str("the host has not compared its documents with its peers yet")
            }
            Self::Behind { documents: 1 } => f.write_str("the host lacks changes of one document"),
            Self::Behind { documents } => write!(f, "the host lacks changes of {documents} documents"),
            Self::ClockStepped { forward, by, ago } => {
                let way = if *forward { "forward" } else { "back" };
                write!(f, "this machine's clock was set {way} by {}, {} ago", Rough(*by), Rough(*ago))
            }
            Self::StampAhead { ahead, ago } => {
                write!(
                    f,
                    "a write that arrived {} ago has a time {} ahead of the local clock",
                    Rough(*ago),
                    Rough(*ahead)
                )
            }
            Self::StoreCloned => {
                f.write_str("another process runs, or ran, from a copy of this node's store")
            }
            Self::GuestsWait => f.write_str(GUESTS_WAIT),
            Self::RightsStranded { rights } => write!(f, "{rights} {STRANDED}"),
            Self::PlacementDiffers { peers } => write!(f, "the placement differs on {}", peers.join(", ")),
            Self::HandingOver { documents, awaited } => handing_over(f, *documents, awaited),
            Self::AwaitsKeepers { prefixes, silent } => awaits_keepers(f, prefixes, silent),
            Self::StoreRefused => f.write_str(REFUSED),
            Self::Partial { documents } => with_names(f, PARTIAL, documents),
            Self::NotReceived { documents } => with_names(f, NOT_RECEIVED, documents),
            Self::RetirementBlocked { members } => with_names(f, RETIREMENT_BLOCKED, members),
            Self::Split { members } => with_names(f, SPLIT, members),
            Self::Unreadable { entries, document, path, error } => {
                unreadable(f, *entries, [document, path, error])
            }
            Self::CountersBloated { document, entries } => {
                write!(f, "counters{} have about {entries} entries, {BLOATED}", inside(document))
            }
            Self::GcBlocked { document, tombstones, obstacles } => {
                gc_blocked(f, document, *tombstones, obstacles)
            }
            Self::LimitNear { limit, used, allowed } => {
                write!(f, "the limit {limit} is almost reached: {used} of {allowed}")
            }
            Self::TooLargeForPeer { peer, bytes } => write!(
                f,
                "{peer} accepts no update of {bytes} bytes; it receives nothing newer until its limits are raised"
            ),
        }
    }
}

/// A time in its largest unit, for people.
struct Rough(Duration);

impl fmt::Display for Rough {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs();
        match seconds {
            0 => write!(f, "{} ms", self.0.as_millis()),
            1..120 => write!(f, "{seconds} s"),
            120..7_200 => write!(f, "{} min", seconds / 60),
            7_200..172_800 => write!(f, "{} h", seconds / 3_600),
            _ => write!(f, "{} days", seconds / 86_400),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocking_reasons_come_first_and_make_the_node_not_ready() {
        let (warning, blocking) = (Reason::CatchingUp, Reason::Frozen { held: 2 });
        assert_eq!(Readiness::default().to_string(), "ready");
        let warned = Readiness::new(vec![warning.clone()]);
        assert!(warned.is_ready());
        assert_eq!(warned.to_string(), "ready, but a state transfer is incomplete");
        let both = Readiness::new(vec![warning, blocking.clone()]);
        assert!(!both.is_ready() && !both.needs_restart());
        assert_eq!(both.reasons[0], blocking);
        let words =
            "not ready: the node is frozen and has deferred 2 updates; a state transfer is incomplete";
        assert_eq!(both.to_string(), words);
    }

    #[test]
    fn a_time_is_told_in_its_largest_unit() {
        let told = |seconds| Rough(Duration::from_secs(seconds)).to_string();
        assert_eq!([3, 119, 120, 7_200, 172_800].map(told), ["3 s", "119 s", "2 min", "2 h", "2 days"]);
        assert_eq!(Rough(Duration::from_millis(250)).to_string(), "250 ms");
    }
}
