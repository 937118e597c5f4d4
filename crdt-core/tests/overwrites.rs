//! An overwrite in place gives the same document as the insertion of the new entry and the removal of the old one.

use std::hash::{Hash, Hasher};

use crdt_core::{Crdt, Delta, Doc, LwwMap, LwwRegister, OrMap, OrSet, PnCounter};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::size::cases;
use crate::support::replica;

/// Equal keys can differ in their second part.
#[derive(Clone, Debug)]
struct Key(u8, u8);

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl Eq for Key {}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

#[derive(Crdt)]
struct Profile {
    motto: LwwRegister<u8>,
    tags: OrSet<Key>,
    settings: LwwMap<Key, u8>,
    visits: OrMap<u8, PnCounter>,
}

fn edit(profile: &ProfileEditor<'_>, (kind, key, value): (u8, u8, u8)) {
    match kind {
        0 => profile.motto.set(value),
        1 => profile.tags.insert(Key(key, value)),
        2 => profile.settings.insert(Key(key, value), value),
        3 => _ = profile.settings.remove(&Key(key, value)),
        4 => profile.visits.entry(&key).add(value.into()),
        _ => _ = profile.visits.remove(&key),
    }
}

fn describe(doc: &Doc<Profile>) -> String {
    let mut settings = Vec::from_iter(doc.settings.iter().map(|(key, value)| (key.0, key.1, *value)));
    settings.sort_unstable();
    let mut tags = Vec::from_iter(doc.tags.iter().map(|key| key.0));
    tags.sort_unstable();
    let visits = Vec::from_iter(doc.visits.sorted().into_iter().map(|(key, count)| (*key, count.value())));
    let lengths = [doc.live_len(), doc.settings.len(), doc.tags.len(), doc.visits.len()];
    format!("{:?}", (doc.motto.get(), settings, tags, visits, lengths, doc.context()))
}

proptest! {
    #![proptest_config(cases(200))]

    /// `merge_from` never replaces an entry in place.
    #[test]
    fn overwrites_in_place_equal_the_merge_of_states(
        steps in vec((0..2usize, any::<bool>(), (0..6u8, 0..3u8, any::<u8>())), 0..60),
    ) {
        let mut writers = [replica(1), replica(2)];
        let mut docs = [Doc::<Profile>::new(), Doc::new()];
        let mut expected = [Doc::<Profile>::new(), Doc::new()];
        let mut inboxes: [Vec<Delta<Profile>>; 2] = Default::default();
        for (here, receives, write) in steps {
            if receives {
                inboxes[here].drain(..).for_each(|delta| _ = docs[here].merge(delta));
            }
            inboxes[1 - here].push(docs[here].update(&mut writers[here], |profile| edit(&profile, write)));
            expected[here].merge_from(&docs[here]);
            prop_assert_eq!(describe(&docs[here]), describe(&expected[here]));
        }
        let [first, second] = &mut expected;
        Doc::sync(first, second);
        for (doc, inbox) in docs.iter_mut().zip(inboxes) {
            inbox.into_iter().for_each(|delta| _ = doc.merge(delta));
            prop_assert_eq!(describe(doc), describe(first));
        }
    }
}

#[test]
fn an_overwrite_stores_the_new_one_of_two_equal_keys() {
    let mut me = replica(1);
    let mut here = Doc::<Profile>::new();
    let mut there = Doc::<Profile>::new();
    for (kind, value) in [(1, 7), (2, 7), (1, 8), (2, 8)] {
        there.merge(here.update(&mut me, |profile| edit(&profile, (kind, 0, value))));
    }
    for doc in [here, there] {
        assert_eq!(Vec::from_iter(doc.tags.iter().chain(doc.settings.keys()).map(|key| key.1)), [8, 8]);
    }
}
