//! Random histories of hosts, honest tabs and malicious clients, in virtual time. Every byte string decodes to a
//! history.
//!
//! The tests of `crdt-web` run some of them from fixed seeds. The fuzz target `guests` compiles this module too.

mod cluster;
mod edits;
mod faulty;
mod input;
mod oracle;
mod pages;

use std::time::Duration;

use crdt_core::codec::cross_schema;
use crdt_core::json::{Kind, Value};
use crdt_core::{Doc, Json, Replica, ReplicaId};

use self::cluster::{Cluster, Disk};
use self::edits::{BAD, Edit};
use self::faulty::AttackerState;
use self::input::Input;
use self::oracle::{Oracle, entries, is_forbidden};
use self::pages::{Tab, USERS};

const MAX_STEPS: usize = 200;
/// After the last step, all replicas must be equal and idle within this many seconds.
const MAX_SETTLE_SECS: u64 = 400;
/// The maximum number of message rounds while no time passes. More rounds indicate a livelock.
const MAX_ROUNDS: usize = 2000;

struct History {
    cluster: Cluster,
    tabs: Vec<Tab>,
    oracle: Oracle,
    attacker: AttackerState,
    bobs_quota: u64,
    /// The steps so far. A panic prints them.
    trace: Vec<String>,
}

#[derive(Debug)]
enum Step {
    EditHost(usize, Edit),
    EditTab(usize, Edit),
    Undo(usize),
    Misbehave(usize),
    /// Delivers at most this many messages from one host to another.
    Deliver(usize, usize, usize),
    /// Delivers all messages from a tab, and at most this many to it.
    Exchange(usize, usize),
    /// Lets this many seconds pass, with working links and stores.
    Run(usize),
    /// Lets this many milliseconds pass without a message.
    Wait(u64),
    Link(usize, usize),
    Partition(usize, usize),
    Connect(usize, usize),
    Disconnect(usize),
    SaveHost(usize),
    ToggleDisk(usize),
    /// Begins or ends a tab's store transaction, with or without success.
    SaveTab(usize, bool),
    Crash(usize),
    Backup(usize),
    /// Starts a host from its backup, or from an empty store.
    Restore(usize, bool),
    Close(usize, Option<usize>),
    SetClock(usize, u64),
    CorruptTab(usize),
}

/// Runs a history. Returns the number of malicious changes that hosts accepted, and the number of users in `Voided`
/// events.
///
/// # Panics
/// If a guarantee is violated.
pub(crate) fn run(bytes: &[u8]) -> (usize, usize) {
    let mut input = Input(bytes);
    let mut history = History::new(&mut input);
    for _ in 0..MAX_STEPS {
        if input.0.is_empty() {
            break;
        }
        let step = Step::read(&mut input, history.cluster.hosts.len());
        history.trace.push(format!("{step:?}").chars().take(100).collect());
        history.apply(step, &mut input);
    }
    history.settle();
    history.check();
    history.check_backlog(&mut Input(bytes));
    (history.oracle.admitted, history.cluster.voided.len())
}

impl Step {
    fn read(input: &mut Input<'_>, hosts: usize) -> Self {
        let (kind, operand) = (input.below(64), usize::from(input.byte()));
        let (host, tab) = (operand % hosts, operand / 3 % USERS.len());
        let other = (host + 1 + operand / 9 % (hosts - 1)) % hosts;
        let limit = [1, 2, 4, usize::MAX][operand / 64];
        match kind {
            0..=5 => Self::EditHost(host, Edit::read(input)),
            6..=15 => Self::EditTab(tab, Edit::read(input)),
            16 => Self::Undo(tab),
            17..=26 => Self::Misbehave(host),
            27..=31 => Self::Deliver(host, other, limit),
            32..=37 => Self::Exchange(tab, limit),
            38..=41 => Self::Run(input.pick(&[0, 0, 1, 3, 25])),
            42 => Self::Wait(input.pick(&[10, 300, 1500, 12_000])),
            43..=45 => Self::Link(host, other),
            46 | 47 => Self::Partition(host, other),
            48..=51 => Self::Connect(tab, host),
            52 => Self::Disconnect(tab),
            53 => Self::SaveHost(host),
            54 => Self::ToggleDisk(host),
            55..=57 => Self::SaveTab(tab, !input.one_in(4)),
            58 => Self::Crash(host),
            59 => Self::Backup(host),
            60 => Self::Restore(host, input.one_in(3)),
            61 | 62 => Self::Close(tab, (tab < 2 && input.one_in(2)).then(|| 1 - tab)),
            _ if operand < 128 => Self::SetClock(tab, input.pick(&[0, 30_000, 100_000])),
            _ => Self::CorruptTab(tab),
        }
    }
}

