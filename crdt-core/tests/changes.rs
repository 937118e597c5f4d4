//! A view that rereads only the paths listed in `Changes` stays equal to the document.

use std::collections::{BTreeMap, BTreeSet};

use crdt_core::inspect::TextChange;
use crdt_core::{
    Changes, Crdt, Delta, Doc, Dot, Journal, Json, List, LwwMap, OrMap, OrSet, PnCounter, Replica, ReplicaId,
    Text,
};

use crate::size::scaled;

#[derive(Crdt)]
struct Board {
    settings: LwwMap<u8, u8>,
    online: OrSet<u8>,
    votes: OrMap<u8, PnCounter>,
    cards: List<Text>,
    note: Text,
    extra: Json,
}

/// The values of a board in plain collections.
#[derive(Debug, Default, PartialEq)]
struct View {
    settings: BTreeMap<u8, u8>,
    online: BTreeSet<u8>,
    votes: BTreeMap<u8, i128>,
    cards: Vec<(Dot, String)>,
    note: String,
    extra: BTreeMap<String, String>,
}

impl View {
    fn from_board(board: &Board) -> Self {
        Self {
            settings: board.settings.iter().map(|(key, value)| (*key, *value)).collect(),
            online: board.online.iter().copied().collect(),
            votes: board.votes.iter().map(|(key, votes)| (*key, votes.value())).collect(),
            cards: board.cards.ids().zip(board.cards.iter().map(Text::to_string)).collect(),
            note: board.note.to_string(),
            extra: board.extra.entries().map(|(key, value)| (key.to_owned(), value.to_string())).collect(),
        }
    }

    fn apply_changes(&mut self, board: &Board, changes: &Changes<Board>) {
        for key in changes
            .keys(|_, entry| if let BoardEntry::Settings((key, _)) = entry { Some(*key) } else { None })
        {
            set(&mut self.settings, key, board.settings.get(&key).copied());
        }
        for key in
            changes.keys(|_, entry| if let BoardEntry::Online(key) = entry { Some(*key) } else { None })
        {
            self.online.remove(&key);
            self.online.extend(board.online.contains(&key).then_some(key));
        }
        for key in
            changes.keys(|_, entry| if let BoardEntry::Votes((key, _)) = entry { Some(*key) } else { None })
        {
            set(&mut self.votes, key, board.votes.get(&key).map(PnCounter::value));
        }
        let note = changes
            .text(&board.note, |_, entry| if let BoardEntry::Note(note) = entry { Some(note) } else { None });
        splice(&mut self.note, note);
        let extra =
            changes.json(|_, entry| if let BoardEntry::Extra(extra) = entry { Some(extra) } else { None });
        for (key, _) in extra.keys() {
            set(&mut self.extra, key.to_owned(), board.extra.get(key).map(Json::to_string));
        }
        self.apply_card_changes(board, changes);
    }

    fn apply_card_changes(&mut self, board: &Board, changes: &Changes<Board>) {
        let ids = changes
            .keys(|dot, entry| if let BoardEntry::Cards(card) = entry { Some(card.item(dot)) } else { None });
        let mut changed_cards: BTreeMap<_, _> =
            self.cards.extract_if(.., |(id, _)| ids.contains(id)).collect();
        let ids_by_index: BTreeMap<_, _> =
            ids.iter().filter_map(|id| Some((board.cards.index_of(*id)?, *id))).collect();
        for (at, id) in ids_by_index {
            let mut text = changed_cards.remove(&id).unwrap_or_default();
            let splices = changes.text(&board.cards[at], |dot, entry| match entry {
                BoardEntry::Cards(card) if card.item(dot) == id => card.content(),
                _ => None,
            });
            splice(&mut text, splices);
            self.cards.insert(at, (id, text));
        }
    }
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    map.remove(&key);
    map.extend(value.map(|value| (key, value)));
}

fn splice(text: &mut String, changes: Vec<TextChange>) {
    for change in changes {
        text.replace_range(change.at..change.at + change.removed, &change.inserted);
    }
}

