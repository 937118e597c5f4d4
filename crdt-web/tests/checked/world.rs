//! The test harness: two hosts with stores, honest browser tabs, and a scripted client that submits arbitrary changes.

use std::collections::BTreeMap;
use std::time::Duration;

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Content, Error, Value};
use crdt_core::{Delta, Doc, Json, Replica, UndoLog};
use crdt_sync::proto::{Answer, Checks, Config, Engine, Event, GuestKey, Now, PeerId, Stored};
use crdt_web::{Change, Client, Refused};

pub(super) const A: usize = 0;
pub(super) const B: usize = 1;
const NAMES: [&str; 2] = ["a", "b"];
/// The link between the hosts.
pub(super) const HOST_LINK: PeerId = PeerId(0);

pub(super) type Edit<'a> = &'a dyn Fn(JsonEditor<'_>) -> Result<(), Error>;

/// A store, with its encoded membership list.
pub(super) type Disk = (Stored, Vec<u8>);

pub(super) struct Host {
    pub(super) engine: Engine<Json>,
    pub(super) disk: Disk,
    pub(super) is_disk_blocked: bool,
    /// The validation rules for new links. With `None`, the host accepts all changes.
    pub(super) checks: Option<Checks<Json>>,
    pub(super) voided: Vec<String>,
}

pub(super) struct Tab {
    pub(super) client: Client<Json>,
    pub(super) store: BTreeMap<String, Vec<u8>>,
    pub(super) user: &'static str,
    pub(super) link: Option<(usize, PeerId)>,
    /// Whether the tab receives no messages from its host.
    pub(super) is_inbound_blocked: bool,
    pub(super) clock_lead_ms: i64,
    pub(super) rejected: Vec<Refused>,
    pub(super) rebuilds: usize,
    /// The bytes to and from its hosts, and the number of round trips.
    pub(super) sent: usize,
    pub(super) received: usize,
    pub(super) rounds: usize,
    /// Outgoing messages are dropped once `sent` exceeds this number.
    pub(super) max_sent: usize,
    undo: UndoLog<Json>,
}

pub(super) struct World {
    pub(super) hosts: Vec<Host>,
    pub(super) tabs: Vec<Tab>,
    pub(super) now: Now,
    /// The update size limit for hosts that start or restart from now on.
    pub(super) max_update_bytes: usize,
    /// The host to which a tab connects for a rebuild. With `None`, the tab keeps its current host.
    pub(super) rebuild_host: Option<usize>,
    /// The time that the link of the next rebuild takes to open.
    pub(super) connect_delay: Duration,
    is_linked: bool,
    last_id: u64,
}

/// Returns validation rules that reject the string `bad`.
pub(super) fn checks() -> Checks<Json> {
    Checks::new().rule(|change, _| {
        let bad =
            change.writes().find(|write| !write.is_removal && write.content == Content::Value("bad".into()));
        bad.map_or(Ok(()), |write| Err(format!("{} is bad", write.path).into()))
    })
}

impl World {
    /// Starts two linked hosts.
    pub(super) fn new() -> Self {
        let now = Now { mono: Duration::ZERO, wall_ms: 1_800_000_000_000 };
        let max_update_bytes = Config::new("shop").max_update_bytes;
        let mut world = Self {
            hosts: Vec::new(),
            tabs: Vec::new(),
            now,
            max_update_bytes,
            rebuild_host: None,
            connect_delay: Duration::ZERO,
            is_linked: false,
            last_id: 0,
        };
        for host in [A, B] {
            let engine = world.engine(host, &Disk::default());
            let (disk, checks) = (Disk::default(), Some(checks()));
            world.hosts.push(Host { engine, disk, is_disk_blocked: false, checks, voided: Vec::new() });
        }
        world.link();
        world.run(1);
        world
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn seed(&mut self) -> [u8; 32] {
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&self.next_id().to_le_bytes());
        seed
    }

    fn engine(&mut self, host: usize, (stored, roster): &Disk) -> Engine<Json> {
        let mut config = Config::new("shop");
        (config.name, config.max_update_bytes) = (NAMES[host].to_owned(), self.max_update_bytes);
        let mut engine = Engine::recover(config, self.seed(), self.now, stored).unwrap();
        engine.recall(roster).unwrap();
        engine
    }

    pub(super) fn link(&mut self) {
        for host in [A, B] {
            self.hosts[host].engine.connected(HOST_LINK, NAMES[1 - host], self.now);
        }
        self.is_linked = true;
    }

    pub(super) fn partition(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.engine.disconnected(HOST_LINK, self.now));
        self.is_linked = false;
    }

    /// Restarts a host without links. If `backup` is given, it replaces the host's store, which then counts as possibly
    /// incomplete.
    pub(super) fn restart(&mut self, host: usize, backup: Option<Disk>) {
        self.partition();
        for tab in 0..self.tabs.len() {
            if self.tabs[tab].link.is_some_and(|(at, _)| at == host) {
                self.disconnect(tab);
            }
        }
        let disk = backup.clone().unwrap_or_else(|| self.hosts[host].disk.clone());
        let mut engine = self.engine(host, &disk);
        if backup.is_some() {
            engine.lose_certainty();
        }
        let host = &mut self.hosts[host];
        (host.engine, host.disk, host.is_disk_blocked) = (engine, disk, false);
    }

    /// Opens a disconnected tab with this store, and returns its index.
    pub(super) fn open(&mut self, user: &'static str, store: BTreeMap<String, Vec<u8>>) -> usize {
        let client =
            Client::open("shop", self.seed(), self.now, store.clone().into_iter().collect()).unwrap();
        let rejected = Vec::new();
        self.tabs.push(Tab {
            client,
            store,
            user,
            link: None,
            is_inbound_blocked: false,
            clock_lead_ms: 0,
            rejected,
            rebuilds: 0,
            sent: 0,
            received: 0,
            rounds: 0,
            max_sent: usize::MAX,
            undo: UndoLog::new(),
        });
        self.tabs.len() - 1
    }

    /// Opens a tab, connects it to `host`, and lets it sync. Returns its index.
    pub(super) fn open_connected(&mut self, user: &'static str, host: usize) -> usize {
        let tab = self.open(user, BTreeMap::new());
        self.connect(tab, host);
        self.run(1);
        tab
    }

    /// Merges the store of the tab `other` into `tab`.
    pub(super) fn merge(&mut self, tab: usize, other: usize) {
        let (seed, store) = (self.seed(), self.tabs[other].store.clone().into_iter().collect());
        self.tabs[tab].client.merge(seed, self.now, store).unwrap();
    }

    fn attach(&mut self, host: usize, user: &str) -> PeerId {
        let (link, host) = (PeerId(self.next_id()), &mut self.hosts[host]);
        match host.checks.clone() {
            Some(checks) => host.engine.connected_checked(link, user, checks, self.now),
            None => host.engine.connected_guest(link, user, true, self.now),
        }
        link
    }

    pub(super) fn connect(&mut self, tab: usize, host: usize) {
        self.disconnect(tab);
        let link = self.attach(host, self.tabs[tab].user);
        let tab = &mut self.tabs[tab];
        tab.client.connected(NAMES[host], tab.clock(self.now));
        (tab.link, tab.is_inbound_blocked) = (Some((host, link)), false);
    }

    pub(super) fn disconnect(&mut self, tab: usize) {
        let tab = &mut self.tabs[tab];
        if let Some((host, link)) = tab.link.take() {
            self.hosts[host].engine.disconnected(link, self.now);
            tab.client.disconnected(tab.clock(self.now));
        }
    }

    pub(super) fn edit(&mut self, tab: usize, edit: Edit<'_>) {
        let tab = &mut self.tabs[tab];
        tab.client.try_update(tab.clock(self.now), edit).unwrap();
        tab.save(self.now);
    }

    pub(super) fn edit_undoably(&mut self, tab: usize, edit: Edit<'_>) {
        let tab = &mut self.tabs[tab];
        tab.undo.record(tab.client.update_as_step(self.now, false, &mut |doc| edit(doc).is_ok()).unwrap());
    }

    pub(super) fn undo(&mut self, tab: usize) {
        let tab = &mut self.tabs[tab];
        let is_done = tab.undo.undo_in(&mut tab.client, Client::doc, |client, undo| {
            client.update_as_step(self.now, true, &mut |doc| {
                undo(doc);
                true
            })
        });
        assert!(is_done.unwrap());
        tab.client.note_undo(&tab.undo);
        tab.save(self.now);
    }

    pub(super) fn write(&mut self, host: usize, edit: Edit<'_>) {
        self.hosts[host].engine.try_update(self.now, edit).unwrap();
    }

    pub(super) fn run(&mut self, seconds: u64) {
        for _ in 0..4 * seconds {
            while self.step() {}
            self.now = self.now.after(Duration::from_millis(250));
            for host in &mut self.hosts {
                host.engine.handle_timeout(self.now);
                host.engine.check_sure();
            }
            for page in self.tabs.iter_mut().filter(|tab| tab.link.is_some()) {
                if page.client.due_in(self.now) == Some(Duration::ZERO) {
                    page.client.timeout(page.clock(self.now)).unwrap();
                }
            }
        }
        while self.step() {}
    }

    /// Delivers one round of messages. Returns whether there were any.
    pub(super) fn step(&mut self) -> bool {
        let (mut is_busy, now) = (false, self.now);
        for from in [A, B] {
            self.hosts[from].save(now);
            while self.is_linked
                && let Some(message) = self.hosts[from].engine.poll_message(HOST_LINK, 16 << 10, now)
            {
                self.hosts[1 - from].engine.handle_message(HOST_LINK, &message, now).unwrap();
                is_busy = true;
            }
        }
        for index in 0..self.tabs.len() {
            let tab = &mut self.tabs[index];
            let Some((host, link)) = tab.link else { continue };
            is_busy |= tab.exchange(&mut self.hosts[host].engine, link, now);
            if tab.client.wants_rebuild().is_some() {
                tab.client.begin_rebuild(tab.clock(now));
                self.now = self.now.after(std::mem::take(&mut self.connect_delay));
                self.connect(index, self.rebuild_host.unwrap_or(host));
                is_busy = true;
            }
        }
        is_busy
    }

    /// Submits a change as the user `mallory`, and returns the host's validation result.
    pub(super) fn offer(&mut self, host: usize, keys: &[GuestKey], change: &Delta<Json>) -> Answer {
        self.offer_as("mallory", host, keys, &change.encode().unwrap())
    }

    pub(super) fn offer_as(&mut self, user: &str, host: usize, keys: &[GuestKey], change: &[u8]) -> Answer {
        self.offer_group(user, host, keys, &[change])
    }

    pub(super) fn offer_group(
        &mut self,
        user: &str,
        host: usize,
        keys: &[GuestKey],
        changes: &[&[u8]],
    ) -> Answer {
        let (link, now) = (self.attach(host, user), self.now);
        let mut config = Config::new("shop");
        config.move_rights = false;
        let mut client = Engine::<Json>::new(config, self.seed(), now).unwrap();
        client.use_keys(true);
        client.connected(link, NAMES[host], now);
        let host = &mut self.hosts[host];
        for _ in 0..3 {
            while let Some(message) = client.poll_message(link, 16 << 10, now) {
                host.engine.handle_message(link, &message, now).unwrap();
            }
            host.save(now);
            while let Some(message) = host.engine.poll_message(link, 16 << 10, now) {
                client.handle_message(link, &message, now).unwrap();
            }
            match client.poll_answer() {
                Some(Answer::Welcome { .. }) => client.offer_group(link, keys, changes),
                Some(verdict) => {
                    host.engine.disconnected(link, now);
                    return verdict;
                }
                None => {}
            }
        }
        unreachable!("each change gets a verdict")
    }

    pub(super) fn doc(&self, host: usize) -> &Doc<Json> {
        self.hosts[host].engine.doc()
    }

    /// Asserts that all hosts and connected tabs have converged to this JSON, with no pending changes.
    #[track_caller]
    pub(super) fn assert_all(&self, json: &str) {
        let expected: Value = serde_json::from_str(json).unwrap();
        for (index, host) in self.hosts.iter().enumerate() {
            assert_eq!(host.engine.doc().value(), expected, "host {index}");
            assert_eq!(host.engine.fingerprint(), self.hosts[A].engine.fingerprint());
            assert_eq!(host.engine.status().counters.diverged, 0);
        }
        for (index, page) in self.tabs.iter().enumerate().filter(|(_, tab)| tab.link.is_some()) {
            assert_eq!(page.client.doc().value(), expected, "page {index}");
            assert_eq!(page.client.doc().fingerprint(), self.hosts[A].engine.fingerprint(), "page {index}");
            assert_eq!((page.client.unsent(), page.client.waiting()), (Some(0), None), "page {index}");
            let stored =
                Client::<Json>::open("shop", [9; 32], self.now, page.store.clone().into_iter().collect());
            assert_eq!(stored.unwrap().doc().value(), expected, "the store of page {index}");
        }
    }
}