impl History {
    fn new(input: &mut Input<'_>) -> Self {
        let mut cluster = Cluster::new(input.pick(&[2, 2, 3]), input.one_in(2));
        let tabs = USERS.iter().map(|_| Tab::open(cluster.seed(), cluster.now, [].into())).collect();
        let (oracle, attacker, trace) = Default::default();
        let bobs_quota = input.pick(&[u64::MAX, 1000]);
        let mut history = Self { cluster, tabs, oracle, attacker, bobs_quota, trace };
        if !input.one_in(4) {
            let edits =
                [Edit::Add("/sum", 1), Edit::InsertText("/text", 0), Edit::Insert("/list", 0, 0.into())];
            edits.iter().for_each(|edit| history.edit_host(0, edit));
        }
        for tab in (0..USERS.len()).filter(|_| !input.one_in(4)) {
            history.connect(tab, tab % 2);
        }
        history.run(1);
        history
    }

    fn apply(&mut self, step: Step, input: &mut Input<'_>) {
        let hosts = &mut self.cluster.hosts;
        match step {
            Step::EditHost(host, edit) => self.edit_host(host, &edit),
            Step::EditTab(tab, edit) => self.edit_tab(tab, Some(&edit)),
            Step::Undo(tab) => self.edit_tab(tab, None),
            Step::Misbehave(host) => self.misbehave(host, input),
            Step::Deliver(from, to, limit) => _ = self.cluster.deliver(from, to, limit),
            Step::Exchange(tab, limit) => _ = self.exchange(tab, limit),
            Step::Run(seconds) => self.run(seconds),
            Step::Wait(millis) => self.wait(Duration::from_millis(millis)),
            Step::Link(one, other) => self.cluster.link(one, other),
            Step::Partition(one, other) => self.cluster.partition(one, other),
            Step::Connect(tab, host) => self.connect(tab, host),
            Step::Disconnect(tab) => self.disconnect(tab),
            Step::SaveHost(host) => self.cluster.save(host),
            Step::ToggleDisk(host) => hosts[host].is_disk_blocked ^= true,
            Step::SaveTab(tab, succeeds) => _ = self.tabs[tab].save(succeeds, self.cluster.now),
            Step::Crash(host) => self.restart(host),
            Step::Backup(host) => hosts[host].backup = hosts[host].disk.clone(),
            // The guarantees require at least one host whose store is complete.
            Step::Restore(..) if hosts.iter().any(|host| host.disk.may_be_incomplete) => {}
            Step::Restore(host, is_empty) => {
                hosts[host].disk = if is_empty { Disk::default() } else { hosts[host].backup.clone() };
                hosts[host].disk.may_be_incomplete = true;
                self.restart(host);
            }
            Step::Close(tab, successor) => self.close(tab, successor),
            Step::SetClock(tab, lead_ms) => self.tabs[tab].clock_lead_ms = lead_ms,
            Step::CorruptTab(tab) => self.corrupt_tab(tab, input),
        }
    }

    fn edit_host(&mut self, host: usize, edit: &Edit) {
        let engine = &mut self.cluster.hosts[host].engine;
        let before = engine.doc().clone();
        if engine.try_update(self.cluster.now, |doc| edit.run(doc)).is_ok() {
            self.oracle.record_write(None, &before, engine.doc().difference(&before));
        }
    }

    fn restart(&mut self, host: usize) {
        for tab in 0..self.tabs.len() {
            if self.tabs[tab].link.is_some_and(|(at, _)| at == host) {
                self.disconnect(tab);
            }
        }
        self.cluster.restart(host);
        self.oracle.record_restart(&self.cluster);
    }

    fn run(&mut self, seconds: usize) {
        for second in 0..=seconds {
            self.wait(Duration::from_secs(second.min(1) as u64));
            let rounds = (0..MAX_ROUNDS).take_while(|_| self.deliver_all()).count();
            assert!(rounds < MAX_ROUNDS, "the messages never end");
        }
    }

    fn deliver_all(&mut self) -> bool {
        let mut is_busy = self.cluster.deliver_all();
        for tab in 0..self.tabs.len() {
            is_busy |= self.exchange(tab, usize::MAX);
            while self.tabs[tab].save(true, self.cluster.now) {}
        }
        is_busy
    }

    /// Repairs all links and stores, and waits until all replicas have converged and the tabs are idle.
    fn settle(&mut self) {
        self.trace.push("the end".to_owned());
        self.cluster.hosts.iter_mut().for_each(|host| host.is_disk_blocked = false);
        if std::mem::replace(&mut self.bobs_quota, u64::MAX) != u64::MAX {
            self.disconnect(2);
        }
        for _ in 0..MAX_SETTLE_SECS / 5 {
            self.cluster.link_all();
            for tab in 0..self.tabs.len() {
                if self.tabs[tab].link.is_none() {
                    self.connect(tab, tab % 2);
                }
            }
            self.run(5);
            if self.unsettled().is_none() {
                return;
            }
        }
        assert_eq!(self.unsettled(), None);
    }

