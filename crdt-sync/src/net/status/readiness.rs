//! Health checks: readiness, liveness and warnings.

use std::fmt;
use std::time::Duration;

use super::join_obstacles::JoinObstacles;
use crate::net::transport::link_error::LinkError;
use crate::proto::Silent;
use crate::store::StoreError;

/// Whether a node can do its work, and everything that is wrong with it, from
/// [`Node::readiness`](crate::Node::readiness).
///
/// It serves three consumers:
/// - **A load balancer** uses [`is_ready`](Readiness::is_ready) to decide whether to route requests here. A node is not
///   ready if it rejects writes, has an incomplete document, or cannot store new data. It *is* ready if it has lost its
///   peers, because it stays available during a partition and replicates its writes afterwards. Otherwise a network
///   failure or a certificate expiry would take the whole cluster out of service.
/// - **A supervisor** uses [`needs_restart`](Readiness::needs_restart) as a liveness check. A restart fixes neither a
///   network nor a disk, and a node without a store would lose its document.
/// - **An operator or an alert** reads [`reasons`](Readiness::reasons), which includes warnings.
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
    /// All problems. Those that make the node not ready come first.
    pub reasons: Vec<Reason>,
    /// The details of [`Reason::Joining`], whose released form has no fields.
    pub(in crate::net) join_obstacles: JoinObstacles,
}

