//! Honest browser clients, each in its own tab.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::inspect::UndoStep;
use crdt_core::{Json, UndoLog};
use crdt_sync::proto::{Engine, Now, PeerId, UpdateError};
use crdt_web::{Change, Client};

use super::History;
use super::cluster::{CLUSTER, MESSAGE_BYTES, NAMES};
use super::edits::Edit;
use super::input::Input;
use super::oracle::checks;

/// The user of each tab. The first two tabs belong to the same browser.
pub(super) const USERS: [&str; 3] = ["ann", "ann", "bob"];

type Store = BTreeMap<String, Vec<u8>>;

pub(super) struct Tab {
    pub(super) client: Client<Json>,
    pub(super) store: Store,
    pub(super) link: Option<(usize, PeerId)>,
    pub(super) clock_lead_ms: u64,
    /// The changes of the running transaction.
    saving: Option<Vec<Change>>,
    undo: UndoLog<Json>,
    /// The numbers of the writes that the store may lack.
    unstored: Vec<usize>,
}

impl Tab {
    pub(super) fn open(seed: [u8; 32], now: Now, store: Store) -> Self {
        let client = Client::open(CLUSTER, seed, now, store.clone().into_iter().collect()).unwrap();
        let (undo, unstored) = (UndoLog::new(), Vec::new());
        Self { client, store, link: None, clock_lead_ms: 0, saving: None, undo, unstored }
    }

    fn clock(&self, now: Now) -> Now {
        Now { wall_ms: now.wall_ms + self.clock_lead_ms, ..now }
    }

    /// Begins a transaction, or ends the running one. Returns false if there is nothing to store.
    pub(super) fn save(&mut self, succeeds: bool, now: Now) -> bool {
        let Some(changes) = self.saving.take() else {
            self.saving = self.client.next_changes();
            return self.saving.is_some();
        };
        for change in changes.into_iter().filter(|_| succeeds) {
            match change {
                Change::Put(key, value) => drop(self.store.insert(key, value)),
                Change::Remove(from, until) => self.store.retain(|key, _| *key < from || *key >= until),
            }
        }
        self.client.stored(succeeds, self.clock(now));
        if self.client.is_stored() {
            self.unstored.clear();
        }
        true
    }

    /// Applies `edit`, or undoes the last edit if it is `None`.
    fn edit(&mut self, edit: Option<&Edit>, now: Now) -> Result<(), UpdateError> {
        let now = self.clock(now);
        let Some(edit) = edit else {
            let write = |client: &mut Client<Json>, undo: &dyn Fn(crdt_core::editor::JsonEditor<'_>)| {
                client.update_as_step(now, true, &mut |doc| {
                    undo(doc);
                    true
                })
            };
            if self.undo.undo_in(&mut self.client, Client::doc, write)? {
                self.client.note_undo(&self.undo);
            }
            return Ok(());
        };
        let step: UndoStep<Json> =
            self.client.update_as_step(now, false, &mut |doc| edit.run(doc).is_ok())?;
        self.undo.record(step);
        Ok(())
    }
}

impl History {
    pub(super) fn edit_tab(&mut self, index: usize, edit: Option<&Edit>) {
        let tab = &mut self.tabs[index];
        let before = tab.client.doc().clone();
        tab.edit(edit, self.cluster.now).unwrap();
        let (number, is_change) = (self.oracle.next_write(), Cell::new(false));
        let delta = tab.client.doc().difference(&before);
        if delta.is_empty() {
            return;
        }
        tab.client.annotate(&|| {
            is_change.set(true);
            number.to_string()
        });
        tab.unstored.push(number);
        self.oracle.record_write(Some((USERS[index], is_change.get())), &before, delta);
        if edit.is_none() {
            self.oracle.record_undo(tab.undo.restored().clone());
        }
    }

    pub(super) fn connect(&mut self, index: usize, host: usize) {
        self.disconnect(index);
        let (link, now, user) = (self.cluster.new_link(), self.cluster.now, USERS[index]);
        let quota = if user == "bob" { self.bobs_quota } else { u64::MAX };
        self.cluster.hosts[host].engine.connected_checked(link, user, checks(quota), now);
        let tab = &mut self.tabs[index];
        tab.client.connected(NAMES[host], tab.clock(now));
        tab.link = Some((host, link));
    }

    pub(super) fn disconnect(&mut self, index: usize) {
        let tab = &mut self.tabs[index];
        if let Some((host, link)) = tab.link.take() {
            self.cluster.hosts[host].engine.disconnected(link, self.cluster.now);
            tab.client.disconnected(tab.clock(self.cluster.now));
        }
    }

