//! Calls the engine of a loaded document, and performs the actions that it requests.
//!
//! The engine is the protocol of one document, as a state machine without I/O. After each input, such as a write, a frame or a
//! timeout, the driver must ask it for the consequences. [`Loaded::drive`] does that in three steps:
//!
//! 1. Under the engine's lock, it reads the clock and passes the input. So the engine's time never goes back.
//! 2. Still under the lock, it publishes the events and collects the [`Effects`]. So subscribers get the events in the engine's
//!    order.
//! 3. It releases the lock, and only then performs the effects. They need the table of links and call engines again, so they
//!    would deadlock under the lock.
//!
//! The effects of two inputs can therefore be performed in either order. None may cancel another one: a timer only moves to an
//! earlier time, and a needless wake-up does no harm.
//!
//! The *root* is the document without a name. Its engine has the member list, and each link is one of its peers.

use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::RwLockWriteGuard;

use super::Hub;
use crate::net::document::effects::{Effects, Urgency};
use crate::net::document::loaded::{Loaded, PeerSink, Unlock, WriteLock};
use crate::net::seam::{DocumentLayer, HostLayer};
use crate::net::status::notice::Notice;
use crate::proto::machine::Machine;
use crate::proto::{Event, Now, PeerError, PeerId, WalkRole};

/// Returns an engine without the type of its document, so that the code for its effects is compiled only once.
type EraseType<D> = fn(&mut Machine<D>) -> &mut Machine;

