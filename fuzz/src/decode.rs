//! Decodes untrusted bytes as a delta of every type.
//!
//! A decoded delta must be in canonical form, except for the order of grouped entries. It must merge into any
//! state by set algebra. Every reader and every editor must be able to use the resulting state.
//!
//! An input is a byte for the type, a byte of [`Knobs`], and the bytes to decode.

use crdt_core::codec::{Checks, DecodeError, Limits, cross_schema};
use crdt_core::{
    BoundedCounter, Delta, Digest, Doc, InsufficientRights, OrMap, OrSet, PnCounter, Replica, ReplicaId,
};

use crate::envelope::Envelope;
use crate::shapes::{OldShop, Shape, Shop};
use crate::{contexts, history};

/// Runs one input.
///
/// # Panics
/// If an invariant is violated.
// With `inline` on the functions without a type parameter, only the target `decode` compiles this module's many types.
#[inline]
pub fn run(input: &[u8]) {
    let [kind, knobs, bytes @ ..] = input else { return };
    let knobs = Knobs(*knobs);
    match kind % KINDS {
        STRUCTS => structs(bytes, knobs),
        CONTEXTS => contexts::run(bytes),
        WALK => contexts::walk(bytes, knobs.0),
        BOUNDED => bounded(bytes, knobs),
        DIGEST => digest(bytes, knobs),
        kind => {
            with_type(kind, Check { bytes, knobs });
        }
    }
}

/// The number of kinds of input. Kinds without a name here are those of [`with_type`].
pub const KINDS: u8 = 9;
/// A struct with a field of every type.
pub const SHOP: u8 = 0;
/// A struct that a newer and an older build read.
pub const STRUCTS: u8 = 3;
/// Two sets of dots.
pub const CONTEXTS: u8 = 4;
/// The causal context of the receiver of a state transfer.
pub const WALK: u8 = 5;
/// A bounded counter, which has no reset.
pub const BOUNDED: u8 = 6;
/// The digest of a document.
pub const DIGEST: u8 = 7;

/// An operation on a type that is known only at run time.
pub trait Visit {
    /// The result of the operation.
    type Output;

    /// Runs the operation.
    fn visit<T: Shape>(self) -> Self::Output;
}

/// Runs the operation for the type with this number, if there is one.
pub fn with_type<V: Visit>(kind: u8, visit: V) -> Option<V::Output> {
    Some(match kind {
        SHOP | STRUCTS => visit.visit::<Shop>(),
        // These are not in a struct, so their entries have no field.
        1 => visit.visit::<OrSet<u8>>(),
        2 => visit.visit::<OrMap<bool, PnCounter>>(),
        // A recursive type with custom decoders.
        8 => visit.visit::<crdt_core::Json>(),
        _ => return None,
    })
}

struct Check<'a> {
    bytes: &'a [u8],
    knobs: Knobs,
}

impl Visit for Check<'_> {
    type Output = ();

    fn visit<T: Shape>(self) {
        delta::<T>(self.bytes, self.knobs);
    }
}

/// The options that an input chooses besides its bytes.
#[derive(Clone, Copy, Debug)]
struct Knobs(u8);

impl Knobs {
    /// Returns the same options with the limits for trusted input.
    fn trusting(self) -> Self {
        Self(self.0 & !3 | 1)
    }

    fn limits(self) -> Limits {
        let tight = Limits { max_bytes: 256, max_entries: 4, max_replicas: 3, max_depth: 3 };
        [Limits::default(), Limits::TRUSTED, tight, Limits { max_entries: 16, ..Limits::default() }]
            [usize::from(self.0 % 4)]
    }

    /// The number of entries in one chunk.
    fn chunk(self) -> usize {
        usize::from(self.0 / 4 % 4) + 1
    }

    /// The value that is written into the decoded state.
    fn salt(self) -> u8 {
        self.0 / 16
    }
}

