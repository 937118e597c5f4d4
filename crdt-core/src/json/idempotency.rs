//! Idempotency keys: a request takes effect once, however often it is retried.
//!
//! A request stores a *claim* on its key at the root, so a replica that has the claim does not execute it again.
//! Replicas that have not synchronized can each execute the request. Each execution is a *run*. All replicas treat the
//! run with the earliest claim as the first.
//!
//! | change of a later run | counts once because |
//! |---|---|
//! | addition to a counter | it has a receipt, and reads subtract the duplicates (`counter.rs`) |
//! | change of a bounded counter | likewise, and added units are locked until causally stable (`stock.rs`) |
//! | inserted item | all runs give it the same id (`edit/items.rs`) |
//! | value, characters | [`Doc::repair_repeats`] removes them |

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use siphasher::sip128::SipHasher24;

use super::creation::{CREATION, WEAKEST, weak_stamp};
use super::node::notes::{self, CLAIM, Claim, Identity, LASTING, Note, RESPONSE, RUN, Topic};
use super::node::register::Atom;
use super::{Content, Error, Json, JsonEditor, Kind, Step, Value, Write};
use crate::clock::{CausalContext, Stamp};
use crate::doc::{Delta, Doc};
use crate::dot::{Dot, ReplicaId};
use crate::register::{Latest, Stamped};
use crate::sort;
use crate::view::{KeyedRun, LocalDot, Place};

/// The default retention time of idempotency keys.
const KEY_RETENTION_MS: u64 = 10 * 60_000;
/// This many of the latest keys are retained regardless of their age.
const MIN_RETAINED_KEYS: usize = 256;
/// The retention time of [lasting](Request::lasting) keys.
const LASTING_RETENTION_MS: u64 = 7 * 24 * 3_600_000;
/// The approximate maximum number of lasting keys.
const MAX_LASTING_KEYS: usize = 10_000;
/// The lower and upper bound on the average number of requests between two sweeps of expired keys.
const SWEEP_INTERVAL: (usize, usize) = (64, 2048);

/// A request with an idempotency key, for [`JsonEditor::run_once`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    key: (u64, u64),
    /// The content hash that a run writes, and an alternative hash that also matches this request.
    hashes: [u64; 2],
    /// Whether units added to a bounded counter are locked until they are causally stable.
    holds_units: bool,
    is_lasting: bool,
    kept_millis: u64,
}

impl Request {
    /// Describes a request. `key` is unique for each intent of a user, and `content` describes the changes.
    ///
    /// Equal JSON values are the same request. Spaces, escapes and the order of keys do not matter.
    #[must_use]
    pub fn new(key: &[u8], content: &Value) -> Self {
        Self { hashes: [content.stable_hash(); 2], holds_units: true, ..Self::from_bytes(key, &[]) }
    }

    /// Describes a request by its bytes, as [`once`](JsonEditor::once) does.
    fn from_bytes(key: &[u8], bytes: &[u8]) -> Self {
        let hash = |bytes| SipHasher24::new().hash(bytes).as_u64();
        Self {
            key: hash(key),
            hashes: [hash(bytes).0; 2],
            holds_units: false,
            is_lasting: false,
            kept_millis: KEY_RETENTION_MS,
        }
    }

    /// Retains the key for seven days, as long as it is among the last 10,000 such keys. Use it for a request that can
    /// be retried much later, such as a payment.
    #[must_use]
    pub fn lasting(self) -> Self {
        Self { is_lasting: true, ..self }
    }

    /// Lets this request remove keys that are older than `time`, instead of ten minutes.
    #[doc(hidden)]
    #[must_use]
    pub fn keeping_keys(self, time: core::time::Duration) -> Self {
        Self { kept_millis: time.as_millis().try_into().unwrap_or(u64::MAX), ..self }
    }

    /// Also matches a key that [`once`](JsonEditor::once) has stored for these bytes. Unless all members identify
    /// requests by value, the request runs as with `once`, so that runs under both rules count once.
    #[doc(hidden)]
    #[must_use]
    pub fn or_bytes(self, bytes: &[u8], are_all_upgraded: bool) -> Self {
        let parsed = self.hashes[0];
        let raw = Self::from_bytes(&[], bytes).hashes[0];
        let hashes = if are_all_upgraded { [parsed, raw] } else { [raw, parsed] };
        Self { hashes, holds_units: are_all_upgraded, ..self }
    }

