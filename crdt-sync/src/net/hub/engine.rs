//! Calls the engine of a loaded document, and performs the actions that it requests.

use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::RwLockWriteGuard;

use super::Hub;
use crate::net::document::loaded::{Loaded, Unlock, WriteLock};
use crate::net::status::notice::Notice;
use crate::proto::machine::Machine;
use crate::proto::multidoc::eviction::Reach;
use crate::proto::{Event, MemberState, Now, PeerError, PeerId, WalkRole};

/// Returns an engine without the type of its document.
type Untyped<D> = fn(&mut Machine<D>) -> &mut Machine;

/// The actions that an engine requests.
struct Effects {
    refused: Vec<(PeerId, PeerError)>,
    ready: Vec<PeerId>,
    due: Option<Duration>,
    /// Whether an update was applied.
    is_changed: bool,
    /// Members without a substream that the others wait for.
    missing: Vec<String>,
    /// Whether there is something for the store, and whether it is urgent.
    store: Option<bool>,
    /// Whether a write lacked more rights than the peers of the engine could give.
    lacks_peers: bool,
}

impl Loaded {
    /// Accepts writes again.
    pub(in crate::net) fn reopen(&self, hub: &Hub) {
        if self.is_closed.swap(false, Ordering::AcqRel) {
            self.is_shut_down.send_replace(false);
            self.input(hub, |engine, now| engine.stay(now));
        }
    }

    /// Makes a draft an ordinary document, which the store and the peers get.
    pub(in crate::net) fn keep(&self, hub: &Hub) {
        if self.is_draft.load(Ordering::Acquire) && hub.documents.keep(&hub.key_of(&self.name), self) {
            hub.dirty.add(self, false);
            hub.offer(&self.name);
        }
    }

    /// Passes an input of a task to the engine, and performs the actions that it requests.
    pub(in crate::net) fn input<R>(&self, hub: &Hub, input: impl FnOnce(&mut Machine, Now) -> R) -> R {
        let engine = self.engine.try_write().unwrap_or_else(|| {
            let _waits = hub.inbound.wait();
            self.write_lock(&self.engine)
        });
        self.input_locked(hub, engine, input)
    }

    /// Like [`input`](Loaded::input), for a caller that has locked the engine.
    pub(in crate::net) fn input_locked<R>(
        &self,
        hub: &Hub,
        engine: WriteLock<'_>,
        input: impl FnOnce(&mut Machine, Now) -> R,
    ) -> R {
        self.drive(hub, (engine, |engine| engine), Unlock::Fair, |engine, now| input(engine, now))
    }