/// A problem or warning in a node's health check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason {
    /// The node has shut down or is shutting down, and rejects writes. **Not ready.**
    Stopped,
    /// The document has been locked for a second, because a closure of `update` or `read` has not returned. Also
    /// reported if the call comes from within such a closure. **Not ready, and needs a restart** if it persists. For a
    /// named document, the threshold is 30 seconds.
    Busy,
    /// The node is [frozen](crate::Node::freeze) and rejects writes. **Not ready.**
    Frozen {
        /// The number of peers' updates that are deferred until the node thaws.
        held: usize,
    },
    /// The node is waiting for the data of its cluster, by the rule of [`Node::wait_ready`](crate::Node::wait_ready).
    /// [`Readiness::describe`] names the addresses that are silent or that reject it. **Not ready.**
    Joining,
    /// Writes to the store are failing. New data is lost when the process exits, unless a peer has it. **Not ready.**
    StoreFailing {
        /// How long the store has been failing.
        since: Duration,
        /// The latest error.
        error: StoreError,
    },
    /// The store has not returned from a write: the disk hangs. **Not ready.**
    StoreBlocked {
        /// How long the write has been pending.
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
    /// The node's certificate has expired, so peers reject it and close its links. Reads and writes continue. Install a
    /// new certificate with [`Node::reload`](crate::Node::reload).
    CertificateEnded {
        /// The time since expiry.
        since: Duration,
    },
    /// The node's certificate is not yet valid according to the local clock, which may be wrong.
    CertificateNotYetValid {
        /// The time until the certificate becomes valid.
        begins_in: Duration,
    },
    /// The node's certificate expires within 30 days.
    CertificateEnds {
        /// The time until expiry.
        ends_in: Duration,
    },
    /// The UDP socket of the node does not work any more. There are no links.
    SocketDead,
    /// The node is receiving missing data through a state transfer, or syncing named documents after a new link. Reads
    /// may be stale until this finishes.
    CatchingUp,
    /// The local clock jumped by more than [`Config::max_drift`](crate::Config::max_drift) within the last hour.
    /// Resuming from sleep looks the same. Writes made while the clock was ahead win against later writes.
    ClockStepped {
        /// Whether the clock jumped forward.
        forward: bool,
        /// The size of the jump.
        by: Duration,
        /// The time since the jump.
        ago: Duration,
    },
    /// Clock skew: a write with a future timestamp arrived within the last hour. The writer's clock is ahead, or the
    /// local clock is behind.
    StampAhead {
        /// How far the timestamp was ahead of the local clock.
        ahead: Duration,
        /// How long ago it arrived.
        ago: Duration,
    },
    /// Another process has started from a copy of this node's store, because the disk was cloned or restored from a
    /// full image. Both took over the same [`BoundedCounter`](crdt_core::BoundedCounter) escrow rights, which may have
    /// been spent twice. One of the two has returned its rights. Stop one process, and start the other with
    /// [`RedbOptions::moved`](crate::store::RedbOptions::moved) so that it takes over the rest.
    StoreCloned,
    /// The node started from an empty or copied store, so it defers changes from [validated
    /// clients](crate::Node::attach_checked). It needs the data of one member that has lost nothing, or of all members.
    /// Retire members that will not rejoin.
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
    /// This node's data exceeds a peer's size limit. The peer receives nothing newer until its limit is raised.
    TooLargeForPeer {
        /// The peer's name.
        peer: String,
        /// The size in bytes that the peer would have to accept.
        bytes: u64,
    },
    /// A peer has notified this node that an operator [retired](crate::Node::retire) it. The node rejects writes. **Not
    /// ready.**
    Retired,
    /// A host that keeps all documents has restarted with data, and lacks changes that its peers have. If no peer
    /// responds, the host proceeds without them. This reason shares the label `catching_up`. **Not ready.**
    Behind {
        /// The documents that have not arrived yet, as far as they are known.
        documents: usize,
    },
    /// Earlier incarnations of this node hold [`BoundedCounter`](crdt_core::BoundedCounter) escrow rights that no node
    /// can spend, because the store was lost or restored. A document's first replica host also reports the rights of
    /// former replica hosts. [`Host::reclaim`](crate::Host::reclaim) recovers them.
    RightsStranded {
        /// Their sum over all counters. A named document counts after the program has opened it, or soon after the start if
        /// the host keeps it as [`Json`](crdt_core::Json).
        rights: u64,
    },
    /// The program has [announced](crate::Host::announce_stop) its shutdown. The node still works. **Not ready.**
    Stopping,
    /// Connected hosts have a different [placement](crate::HostBuilder::placement). A document replicates only between
    /// hosts that both placements assign it to, and from its former replica hosts to those.
    PlacementDiffers {
        /// The names of those hosts.
        peers: Vec<String>,
    },
    /// The host has documents that its placement assigns to other hosts. It drops each one once all its replica hosts
    /// have stored it.
    HandingOver {
        /// The number of such documents.
        documents: usize,
        /// The replica hosts that are disconnected or have a different placement.
        awaited: Vec<String>,
    },
    /// The host may lack documents that are assigned to it, because its store was empty or restored, or the placement
    /// has changed. It needs the data of one replica host that has lost nothing, or of all members. Retire members that
    /// will not rejoin.
    AwaitsKeepers {
        /// The prefixes of these documents in the placement. The empty one stands for all other names.
        prefixes: Vec<String>,
        /// The members whose data is missing.
        silent: Silent,
    },
    /// Peers reject the store, because it predates the cluster's tombstones and may contain deleted documents. Start
    /// the host with an empty store. **Not ready.**
    StoreRefused,
    /// Documents contain an incomplete state transfer from version 0.1.4 or
    /// earlier, and may show part of an update. A member with the remaining data completes them.
    Partial {
        /// Their names, sorted. An evicted document is included once it has been loaded or its conflicts have been
        /// counted.
        documents: Vec<String>,
    },
    /// The host lacks data of a linked peer, because their exchange has failed, for example at
    /// [`Config::max_pending_bytes`](crate::Config::max_pending_bytes). It tries again each minute.
    NotReceived {
        /// The names of the documents, sorted.
        documents: Vec<String>,
    },
    /// [`Config::retire_after`](crate::Config::retire_after) cannot act, because too few members are reachable to rule
    /// out a network partition. Start the unreachable members, or [retire](crate::Node::retire) those that are
    /// permanently gone.
    RetirementBlocked {
        /// The names of the unreachable members, sorted.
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
    /// incarnations have left them. Compact the counters, and see [`reuse_replica_ids`](crate::Builder::reuse_replica_ids).
    CountersBloated {
        /// The name of one such document. It is empty for the document of a [`Node`](crate::Node).
        document: String,
        /// An estimate of the entries of these counters.
        entries: usize,
    },
    /// Most entries of a loaded document with at least 10,000 are tombstones or belong to expired keys, and garbage
    /// collection cannot run.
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
        let is_unavailable = matches!(
            self,
            Self::Stopped
                | Self::Stopping
                | Self::Busy
                | Self::Frozen { .. }
                | Self::Retired
                | Self::StoreRefused
        );
        is_unavailable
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

    /// Returns whether this reason often clears within seconds, for example at startup. It is logged only if it
    /// persists.
    pub(in crate::net) fn is_transient(&self) -> bool {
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
        Self { reasons, join_obstacles: JoinObstacles::default() }
    }

    /// Returns the text of one of the [`reasons`](Self::reasons). For [`Reason::Joining`], it adds the addresses that the node
    /// waits for, and the remedy.
    #[must_use]
    pub fn describe(&self, reason: &Reason) -> String {
        match reason {
            Reason::Joining => format!("{reason}{}", self.join_obstacles),
            _ => reason.to_string(),
        }
    }

    /// Returns whether a load balancer should send requests to this node.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        !self.reasons.iter().any(Reason::blocks)
    }

    /// Returns whether only a restart of the process helps.
    #[must_use]
    pub fn needs_restart(&self) -> bool {
        self.reasons.iter().any(|reason| matches!(reason, Reason::Busy))
    }
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = match (self.is_ready(), self.reasons.is_empty()) {
            (true, true) => return f.write_str("ready"),
            (true, false) => "ready, but ",
            (false, _) => "not ready: ",
        };
        for (index, reason) in self.reasons.iter().enumerate() {
            write!(f, "{}{}", if index == 0 { prefix } else { "; " }, self.describe(reason))?;
        }
        Ok(())
    }
}