    fn topic(&self, subject: u8) -> Topic {
        notes::request_topic(subject, self.key)
    }
}

impl JsonEditor<'_> {
    /// Runs `changes`, unless the document has the request already. Returns whether they ran. Call it at the root.
    ///
    /// Two replicas can both run the request before they synchronize. After the merge:
    ///
    /// | change | result |
    /// |---|---|
    /// | [addition](JsonEditor::add) to a counter, [insertion](JsonEditor::insert) into a list | counts once |
    /// | creation, increment or decrement of a [bounded counter](Kind::Stock) | counts once |
    /// | a value | the second run does not replace newer values, after [`Doc::repair_repeats`] |
    /// | characters of a text | appear once after that repair, unless one copy was edited |
    ///
    /// The second run still counts if the first one was removed, or its counter was set, before the replicas
    /// synchronized. Two different requests with one key both count, and are a [conflict](super::Reason::Reused). Nodes
    /// of `crdt-sync` wait for the runs of all members, but not for those of client replicas: an addition that a client
    /// sends late can count twice.
    ///
    /// Units added to a bounded counter are visible at once. They are locked until all replicas have them, because two
    /// runs could otherwise both spend them. Until then a decrement that needs them gives [`Error::Rights`]. Nodes of
    /// `crdt-sync` release them, and run the repair if the whole document is a [`Json`]. Without nodes,
    /// [`collect_tombstones`](Doc::collect_tombstones) releases them.
    ///
    /// A document keeps the keys of the last ten minutes, and at least the last 256. See also [`Request::lasting`].
    ///
    /// ```
    /// use crdt_core::json::{Request, Value};
    /// use crdt_core::{Doc, Json, Replica};
    ///
    /// let payment = Request::new(b"order 17", &Value::from([("pay", 5)]));
    /// let pay = |doc: &mut Doc<Json>| {
    ///     doc.try_update(&mut Replica::random(), |account| account.run_once(&payment, || account.entry("paid")?.add(5)))
    /// };
    /// let (mut here, mut there) = (Doc::new(), Doc::new());
    /// assert_eq!([pay(&mut here)?.0, pay(&mut here)?.0, pay(&mut there)?.0], [true, false, true]);
    /// here.merge_from(&there);
    /// assert_eq!(here.to_string(), r#"{"paid":5}"#);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If the document has the key for another request. The error of `changes`: return it from
    /// [`try_update`](Doc::try_update), so that the key is not stored either.
    #[doc(alias("idempotency key", "retry", "exactly once"))]
    pub fn run_once<E: From<Error>>(
        &self,
        request: &Request,
        changes: impl FnOnce() -> Result<(), E>,
    ) -> Result<bool, E> {
        if !self.claim(request)? {
            return Ok(false);
        }
        let changed = changes();
        // The dots between the claim and this note are those of the run.
        if let Some(KeyedRun { stamp, replaced: Some(replaced), .. }) = self.tx.run.take() {
            self.write_note(request.topic(RUN), stamp, replaced.to_bits().into());
        }
        changed.map(|()| true)
    }

    /// Begins a request that must count once. Returns `false` if the document has it already: then write nothing.
    ///
    /// Call it at the root, before the changes of the request. `key` is unique for each intent of a user, and `request`
    /// describes the changes. If two replicas run the request concurrently, its [additions](JsonEditor::add) to
    /// counters and its [insertions](JsonEditor::insert) into lists count once after the merge. Its other changes
    /// happen twice. [`run_once`](JsonEditor::run_once) also covers bounded counters, values and texts.
    ///
    /// ```
    /// use crdt_core::{Doc, Json, Replica};
    ///
    /// let pay = |doc: &mut Doc<Json>| {
    ///     doc.try_update(&mut Replica::random(), |account| match account.once(b"order 17", b"pay 5")? {
    ///         true => account.entry("paid")?.add(5),
    ///         false => Ok(()),
    ///     })
    /// };
    /// let (mut here, mut there) = (Doc::new(), Doc::new());
    /// let _ = (pay(&mut here)?, pay(&mut here)?, pay(&mut there)?);
    /// here.merge_from(&there);
    /// assert_eq!(serde_json::to_string(&*here)?, r#"{"paid":5}"#);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If the document has the key for another request.
    pub fn once(&self, key: &[u8], request: &[u8]) -> Result<bool, Error> {
        self.claim(&Request::from_bytes(key, request))
    }

    /// Writes the claim of a request and begins its run. Returns `false` if the document has the claim.
    fn claim(&self, request: &Request) -> Result<bool, Error> {
        if self.base.map_or(Ok(false), |base| base.has_run(request))? {
            return Ok(false);
        }
        let stamp = self.tx.stamp(None);
        let (high, low) = request.key;
        let [hash, _] = request.hashes;
        // A sweep reads all notes, so sweep less often as their number grows.
        let interval = (self.base.map_or(0, Json::notes_len) / 8).clamp(SWEEP_INTERVAL.0, SWEEP_INTERVAL.1);
        if low % interval as u64 == 0 {
            self.expire_keys(stamp, request.kept_millis);
        }
        let is_upgraded = self.tx.json.is_upgraded.get();
        let identity = if is_upgraded { Identity::Key } else { Identity::KeyAndContent };
        self.note(request.topic(CLAIM)).write(Claim { identity, content: hash }.to_note(stamp));
        if request.is_lasting {
            self.write_note(request.topic(LASTING), stamp, hash.into());
        }
        let name = notes::hash_of(&[high, low, if is_upgraded { 0 } else { hash }]);
        let holds_units = request.holds_units;
        self.tx.run.set(Some(KeyedRun { name, step: name, stamp, holds_units, replaced: None }));
        Ok(true)
    }

    /// Uses the rules for hosts in this edit. Call it first, and only on a host whose members all take escrow shares.
    ///
    /// Requests with one key are then runs of one request, even if their contents differ. Units added to a bounded
    /// counter are not locked, but divided among the replica hosts.
    #[doc(hidden)]
    pub fn use_rules_of_0_1_4(&self) {
        self.tx.json.is_upgraded.set(true);
    }

    /// Returns a timestamp that makes the first run win, if the runs of this request can differ.
    pub(super) fn stamp_of_run(&self) -> Option<Stamp> {
        let run = self.tx.run.get()?;
        self.tx.json.is_upgraded.get().then(|| weak_stamp(run.stamp))
    }

    /// Stores a part of the response to a request that has just run, for [`Json::answer`].
    #[doc(hidden)]
    pub fn keep_answer(&self, request: &Request, response: u128) {
        let stamp = self.note(request.topic(CLAIM)).first().map(|claim| claim.stamp).unwrap_or_default();
        for (subject, half) in RESPONSE.into_iter().zip([(response >> 64) as u64, response as u64]) {
            self.write_note(request.topic(subject), stamp, half.into());
        }
    }

    /// Returns an id for the next addition or insertion. All runs of a request get the same sequence of ids.
    pub(super) fn next_step(&self) -> Option<u64> {
        let run = self.tx.run.get()?;
        self.tx.run.set(Some(KeyedRun { step: notes::hash_of(&[run.step]), ..run }));
        Some(run.step)
    }

    /// Records that the run writes data that [`Doc::repair_repeats`] may have to remove.
    pub(super) fn track_write(&self) {
        let Some(run) = self.tx.run.get() else { return };
        let before = self
            .base
            .into_iter()
            .flat_map(|base| base.register().inner.iter())
            .map(|value| value.stamp)
            .max();
        let replaced = run.replaced.max(before.or(Some(Stamp::default())));
        self.tx.run.set(Some(KeyedRun { replaced, ..run }));
    }

    /// Removes the notes of expired requests. A key with a conflict stays.
    fn expire_keys(&self, now: Stamp, retention_ms: u64) {
        let Some(base) = self.base else { return };

        // Measure the age from a stored key, so that a clock that jumps ahead does not expire recent keys.
        let Some(time) = base.oldest_kept_millis(CLAIM, MIN_RETAINED_KEYS).min(Some(now.millis())) else {
            return;
        };
        let lasting_cutoff = time
            .saturating_sub(LASTING_RETENTION_MS)
            .max(base.oldest_kept_millis(LASTING, MAX_LASTING_KEYS).unwrap_or(0));
        let mut dots = Vec::new();
        for (topic, cell) in base.notes() {
            let cutoff = match notes::subject(*topic) {
                LASTING => lasting_cutoff,
                subject if subject == CLAIM || subject == RUN || RESPONSE.contains(&subject) => {
                    time.saturating_sub(retention_ms)
                }
                _ => continue,
            };
            let claim = notes::with_subject(*topic, CLAIM);
            if latest_millis(cell) < cutoff && claim != CREATION && !base.is_reused(claim) {
                dots.extend(cell.dots());
            }
        }
        sort::by_key(&mut dots, |dot| (dot.seq(), self.tx.ids().id(dot.replica())));
        // The limit keeps the update small, but still exceeds the number of notes added before the next sweep.
        for dot in dots.into_iter().take(16 * SWEEP_INTERVAL.1) {
            self.tx.supersede(dot);
        }
    }

    /// Resolves the conflicts of reused keys in favour of each key's first request.
    pub(super) fn accept_reused_keys(&self) {
        for (topic, claims) in self.base.into_iter().flat_map(Json::reused_keys) {
            let first = claims.iter().next_back().map(Claim::from_note);
            self.note(topic).retain(|claim| Some(Claim::from_note(claim)) == first);
        }
    }
}