impl Host {
    fn save(&mut self, now: Now) {
        while !self.is_disk_blocked
            && let Some(batch) = self.engine.poll_persist()
        {
            self.disk.0.apply(&batch);
            self.disk.1 = batch.members.unwrap_or(std::mem::take(&mut self.disk.1));
            self.engine.persisted(now);
        }
        while let Some(event) = self.engine.poll_event() {
            if let Event::Voided { users, .. } = event {
                self.voided.extend(users);
            }
        }
    }
}

impl Tab {
    fn clock(&self, now: Now) -> Now {
        Now { wall_ms: now.wall_ms.saturating_add_signed(self.clock_lead_ms), ..now }
    }

    fn exchange(&mut self, host: &mut Engine<Json>, link: PeerId, now: Now) -> bool {
        let mut is_busy = false;
        while let Some(message) = self.client.next_message(self.clock(now)) {
            self.sent += message.len();
            if self.sent <= self.max_sent {
                host.handle_message(link, &message, now).unwrap();
            }
            self.rounds += usize::from(!is_busy);
            is_busy = true;
        }
        while !self.is_inbound_blocked
            && let Some(message) = host.poll_message(link, 16 << 10, now)
        {
            self.client.receive(&message, self.clock(now)).unwrap();
            self.received += message.len();
            is_busy = true;
        }
        if let Some(refused) = self.client.take_rebuilt() {
            self.rejected.extend(refused);
            self.rebuilds += 1;
        }
        self.save(now);
        is_busy
    }

    fn save(&mut self, now: Now) {
        while let Some(changes) = self.client.next_changes() {
            for change in changes {
                match change {
                    Change::Put(key, value) => drop(self.store.insert(key, value)),
                    Change::Remove(from, until) => {
                        let keys: Vec<String> =
                            self.store.range(from..until).map(|(key, _)| key.clone()).collect();
                        keys.iter().for_each(|key| drop(self.store.remove(key)));
                    }
                }
            }
            self.client.stored(true, self.clock(now));
        }
    }

    pub(super) fn reasons(&self) -> Vec<&str> {
        self.rejected.iter().map(|refused| refused.reason.as_str()).collect()
    }

    /// Returns the number of changes and keys in the store.
    pub(super) fn outbox_len(&self) -> usize {
        self.store.keys().filter(|key| key.starts_with("outbox/0")).count()
    }
}

/// Returns the delta of an edit of this document under any id.
pub(super) fn forge(doc: &Doc<Json>, writer: &mut Replica, edit: Edit<'_>) -> Delta<Json> {
    doc.stage(writer, edit).unwrap().1
}