    /// Delivers a tab's messages to its host, and at most `limit` messages back. Returns whether there were any.
    pub(super) fn exchange(&mut self, index: usize, limit: usize) -> bool {
        let (tab, now, mut is_busy) = (&mut self.tabs[index], self.cluster.now, false);
        let Some((host, link)) = tab.link else { return false };
        let engine = &mut self.cluster.hosts[host].engine;
        while let Some(message) = tab.client.next_message(tab.clock(now)) {
            engine.handle_message(link, &message, now).unwrap();
            is_busy = true;
        }
        for message in std::iter::from_fn(|| engine.poll_message(link, MESSAGE_BYTES, now)).take(limit) {
            tab.client.receive(&message, tab.clock(now)).unwrap();
            is_busy = true;
        }
        if let Some(refused) = tab.client.take_rebuilt() {
            tab.undo.clear();
            refused.iter().for_each(|refused| self.oracle.check_rejection(USERS[index], refused));
        }
        if tab.client.wants_rebuild().is_some() {
            tab.client.begin_rebuild(tab.clock(now));
            self.connect(index, host);
            is_busy = true;
        }
        is_busy
    }

    pub(super) fn wait(&mut self, time: Duration) {
        let (ended, now) = (self.cluster.wait(time), self.cluster.now);
        for index in 0..self.tabs.len() {
            let tab = &mut self.tabs[index];
            let is_due = tab.client.due_in(now) == Some(Duration::ZERO);
            let has_failed = is_due && tab.client.timeout(tab.clock(now)).is_err();
            if has_failed || tab.link.is_some_and(|(_, link)| ended.contains(&link)) {
                self.disconnect(index);
            }
        }
    }

    /// Closes a tab and opens a new one. If `successor` is given, that tab takes over the store.
    pub(super) fn close(&mut self, index: usize, successor: Option<usize>) {
        self.disconnect(index);
        let (now, mut store) = (self.cluster.now, std::mem::take(&mut self.tabs[index].store));
        self.oracle.allow_loss(&self.tabs[index].unstored);
        if let Some(successor) = successor {
            let (successor, entries) =
                (&mut self.tabs[successor], std::mem::take(&mut store).into_iter().collect());
            successor.client.merge(self.cluster.seed(), successor.clock(now), entries).unwrap();
            while successor.save(true, now) {}
        }
        self.tabs[index] = Tab::open(self.cluster.seed(), now, store);
    }

    /// Opens a copy of a tab with a corrupt outbox, and sends it invalid responses. The client must not panic.
    pub(super) fn corrupt_tab(&mut self, index: usize, input: &mut Input<'_>) {
        let (mut store, mut now, link) = (self.tabs[index].store.clone(), self.cluster.now, PeerId(0));
        let outbox = store.iter_mut().filter(|(key, _)| key.starts_with("outbox/"));
        outbox.skip(input.below(4)).take(1).for_each(|(_, value)| input.corrupt(value));
        let opened = Client::<Json>::open(CLUSTER, self.cluster.seed(), now, store.into_iter().collect());
        let Ok(mut client) = opened else { return };
        let config = self.cluster.hosts[0].engine.config().clone();
        let mut host = Engine::<Json>::new(config, self.cluster.seed(), now).unwrap();
        host.connected_checked(link, USERS[index], checks(u64::MAX), now);
        client.connected(NAMES[0], now);
        for _ in 0..4 {
            while let Some(message) = client.next_message(now) {
                let _ = host.handle_message(link, &message, now);
            }
            for message in std::iter::from_fn(|| host.poll_message(link, MESSAGE_BYTES, now)).take(2) {
                let _ = client.receive(&message, now);
            }
            let _ = client.receive(&response_frame(input), now);
            let _ = client.try_update(now, |doc| doc.set_at("/x", 1));
            now = now.after(Duration::from_secs(1));
            let _ = client.timeout(now);
        }
    }
}

/// Returns an *answers* frame with one arbitrary response.
fn response_frame(input: &mut Input<'_>) -> Vec<u8> {
    let number = input.pick::<&[u8]>(&[&[0], &[1], &[255, 255, 255, 255, 255, 255, 255, 255, 255, 1]]);
    let response = match input.below(7) as u8 {
        0 => [&[0, 1, b'u'], number].concat(),
        kind @ (1 | 2) => vec![kind],
        kind @ (3 | 4) => vec![kind, 1, input.byte()],
        5 => [&[5], number, &[input.byte() % 2]].concat(),
        _ => input.bytes(),
    };
    [&[1, 31], &response[..]].concat()
}