impl Json {
    /// Returns whether the document has run a request.
    ///
    /// # Errors
    /// If the document has the key for another request.
    pub fn has_run(&self, request: &Request) -> Result<bool, Error> {
        let mut claims =
            self.notes_on(request.topic(CLAIM)).chain(self.notes_on(request.topic(LASTING))).peekable();
        if claims.peek().is_none() {
            return Ok(false);
        }
        let is_same_request = claims.any(|claim| request.hashes.contains(&Claim::from_note(claim).content));
        if is_same_request { Ok(true) } else { Err(Error::KeyReused) }
    }

    /// Returns the response that the first run of a request has stored with [`keep_answer`](JsonEditor::keep_answer).
    #[doc(hidden)]
    #[must_use]
    pub fn answer(&self, request: &Request) -> Option<u128> {
        let half =
            |subject| Some(u128::from(notes::magnitude(self.notes_on(request.topic(subject)).last()?)));
        Some(half(RESPONSE[0])? << 64 | half(RESPONSE[1])?)
    }

    /// Returns a number that changes when a request gets a further run, or 0 if no request has two. The cost is constant.
    #[doc(hidden)]
    #[must_use]
    pub fn repeats(&self) -> u64 {
        self.note_index().map_or(0, |index| index.repeats())
    }