fn fmt_handing_over(f: &mut fmt::Formatter<'_>, documents: usize, awaited: &[String]) -> fmt::Result {
    write!(f, "the host still holds documents that the placement assigns to other hosts ({documents})")?;
    if awaited.is_empty() { Ok(()) } else { write!(f, ", and waits for {}", awaited.join(", ")) }
}

fn fmt_awaits_keepers(f: &mut fmt::Formatter<'_>, prefixes: &[String], silent: &Silent) -> fmt::Result {
    f.write_str("the host may lack documents that it holds")?;
    if prefixes != [""] {
        let shown: Vec<&str> =
            prefixes.iter().take(8).map(|it| if it.is_empty() { "*" } else { it }).collect();
        write!(f, " ({}{})", shown.join(", "), if shown.len() < prefixes.len() { ", and more" } else { "" })?;
    }
    write!(f, ", and {silent}; start them, or retire those that are permanently lost")
}

/// Returns a suffix that names the document, or an empty string for the root document.
fn in_document(document: &str) -> String {
    if document.is_empty() { String::new() } else { format!(" in {document:?}") }
}

/// The texts come from peers, so `Debug` escapes them.
fn fmt_unreadable(
    f: &mut fmt::Formatter<'_>,
    entries: usize,
    [document, path, error]: [&str; 3],
) -> fmt::Result {
    write!(
        f,
        "reads skip {entries} entries that this build cannot decode, such as {path:?}{}: ",
        in_document(document)
    )?;
    write!(f, "{error:?}; fix the type, finish the upgrade, or remove them")
}

fn fmt_gc_blocked(
    f: &mut fmt::Formatter<'_>,
    document: &str,
    tombstones: usize,
    obstacles: &[String],
) -> fmt::Result {
    let causes = obstacles.join("; ");
    write!(
        f,
        "about {tombstones} tombstones or expired entries{} wait for garbage collection: {causes}",
        in_document(document)
    )
}

/// Writes `text`, followed by up to 20 names.
fn fmt_with_names(f: &mut fmt::Formatter<'_>, text: &str, names: &[String]) -> fmt::Result {
    let (shown, others) = names.split_at(names.len().min(20));
    write!(f, "{text}: {shown:?}")?;
    if others.is_empty() { Ok(()) } else { write!(f, " and {} more", others.len()) }
}

const PARTIAL: &str = "an earlier version has left an incomplete state transfer; start the member that has the rest, \
    or delete these documents and write them again";

const NOT_RECEIVED: &str = "these documents failed to replicate; the log event `document refused` has the cause, \
    such as the limit max_pending_bytes";

const RETIREMENT_BLOCKED: &str = "too few members are reachable to retire the unreachable ones automatically; start \
    them, or retire those that are permanently lost";

const SPLIT: &str = "the cluster is split, because retired nodes still run; restore their stores as new, and give them new \
                     names; this node exchanges no writes with";

const BLOATED: &str = "most of them left by earlier restarts; compact these counters, or use a new key for each \
    period; a `Node` without `Json` or `BoundedCounter` prevents this with `wait_ready` and `shutdown`";

const CLIENTS_WAIT: &str = "the store was empty or restored from a copy, so changes from validated browser clients are deferred until the \
     data of the other members arrives";

const REFUSED: &str = "peers refuse the store of this host, because it is older than their tombstones and could \
    bring deleted documents back; start this host with an empty store, or restore it with `--as-new`";

const STRANDED: &str = "units of stock cannot be sold, because their store was lost or restored; run `crdt-host reclaim \
                        --gone-for-good` on this host, or call `reclaim` or `reclaim_rights` in Rust";

