//! The work of a whole host on all its documents: shares of stock, stranded units, and the orderly stop.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crdt_core::Crdt;
use crdt_core::codec::Wire;

use super::cluster::HostEvent;
use super::disk::FAULTLESS;
use super::host::{Host, name_of_host};
use crate::proto::drain::{self, CopyStatus, Drain};
use crate::proto::keepers::view::ClusterView;
use crate::proto::{Handover, Key, Machine};

/// The time for a stop, and for `reclaim`.
const DRAIN: Duration = Duration::from_secs(2);
const RECLAIM: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Visits {
    /// The peers for which the stocks were offered, each with whether it had handed over its documents.
    seen: BTreeSet<(bool, String)>,
    /// The documents whose stranded units are wanted, and until when.
    reclaims: BTreeMap<String, Duration>,
    stop: Option<Stop>,
    /// Whether the stop has ended, so that the process ends.
    pub(super) has_ended: bool,
}

struct Stop {
    drain: Drain,
    /// The documents whose units have not reached a peer. `None` in the second part.
    stocks: Option<BTreeMap<String, Handover>>,
    until: Duration,
}

impl Visits {
    pub(super) fn is_busy(&self) -> bool {
        self.stop.is_some() || !self.reclaims.is_empty()
    }

    pub(super) fn uses(&self, name: &str) -> bool {
        let stocks = self.stop.as_ref().and_then(|stop| stop.stocks.as_ref());
        self.reclaims.contains_key(name) || stocks.is_some_and(|stocks| stocks.contains_key(name))
    }

    pub(super) fn forget_peers(&mut self) {
        self.seen.clear();
    }
}

/// The stock.
impl<T: Wire> Host<T> {
    /// Continues after a document was loaded.
    pub(super) fn prepare(&mut self, name: &str) {
        let is_stopping = self.is_stopping();
        self.input(name, |engine, now| {
            if engine.lists_starts() {
                engine.count_stranded(now);
            }
            if is_stopping {
                engine.leave_stock(now);
            }
        });
    }

    /// Offers each document with stock when a peer is linked for the first time, or has ended a move.
    pub(super) fn review_stock(&mut self, survey: &ClusterView) {
        let (clear, before) = (survey.cleared(), self.visits.seen.len());
        let peers = self.links.values().filter(|link| link.mux.peer_keeps_all() == Some(true));
        self.visits.seen.extend(peers.map(|link| (clear.contains(&link.name), link.name.clone())));
        if self.visits.seen.len() > before {
            self.load_stocks().iter().for_each(|name| self.offer(name));
        }
    }

    pub(super) fn reclaim(&mut self) {
        let until = self.now.mono + RECLAIM;
        self.visits.reclaims = self.load_stocks().into_iter().map(|name| (name, until)).collect();
        self.poll_soon();
    }

    pub(super) fn poll_visits(&mut self) {
        for (name, until) in std::mem::take(&mut self.visits.reclaims) {
            let survey = ClusterView::of(self);
            self.name_keepers(&survey, &name);
            let waits = survey.check_handed_over(&name).is_err();
            if self.now.mono < until && (waits || self.input(&name, Machine::reclaim_stock) == Some(None)) {
                self.offer(&name);
                self.visits.reclaims.insert(name, until);
            }
        }
        self.poll_stop();
    }

    /// Loads the documents with rights, and returns their names.
    fn load_stocks(&mut self) -> Vec<String> {
        let mut names: Vec<String> = self.keys.values().cloned().collect();
        names.retain(|name| {
            let has_rights = self.engine(name).map(Machine::lists_starts);
            let has_rights =
                has_rights.or_else(|| self.disk.read(name, |doc| Crdt::has_rights(&**doc))) == Some(true);
            has_rights && self.load(name).map(|()| true).expect(FAULTLESS)
        });
        names
    }
}

/// The stop.
impl<T: Wire> Host<T> {
    pub(super) fn is_stopping(&self) -> bool {
        self.visits.stop.is_some()
    }

    pub(super) fn stop(&mut self) {
        if self.is_stopping() {
            return;
        }
        let drain = Drain::new(self.keys.keys().copied(), &self.tombstones, !self.root.others().is_empty());
        let stocks = self.load_stocks().into_iter().map(|name| (name, Handover::default())).collect();
        self.visits.stop = Some(Stop { drain, stocks: Some(stocks), until: self.now.mono + DRAIN });
        for name in self.loaded.keys().cloned().collect::<Vec<_>>() {
            self.input(&name, Machine::leave_stock);
        }
        self.poll_soon();
    }

    fn poll_stop(&mut self) {
        let Some(mut stop) = self.visits.stop.take() else { return };
        if let Some(stocks) = &mut stop.stocks {
            stocks.retain(|name, handover| !self.hand_over_stock(name, handover));
            // A quarter of the time is reserved for the data.
            if stocks.is_empty() || self.now.mono + DRAIN / 4 >= stop.until {
                stop.stocks = None;
                self.flush();
            }
        }
        if stop.stocks.is_some() || self.awaits_copies(&mut stop.drain) && self.now.mono < stop.until {
            self.visits.stop = Some(stop);
            return;
        }
        self.commit();
        let only_here = stop.drain.report(|key| Some(self.standing(key))).only_here;
        self.events.push(HostEvent::Stopped { host: self.settings.at, only_here });
        self.visits.has_ended = true;
    }

    /// Returns whether the handover of a document's units has ended.
    fn hand_over_stock(&mut self, name: &str, handover: &mut Handover) -> bool {
        let takers =
            self.links.values().filter(|link| link.mux.peer_keeps_all() == Some(self.settings.keeps_all));
        let takers: Vec<String> = takers
            .map(|link| link.name.clone())
            .filter(|peer| self.settings.placement.holds(peer, name))
            .collect();
        let has_ended =
            self.input(name, |engine, now| engine.hand_over_stock(handover, &takers, now)) != Some(false);
        if !has_ended {
            self.offer(name);
        }
        has_ended
    }

    fn flush(&mut self) {
        for name in self.loaded.keys().cloned().collect::<Vec<_>>() {
            self.input(&name, |engine, now| {
                engine.leave(now);
                engine.flush_store(&engine.token(), now);
                engine.ask_to_save(&engine.token(), now);
            });
        }
        self.commit_soon(true);
    }

    /// Notes the copies of all peers, and asks for the missing ones. Returns whether there are any.
    fn awaits_copies(&mut self, drain: &mut Drain) -> bool {
        self.loaded.keys().cloned().collect::<Vec<_>>().iter().for_each(|name| self.track(name));
        self.each_link(|port| drain.note_link(port));
        for (peer, backlog) in &self.absent {
            let peer = name_of_host(*peer);
            drain.note_absent(backlog, |key| {
                self.keys.get(key).is_some_and(|name| self.settings.placement.holds(&peer, name))
            });
        }
        let mut waits = false;
        self.each_link(|port| {
            waits |= drain.waits_for(port);
            for name in drain.ask(port) {
                port.host.input(&name, |engine, now| engine.ask_to_save(&engine.token(), now));
            }
        });
        waits
    }

    fn standing(&self, key: &Key) -> CopyStatus {
        let name = self.keys.get(key);
        let is_elsewhere = name.is_none_or(|name| self.engine(name).is_some_and(drain::is_elsewhere));
        CopyStatus { is_elsewhere, is_stored: true, is_tombstone_stored: true }
    }
}