    /// Returns whether different requests have run with the key of this claim.
    pub(super) fn is_reused(&self, claim: Topic) -> bool {
        let mut hashes = self.notes_on(claim).map(|claim| Claim::from_note(claim).content);
        hashes.next().is_some_and(|first| hashes.any(|hash| hash != first))
    }

    pub(super) fn reused_keys(&self) -> impl Iterator<Item = (Topic, &Place<Note, Latest>)> {
        self.indexed_notes(CLAIM).filter(|(topic, _)| self.is_reused(*topic))
    }

    /// Returns the time of the oldest among the latest `kept` topics of a subject, or `None` if there are fewer.
    fn oldest_kept_millis(&self, subject: u8, kept: usize) -> Option<u64> {
        let notes = self.notes().filter(|(topic, _)| notes::subject(**topic) == subject);
        let mut times: Vec<u64> = notes.map(|(_, cell)| latest_millis(cell)).collect();
        let at = times.len().checked_sub(kept)?;
        let (_, time, _) = times.select_nth_unstable(at);
        Some(*time)
    }
}

/// Returns the time of the latest note on a topic.
fn latest_millis(cell: &Place<Note, Latest>) -> u64 {
    cell.first().map_or(0, |note| note.stamp.millis())
}

/// Returns a grouping key: two claims on one idempotency key are runs of the same request if this value is equal.
fn request_identity(claim: &Note) -> Option<u64> {
    let claim = Claim::from_note(claim);
    match claim.identity {
        Identity::Key => None,
        Identity::KeyAndContent => Some(claim.content),
    }
}