    /// Passes an input to the locked engine, releases the lock, and performs the actions that the engine requests.
    /// `untyped` drops the type of the document.
    pub(in crate::net) fn drive<D: ?Sized, R>(
        &self,
        hub: &Hub,
        (mut engine, untyped): (RwLockWriteGuard<'_, Machine<D>>, Untyped<D>),
        unlock: Unlock,
        input: impl FnOnce(&mut Machine<D>, Now) -> R,
    ) -> R {
        self.alarm.ring();
        let now = hub.now();
        let result = input(&mut engine, now);
        let effects = self.effects(hub, untyped(&mut engine), now);
        match unlock {
            Unlock::Fair => RwLockWriteGuard::unlock_fair(engine),
            Unlock::Fast => drop(engine),
        }
        self.apply(hub, &effects);
        result
    }

    /// Returns the actions that the engine requests after an input at this time. Publishes its events under
    /// the lock, so that subscribers see them in the right order.
    fn effects(&self, hub: &Hub, engine: &mut Machine, now: Now) -> Effects {
        let is_changed = self.publish(hub, engine);
        let missing = engine.take_missing();
        let refused = std::iter::from_fn(|| engine.poll_refused()).collect();
        let store = if self.is_root() { None } else { engine.wants_store() };
        let lacks_peers = engine.take_lack_of_peers() && !self.is_root();
        Effects {
            refused,
            ready: engine.ready(now),
            due: engine.poll_timeout(),
            is_changed,
            missing,
            store,
            lacks_peers,
        }
    }

    /// Performs the requested actions after the lock is released.
    fn apply(&self, hub: &Hub, effects: &Effects) {
        for (peer, error) in &effects.refused {
            let sink = self.sinks().get(peer).cloned();
            if let Some(sink) = sink {
                hub.refuse(self, &*sink, error);
            }
        }
        self.set_timer(hub, effects.due);
        if effects.is_changed {
            hub.documents.check_value(|| hub.key_of(&self.name));
            self.keep(hub);
        }
        if let Some(is_urgent) = effects.store.filter(|_| !self.is_draft.load(Ordering::Acquire)) {
            hub.dirty.add(self, is_urgent);
        }
        let lacks_members = !effects.missing.is_empty() && !self.is_root();
        let seeks_members = lacks_members && hub.are_linked(&effects.missing);
        // Visits are of no use while a member is away, and each deputy would make them.
        let is_away = || hub.read(Machine::away).iter().any(|name| effects.missing.contains(name));
        if lacks_members && !seeks_members && hub.few_links && !is_away() {
            hub.input(|engine, now| engine.seek_members(&effects.missing, now));
        }
        let is_news = effects.is_changed && self.is_quiet.swap(false, Ordering::SeqCst);
        match Reach::of(is_news, seeks_members, effects.lacks_peers) {
            Reach::Nobody => {}
            Reach::Holders => hub.changed(&self.name),
            Reach::Everybody => hub.offer(&self.name),
        }
        if !effects.ready.is_empty() {
            let sinks = self.sinks();
            effects.ready.iter().filter_map(|peer| sinks.get(peer)).for_each(|sink| sink.wake());
        }
        self.progressed();
    }

    /// Takes an output from the engine. A waiting thread gets the lock next.
    pub(in crate::net) fn output<R>(&self, hub: &Hub, output: impl FnOnce(&mut Machine, Now) -> R) -> R {
        self.output_locked(hub, self.write_lock(&self.engine), output)
    }

    /// Like [`output`](Loaded::output), for a caller that has locked the engine.
    pub(in crate::net) fn output_locked<R>(
        &self,
        hub: &Hub,
        mut guard: WriteLock<'_>,
        output: impl FnOnce(&mut Machine, Now) -> R,
    ) -> R {
        self.alarm.ring();
        let engine: &mut Machine = &mut *guard;
        let result = output(engine, hub.now());
        self.publish(hub, engine);
        let due = engine.poll_timeout();
        RwLockWriteGuard::unlock_fair(guard);
        self.set_timer(hub, due);
        result
    }

    /// Sets the time of the next call of the engine. An earlier time stays: an early call does no harm, and
    /// setting a timer costs time.
    fn set_timer(&self, hub: &Hub, due: Option<Duration>) {
        // A time beyond the range of the clock never comes.
        let Some(due) = due.and_then(|due| hub.started.checked_add(due)) else { return };
        self.timer.send_if_modified(|timer| {
            let earlier = timer.is_none_or(|timer| due < timer);
            if earlier {
                *timer = Some(due);
            }
            earlier
        });
    }

    /// Calls the engine when its timer is due. The engine then sets the timer again.
    pub(in crate::net) fn timeout(&self, hub: &Hub) {
        self.timer.send_replace(None);
        self.input(hub, |engine, now| engine.handle_timeout(now));
    }

    /// Passes on the events of the engine. Returns whether the document has changed.
    fn publish(&self, hub: &Hub, engine: &mut Machine) -> bool {
        let mut is_changed = false;
        while let Some(event) = engine.poll_event() {
            is_changed |= matches!(event, Event::Applied { .. } | Event::WalkMerged { .. });
            if matches!(event, Event::PeerUp { .. }) {
                self.greeted.fetch_add(1, Ordering::Relaxed);
            }
            self.note(hub, &event);
            self.notify(Notice::Event(event));
        }
        if is_changed {
            engine.keep_deltas(self.unread_notices());
        }
        is_changed
    }

    /// Logs the events that matter to operators.
    fn note(&self, hub: &Hub, event: &Event) {
        let document = (!self.name.is_empty()).then_some(self.name.as_str());
        match event {
            // Substreams about named documents begin and end all the time, while their link stays.
            Event::PeerUp { peer, name } | Event::PeerDown { peer, name } if document.is_some() => {
                tracing::trace!(document, peer = %name, link = peer.0, "conversation changed");
            }
            Event::PeerUp { peer, name } => tracing::info!(peer = %name, link = peer.0, "peer up"),
            Event::PeerDown { peer, name } => tracing::info!(peer = %name, link = peer.0, "peer down"),
            // The dialling tasks now read the member list.
            Event::Member(member) => {
                if self.is_root() && member.state == MemberState::Retired {
                    hub.retired().push(member.name.clone());
                    tracing::info!(node = %hub.name, member = member.name, "member retired");
                }
                hub.links_changed();
            }
            Event::Diverged { peer, ours, theirs } => {
                tracing::error!(
                    document,
                    link = peer.0,
                    ours,
                    theirs,
                    "replicas diverged: same updates, different state"
                );
            }
            Event::Drift { ahead, .. } => {
                hub.clock.stamp_ahead(*ahead);
                tracing::warn!(document, ?ahead, "timestamp ahead of the local clock");
            }
            Event::Voided { users, .. } => {
                tracing::warn!(
                    document,
                    ?users,
                    "a modified page gave two hosts different contents; both were removed"
                );
            }
            Event::MigrationRepaired { .. } => {
                tracing::warn!(document, "migration ran with different data, one copy removed");
            }
            Event::NearLimit { limit, used, allowed } => {
                tracing::warn!(document, limit, used, allowed, "80 % of a limit in use");
            }
            Event::TooLarge { peer, name, update, size, allowed } => {
                tracing::warn!(document, link = peer.0, peer = %name, ?update, size, allowed, "data above the limit of a peer");
            }
            // The texts come from peers: `Debug` escapes them.
            Event::Unreadable { path, reason, entries, .. } => {
                tracing::warn!(document, ?path, ?reason, entries, "value not readable by this build");
            }
            Event::HiddenRecords(hidden) => {
                tracing::warn!(document, %hidden, "records hidden by a new field")
            }
            Event::Conflict { update, dot } => self.conflicts.found(*update, *dot),
            Event::WalkStarted { peer, role } => {
                tracing::info!(document, link = peer.0, ?role, "state transfer started");
            }
            Event::WalkFinished { peer, role, outcome } => {
                if *role == WalkRole::Receiver {
                    self.conflicts.search();
                }
                tracing::info!(document, link = peer.0, ?role, ?outcome, "state transfer finished");
            }
            _ => tracing::trace!(document, ?event, "event"),
        }
    }
}
