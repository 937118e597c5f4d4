//! The state of one connection.

pub(in crate::proto) mod anti_entropy;
pub(in crate::proto) mod capabilities;
pub(in crate::proto) mod checked;
pub(in crate::proto) mod disconnected;
pub(in crate::proto) mod handshake;
pub(in crate::proto) mod intake;
pub(in crate::proto) mod known_updates;
pub(in crate::proto) mod mesh_link;
pub(in crate::proto) mod push;
pub(in crate::proto) mod queue;
pub(in crate::proto) mod rate_limit;
pub(in crate::proto) mod relay;
pub(in crate::proto) mod reports;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crdt_core::clock::CausalContext;
use crdt_core::{Dot, ReplicaId};

use super::activity::Activity;
use super::config::PeerLimits;
use super::frame::{Parts, Stems};
use super::log::{Log, Position, Update};
use super::peer::capabilities::Capabilities;
use super::peer::checked::CheckedLink;
use super::peer::handshake::{Handshake, Phase};
use super::peer::intake::Intake;
use super::peer::known_updates::Holdings;
use super::peer::mesh_link::MeshLink;
use super::peer::push::{Lead, Next, Search};
use super::peer::queue::{Message, Queue};
use super::peer::rate_limit::Meter;
use super::peer::relay::Relay;
use super::peer::reports::Reports;
use super::wire::vector::Run;

/// The time for which a request makes a document urgent. A caller that still waits repeats its request sooner.
const URGENT: Duration = Duration::from_secs(2);

/// One connection. A slow peer costs a cursor instead of a queue. Data that waits to be sent is only a flag
/// or a position in the log. It is encoded when the stream can accept it.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) name: String,
    pub(super) role: Role,
    pub(super) capabilities: Capabilities,
    /// Set if it is a guest whose changes this host accepts.
    pub(super) checked: Option<Box<CheckedLink>>,
    pub(super) phase: Phase,
    pub(super) handshake: Handshake,
    /// Whether a frame has arrived since the last look for absent members.
    pub(super) is_heard: bool,
    /// Updates in the log that it gets by a state transfer: that is cheaper, or they are too large in its format.
    pub(super) skipped: CausalContext,
    pub(super) sent_stems: Stems,
    pub(super) received_stems: Stems,
    /// The limits that the peer has announced.
    pub(super) accepts: PeerLimits,
    /// The size of the largest update that it accepts, in bytes, if it accepts less than this node.
    max_update: Option<usize>,
    /// The update that is too large for the peer. All later updates in the log wait for a state transfer.
    pub(super) too_large: Option<TooLarge>,
    /// The part of a state transfer that is too large for the peer.
    pub(super) stuck: Option<TooLarge>,
    pub(super) parts: Parts,
    /// The updates that the peer has.
    pub(super) holdings: Holdings,
    pub(super) reports: Reports,
    /// The peer has every update in the log before this position.
    pub(super) cursor: Position,
    /// Decides which of the later updates wait, because the peer may get them from another node.
    pub(super) relay: Relay,
    search: Search,
    lead: Lead,
    pub(super) intake: Intake,
    pub(super) rewinds: Rewinds,
    /// Whether it has said that it is in a mesh.
    pub(super) is_in_mesh: bool,
    /// Set while this node is, too.
    pub(super) mesh: Option<Box<MeshLink>>,
    /// Own updates from this position on wait until they are durable.
    undurable_from: Position,
    /// The value of the state's `claims` at the last computation of `gap`.
    pub(super) claims_seen: Option<u64>,
    /// Whether the peer lacks an update that the log does not have, or has only in a form that the peer does
    /// not accept.
    pub(super) gap: bool,
    /// The peer has reported every update in the log before this position.
    pub(super) reported: Position,
    /// Whether the last digest of the peer said that it has parts of incomplete updates.
    pub(super) partial: bool,
    /// Changes of large member lists gather until this time.
    pub(super) gathers_until: Option<Duration>,
    /// Set if the driver measures the link.
    pub(super) activity: Option<Arc<Activity>>,
    /// Whether other documents share the link, and datagrams travel on its stream.
    pub(super) is_substream: bool,
    /// Set for a substream from a digest or an offer until the next input. It gets no repeats, because those of thousands of
    /// queued documents would fill a slow link.
    pub(super) owes_answer: bool,
    /// A caller on either side waits for this document until then.
    pub(super) urgent_until: Duration,
    pub(super) meter: Meter,
    pub(super) queue: Queue,
    pub(super) transfers: Transfers,
    pub(super) share: Share,
}

/// The ids of the last requests to rewind in both directions. They start at 1.
#[derive(Debug, Default)]
pub(super) struct Rewinds {
    pub(super) requested: u64,
    pub(super) performed: u64,
}

/// Data that is too large for a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TooLarge {
    /// The update, or `None` if the data is part of a state transfer.
    pub(super) update: Option<Dot>,
    pub(super) size: usize,
    /// Whether this node has reported it to the application.
    pub(super) is_told: bool,
}