/// The live entries of a run that has written values or characters.
#[derive(Default)]
struct Run {
    entries: Delta<Json>,
    /// The run may have replaced any value with a timestamp up to this one, even if that value is still in this
    /// document.
    replaced_up_to: Option<u64>,
    /// The time of the earliest other run of the request. A value of the first run is later than this only if it
    /// replaced a value from a clock that is ahead. It then counts as a value of a later run.
    other_run_ms: Option<u64>,
    /// The writer, if the run is the creation of the document.
    creator: Option<ReplicaId>,
}

/// The characters of one run in each text, with their dots.
type InsertedText<'a> = BTreeMap<Vec<Step<'a>>, (String, CausalContext)>;

/// # Repeated requests
impl Doc<Json> {
    /// Returns a delta that removes the duplicate writes of retried [requests](JsonEditor::run_once). Merge and send it
    /// like any other delta. It repairs about `limit` values, so call it until it is empty. Nodes do that
    /// automatically.
    ///
    /// The delta removes a value of a later run that hides another value, and characters that an earlier run has
    /// inserted too. Any number of replicas may repair concurrently, because none removes the oldest value of a
    /// register. If hosts have created the document concurrently, it also makes the losing creations conflicts.
    ///
    /// Deltas can arrive in any order, so a hidden value may already have been replaced. It is therefore considered
    /// only if it is newer than every value that the run replaced, or if the run is in `stable`: see
    /// [`collect_tombstones`](Doc::collect_tombstones). `stable` can be empty.
    #[doc(alias = "deduplicate")]
    pub fn repair_repeats(&self, stable: &CausalContext, limit: usize) -> Delta<Json> {
        let mut dead = CausalContext::default();
        for (topic, claims) in self.indexed_notes(CLAIM) {
            if dead.runs() >= limit {
                break;
            }
            let runs = claims.dots().zip(claims.iter()).map(|(dot, claim)| {
                let others = claims.dots().zip(claims.iter()).filter(|(other, _)| *other != dot);
                let other_run =
                    others.filter(|(_, other)| request_identity(other) == request_identity(claim)).last();
                let other_run_ms = other_run.map(|(_, other)| other.stamp.millis());
                (
                    request_identity(claim),
                    Run { other_run_ms, ..self.run_of(topic, dot, stable).unwrap_or_default() },
                )
            });
            let runs: Vec<_> = runs.collect();
            let mut earlier: BTreeMap<_, Vec<InsertedText<'_>>> = BTreeMap::new();
            for (hash, run) in runs.iter().rev() {
                let earlier = earlier.entry(hash).or_default();
                let inserted = self.repair_run(run, earlier, &mut dead);
                for (path, (_, dots)) in &inserted {
                    let mut same_request = runs.iter().filter(|(other, _)| other == hash);
                    if self.has_copied(run, path)
                        && same_request.any(|(_, rival)| !self.has_copied(rival, path))
                    {
                        dead.union_with(dots);
                    }
                }
                earlier.push(inserted);
            }
        }
        let mut repair = self.repair_creations();
        repair.merge(Delta::new(Vec::new(), dead));
        repair
    }

    /// Collects the run that begins at `claim`. Returns `None` if no `RUN` note ends it.
    fn run_of(&self, topic: Topic, claim: LocalDot, stable: &CausalContext) -> Option<Run> {
        let ends = self.note_cell(notes::with_subject(topic, RUN))?;
        let follows_claim = |dot: &LocalDot| dot.replica() == claim.replica() && dot.seq() > claim.seq();
        // One writer can run a request on several copies. Each run then ends before the writer's next claim.
        let (end, note) = ends
            .dots()
            .zip(ends.iter())
            .filter(|(dot, _)| follows_claim(dot))
            .min_by_key(|(dot, _)| dot.seq())?;
        if self.note_cell(topic)?.dots().any(|next| follows_claim(&next) && next.seq() < end.seq()) {
            return None;
        }
        let claim = self.ids().dot(claim);
        let mut dots = CausalContext::default();
        let (first, replaced_up_to) = match topic {
            // `repair_creations` removes the values of creations, so only their texts count here.
            CREATION => (notes::magnitude(note).clamp(1, claim.seq), Some(u64::MAX)),
            _ => (claim.seq, (!stable.contains(claim)).then_some(notes::magnitude(note))),
        };
        dots.insert_range(claim.replica, first, end.seq());
        Some(Run {
            entries: self.entries_of(&dots),
            replaced_up_to,
            other_run_ms: None,
            creator: (topic == CREATION).then_some(claim.replica),
        })
    }

