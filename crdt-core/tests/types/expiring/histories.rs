//! Histories of both expiring maps on three replicas with skewed clocks. The fuzz target `operations` runs them too.
//!
//! The oracle numbers the updates, and knows only which of them each writer had seen. It never collects anything. So a
//! collection is right only if no replica can tell that it happened.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crdt_core::clock::{Clock, Stamp};
use crdt_core::codec::Limits;
use crdt_core::{
    Crdt, Delta, Doc, Dot, ExpiringLwwMap, ExpiringMap, GCounter, Garbage, MvRegister, Replica, ReplicaId,
};

const SITES: usize = 3;
const KEYS: u8 = 2;
/// Each step makes at most one update, and each update has a bit in a `u128`.
const MAX_STEPS: usize = 120;
/// A clock advances by at most 15 ms in a step. So an extension by the last TTL can gain less than its thirtieth.
const TTLS: [u64; 4] = [0, 8, 20, 120];

#[derive(Crdt)]
struct Login {
    /// Each write sets the number of its update.
    role: MvRegister<usize>,
    hits: GCounter,
}

#[derive(Crdt)]
struct Maps {
    logins: ExpiringMap<u8, Login>,
    /// Each `insert` and `entry` of a login also writes the number of its update here, and each removal removes it.
    pages: ExpiringLwwMap<u8, usize>,
}

/// The deadline, the roles and the hits of a live key.
type Shown = (u64, BTreeSet<usize>, u128);

/// Runs the history that these bytes describe, and panics if a replica shows a wrong value.
pub(crate) fn run(bytes: &[u8]) {
    let mut world = World { sites: [0, 1, 2].map(Site::new), oracle: Oracle::default(), deltas: Vec::new() };
    for (step, [opcode, operand]) in bytes.as_chunks().0.iter().take(MAX_STEPS).enumerate() {
        let at = usize::from(opcode / 16) % SITES;
        match opcode % 16 {
            kind @ 0..=6 => world.write(at, Call::new(kind, *operand)),
            7 => world.deliver(at, usize::from(*operand)),
            8 | 9 => world.pull(at, usize::from(*operand) % SITES),
            10 | 11 => _ = world.sites[at].clock.fetch_add(u64::from(operand % 16), Ordering::Relaxed),
            12 => world.begin_round(at, *operand),
            13 | 14 => world.collect(at, usize::from(operand % 4) + 1),
            _ => world.sites[at].restart(SITES + step),
        }
        world.check(at);
    }
    world.settle();
}

/// One call of the editor.
#[derive(Clone, Copy, Debug)]
struct Call {
    method: Method,
    key: u8,
    ttl: u64,
    /// The edit of the value, if the call returns its editor.
    sets_role: bool,
    adds_hit: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Insert,
    Entry,
    Touch,
    Get,
    Remove,
}

impl Call {
    fn new(kind: u8, operand: u8) -> Self {
        let method = match kind {
            0 => Method::Insert,
            1 | 2 => Method::Entry,
            3 | 4 => Method::Touch,
            5 => Method::Get,
            _ => Method::Remove,
        };
        let ttl = TTLS[usize::from(operand / 16) % TTLS.len()];
        Self { method, key: operand % KEYS, ttl, sets_role: operand & 4 != 0, adds_hit: operand & 8 != 0 }
    }

    fn apply(self, MapsEditor { logins, pages, .. }: &MapsEditor<'_>, number: usize) {
        let ttl = Duration::from_millis(self.ttl);
        match self.method {
            Method::Insert | Method::Entry => pages.insert(self.key, number, ttl),
            Method::Remove => _ = pages.remove(&self.key),
            Method::Touch | Method::Get => {}
        }
        let login = match self.method {
            Method::Insert => Some(logins.insert(self.key, ttl)),
            Method::Entry => Some(logins.entry(self.key, ttl)),
            Method::Touch => logins.touch(&self.key, ttl),
            Method::Get => logins.get(&self.key),
            Method::Remove => {
                logins.remove(&self.key);
                None
            }
        };
        let Some(login) = login else { return };
        if self.sets_role {
            login.role.set(number);
        }
        login.hits.add(self.adds_hit.into());
    }
}

/// The meaning of one update. A collection has the default one.
#[derive(Clone, Copy, Debug, Default)]
struct Effect {
    /// The updates that the writer had seen, as bits.
    saw: u128,
    key: u8,
    end: Option<End>,
    /// Whether it removes the value that it saw.
    replaces: bool,
    sets_role: bool,
    adds_hit: bool,
    page: Option<PageWrite>,
}

#[derive(Clone, Copy, Debug)]
struct PageWrite {
    /// The later write wins. The laws check the timestamps themselves.
    order: (Stamp, Dot),
    end: End,
}