impl Loaded {
    /// Passes an input of a task to the engine, and performs the actions that it requests.
    pub(crate) fn input<R>(&self, hub: &Hub, input: impl FnOnce(&mut Machine, Now) -> R) -> R {
        let engine = self.engine.try_write().unwrap_or_else(|| {
            // The status counts the inputs that wait for a lock. The usual input does not pay for this count.
            let _waiting = hub.inbound.begin_wait();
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
        // A waiting thread gets the lock next. Otherwise a busy link could starve the application.
        self.drive(hub, engine, |engine| engine, Unlock::Fair, |engine, now| input(engine, now))
    }

    /// Passes an input to the locked engine, releases the lock, and performs the actions that the engine requests.
    pub(in crate::net) fn drive<D: ?Sized, R>(
        &self,
        hub: &Hub,
        mut engine: RwLockWriteGuard<'_, Machine<D>>,
        erase_type: EraseType<D>,
        unlock: Unlock,
        input: impl FnOnce(&mut Machine<D>, Now) -> R,
    ) -> R {
        // Periodic tasks skip a dormant document until its trigger fires, and any input may give them work.
        self.named.touch();
        // A time from before the wait for the lock could be earlier than that of the previous input.
        let now = hub.now();
        let result = input(&mut engine, now);
        let effects = self.collect_effects(hub, erase_type(&mut engine), now);

        match unlock {
            Unlock::Fast if !self.waits.has_waiting_steps() => drop(engine),
            Unlock::Fast | Unlock::Fair => RwLockWriteGuard::unlock_fair(engine),
        }
        self.perform(hub, &effects);
        result
    }

    /// Takes an output from the engine, such as frames for a peer. A waiting thread gets the lock next.
    pub(crate) fn output<R>(&self, hub: &Hub, output: impl FnOnce(&mut Machine, Now) -> R) -> R {
        self.output_locked(hub, self.write_lock(&self.engine), output)
    }

    /// Like [`output`](Loaded::output), for a caller that has locked the engine.
    pub(in crate::net) fn output_locked<R>(
        &self,
        hub: &Hub,
        mut guard: WriteLock<'_>,
        output: impl FnOnce(&mut Machine, Now) -> R,
    ) -> R {
        self.named.touch();
        let engine: &mut Machine = &mut *guard;
        let result = output(engine, hub.now());

        // An output can cause events and start timers too, for example if it sends the end of a state transfer. It performs no
        // other effects, so a caller that may change the document must use `input`.
        self.publish_events(hub, engine);
        let timeout = engine.poll_timeout();
        RwLockWriteGuard::unlock_fair(guard);
        self.set_timer(hub, timeout);
        result
    }

    /// Calls the engine when its timer is due.
    pub(in crate::net) fn handle_timeout(&self, hub: &Hub) {
        // Clear the timer first. `set_timer` keeps an earlier time, so the expired one would hide the next timeout.
        self.timer.send_replace(None);
        self.input(hub, |engine, now| engine.handle_timeout(now));
    }

    /// Publishes the events of an input, and returns the actions that the engine requests. The engine is still locked.
    fn collect_effects(&self, hub: &Hub, engine: &mut Machine, now: Now) -> Effects {
        let is_changed = self.publish_events(hub, engine);
        self.update_waiters.wake(engine.vector());
        let missing_members = engine.take_missing();
        let rejected_peers = std::iter::from_fn(|| engine.poll_refused()).collect();
        // The root needs no request, because its own task for the store watches all its inputs.
        let store_request = if self.is_root() { None } else { engine.wants_store().map(Urgency::urgent_if) };
        // Every link is already a peer of the root, so there are no more peers to connect.
        let lacks_peers = engine.escrow_mut().take_needs_peers() && !self.is_root();
        let ready_peers = engine.ready(now);
        let timeout = engine.poll_timeout();
        Effects {
            rejected_peers,
            ready_peers,
            timeout,
            is_changed,
            missing_members,
            absent_members: engine.take_absent(),
            store_request,
            lacks_peers,
        }
    }

    /// Performs the requested actions. The engine's lock must be released.
    fn perform(&self, hub: &Hub, effects: &Effects) {
        self.set_timer(hub, effects.timeout);
        // A round for expired keys will skip the members that stay absent, so each other one needs a link.
        if !effects.absent_members.is_empty() && hub.few_links {
            let unreachable = hub.read(Machine::unreachable_members);
            let reachable = effects.absent_members.iter().filter(|name| !unreachable.contains(name));
            request_links(hub, &Vec::from_iter(reachable.cloned()));
        }
        if self.is_root() {
            self.each_rejection(effects, |sink, error| hub.reject_peer(sink, error));
        } else {
            hub.perform(self, effects);
        }
        self.wake_senders(&effects.ready_peers);
        // Any input can be the one that a caller of `durable` or `replicated` waits for.
        self.notify_progress();
    }

    /// Calls `reject` with the *sink* of each rejected peer, which is its sending side.
    pub(crate) fn each_rejection(&self, effects: &Effects, reject: impl Fn(&dyn PeerSink, &PeerError)) {
        for (peer, error) in &effects.rejected_peers {
            // Unlock the sink table before the rejection, which takes other locks.
            let sink = self.sinks().get(peer).cloned();
            if let Some(sink) = sink {
                reject(&*sink, error);
            }
        }
    }

    /// Wakes the tasks that send to these peers. Each one takes its data with [`output`](Loaded::output).
    fn wake_senders(&self, ready_peers: &[PeerId]) {
        if ready_peers.is_empty() {
            return;
        }
        let sinks = self.sinks();
        for peer in ready_peers {
            // The peer may have been detached since the engine named it.
            if let Some(sink) = sinks.get(peer) {
                sink.wake();
            }
        }
    }

    /// Makes sure that the engine is called at `timeout` or before.
    pub(in crate::net) fn set_timer(&self, hub: &Hub, timeout: Option<Duration>) {
        let Some(timeout) = timeout else { return };
        // A time beyond the range of the clock never comes.
        let Some(deadline) = hub.started.checked_add(timeout) else { return };
        self.timer.send_if_modified(|timer| {
            // An earlier time stays, because it may come from a newer input on another thread. An early call does no harm, and
            // each change of the timer wakes its task.
            let is_earlier = timer.is_none_or(|current| deadline < current);
            if is_earlier {
                *timer = Some(deadline);
            }
            is_earlier
        });
    }

    /// Passes all events of the locked engine to the subscribers. Returns whether the document has changed.
    fn publish_events(&self, hub: &Hub, engine: &mut Machine) -> bool {
        let mut is_changed = false;
        while let Some(event) = engine.poll_event() {
            is_changed |= matches!(event, Event::Applied { .. } | Event::WalkMerged { .. });
            if let Event::PeerUp { peer, .. } = event {
                // A caller of `replicated` watches this count, because a new peer does not know of its wait.
                self.hello_count.fetch_add(1, Ordering::Relaxed);
                if engine.is_host(peer) {
                    hub.disable_eviction(engine);
                }
            }
            self.record_event(hub, &event);
            self.notify(Notice::Event(event));
        }
        if is_changed {
            // A subscriber may ask for the delta of each event that it has yet to read, so the log must keep these updates.
            engine.keep_deltas(self.unread_notices());
        }
        is_changed
    }

    /// Logs an event, and passes it to the parts of the host that depend on it.
    fn record_event(&self, hub: &Hub, event: &Event) {
        hub.log_event((!self.is_root()).then_some(self.name.as_str()), event);
        match event {
            // The dialling tasks read the member list again, because they may have a new member to dial.
            Event::Member(_) => hub.links_changed(),
            Event::Drift { ahead, .. } => hub.clock.record_skew(*ahead),
            Event::Conflict { update, dot } => self.conflicts.enqueue(*update, *dot),
            // A state transfer reports no single conflicts, so the receiver searches the document for them.
            Event::WalkFinished { role: WalkRole::Receiver, .. } => self.conflicts.request_search(),
            _ => {}
        }
    }
}

/// Requests temporary links to these members, on a host that normally connects only to its neighbours.
pub(crate) fn request_links(hub: &Hub, missing_members: &[String]) {
    // The stability round cannot finish while one of them is unreachable, so dialling the others would be wasted.
    let any_unreachable =
        hub.read(Machine::unreachable_members).iter().any(|name| missing_members.contains(name));
    if !any_unreachable {
        hub.input(|root, now| root.seek_members(missing_members, now));
    }
}