    /// Adds the duplicate entries of a run to `dead`, and returns the text that the run inserted.
    fn repair_run<'a>(
        &self,
        run: &'a Run,
        earlier: &[InsertedText<'a>],
        dead: &mut CausalContext,
    ) -> InsertedText<'a> {
        let mut inserted = InsertedText::new();
        for (dot, entry) in run.entries.entries.iter() {
            let Write { path, content, .. } = Write::new(*dot, entry, false);
            match content {
                Content::Characters(characters) => {
                    let (text, dots) = inserted.entry(path.0).or_default();
                    text.push_str(&characters);
                    dots.insert_range(dot.replica, dot.seq, dot.seq + characters.chars().count() as u64 - 1);
                }
                Content::Container(Kind::Stock) => {}
                Content::Value(_) | Content::Container(_)
                    if self.hides_other(&path.0, *dot, run, earlier.is_empty()) =>
                {
                    dead.insert(*dot);
                }
                _ => {}
            }
        }
        for (path, (text, dots)) in &inserted {
            let is_copy = match run.creator {
                Some(writer) => self.has_original(path, text, writer),
                None => {
                    let mut last_dots = dots.iter().map(|(writer, _)| Dot::new(writer, dots.max(writer)));
                    earlier.iter().any(|earlier| earlier.get(path).is_some_and(|(same, _)| same == text))
                        && !last_dots.any(|dot| self.is_of_ranked_creation(dot))
                }
            };
            if is_copy {
                dead.union_with(dots);
            }
        }
        inserted
    }

    /// Returns whether a run has copied a plain string into a text that also has characters of its shared conversion.
    /// Stored runs of version 0.1.5 did that. Such a run is then the duplicate, even if it was the first.
    fn has_copied(&self, run: &Run, path: &[Step<'_>]) -> bool {
        let Some(register) = self.stored_descendant(path).map(|node| &node.register().inner) else {
            return false;
        };
        let values = || register.dots().map(|dot| self.ids().dot(dot)).zip(register.iter());
        let is_in_run = |dot| run.entries.entries.binary_search_by_key(&dot, |(dot, _)| *dot).is_ok();
        let Some((_, written)) =
            values().find(|(dot, value)| value.value.kind() == Kind::Text && is_in_run(*dot))
        else {
            return false;
        };

        // A conversion begins with the kind, and a run with its claim.
        run.creator.is_none()
            && values().any(|(dot, value)| {
                dot.seq == 1 && value == written && self.has_converted_characters(dot.replica)
            })
    }

    /// Returns whether the conversion with this replica id has live characters. They follow its first dot.
    fn has_converted_characters(&self, conversion: ReplicaId) -> bool {
        let mut dots = CausalContext::default();
        dots.insert_range(conversion, 2, Dot::MAX_SEQ);
        !self.entries_of(&dots).entries.is_empty()
    }

    /// Returns whether the value with this dot comes from a retry, and hides a different value that its run has not
    /// replaced.
    fn hides_other(&self, path: &[Step<'_>], dot: Dot, run: &Run, is_first: bool) -> bool {
        let Some(node) = self.stored_descendant(path) else {
            return false;
        };
        let register = &node.register().inner;
        let mut values =
            register.dots().zip(register.iter()).skip_while(|(other, _)| self.ids().dot(*other) != dot);
        let Some((_, written)) = values.next() else { return false };
        let is_retry =
            !is_first || run.other_run_ms.is_some_and(|other_ms| written.stamp.millis() > other_ms);
        // The weakest value is a creation that has lost. A retry can be the winner, if only the first run expires.
        let is_hidden = |other: &Stamped<Atom>| {
            other.value != written.value
                && other.stamp != WEAKEST
                && Some(other.stamp.to_bits()) > run.replaced_up_to
        };
        is_retry && values.any(|(_, other)| is_hidden(other)) && !self.is_of_ranked_creation(dot)
    }
}