/// The part of a peer in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Member,
    /// A replica outside the cluster, such as a browser. It gets all data. It does not count as a copy, and holds
    /// no rights of bounded counters.
    Guest,
    /// A guest whose updates this node refuses.
    Reader,
}

/// The peer's part in the transfer of rights.
#[derive(Debug, Default)]
pub(super) struct Share {
    /// Whether both nodes can transfer rights.
    pub(super) agreed: bool,
    /// The replica id under which the peer writes, as announced by the peer.
    pub(super) writer: Option<ReplicaId>,
    /// Whether the peer is about to stop. It then gets no rights, and has none to give.
    pub(super) leaving: bool,
    /// Whether the peer gets units of a stock only on request.
    pub(super) is_withheld: bool,
    /// Whether this node has not caught up with the peer yet, which may have given rights to an earlier start.
    pub(super) brings_earlier: bool,
}

/// The state transfers between this node and the peer.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    /// Whether the peer catches up after an absence, and another member has the same data for it.
    pub(super) has_other_donors: bool,
    /// The time of the last frame of a state transfer to the peer.
    pub(super) sent_at: Duration,
    /// When to offer a state transfer again, if the gap is still there.
    pub(super) offer_at: Duration,
    /// The updates that the peer's log has dropped and this node lacks, according to the last offer of the
    /// peer.
    pub(super) offered: Option<CausalContext>,
    /// Whether the peer has applied the same updates and has a different state. This node then needs a state
    /// transfer.
    pub(super) diverged: bool,
    /// Whether that difference was reported. It is cleared when the states are equal again.
    pub(super) diverged_reported: bool,
    /// The timeout for the next transfer from the peer, if its stream has lost a frame of an earlier one.
    pub(super) short_timeout: Option<Duration>,
    /// The id of the last state transfer that the peer requested. These ids only increase.
    pub(super) last_request: u64,
    /// The earliest time at which the peer may get another state transfer.
    pub(super) next_start: Duration,
    /// The state transfer to the peer waits until everything in the log before this position is durable,
    /// because it contains an update that moved rights.
    pub(super) undurable_until: Position,
    /// The end of the updates that the peer still needs after a state transfer. The log keeps them until the
    /// peer's cursor gets there.
    pub(super) catching_up: Option<Position>,
}

impl Peer {
    pub(super) fn new(
        name: &str,
        role: Role,
        handshake: Handshake,
        deadline: Duration,
        cursor: Position,
        relay: Relay,
    ) -> Self {
        Self {
            name: name.to_owned(),
            role,
            capabilities: Capabilities::before_hello(),
            checked: None,
            phase: Phase::Greeting { deadline, unchecked_hello: None },
            skipped: CausalContext::default(),
            sent_stems: Stems::default(),
            received_stems: Stems::default(),
            accepts: handshake.told_limits(),
            handshake,
            max_update: None,
            too_large: None,
            stuck: None,
            parts: Parts::default(),
            holdings: Holdings::default(),
            reports: Reports::default(),
            is_heard: false,
            cursor,
            relay,
            search: Search::default(),
            lead: Lead::default(),
            intake: Intake::open(),
            rewinds: Rewinds::default(),
            is_in_mesh: false,
            mesh: None,
            undurable_from: Position::MAX,
            claims_seen: None,
            gap: false,
            reported: cursor,
            partial: false,
            gathers_until: None,
            activity: None,
            is_substream: false,
            owes_answer: false,
            urgent_until: Duration::ZERO,
            meter: Meter::default(),
            queue: Queue::with_hello(),
            transfers: Transfers::default(),
            share: Share::default(),
        }
    }

    /// Returns the time that the link adds to a wait for an answer.
    pub(super) fn allowance(&self) -> Duration {
        self.activity.as_deref().map_or(Duration::ZERO, Activity::allowance)
    }

    /// Notes that a caller waits for this peer, or at it.
    pub(super) fn hurry(&mut self, now: Duration) {
        self.urgent_until = now.saturating_add(URGENT);
    }

    pub(super) fn is_member(&self) -> bool {
        self.role == Role::Member
    }

    /// Sets the limits that the peer has announced. This node itself accepts updates of `own` bytes.
    pub(super) fn set_limits(&mut self, accepts: PeerLimits, own: usize) {
        self.accepts = accepts;
        let theirs = usize::try_from(accepts.update_bytes).unwrap_or(usize::MAX);
        self.max_update = (theirs < own).then_some(theirs);
    }

    /// Returns whether the log may contain updates that the peer does not accept, besides the skipped ones.
    pub(super) fn is_limited(&self) -> bool {
        !self.capabilities.takes_groups || self.max_update.is_some()
    }

    /// Returns whether this node sends updates to the peer, now or after its hello.
    pub(super) fn reads_log(&self) -> bool {
        !self.has_failed() && self.capabilities.takes_updates && !self.capabilities.has_no_document
    }