/// Checks that an accepted digest has one encoding, and that the response to it has exactly the missing data.
#[inline]
fn digest(bytes: &[u8], knobs: Knobs) {
    // With trusted limits, a few bytes can describe more data than fits into memory.
    let limits = knobs.limits();
    let limits = Limits { max_entries: limits.max_entries.min(1 << 20), ..limits };
    let Ok(digest) = Digest::decode(bytes, &limits) else { return };
    assert_eq!(digest.encode(), bytes, "equal digests have equal bytes");
    let doc = history::doc::<OrSet<u8>>();
    let seen = digest.context();
    let answer = doc.delta_since(&digest);
    assert!(answer.entries().iter().all(|(dot, _)| doc.is_live(*dot) && !seen.contains(*dot)));
    let mut context = seen;
    context.union_with(&answer.context());
    assert!(context.is_superset(&doc.context()));
}

fn delta<T: Shape>(bytes: &[u8], knobs: Knobs) {
    let limits = knobs.limits();
    let Ok(delta) = Delta::<T>::decode(bytes, &limits) else { return };
    // In version 6, a piece of a text counts as one entry.
    assert!(
        bytes.len() <= limits.max_bytes && (bytes[0] >= 5 || delta.entries().len() <= limits.max_entries)
    );
    assert!(delta.context().replicas() <= limits.max_replicas);
    let merged = || {
        let mut doc = Doc::<T>::default();
        doc.merge(delta.clone());
        (doc.reading(), doc.encode_content())
    };
    assert_eq!(merged(), crdt_core::laws::without_small_forms(merged), "both forms of JSON nodes agree");
    if bytes[0] >= 4 {
        // These versions have a different envelope. Re-encode the delta in version 1 or 2, which has one entry per
        // character.
        let old = cross_schema::encode(&delta).expect("what was decoded has bytes");
        alone(&delta, &Envelope::read(&old).expect("own bytes keep the rules"), bytes, knobs);
        return self::delta::<T>(&old, knobs.trusting());
    }

    let envelope = Envelope::read(bytes).expect("what is decoded keeps the rules of the envelope");
    let canonical = [false, true]
        .map(|is_measured| cross_schema::encode_within(&delta, is_measured, usize::MAX, Checks::Strict));
    let canonical = canonical.map(|bytes| bytes.ok().flatten().expect("what was decoded has bytes"));
    let [plain, compact] = &canonical;
    let own = if bytes[0] == 2 { compact } else { plain };
    assert_eq!(own[1..envelope.head], bytes[1..envelope.head], "an envelope has one form");
    // Grouped entries can have any order. Only documents use this format.
    let has_forms = bytes[0] == 3 || delta.entries().iter().any(|(_, entry)| T::has_forms(entry));
    assert!(has_forms || own == bytes, "equal deltas have equal bytes");
    assert!(plain[1..envelope.head] == compact[1..envelope.head], "versions differ in the entries");

    alone(&delta, &envelope, bytes, knobs);
    let base = history::doc::<T>();
    joined(&delta, &envelope, &base);
    walked(&delta, &base, knobs);
    let bytes = if bytes[0] == 1 { bytes } else { plain };
    edited(&delta, bytes, base, knobs.salt());
}