fn edit(board: &BoardEditor<'_>, random: &mut dyn FnMut(usize) -> usize) {
    let (key, cards) = (random(4) as u8, board.cards.len());
    match random(13) {
        0 => board.settings.insert(key, random(9) as u8),
        1 => _ = board.settings.remove(&key),
        2 => board.online.insert(key),
        3 => _ = board.online.remove(&key),
        4 => board.votes.entry(&key).add(1 + random(3) as u64),
        5 => _ = board.votes.remove(&key),
        6 if cards > 0 => board.cards.remove(random(cards)),
        7 if cards > 0 => board.cards.move_to(random(cards), random(cards)),
        8 if cards > 0 => board.cards.entry(random(cards)).insert(0, "x"),
        6..=9 => board.cards.insert(random(cards + 1)).push_str("card"),
        10 => {
            let from = random(board.note.len() + 1);
            board.note.replace(from..board.note.len().min(from + random(4)), ["", "a", "word"][random(3)]);
        }
        11 => board.extra.set_at(&format!("/{key}"), random(9) as i64).expect("it is a map"),
        _ => _ = board.extra.remove(&key.to_string()),
    }
}

#[test]
fn changes_list_each_path_for_reordered_and_duplicated_deltas() {
    let mut rng = 11_u64;
    let mut random = |end: usize| {
        rng = rng.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (rng >> 33) as usize % end
    };
    for _ in 0..scaled(400) {
        let mut writers = [1, 2, 3].map(|id| (Replica::new(ReplicaId::from_u128(id)), Doc::<Board>::new()));
        let mut deltas: Vec<Delta<Board>> = Vec::new();
        let (mut journal, mut view) = (None::<Journal<Board>>, View::default());
        for step in 0..90 {
            let at = random(3);
            let (me, doc) = &mut writers[at];
            let late = (random(2) == 0 && !deltas.is_empty()).then(|| deltas[random(deltas.len())].clone());
            match (journal.as_mut().filter(|_| at == 0), late) {
                (Some(journal), Some(delta)) => _ = journal.merge(doc, delta),
                (None, Some(delta)) => _ = doc.merge(delta),
                (Some(journal), None) => {
                    deltas.push(journal.update(doc, me, |board| edit(&board, &mut random)))
                }
                (None, None) => deltas.push(doc.update(me, |board| edit(&board, &mut random))),
            }
            let [(_, here), (_, there), _] = &mut writers;
            if step >= 20 && random(8) == 0 {
                let mut recorded =
                    journal.replace(Journal::default()).unwrap_or_else(|| Journal::of_all(here));
                if random(3) == 0 {
                    recorded.merge(here, there.to_delta());
                }
                view.apply_changes(here, &recorded.changes(here));
                assert_eq!(view, View::from_board(here));
            }
        }
    }
}

#[test]
fn an_inserted_and_removed_key_is_not_a_change() {
    let (mut me, mut doc, mut journal) = (Replica::random(), Doc::<OrSet<u32>>::new(), Journal::default());
    let _ = doc.update(&mut me, |set| set.insert(1));
    let _ = journal.update(&mut doc, &mut me, |set| set.insert(2));
    let _ = journal.update(&mut doc, &mut me, |set| set.clear());
    let changes = journal.changes(&doc);
    assert_eq!((changes.added(), changes.removed()), (&[][..], &[(Dot::new(me.id(), 1), 1)][..]));
    assert!(changes.is_complete() && Journal::default().changes(&doc).is_empty());
}

#[test]
fn a_json_is_incomplete_when_it_begins_to_hide_fragments() {
    let (mut me, mut there, mut here) = (Replica::random(), Doc::<Json>::new(), Doc::<Json>::new());
    let deltas = [("/x", 1), ("/k/a", 1), ("/k/a", 2)]
        .map(|(path, value)| there.try_update(&mut me, |json| json.at(path)?.set(value)).unwrap().1);
    let mut merge = |at: usize| {
        let mut journal = Journal::default();
        journal.merge(&mut here, deltas[at].clone());
        (here.get("k").is_some(), journal.changes(&here).json(|_, entry| Some(entry)).is_complete())
    };
    assert_eq!([merge(2), merge(0), merge(1)], [(true, true), (false, false), (true, true)]);
}