/// A removal sorts after all deadlines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    At(u64),
    Removed,
}

#[derive(Default)]
struct Oracle(Vec<Effect>);

impl Oracle {
    /// Records a call by a writer that has the updates `saw`.
    fn record(&mut self, call: Call, saw: u128, now: u64) {
        let Call { method, key, ttl, sets_role, adds_hit } = call;
        let nothing = Effect { saw, key, ..Effect::default() };
        let edit = Effect { sets_role, adds_hit, ..nothing };
        let end = Some(End::At(now + ttl));
        let deadline = self.unexpired(saw, key, now).map(|(deadline, ..)| deadline);
        self.0.push(match (method, self.shown(saw, key, now)) {
            (Method::Entry, None) if deadline.is_some() => {
                Effect { end: end.filter(|_| Some(now + ttl) > deadline), ..edit }
            }
            (Method::Remove, _) => Effect { end: Some(End::Removed), replaces: true, ..nothing },
            (Method::Insert, _) | (Method::Entry, None) => Effect { end, replaces: true, ..edit },
            (Method::Touch, Some((old, ..))) if now + ttl >= old + (ttl / 30).max(1) => {
                Effect { end, ..edit }
            }
            (_, Some(_)) => edit,
            (_, None) => nothing,
        });
    }

    /// Adds the write of a page to the last update.
    fn record_page(&mut self, call: Call, now: u64, order: (Stamp, Dot)) {
        let end = if call.method == Method::Remove { End::Removed } else { End::At(now + call.ttl) };
        self.0.last_mut().expect("the update is recorded").page = Some(PageWrite { order, end });
    }

    /// Returns the deadline and the value of a live page.
    fn page(&self, known: u128, key: u8, now: u64) -> Option<(u64, usize)> {
        let is_write =
            |(number, it): &(usize, &Effect)| known >> number & 1 == 1 && it.key == key && it.page.is_some();
        let writes = || self.0.iter().enumerate().filter(is_write);
        let seen = writes().fold(0, |seen, (_, it)| seen | it.saw);
        let surviving = writes().filter(|(number, _)| seen >> number & 1 == 0);
        let (number, last) =
            surviving.filter_map(|(number, it)| Some((number, it.page?))).max_by_key(|(_, it)| it.order)?;
        let End::At(deadline) = last.end else { return None };
        (now < deadline).then_some((deadline, number))
    }

    fn shown(&self, known: u128, key: u8, now: u64) -> Option<Shown> {
        self.unexpired(known, key, now).filter(|(_, roles, hits)| *hits > 0 || !roles.is_empty())
    }

    /// Returns a key whose deadline is ahead, even if its value is empty.
    fn unexpired(&self, known: u128, key: u8, now: u64) -> Option<Shown> {
        let updates =
            || self.0.iter().enumerate().filter(|(number, it)| known >> number & 1 == 1 && it.key == key);
        // Returns the updates that none of those with `overwrites` has seen.
        let surviving = |overwrites: fn(&Effect) -> bool| {
            let seen = updates().filter(|(_, it)| overwrites(it)).fold(0, |seen, (_, it)| seen | it.saw);
            updates().filter(move |(number, _)| seen >> number & 1 == 0)
        };
        let End::At(deadline) = surviving(|it| it.end.is_some()).filter_map(|(_, it)| it.end).max()? else {
            return None;
        };
        let roles = surviving(|it| it.replaces || it.sets_role).filter(|(_, it)| it.sets_role);
        let roles: BTreeSet<usize> = roles.map(|(number, _)| number).collect();
        let hits = surviving(|it| it.replaces).filter(|(_, it)| it.adds_hit).count();
        (now < deadline).then_some((deadline, roles, hits as u128))
    }
}

struct SharedClock(Arc<AtomicU64>);