/// Merges the delta into an empty state.
fn alone<T: Shape>(delta: &Delta<T>, envelope: &Envelope, bytes: &[u8], knobs: Knobs) {
    let mut doc = Doc::<T>::default();
    assert_eq!(doc.merge(delta.clone()), !delta.is_empty());
    assert!(!doc.merge(delta.clone()), "merging again changes nothing");
    assert_eq!(doc.live_len() as u64, envelope.live_len());
    assert_eq!(doc.context(), delta.context());
    assert!(delta.entries().iter().all(|(dot, _)| doc.is_live(*dot)));
    assert_eq!(&doc.to_delta(), delta, "a view gives back what it took in");
    let whole = [doc.encode_content(), doc.encode_compact_content(), cross_schema::encode_doc(&doc)]
        .map(|bytes| bytes.expect("it has bytes"));
    let parts = [delta.encode(), delta.encode_compact()].map(|bytes| bytes.expect("it has bytes"));
    let reading = doc.reading();
    let fingerprint = doc.fingerprint();
    for bytes in whole.iter().chain(&parts).map(Vec::as_slice).chain([bytes]) {
        assert_eq!(Delta::decode(bytes, &Limits::TRUSTED).as_ref(), Ok(delta));
        let back = match Doc::<T>::decode(bytes, &Limits::TRUSTED) {
            // Unreadable values can make the document look like one of another type.
            Err(DecodeError::OtherType { .. }) if delta.unreadable_len() > 0 => continue,
            back => back.expect("what is a delta is a document"),
        };
        assert!(back == doc && back.fingerprint() == fingerprint);
        assert!(doc.difference(&back).is_empty() && doc.delta_since(&doc.digest()).is_empty());
        assert_eq!(back.reading(), reading);
        assert_eq!(back.encode_content().as_ref(), Ok(&whole[0]), "equal documents have equal bytes");
    }
    let mut backwards = Doc::<T>::default();
    for chunk in history::chunks(&doc, &backwards.context(), knobs.chunk()).into_iter().rev() {
        backwards.merge(chunk);
    }
    assert_eq!(backwards.encode_content().as_ref(), Ok(&whole[0]), "equal documents have equal bytes");
    assert_eq!(backwards.reading(), reading, "a view is a function of its entries");
}

/// Merges the delta into a state with a history, and compares the result with set algebra.
fn joined<T: Shape>(delta: &Delta<T>, envelope: &Envelope, base: &Doc<T>) {
    let mut doc = base.clone();
    let changed = doc.merge(delta.clone());
    assert_eq!(changed, doc.fingerprint() != base.fingerprint());
    assert!(!doc.merge(delta.clone()) && !doc.merge_from(base), "merging again changes nothing");

    let bytes = doc.encode_content().expect("it has bytes");
    let dots = |doc: &Doc<T>| {
        Envelope::read(&cross_schema::encode(&doc.to_delta()).expect("it has bytes"))
            .expect("own bytes keep the rules")
    };
    let expected = dots(base).join(envelope);
    let found = dots(&doc);
    assert_eq!((&found.live, &found.dead), (&expected.live, &expected.dead));

    let mut other = Doc::from(delta.clone());
    other.merge_from(base);
    assert!(other == doc && other.fingerprint() == doc.fingerprint(), "merging commutes");
    let mut group = base.to_delta();
    group.merge(delta.clone());
    assert!(Doc::from(group) == doc, "a group says what its parts say");

    let news = doc.difference(base);
    assert_eq!(news.is_empty(), !changed);
    assert!(delta.context().is_superset(&news.context()), "a difference holds nothing but news");
    let mut grown = base.clone();
    grown.merge(news);
    assert!(grown == doc, "a difference is complete");
    // A hostile delta can give one dot two meanings, also by an unreadable entry. Only the dots must then agree.
    let live = delta.context().difference(delta.dead());
    if live.intersection(&base.context()).is_empty() {
        assert_eq!(other.reading(), doc.reading());
        assert_eq!(grown.encode_content().expect("it has bytes"), bytes);
    }
}

/// Transfers the state to a receiver in chunks.
fn walked<T: Shape>(delta: &Delta<T>, base: &Doc<T>, knobs: Knobs) {
    let mut donor = base.clone();
    donor.merge(delta.clone());
    for mut receiver in [Doc::<T>::default(), base.clone()] {
        for chunk in history::chunks(&donor, &receiver.context(), knobs.chunk()) {
            receiver.merge(chunk);
        }
        assert!(receiver == donor, "a whole walk transfers a whole state");
    }
}

