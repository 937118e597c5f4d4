//! Model-based tests: compares random histories with a naive reference order of positions.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::{Side, Text, TextEntry};
use crate::codec::Limits;
use crate::doc::{Delta, Doc};
use crate::dot::{Dot, ReplicaId};
use crate::replica::Replica;
use crate::sequence::tag_of;

/// A seeded linear congruential generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 33) % end as u64) as usize
    }
}

/// A position in the reference model: the attachment key, rank and tag of each branch, then the element's key and
/// replica.
type ModelPosition = (Vec<(i64, i32, u32)>, i64, ReplicaId);

fn model_position(dot: Dot, entry: &TextEntry) -> ModelPosition {
    let tag = tag_of(dot.replica);
    let steps = entry
        .path
        .steps()
        .map(|step| (step.after, step.rank, if step.owner == 0 { tag } else { step.owner }));
    let key = i64::try_from(dot.seq).unwrap();
    (steps.collect(), if entry.is_back { -key } else { key }, dot.replica)
}

/// The specified order of positions, without an index, jump pointers or caches.
fn compare((one, key, id): &ModelPosition, (two, other_key, other_id): &ModelPosition) -> Ordering {
    let same = one.iter().zip(two).take_while(|(one, two)| one == two).count();
    match (one.get(same), two.get(same)) {
        (Some(one), Some(two)) => one.cmp(two),
        (None, Some((after, ..))) => {
            if key <= after {
                Ordering::Less
            } else {
                Ordering::Greater
            }
        }
        (Some((after, ..)), None) => {
            if after < other_key {
                Ordering::Less
            } else {
                Ordering::Greater
            }
        }
        (None, None) => (key, id).cmp(&(other_key, other_id)),
    }
}

fn expected(entries: &BTreeMap<Dot, TextEntry>) -> String {
    let mut all: Vec<_> =
        entries.iter().map(|(dot, entry)| (model_position(*dot, entry), entry.character())).collect();
    all.sort_by(|(one, _), (two, _)| compare(one, two));
    all.into_iter().map(|(_, character)| character).collect()
}

/// Makes one to four random edits, and checks each against a plain vector of characters.
fn random_edit(rng: &mut Rng, doc: &mut Doc<Text>, me: &mut Replica, is_exact: bool) -> Delta<Text> {
    let mut model: Vec<char> = doc.to_string().chars().collect();
    let delta = doc.update(me, |text| {
        for _ in 0..=rng.below(4) {
            let len = model.len();
            assert_eq!(text.len(), len);
            let at = if rng.below(3) == 0 { len } else { rng.below(len + 1) };
            let to = len.min(at + rng.below(4));
            let new: String = "añ😀bcdef".chars().skip(rng.below(4)).take(rng.below(4)).collect();
            match rng.below(4) {
                0 => {
                    text.remove(at..to);
                    model.drain(at..to);
                }
                1 => {
                    text.replace(at..to, &new);
                    model.splice(at..to, new.chars());
                }
                _ => {
                    text.insert(at, &new);
                    model.splice(at..at, new.chars());
                }
            }
            assert_eq!(text.to_string(), String::from_iter(&model));
        }
        let units: Vec<usize> =
            model.iter().scan(0, |sum, c| Some(std::mem::replace(sum, *sum + c.len_utf16()))).collect();
        for (index, units) in units.iter().enumerate() {
            assert_eq!(text.char_to_utf16(index), *units);
            assert_eq!(text.utf16_to_char(*units), Some(index));
        }
    });
    assert!(!is_exact || doc.to_string() == String::from_iter(&model));
    let utf16: Vec<u16> = doc.to_string().encode_utf16().collect();
    assert_eq!(doc.len_utf16(), utf16.len());
    for units in 0..=utf16.len() + 1 {
        let is_end = units <= utf16.len()
            && (units == 0 || units == utf16.len() || !(0xdc00..0xe000).contains(&utf16[units]));
        assert_eq!(doc.utf16_to_char(units).map(|at| doc.char_to_utf16(at)), is_end.then_some(units));
    }
    delta
}

fn run_history(seed: u64, ids: &[ReplicaId], steps: usize, is_exact: bool) {
    let mut rng = Rng(seed);
    let mut replicas: Vec<_> = ids.iter().map(|id| Replica::new(*id)).collect();
    let mut docs = vec![Doc::<Text>::default(); ids.len()];
    let mut sent: Vec<Delta<Text>> = Vec::new();
    let mut entries: BTreeMap<Dot, TextEntry> = BTreeMap::new();
    for _ in 0..steps {
        let at = rng.below(ids.len());
        match rng.below(4) {
            0 => {
                // Deliver deltas late, repeatedly, merged with others and in any order.
                for _ in 0..rng.below(6) {
                    let Some(picked) = sent.get(rng.below(sent.len().max(1))) else { break };
                    let mut delta = picked.clone();
                    if rng.below(2) == 0 {
                        delta.merge(sent[rng.below(sent.len())].clone());
                    }
                    let before = Text::clone(&docs[at]);
                    docs[at].merge(delta);
                    assert_changes(&before, &docs[at]);
                }
            }
            1 => {
                let other = docs[rng.below(ids.len())].clone();
                docs[at].merge_from(&other);
            }
            _ => {
                let delta = random_edit(&mut rng, &mut docs[at], &mut replicas[at], is_exact);
                entries.extend(delta.entries().iter().cloned());
                sent.push(delta);
            }
        }
    }
    let mut all = Doc::<Text>::default();
    for delta in sent.iter().rev() {
        all.merge(delta.clone());
        entries.retain(|dot, _| !delta.dead().contains(*dot));
    }
    assert_eq!(all.to_string(), expected(&entries), "seed {seed}");
    for doc in &mut docs {
        sent.iter().for_each(|delta| _ = doc.merge(delta.clone()));
        assert_eq!(doc.to_string(), all.to_string(), "seed {seed}");
        assert_eq!(doc.encode(), all.encode());
        assert_eq!(doc.encode_compact(), all.encode_compact());
    }
}

