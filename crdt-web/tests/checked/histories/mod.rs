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

use crdt_core::json::{Kind, Value};
use crdt_core::{Doc, Json, Replica, ReplicaId};

use self::cluster::{Cluster, Disk};
use self::edits::{BAD, Edit};
use self::faulty::Memory;
use self::input::Input;
use self::oracle::{Oracle, entries, is_forbidden};
use self::pages::{Page, USERS};

const MAX_STEPS: usize = 200;
/// After the last step, all replicas must be equal and idle within this many seconds.
const MAX_SETTLING: u64 = 400;
/// The maximum number of message rounds while no time passes. More rounds indicate a livelock.
const MAX_ROUNDS: usize = 2000;

struct History {
    cluster: Cluster,
    pages: Vec<Page>,
    oracle: Oracle,
    memory: Memory,
    bobs_quota: u64,
    /// The steps so far. A panic prints them.
    story: Vec<String>,
}

#[derive(Debug)]
enum Step {
    EditHost(usize, Edit),
    EditPage(usize, Edit),
    Undo(usize),
    Misbehave(usize),
    /// Delivers at most this many messages from one host to another.
    Pass(usize, usize, usize),
    /// Delivers all messages from a tab, and at most this many to it.
    Exchange(usize, usize),
    /// Lets this many seconds pass, with working links and stores.
    Run(usize),
    /// Lets this many milliseconds pass without a message.
    Wait(u64),
    Link(usize, usize),
    Cut(usize, usize),
    Connect(usize, usize),
    Disconnect(usize),
    SaveHost(usize),
    ToggleDisk(usize),
    /// Begins or ends a tab's store transaction, with or without success.
    SavePage(usize, bool),
    Crash(usize),
    Backup(usize),
    /// Starts a host from its backup, or from an empty store.
    Restore(usize, bool),
    Close(usize, Option<usize>),
    SetClock(usize, u64),
    Confuse(usize),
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
        history.story.push(format!("{step:?}").chars().take(100).collect());
        history.take(step, &mut input);
    }
    history.settle();
    history.check();
    history.check_backlog(&mut Input(bytes));
    (history.oracle.admitted, history.cluster.voided.len())
}

impl Step {
    fn read(input: &mut Input<'_>, hosts: usize) -> Self {
        let (kind, place) = (input.below(64), usize::from(input.byte()));
        let (host, page) = (place % hosts, place / 3 % USERS.len());
        let other = (host + 1 + place / 9 % (hosts - 1)) % hosts;
        let most = [1, 2, 4, usize::MAX][place / 64];
        match kind {
            0..=5 => Self::EditHost(host, Edit::read(input)),
            6..=15 => Self::EditPage(page, Edit::read(input)),
            16 => Self::Undo(page),
            17..=26 => Self::Misbehave(host),
            27..=31 => Self::Pass(host, other, most),
            32..=37 => Self::Exchange(page, most),
            38..=41 => Self::Run(input.pick(&[0, 0, 1, 3, 25])),
            42 => Self::Wait(input.pick(&[10, 300, 1500, 12_000])),
            43..=45 => Self::Link(host, other),
            46 | 47 => Self::Cut(host, other),
            48..=51 => Self::Connect(page, host),
            52 => Self::Disconnect(page),
            53 => Self::SaveHost(host),
            54 => Self::ToggleDisk(host),
            55..=57 => Self::SavePage(page, !input.one_in(4)),
            58 => Self::Crash(host),
            59 => Self::Backup(host),
            60 => Self::Restore(host, input.one_in(3)),
            61 | 62 => Self::Close(page, (page < 2 && input.one_in(2)).then(|| 1 - page)),
            _ if place < 128 => Self::SetClock(page, input.pick(&[0, 30_000, 100_000])),
            _ => Self::Confuse(page),
        }
    }
}

impl History {
    fn new(input: &mut Input<'_>) -> Self {
        let mut cluster = Cluster::new(input.pick(&[2, 2, 3]), input.one_in(2));
        let pages = USERS.iter().map(|_| Page::open(cluster.seed(), cluster.now, [].into())).collect();
        let (oracle, memory, story) = Default::default();
        let bobs_quota = input.pick(&[u64::MAX, 1000]);
        let mut history = Self { cluster, pages, oracle, memory, bobs_quota, story };
        if !input.one_in(4) {
            let edits = [Edit::Add("/sum", 1), Edit::Type("/text", 0), Edit::Insert("/list", 0, 0.into())];
            edits.iter().for_each(|edit| history.edit_host(0, edit));
        }
        for page in (0..USERS.len()).filter(|_| !input.one_in(4)) {
            history.connect(page, page % 2);
        }
        history.run(1);
        history
    }