/// Edits the state as an honest writer.
fn edited<T: Shape>(delta: &Delta<T>, bytes: &[u8], mut doc: Doc<T>, salt: u8) {
    const WRITER: ReplicaId = ReplicaId::from_u128(0xfeed_f00d_dead_beef_0123_4567_89ab_cdef);
    doc.merge(delta.clone());
    let before = doc.clone();
    let mut me = Replica::new(WRITER);
    let written = doc.update(&mut me, |editor| T::scribble(&editor, salt));
    // A delta can hide a write if it forges the writer's own entries or has unrealistically large sums.
    let forged = bytes.windows(16).any(|window| window == WRITER.as_bytes());
    let enormous = bytes.windows(13).any(|window| window.iter().all(|byte| byte & 0x80 != 0));
    assert!(forged || enormous || T::shows(Some(&before), &doc, salt), "one's own write is visible");
    let mut peer = before.clone();
    peer.merge(written.clone());
    assert!(forged || written == doc.difference(&before), "a delta says what the edit did, and no more");
    assert_eq!(peer.reading(), doc.reading());

    let reset = doc.update(&mut me, |editor| T::reset(&editor));
    assert!(doc.is_empty(), "a reset leaves {}", doc.reading());
    peer.merge(reset.clone());
    assert_eq!((peer.fingerprint(), peer.reading()), (doc.fingerprint(), doc.reading()));
    let sent = reset.encode().expect("it has bytes");
    assert!(forged || Delta::<T>::decode(&sent, &Limits::TRUSTED).as_ref() == Ok(&reset));
}

/// Checks a bounded counter, whose escrow rights other replicas cannot remove.
#[inline]
fn bounded(bytes: &[u8], knobs: Knobs) {
    let Ok(delta) = Delta::<BoundedCounter>::decode(bytes, &knobs.limits()) else { return };
    if bytes[0] >= 4 {
        return bounded(&delta.encode().expect("it has bytes"), knobs.trusting());
    }
    let envelope = Envelope::read(bytes).expect("what is decoded keeps the rules of the envelope");
    let own = if bytes[0] == 2 { delta.encode_compact() } else { delta.encode() };
    assert!(bytes[0] == 3 || own.expect("it has bytes") == bytes, "equal deltas have equal bytes");
    let mut doc = Doc::from(delta.clone());
    assert_eq!(doc.live_len() as u64, envelope.live_len());
    let mut me = Replica::new(ReplicaId::from_u128(0x0eed));
    let held = doc.rights(me.id());
    let asked = u64::try_from(held).map_or(u64::MAX, |held| held.saturating_add(1));
    if u128::from(asked) > held {
        let refused = doc.try_update(&mut me, |stock| stock.sub(asked));
        assert_eq!(refused.map(|_| ()), Err(InsufficientRights { asked, held }));
    }
    let sale = doc.try_update(&mut me, |stock| stock.sub(u64::try_from(held).unwrap_or(u64::MAX)));
    let (_, sale) = sale.expect("as many rights are held");
    let mut peer = Doc::<BoundedCounter>::default();
    peer.merge(sale);
    peer.merge(delta);
    assert_eq!((peer.value(), peer.holders()), (doc.value(), doc.holders()));
}

/// Decodes a struct, and the same struct in an older build.
#[inline]
fn structs(bytes: &[u8], knobs: Knobs) {
    delta::<Shop>(bytes, knobs);
    delta::<OldShop>(bytes, knobs);
    let Ok(new) = Delta::<Shop>::decode(bytes, &Limits::TRUSTED) else { return };
    let old =
        Delta::<OldShop>::decode(bytes, &Limits::TRUSTED).expect("an old build takes what it does not know");
    if old.unreadable_len() > 0 {
        return;
    }
    let old = Doc::from(old);
    let relayed = old.encode_content().expect("it has bytes");
    let back = Delta::<Shop>::decode(&relayed, &Limits::TRUSTED).expect("it was relayed whole");
    assert_eq!(back, new);
    assert_eq!(back.encode(), new.encode(), "an old build relays what it does not know");
    let doc = Doc::from(new);
    assert_eq!(old.fingerprint(), doc.fingerprint());
    if doc.unreadable_len() > 0 {
        return; // The document may look like one of another type.
    }
    let whole = doc.encode_content().expect("it has bytes");
    let old = Doc::<OldShop>::decode(&whole, &Limits::TRUSTED).expect("an old build takes a whole document");
    let back = Doc::<Shop>::decode(&old.encode_content().expect("it has bytes"), &Limits::TRUSTED);
    assert_eq!(back.expect("it was relayed whole").encode_content().as_ref(), Ok(&whole));
}
