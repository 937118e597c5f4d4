//! Memory use is proportional to the live data: each type gets a long history with a constant amount of live data.

use crdt_core::json::Value;
use crdt_core::{
    Crdt, Doc, DwFlag, EwFlag, GCounter, Json, List, LwwMap, LwwRegister, MvRegister, OrMap, OrSet,
    PnCounter, Replica, ReplicaId, RwSet, Text,
};

use super::heap::retained_bytes;

#[derive(Crdt)]
struct All {
    tags: OrSet<u32>,
    settings: LwwMap<u32, u32>,
    counts: OrMap<u32, PnCounter>,
    votes: List<PnCounter>,
    text: Text,
    json: Json,
    title: LwwRegister<u32>,
    choices: MvRegister<u32>,
    open: EwFlag,
    shared: DwFlag,
    total: PnCounter,
    members: RwSet<u32>,
}

/// The number of live keys, items or words.
const LIVE: u32 = 20;

fn writer(id: u32) -> Replica {
    Replica::new(ReplicaId::from_u128(u128::from(id) + 1))
}

/// Garbage-collects tombstones as a node does, in batches.
fn collect_garbage<T: Crdt>(doc: &mut Doc<T>, batch_size: usize) {
    while doc.merge(doc.collect_removed_keys(&doc.context(), batch_size)) {}
}

/// Returns the live entries, the reported bytes and the real heap of a document.
fn sizes<T: Crdt>(make: impl FnOnce() -> Doc<T>) -> [usize; 3] {
    let (heap, doc) = retained_bytes(make);
    [doc.live_len(), doc.stats().bytes, heap]
}

/// Returns the sizes after this many edits by two writers in turn.
fn sizes_after(edits: u32, edit: fn(&AllEditor<'_>, u32)) -> [usize; 3] {
    sizes(|| {
        let (mut doc, mut writers) = (Doc::<All>::default(), [writer(0), writer(1)]);
        for n in 0..edits {
            let _ = doc.update(&mut writers[n as usize / 3 % 2], |all| edit(&all, n));
            if n % LIVE == LIVE - 1 {
                collect_garbage(&mut doc, usize::MAX);
            }
        }
        doc
    })
}

fn is_within_twice(late: [usize; 3], early: [usize; 3]) -> bool {
    late.into_iter().zip(early).all(|(late, early)| late <= 2 * early)
}

/// Returns a number below `end` that looks random.
fn pseudo_random(n: u32, end: usize) -> usize {
    (n.wrapping_mul(2_654_435_761) >> 8) as usize % end
}

fn rotate_items(all: &AllEditor<'_>, n: u32) {
    all.votes.push().add(1);
    if n >= LIVE {
        all.votes.remove(0);
    }
}

fn move_items(all: &AllEditor<'_>, n: u32) {
    if n < LIVE {
        all.votes.push().add(1);
    } else {
        all.votes.move_to(n as usize % LIVE as usize, 0);
    }
}

fn rotate_words(all: &AllEditor<'_>, n: u32) {
    all.text.push_str("word ");
    all.text.remove(..if n < LIVE { 0 } else { 5 });
}

fn replace_words(all: &AllEditor<'_>, n: u32) {
    let at = 5 * pseudo_random(n, LIVE as usize);
    if n < LIVE { all.text.push_str("word ") } else { all.text.replace(at..at + 5, "text ") }
}

fn rotate_keys(all: &AllEditor<'_>, n: u32) {
    let record = all.json.entry(&n.to_string()).unwrap();
    record.set([("list", Value::from(vec![Value::from(n)]))]).unwrap();
    record.entry("count").unwrap().add(1).unwrap();
    record.entry("text").unwrap().text().unwrap().push_str("word");
    all.json.remove(&n.wrapping_sub(LIVE).to_string());
}

#[test]
fn no_type_grows_with_its_history() {
    type Edit = fn(&AllEditor<'_>, u32);
    let edits: [(&str, Edit); 12] = [
        ("set", |all, n| _ = (all.tags.insert(n), all.tags.remove(&n.wrapping_sub(LIVE)))),
        ("map", |all, n| _ = (all.settings.insert(n, n), all.settings.remove(&n.wrapping_sub(LIVE)))),
        ("counters", |all, n| _ = (all.counts.entry(&n).add(1), all.counts.remove(&n.wrapping_sub(LIVE)))),
        ("items", rotate_items),
        ("moves", move_items),
        ("words", rotate_words),
        ("corrections", replace_words),
        ("json", rotate_keys),
        ("registers", |all, n| _ = (all.title.set(n), all.choices.set(n))),
        ("flags", |all, _| _ = (all.open.disable(), all.open.enable(), all.shared.disable())),
        ("resets", |all, _| _ = (all.total.reset(), all.total.add(1))),
        ("members", |all, n| _ = (all.members.remove(&(n % LIVE)), all.members.insert((n + 7) % LIVE))),
    ];
    for (name, edit) in edits {
        let (early, late) =
            (sizes_after(5 * LIVE, edit), sizes_after(crate::size::scaled(200) as u32 * LIVE, edit));
        // The index gets its tree only in a longer history.
        let early = [early[0], early[1], early[2] + 2048];
        assert!(is_within_twice(late, early), "{name}: {early:?}, then {late:?}");
    }
}

/// Two writers count for each client and minute, and remove the old minutes. Garbage collection runs every
/// `gc_interval` minutes.
fn rate_limit(minutes: u32, gc_interval: u32, batch_size: usize) -> [usize; 3] {
    sizes(|| {
        let (mut doc, mut writers) = (Doc::<OrMap<(u32, u32), GCounter>>::default(), [writer(0), writer(1)]);
        for minute in 0..minutes {
            for me in &mut writers {
                let _ =
                    doc.update(me, |limit| (0..500).for_each(|client| limit.entry(&(minute, client)).add(1)));
            }
            let _ = doc.update(&mut writers[0], |limit| limit.retain(|(old, _), _| *old == minute));
            if (minute + 1) % gc_interval == 0 {
                collect_garbage(&mut doc, batch_size);
            }
        }
        assert!(doc.len() == 500 && doc.values().all(|count| count.value() == 2));
        doc
    })
}

#[test]
fn removed_counters_give_their_memory_back() {
    let (early, minutes) = (rate_limit(2, 1, usize::MAX), if crate::size::EXHAUSTIVE { 100 } else { 6 });
    for (pause, most) in [(1, usize::MAX), (minutes, 2048)] {
        let late = rate_limit(minutes, pause, most);
        assert!(is_within_twice(late, early), "pause {pause}, parts of {most}: {early:?}, then {late:?}");
    }
}

#[test]
fn gc_keeps_rw_set_removals_and_increments_of_earlier_incarnations() {
    let mut doc = Doc::<All>::default();
    for start in 0..LIVE {
        let _ = doc.update(&mut writer(start), |all| (all.total.add(1), all.members.remove(&start)));
    }
    collect_garbage(&mut doc, usize::MAX);
    assert_eq!(doc.live_len(), 2 * LIVE as usize);
    let _ = doc.update(&mut writer(LIVE), |all| (all.total.reset(), all.total.add(LIVE.into())));
    collect_garbage(&mut doc, usize::MAX);
    assert_eq!(
        (doc.total.value(), doc.live_len()),
        (LIVE.into(), LIVE as usize + 1),
        "a reset joins the increments"
    );
}