    fn take(&mut self, step: Step, input: &mut Input<'_>) {
        let hosts = &mut self.cluster.hosts;
        match step {
            Step::EditHost(host, edit) => self.edit_host(host, &edit),
            Step::EditPage(page, edit) => self.edit_page(page, Some(&edit)),
            Step::Undo(page) => self.edit_page(page, None),
            Step::Misbehave(host) => self.misbehave(host, input),
            Step::Pass(from, to, most) => _ = self.cluster.pass(from, to, most),
            Step::Exchange(page, most) => _ = self.exchange(page, most),
            Step::Run(seconds) => self.run(seconds),
            Step::Wait(millis) => self.wait(Duration::from_millis(millis)),
            Step::Link(one, other) => self.cluster.link(one, other),
            Step::Cut(one, other) => self.cluster.cut(one, other),
            Step::Connect(page, host) => self.connect(page, host),
            Step::Disconnect(page) => self.disconnect(page),
            Step::SaveHost(host) => self.cluster.save(host),
            Step::ToggleDisk(host) => hosts[host].is_disk_blocked ^= true,
            Step::SavePage(page, succeeds) => _ = self.pages[page].save(succeeds, self.cluster.now),
            Step::Crash(host) => self.restart(host),
            Step::Backup(host) => hosts[host].backup = hosts[host].disk.clone(),
            // The guarantees require at least one host whose store is complete.
            Step::Restore(..) if hosts.iter().any(|host| host.disk.is_unsure) => {}
            Step::Restore(host, is_empty) => {
                hosts[host].disk = if is_empty { Disk::default() } else { hosts[host].backup.clone() };
                hosts[host].disk.is_unsure = true;
                self.restart(host);
            }
            Step::Close(page, heir) => self.close(page, heir),
            Step::SetClock(page, lead_ms) => self.pages[page].clock_lead_ms = lead_ms,
            Step::Confuse(page) => self.confuse(page, input),
        }
    }

    fn edit_host(&mut self, host: usize, edit: &Edit) {
        let engine = &mut self.cluster.hosts[host].engine;
        let before = engine.doc().clone();
        if engine.try_update(self.cluster.now, |doc| edit.run(doc)).is_ok() {
            self.oracle.wrote(None, &before, engine.doc().difference(&before));
        }
    }

    fn restart(&mut self, host: usize) {
        for page in 0..self.pages.len() {
            if self.pages[page].link.is_some_and(|(at, _)| at == host) {
                self.disconnect(page);
            }
        }
        self.cluster.restart(host);
        self.oracle.restarted(&self.cluster);
    }

    fn run(&mut self, seconds: usize) {
        for second in 0..=seconds {
            self.wait(Duration::from_secs(second.min(1) as u64));
            let rounds = (0..MAX_ROUNDS).take_while(|_| self.pass_all()).count();
            assert!(rounds < MAX_ROUNDS, "the messages never end");
        }
    }

    fn pass_all(&mut self) -> bool {
        let mut is_busy = self.cluster.pass_all();
        for page in 0..self.pages.len() {
            is_busy |= self.exchange(page, usize::MAX);
            while self.pages[page].save(true, self.cluster.now) {}
        }
        is_busy
    }

    /// Repairs all links and stores, and waits until all replicas have converged and the tabs are idle.
    fn settle(&mut self) {
        self.story.push("the end".to_owned());
        self.cluster.hosts.iter_mut().for_each(|host| host.is_disk_blocked = false);
        if std::mem::replace(&mut self.bobs_quota, u64::MAX) != u64::MAX {
            self.disconnect(2);
        }
        for _ in 0..MAX_SETTLING / 5 {
            self.cluster.link_all();
            for page in 0..self.pages.len() {
                if self.pages[page].link.is_none() {
                    self.connect(page, page % 2);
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
            } else if host.disk.is_unsure {
                return Some(format!("host {index} waits for data"));
            }
        }
        self.pages.iter().enumerate().find_map(|(index, Page { client, store, .. })| {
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
        for page in &self.pages {
            compare(page.client.doc(), "a page");
            let stored = Page::open(self.cluster.seed(), self.cluster.now, page.store.clone());
            compare(stored.client.doc(), "the store of a page");
        }
        compare(
            &Doc::decode(&doc.to_delta().encode_old().unwrap(), &Default::default()).unwrap(),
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
        self.pages[0].clock_lead_ms = 0;
        self.disconnect(0);
        let before = self.pages[0].client.doc().clone();
        let spoiler = input.below(24);
        for round in 0..12 {
            let edit = Edit::read(input);
            if round == spoiler {
                self.edit_page(0, Some(&Edit::Set("/spoiler", BAD.into())));
            }
            let Edit::Set(at, _) = edit else {
                self.edit_page(0, Some(&edit));
                continue;
            };
            let writes = self.oracle.next_write();
            self.edit_page(0, Some(&Edit::Set(at, BAD.into())));
            let is_undone = input.one_in(2) && self.oracle.next_write() > writes;
            self.edit_page(0, if is_undone { None } else { Some(&edit) });
        }
        let mut seen = self.pages[0].client.doc().clone();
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
            eprintln!("{}", self.story.join("\n"));
        }
    }
}