    fn unsettled(&self) -> Option<String> {
        let first = &self.cluster.hosts[0].engine;
        for (index, host) in self.cluster.hosts.iter().enumerate() {
            if host.engine.fingerprint() != first.fingerprint() || host.engine.vector() != first.vector() {
                return Some(format!("host {index} differs"));
            } else if host.disk.may_be_incomplete {
                return Some(format!("host {index} waits for data"));
            }
        }
        self.tabs.iter().enumerate().find_map(|(index, Tab { client, store, .. })| {
            let state = (client.unsent(), client.waiting(), client.is_current());
            let has_outbox = store.keys().any(|key| key.starts_with("outbox/0"));
            let is_equal = entries(client.doc()) == entries(first.doc());
            (state != (Some(0), None, true) || has_outbox || !is_equal)
                .then(|| format!("page {index} waits: {state:?}, outbox {has_outbox}, equal {is_equal}"))
        })
    }

    fn check(&mut self) {
        let doc = self.cluster.hosts[0].engine.doc().clone();
        let expected = (doc.value(), entries(&doc));
        let compare = |other: &Doc<Json>, name: &str| {
            assert_eq!(other.value(), expected.0, "{name} has another value");
            assert!(entries(other) == expected.1, "{name} has other entries");
        };
        for host in 0..self.cluster.hosts.len() {
            compare(self.cluster.hosts[host].engine.doc(), "a host");
            let disk = self.cluster.hosts[host].disk.clone();
            compare(self.cluster.load(host, &disk).doc(), "the store of a host");
        }
        for tab in &self.tabs {
            compare(tab.client.doc(), "a page");
            let stored = Tab::open(self.cluster.seed(), self.cluster.now, tab.store.clone());
            compare(stored.client.doc(), "the store of a page");
        }
        compare(
            &Doc::decode(&cross_schema::encode(&doc.to_delta()).unwrap(), &Default::default()).unwrap(),
            "the old format",
        );
        self.oracle.check(&doc, &self.cluster.voided);

        self.cluster.add_host(Disk::default());
        self.cluster.link_all();
        self.run(2);
        let new = self.cluster.hosts.last().unwrap().engine.doc();
        assert_eq!(new.value(), expected.0, "a new member has another value");
        assert!(
            entries(new) == entries(self.cluster.hosts[0].engine.doc()),
            "a new member has other entries"
        );
        self.check_later_writes();
    }

    /// Checks that offline edits end with the value that the user last saw, if that value breaks no rule. A bad change to
    /// another key must not affect them.
    fn check_backlog(&mut self, input: &mut Input<'_>) {
        self.settle();
        self.tabs[0].clock_lead_ms = 0;
        self.disconnect(0);
        let before = self.tabs[0].client.doc().clone();
        let bad_round = input.below(24);
        for round in 0..12 {
            let edit = Edit::read(input);
            if round == bad_round {
                self.edit_tab(0, Some(&Edit::Set("/spoiler", BAD.into())));
            }
            let Edit::Set(at, _) = edit else {
                self.edit_tab(0, Some(&edit));
                continue;
            };
            let writes = self.oracle.next_write();
            self.edit_tab(0, Some(&Edit::Set(at, BAD.into())));
            let is_undone = input.one_in(2) && self.oracle.next_write() > writes;
            self.edit_tab(0, if is_undone { None } else { Some(&edit) });
        }
        let mut seen = self.tabs[0].client.doc().clone();
        let _ = seen.update(&mut Replica::new(ReplicaId::from_u128(1)), |doc| doc.remove("spoiler"));
        let is_valid = !before.offered(&seen.difference(&before)).writes().any(|write| is_forbidden(&write));
        self.settle();
        if is_valid {
            assert_eq!(
                self.cluster.hosts[0].engine.doc().value(),
                seen.value(),
                "the user saw another value"
            );
        }
    }

    /// Checks that no client entry hides a causally later write.
    fn check_later_writes(&mut self) {
        let (engine, now) = (&mut self.cluster.hosts[0].engine, self.cluster.now);
        if engine.doc().kind() != Some(Kind::Map) {
            engine.try_update(now, |doc| doc.set(Value::Map([].into()))).unwrap();
        }
        for at in ["/x", "/map", "/sum", "/text", "/list"] {
            engine.try_update(now, |doc| doc.set_at(at, true)).unwrap();
            assert_eq!(engine.doc().value_at(at), Some(true.into()), "a later write is hidden");
        }
    }
}

impl Drop for History {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.trace.join("\n"));
        }
    }
}