fn assert_changes(before: &Text, after: &Text) {
    let mut shown: Vec<char> = before.to_string().chars().collect();
    let mut in_browser: Vec<u16> = before.to_string().encode_utf16().collect();
    for change in after.changes_since(before) {
        shown.splice(change.at..change.at + change.removed, change.inserted.chars());
        let range = change.at_utf16..change.at_utf16 + change.removed_utf16;
        in_browser.splice(range, change.inserted.encode_utf16());
    }
    assert_eq!(String::from_iter(shown), after.to_string());
    assert_eq!(String::from_utf16(&in_browser).unwrap(), after.to_string());
}

#[test]
fn random_histories_give_the_text_in_the_order_of_its_positions() {
    for seed in 0..150 {
        let ids: Vec<_> =
            (0..2 + seed % 3).map(|id| ReplicaId::from_u128(u128::from(id * 7919 % 5 + 1))).collect();
        run_history(seed, &ids, 30 + seed as usize % 60, true);
    }
}

#[test]
fn replicas_with_one_tag_share_branches_and_still_agree() {
    let mut seen = BTreeMap::new();
    let ids =
        (1u128..).map(|id| ReplicaId::from_u128(id.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)));
    let pair =
        ids.map(|id| seen.insert(tag_of(id), id).map(|other| [id, other])).find_map(|pair| pair).unwrap();
    assert_eq!(tag_of(pair[0]), tag_of(pair[1]));
    for seed in 0..150 {
        let ids = [pair[0], ReplicaId::from_u128(9), pair[1]];
        // There is no position between two elements with equal keys on one branch, so new text comes after both.
        run_history(seed, &ids, 40, false);
    }
}

/// Ann's program reloads the document, but keeps her `Replica`.
#[test]
fn a_writer_goes_on_where_a_loaded_document_has_only_text_of_others() {
    let [mut ann, mut bob] = [1, 2].map(|id| Replica::new(ReplicaId::from_u128(id)));
    let mut doc = Doc::<Text>::default();
    let _ = doc.update(&mut bob, |text| text.push_str("xyabcdefgh"));
    let _ = doc.update(&mut ann, |text| text.insert(1, "1"));
    // Bob's character is in the subtree of Ann's branch.
    let _ = doc.update(&mut bob, |text| text.replace(1..2, "2"));
    let mut doc = Doc::<Text>::decode(&doc.encode().unwrap(), &Limits::default()).unwrap();
    let _ = doc.update(&mut ann, |text| {
        text.remove(1..2);
        // The edit keeps hints only for its last few removals, so these evict the first one.
        (3..7).for_each(|at| text.remove(at..=at));
        text.insert(1, "34");
        let caret = text.anchor(2, Side::After);
        assert_eq!(text.index_of(&caret), 2);
        text.remove(1..2);
    });
    assert_eq!(doc.to_string(), "x4yaceg");
}

#[test]
fn a_long_text_is_one_tree_however_it_was_made() {
    let (mut rng, mut me) = (Rng(5), Replica::new(ReplicaId::from_u128(3)));
    let (mut doc, mut other) = (Doc::<Text>::default(), Doc::<Text>::default());
    let mut model: Vec<char> = Vec::new();
    for round in 0..4_000 {
        let delta = doc.update(&mut me, |text| {
            let (at, to) = (rng.below(model.len() + 1), rng.below(model.len() + 1));
            if at < to && to - at < 9 * (round / 1_500) {
                text.remove(at..to);
                model.drain(at..to);
            } else {
                text.insert(at, "wörter");
                model.splice(at..at, "wörter".chars());
            }
        });
        other.merge(delta);
    }
    assert_eq!(doc.to_string(), String::from_iter(&model));
    assert_eq!(other.to_string(), String::from_iter(&model));
    for at in (0..=model.len()).step_by(97) {
        let caret = doc.anchor(at, Side::After);
        assert_eq!((doc.index_of(&caret), other.index_of(&caret)), (at, at));
        assert_eq!(doc.slice(..at), String::from_iter(&model[..at]));
        assert!(doc.chars_at(at).eq(model[at..].iter().copied()));
    }
    let _ = doc.update(&mut me, |text| text.remove(..));
    assert!(doc.is_empty() && doc.to_string().is_empty());
}