impl Clock for SharedClock {
    fn now_millis(&mut self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

struct Site {
    doc: Doc<Maps>,
    me: Replica,
    clock: Arc<AtomicU64>,
    /// The received updates, as bits.
    known: u128,
    /// The collection in progress.
    garbage: Option<Garbage>,
}

impl Site {
    fn new(id: usize) -> Self {
        let clock = Arc::default();
        Self { doc: Doc::new(), me: writer(id, &clock), clock, known: 0, garbage: None }
    }

    /// Loads the document from its bytes, and takes a new replica id.
    fn restart(&mut self, id: usize) {
        let bytes = self.doc.encode().expect("it has bytes");
        self.doc = Doc::decode(&bytes, &Limits::default()).expect("own bytes decode");
        self.me = writer(id, &self.clock);
    }

    fn now(&self) -> u64 {
        self.clock.load(Ordering::Relaxed)
    }
}

/// Odd ids are bit-reversed, so that a later id can be larger or smaller than an earlier one.
fn writer(id: usize, clock: &Arc<AtomicU64>) -> Replica {
    let id = if id.is_multiple_of(2) { id as u128 } else { (id as u128).reverse_bits() };
    Replica::with_clock(ReplicaId::from_u128(id), SharedClock(Arc::clone(clock)))
}

struct World {
    sites: [Site; SITES],
    oracle: Oracle,
    /// The bytes of each update.
    deltas: Vec<Vec<u8>>,
}

impl World {
    fn write(&mut self, at: usize, call: Call) {
        let site = &mut self.sites[at];
        self.oracle.record(call, site.known, site.now());
        let delta = site.doc.update(&mut site.me, |maps| call.apply(&maps, self.deltas.len()));
        for (dot, entry) in delta.entries() {
            if let MapsEntry::Pages((_, write)) = entry {
                self.oracle.record_page(call, site.now(), (write.stamp, *dot));
            }
        }
        self.publish(at, &delta);
    }

    fn publish(&mut self, at: usize, delta: &Delta<Maps>) {
        self.sites[at].known |= 1 << self.deltas.len();
        self.deltas.push(delta.encode().expect("it has bytes"));
    }

    /// Delivers one of the missing updates whose causal dependencies have arrived.
    fn deliver(&mut self, to: usize, pick: usize) {
        let site = &mut self.sites[to];
        let is_ready =
            |number: &usize| site.known >> number & 1 == 0 && self.oracle.0[*number].saw & !site.known == 0;
        let ready: Vec<usize> = (0..self.deltas.len()).filter(is_ready).collect();
        if let Some(number) = ready.get(pick % ready.len().max(1)) {
            site.doc
                .merge(Delta::decode(&self.deltas[*number], &Limits::default()).expect("own bytes decode"));
            site.known |= 1 << number;
        }
    }

    fn pull(&mut self, to: usize, from: usize) {
        let missing = self.sites[from].doc.difference(&self.sites[to].doc);
        self.sites[to].doc.merge(missing);
        self.sites[to].known |= self.sites[from].known;
    }

    /// Runs a stability round. The bits of `senders` select replicas whose updates reach all others before it.
    fn begin_round(&mut self, at: usize, senders: u8) {
        for from in (0..SITES).filter(|from| senders >> from & 1 == 1) {
            (0..SITES).for_each(|to| self.pull(to, from));
        }
        let own = self.sites[at].doc.context();
        let stable = self.sites.iter().fold(own, |stable, site| stable.intersection(&site.doc.context()));
        let mut garbage = Garbage::from(stable);
        garbage.horizon = Stamp::from_millis(self.sites.iter().map(Site::now).min().unwrap_or_default());
        (0..SITES).for_each(|from| self.pull(at, from));
        self.sites[at].garbage = Some(garbage);
    }

    /// Searches one page. If that completes the search, it also removes one batch.
    fn collect(&mut self, at: usize, size: usize) {
        let Site { doc, garbage: Some(garbage), known, .. } = &mut self.sites[at] else { return };
        if doc.search_expired(garbage, size * size) {
            let delta = doc.collect_next(garbage, size);
            doc.merge(delta.clone());
            self.oracle.0.push(Effect { saw: *known, ..Effect::default() });
            self.publish(at, &delta);
        }
    }

    fn check(&self, at: usize) {
        let site = &self.sites[at];
        let live = site.doc.logins.at(Stamp::from_millis(site.now()));
        let pages = site.doc.pages.at(Stamp::from_millis(site.now()));
        for key in 0..KEYS {
            let shown = live.get(&key).zip(live.expires_at(&key)).map(|(login, deadline)| {
                (deadline.millis(), login.role.siblings().copied().collect(), login.hits.value())
            });
            assert_eq!(shown, self.oracle.shown(site.known, key, site.now()), "key {key} at {at}");
            let page = pages.expires_at(&key).map(Stamp::millis).zip(pages.get(&key).copied());
            assert_eq!(page, self.oracle.page(site.known, key, site.now()), "page {key} at {at}");
        }
    }

    /// Delivers everything. One collection after the last deadline must then leave no entry.
    fn settle(&mut self) {
        for (to, from) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
            self.pull(to, from);
            self.check(to);
        }
        let [first, others @ ..] = &mut self.sites;
        let garbage = first.doc.collect_expired(&first.doc.context(), Stamp::MAX);
        for other in others {
            assert!(other.doc == first.doc);
            other.doc.merge(garbage.clone());
            assert!(other.doc.live_len() == 0 && other.doc.is_bottom());
        }
    }
}