impl fmt::Display for Reason {
    #[allow(clippy::too_many_lines, reason = "one arm for each reason")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped => f.write_str("the node was shut down"),
            Self::Stopping => f.write_str("the node is about to stop, and still serves requests"),
            Self::Busy => {
                f.write_str("a closure of update or read has run for too long and blocks the document")
            }
            Self::Frozen { held } => write!(f, "the node is frozen and has deferred {held} updates"),
            Self::Joining => f.write_str("the node is new and does not have all data yet"),
            Self::StoreFailing { since, error } => {
                write!(f, "the store has failed for {}: {error}", HumanDuration(*since))
            }
            Self::StoreBlocked { since } => {
                write!(
                    f,
                    "a write to the store has been blocked for {}; check the disk",
                    HumanDuration(*since)
                )
            }
            Self::Isolated { since, error } => {
                write!(f, "no peer has been linked for {}", HumanDuration(*since))?;
                error.as_ref().map_or(Ok(()), |error| write!(f, " ({error})"))
            }
            Self::CertificateEnded { since } => {
                write!(
                    f,
                    "the node's certificate expired {} ago, and peers reject it; renew it",
                    HumanDuration(*since)
                )
            }
            Self::CertificateNotYetValid { begins_in } => {
                write!(
                    f,
                    "the node's certificate becomes valid in {}, by this machine's clock",
                    HumanDuration(*begins_in)
                )
            }
            Self::CertificateEnds { ends_in } => {
                write!(f, "the node's certificate expires in {}", HumanDuration(*ends_in))
            }
            Self::Retired => f.write_str(
                "this node was retired (permanently removed from the cluster); \
                give it a new name and an empty store",
            ),
            Self::SocketDead => {
                f.write_str("the UDP socket of the node does not work any more; restart the process")
            }
            Self::CatchingUp => f.write_str("a state transfer is incomplete"),
            Self::Behind { documents: 0 } => {
                f.write_str("the host has not compared its documents with its peers yet")
            }
            Self::Behind { documents: 1 } => f.write_str("the host lacks changes of one document"),
            Self::Behind { documents } => write!(f, "the host lacks changes of {documents} documents"),
            Self::ClockStepped { forward, by, ago } => {
                let way = if *forward { "forward" } else { "back" };
                write!(
                    f,
                    "this machine's clock was set {way} by {}, {} ago",
                    HumanDuration(*by),
                    HumanDuration(*ago)
                )
            }
            Self::StampAhead { ahead, ago } => {
                write!(
                    f,
                    "a write that arrived {} ago has a timestamp {} ahead of the local clock",
                    HumanDuration(*ago),
                    HumanDuration(*ahead)
                )
            }
            Self::StoreCloned => f.write_str(
                "another process runs, or ran, from a copy of this node's store; \
                 each node needs its own store",
            ),
            Self::GuestsWait => f.write_str(CLIENTS_WAIT),
            Self::RightsStranded { rights } => write!(f, "{rights} {STRANDED}"),
            Self::PlacementDiffers { peers } => write!(
                f,
                "the placement differs on {}; give all hosts the same placement file",
                peers.join(", ")
            ),
            Self::HandingOver { documents, awaited } => fmt_handing_over(f, *documents, awaited),
            Self::AwaitsKeepers { prefixes, silent } => fmt_awaits_keepers(f, prefixes, silent),
            Self::StoreRefused => f.write_str(REFUSED),
            Self::Partial { documents } => fmt_with_names(f, PARTIAL, documents),
            Self::NotReceived { documents } => fmt_with_names(f, NOT_RECEIVED, documents),
            Self::RetirementBlocked { members } => fmt_with_names(f, RETIREMENT_BLOCKED, members),
            Self::Split { members } => fmt_with_names(f, SPLIT, members),
            Self::Unreadable { entries, document, path, error } => {
                fmt_unreadable(f, *entries, [document, path, error])
            }
            Self::CountersBloated { document, entries } => {
                write!(f, "counters{} have about {entries} entries, {BLOATED}", in_document(document))
            }
            Self::GcBlocked { document, tombstones, obstacles } => {
                fmt_gc_blocked(f, document, *tombstones, obstacles)
            }
            Self::LimitNear { limit, used, allowed } => {
                write!(f, "the limit {limit} is almost reached: {used} of {allowed}")
            }
            Self::TooLargeForPeer { peer, bytes } => write!(
                f,
                "{peer} rejects an update of {bytes} bytes as too large; it receives nothing newer until its limits \
                 are raised"
            ),
        }
    }
}

/// Displays a duration in one human-readable unit.
struct HumanDuration(Duration);

impl fmt::Display for HumanDuration {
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
        let expected =
            "not ready: the node is frozen and has deferred 2 updates; a state transfer is incomplete";
        assert_eq!(both.to_string(), expected);
    }

    #[test]
    fn a_duration_is_displayed_in_its_largest_unit() {
        let display = |seconds| HumanDuration(Duration::from_secs(seconds)).to_string();
        assert_eq!([3, 119, 120, 7_200, 172_800].map(display), ["3 s", "119 s", "2 min", "2 h", "2 days"]);
        assert_eq!(HumanDuration(Duration::from_millis(250)).to_string(), "250 ms");
    }
}