    /// Returns whether the peer accepts the update as it is in the log. Other updates reach it by a state
    /// transfer.
    pub(super) fn takes_update(&self, update: &Update<'_>) -> bool {
        let size = if update.group.is_some() { update.cost() } else { update.bytes.len() };
        let is_skipped = !self.skipped.is_empty() && update.is_in(&self.skipped);
        (update.group.is_none() || self.capabilities.takes_groups)
            && self.max_update.is_none_or(|most| size <= most)
            && !is_skipped
    }

    /// Lets the vectors of this peer share memory with the vector of this node, if they have its packed updates.
    pub(super) fn share(&mut self, own: &CausalContext) {
        self.holdings.share(own);
        self.reports.share(own);
    }

    /// Returns whether this node needs a state transfer from the peer. `applied` is the set of updates that
    /// this node has applied.
    pub(super) fn wants_transfer(&self, applied: &CausalContext) -> bool {
        let lacks = |offered: &CausalContext| !applied.is_superset(offered);
        let is_donor = self.is_live() && self.role != Role::Reader;
        is_donor && (self.transfers.diverged || self.transfers.offered.as_ref().is_some_and(lacks))
    }

    /// Compares the whole log with the peer's vector again, after a loss.
    pub(super) fn rewind(&mut self, start: Position) {
        self.cursor = start;
        self.sent_stems.forget();
        self.search = Search::default();
        self.claims_seen = None;
    }

    /// Prepares to send all unreported updates again, because the peer has dropped them.
    pub(super) fn forget_sent(&mut self, log: &Log) {
        self.holdings.forget_sent();
        self.lead = Lead::default();
        self.rewind(log.start());
    }

    /// Asks the peer again to rewind, if this node still drops its updates.
    pub(super) fn repeat_rewind(&mut self) {
        if self.intake.is_dropping() {
            self.queue.add(Message::Rewind);
        }
    }

    /// Computes `gap` again, if it can have changed.
    ///
    /// The peer has everything before its cursor. If the log drops those updates, no gap appears. Only
    /// updates that were never in the log can open one. These are counted by `claims`.
    pub(super) fn refresh_gap(&mut self, log: &Log, lost: &CausalContext, claims: u64) {
        let overtaken = self.cursor < log.start();
        if !(self.gap || overtaken || self.claims_seen != Some(claims)) {
            return;
        }
        self.gap = !self.holdings.known().is_superset(lost);
        if !self.gap {
            self.cursor = self.cursor.max(log.start());
            self.claims_seen = Some(claims);
            self.skip_known(log);
        }
    }

    /// Moves the cursor to the first update that the peer lacks. If the peer does not accept that update, it
    /// is a gap.
    fn skip_known<'a>(&mut self, log: &'a Log) -> Option<(Range<Position>, Update<'a>)> {
        let known = self.holdings.known();
        while let Some((update, end)) = log.get(self.cursor) {
            if !update.is_in(known) {
                self.gap = !self.takes_update(&update);
                if self.gap && update.group.is_none() && !update.is_in(&self.skipped) {
                    let (number, size) = (Some(update.number), update.bytes.len());
                    if self.too_large.is_none_or(|known| known.update != number) {
                        self.too_large = Some(TooLarge { update: number, size, is_told: false });
                    }
                }
                return (!self.gap).then_some((self.cursor..end, update));
            }
            self.cursor = end;
        }
        None
    }

    /// Notes that these updates were sent to the peer.
    pub(super) fn sent(&mut self, run: Run) {
        self.holdings.sent(run);
        self.reports.add_run(run);
    }

    /// Notes that updates merged into one were sent to the peer.
    pub(super) fn sent_group(&mut self, numbers: &CausalContext) {
        self.holdings.sent_all(numbers);
        self.reports.add(numbers);
    }

    /// Returns whether there may be something to send. It can be wrongly true, but never wrongly false.
    pub(super) fn is_ready(&mut self, log: &Log, claims: u64, now: Duration, is_stopping: bool) -> bool {
        match self.phase {
            Phase::Failed { .. } => false,
            Phase::Greeting { .. } => {
                self.queue.has(Message::Hello) || self.queue.has(Message::Shape) || self.reports_early()
            }
            Phase::Live { .. } => {
                let may_have_gap = self.cursor < log.start() || self.claims_seen != Some(claims);
                let waits = !self.queue.is_empty() || self.parts.is_sending();
                waits || may_have_gap || !matches!(self.next(log, now, is_stopping), Next::Nothing)
            }
        }
    }

    /// Advances `reported` after the peer has reported the updates that it has applied.
    pub(super) fn advance_reported(&mut self, log: &Log) {
        self.reported = self.reported.max(log.start());
        let applied = self.holdings.applied();
        while let Some((_, end)) = log.get(self.reported).filter(|(update, _)| update.is_in(applied)) {
            self.reported = end;
        }
    }
}

impl Transfers {
    /// Returns whether the log keeps updates for the peer, whose cursor is at `cursor`.
    pub(super) fn is_catching_up(&self, cursor: Position) -> bool {
        self.catching_up.is_some_and(|until| cursor < until)
    }

    /// Ends that, if the cursor of the peer has arrived.
    pub(super) fn caught_up(&mut self, cursor: Position) {
        self.catching_up.take_if(|until| cursor >= *until);
    }
}
