//! Tests that fail for plausible but wrong designs. The comment on each test names the design that it rules out.

use crdt_core::codec::{DecodeError, Limits};
use crdt_core::{Delta, Doc, EwFlag, List, LwwRegister, OrMap, Text};

use super::{Person, Rng, merged_text, sync_all};

/// Inserts each word at its index, in an edit of its own.
fn write(person: &mut Person<Text>, steps: &[(usize, &str)]) {
    for (at, word) in steps {
        let _ = person.edit(|text| text.insert(*at, word));
    }
}

/// If a branch sorted directly after its left neighbour, the result would be `casr`.
#[test]
fn text_at_the_end_comes_after_a_correction_of_the_end() {
    let mut ann = Person::<Text>::new(1);
    let _ = ann.edit(|text| text.push_str("cat"));
    let mut people = [ann.copy(2), ann];
    let _ = people[1].edit(|text| text.replace(2.., "r"));
    let _ = people[0].edit(|text| text.push_str("s"));
    sync_all(&mut people);
    assert_eq!(people[0].doc.to_string(), "cars");
}

/// A new branch after its left neighbour, not at the end, would give `milEGGSk`.
#[test]
fn a_word_typed_from_its_end_is_in_one_piece() {
    for (ids, expected) in [([1, 2], "EGGSmilk"), ([2, 1], "milkEGGS")] {
        let mut people = ids.map(Person::<Text>::new);
        write(&mut people[0], &[(0, "k"), (0, "l"), (0, "i"), (0, "m")]);
        write(&mut people[1], &[(0, "E"), (1, "G"), (2, "G"), (3, "S")]);
        assert_eq!(merged_text(&mut people), expected);
    }
}

/// Without a hint about removals, half of the ids would give `casr`.
#[test]
fn a_correction_of_a_word_by_somebody_else_comes_before_text_at_its_end() {
    for (one, other) in [(1, 2), (2, 1), (3, 4), (4, 3), (5, 6), (6, 5)] {
        let mut founder = Person::<Text>::new(9);
        write(&mut founder, &[(0, "cat")]);
        let mut people = [founder.copy(one), founder.copy(other)];
        let _ = people[0].edit(|text| text.remove(2..3));
        write(&mut people[0], &[(2, "r")]);
        write(&mut people[1], &[(3, "s")]);
        assert_eq!(merged_text(&mut people), "cars", "{one} {other}");
    }
}

/// Without backward keys, each insertion at the top would begin a branch on the one before it.
#[test]
fn insertions_at_the_top_do_not_nest() {
    let mut ann = Person::<Text>::new(1);
    let sizes: Vec<_> = "12345678"
        .chars()
        .map(|line| {
            let delta = ann.edit(|text| text.insert(0, &line.to_string()));
            delta.encode().expect("text has bytes").len()
        })
        .collect();
    assert_eq!(sizes, [sizes[0]; 8]);
    let mut people = [ann.copy(2), ann.copy(3)];
    write(&mut people[0], &[(0, "b"), (0, "a"), (2, "c")]);
    write(&mut people[1], &[(0, "Y"), (0, "X"), (2, "Z")]);
    assert_eq!(merged_text(&mut people), "XYZabc87654321");
}

/// A branch after the left neighbour looks nearer to the root than one before the word. It would give
/// `base helWORLDlo`.
#[test]
fn text_before_a_word_stays_with_it() {
    for (ids, expected) in [([2, 3, 4], "base WORLDhello"), ([4, 3, 2], "base helloWORLD")] {
        let mut founder = Person::<Text>::new(1);
        write(&mut founder, &[(0, "base ")]);
        let (mut ann, mut bob) = (founder.copy(ids[0]), founder.copy(ids[2]));
        write(&mut ann, &[(5, "lo")]);
        // Ann restarts, and has another id.
        let mut ann = ann.copy(ids[1]);
        write(&mut ann, &[(5, "hel")]);
        write(&mut bob, &[(5, "WORLD")]);
        assert_eq!(merged_text(&mut [ann, bob]), expected);
    }
}

/// If branches never had child branches, this would give `helWORLDlo`.
#[test]
fn a_word_stays_whole_if_its_writer_restarts_within_it() {
    for (ids, expected) in [([1, 2, 3], "WORLDhello"), ([3, 2, 1], "helloWORLD")] {
        let (mut ann, mut bob) = (Person::<Text>::new(ids[0]), Person::<Text>::new(ids[2]));
        write(&mut ann, &[(0, "hel")]);
        let mut ann = ann.copy(ids[1]);
        write(&mut ann, &[(3, "lo")]);
        write(&mut bob, &[(0, "WORLD")]);
        assert_eq!(merged_text(&mut [ann, bob]), expected);
    }
}

/// With a branch for each correction, paths would grow with the history.
#[test]
fn a_correction_costs_as_much_as_the_first_one() {
    let mut ann = Person::<Text>::new(1);
    write(&mut ann, &[(0, "word")]);
    let sizes: Vec<_> = ('a'..='z')
        .map(|letter| {
            let _ = ann.edit(|text| text.remove(3..4));
            let delta = ann.edit(|text| text.insert(3, &letter.to_string()));
            delta.encode().expect("text has bytes").len()
        })
        .collect();
    assert_eq!(sizes, [sizes[0]; 26]);
    assert_eq!(ann.doc.to_string(), "worz");
}

/// A faulty merge would insert the whole word on one side of the text that another replica wrote into it.
#[test]
fn a_word_that_arrives_late_surrounds_the_text_inserted_into_it() {
    let (mut ann, mut bob, mut cat) =
        (Person::<Text>::new(1), Person::<Text>::new(2), Person::<Text>::new(3));
    let word = ann.edit(|text| text.push_str("heo"));
    bob.doc.merge(word.clone());
    let letters = bob.edit(|text| text.insert(2, "ll"));
    cat.doc.merge(letters);
    assert_eq!(cat.doc.to_string(), "ll");
    cat.doc.merge(word);
    assert_eq!(cat.doc.to_string(), "hello");
}

/// Rules out sending a path only once, with its first character.
#[test]
fn a_position_stays_valid_after_its_neighbours_are_removed() {
    let (mut ann, mut bob) = (Person::<Text>::new(1), Person::<Text>::new(2));
    bob.doc.merge(ann.edit(|text| text.push_str("()")));
    let first = bob.edit(|text| text.insert(1, "x"));
    let second = bob.edit(|text| text.insert(2, "y"));
    let removal = bob.edit(|text| text.remove(1..2));
    let mut cat = ann.copy(3);
    // The merged delta has only the removed dot of `x`, and not its path.
    let mut group = first;
    group.merge(removal);
    cat.doc.merge(group);
    cat.doc.merge(second.clone());
    assert_eq!(cat.doc.to_string(), "(y)");
    // A removal of all characters that another replica saw does not remove this one.
    let _ = ann.edit(|text| text.remove(..));
    ann.doc.merge(second);
    assert_eq!(ann.doc.to_string(), "y");
}

/// If keys counted the live characters, two characters could get the same position.
#[test]
fn a_position_is_never_used_again() {
    let mut ann = Person::<Text>::new(1);
    let first = ann.edit(|text| text.push_str("abc"));
    let removal = ann.edit(|text| text.remove(2..));
    let second = ann.edit(|text| text.push_str("d"));
    let mut bob = Doc::<Text>::default();
    bob.merge(first);
    bob.merge(second);
    assert_eq!(bob.to_string(), "abcd");
    bob.merge(removal);
    assert_eq!(bob.to_string(), "abd");
}

/// With a branch per correction, or a child branch per change of author, paths would grow with the history.
#[test]
fn entries_stay_small_in_a_text_with_a_long_history() {
    for writers in [1, 2, 5] {
        let mut rng = Rng::new(writers);
        let mut people: Vec<_> = (0..writers).map(|id| Person::<Text>::new(u128::from(id) + 1)).collect();
        let mut largest = 0;
        for round in 0..600 {
            let at = round % people.len();
            let delta = people[at].edit(|text| {
                let end = text.len();
                text.push_str("some words ");
                if rng.below(2) == 0 {
                    text.replace(end + 2..end + 4, "m");
                }
            });
            let entries = delta.entries().len();
            largest = largest.max(delta.encode().expect("text has bytes").len() / entries);
            people.iter_mut().for_each(|person| _ = person.doc.merge(delta.clone()));
        }
        assert!(largest < 70, "{largest} bytes a character with {writers} writers");
    }
}

/// Rules out editors that check only one key of a longer insertion, or that assume that every delta comes from an
/// honest editor.
#[test]
fn an_edit_beside_forged_positions_reads_the_same_everywhere() {
    let mut ann = Person::<Text>::new(1);
    let first = ann.edit(|text| text.push_str("a"));
    // One character of replica 3, on a branch of replica 1: after its key 3, or -3, which is not in use yet.
    let tag = 0x6869_1772u32;
    for header in [0x30u8, 0x32] {
        let id = |id: u128| id.to_be_bytes();
        let path = [&[0x09][..], &tag.to_be_bytes(), &[header]].concat();
        let bytes = [&[1, 1][..], &id(3), &[1, 0, 0, 0], &path, b"X"].concat();
        let forged = Delta::<Text>::decode(&bytes, &Limits::default()).expect("it is a delta like any other");
        let (mut ann, mut bob) = (ann.copy(1), Person::<Text>::new(2));
        bob.doc.merge(first.clone());
        ann.doc.merge(forged.clone());
        bob.doc.merge(forged);
        bob.doc.merge(ann.edit(|text| text.insert(1, "bcde")));
        bob.doc.merge(ann.edit(|text| text.insert(0, "fghi")));
        assert_eq!(ann.doc.to_string(), bob.doc.to_string());
        assert_eq!(ann.doc.encode(), bob.doc.encode());
    }
}

/// The local hint about removals must not affect the encoding.
#[test]
fn equal_states_have_equal_bytes_after_a_removal() {
    let (mut ann, mut bob) = (Person::<Text>::new(1), Person::<Text>::new(2));
    bob.doc.merge(ann.edit(|text| text.push_str("ab")));
    let letter = bob.edit(|text| text.insert(1, "x"));
    let (mut cat, mut dan) = (Person::<Text>::new(3), Person::<Text>::new(4));
    cat.doc.merge(letter.clone());
    dan.doc.merge(letter);
    dan.doc.merge(cat.edit(|text| text.remove(..)));
    assert_eq!(cat.doc.encode(), dan.doc.encode());
    assert_eq!(cat.doc.fingerprint(), dan.doc.fingerprint());
}

#[test]
fn an_id_is_in_the_bytes_once() {
    let id = 1u128.to_be_bytes();
    let bytes = [&[1, 2][..], &id, &id, &[1, 0, 0, 0, 1, 0, 0, 0], &[0, b'a', 0, b'b']].concat();
    let result = Delta::<Text>::decode(&bytes, &Limits::default());
    assert_eq!(result, Err(DecodeError::Malformed { rule: "replica ids ascend" }));
}

#[test]
fn text_written_while_its_key_is_removed_stays_in_order() {
    let mut ann = Person::<OrMap<u8, Text>>::new(1);
    let _ = ann.edit(|notes| notes.entry(&1).push_str("first"));
    let mut people = [ann.copy(2), ann.copy(3)];
    let _ = people[0].edit(|notes| notes.remove(&1));
    for letter in ["s", "e", "c"] {
        let _ = people[1].edit(|notes| notes.entry(&1).push_str(letter));
    }
    sync_all(&mut people);
    assert_eq!(people[0].doc.get(&1).map(ToString::to_string).as_deref(), Some("sec"));
}

fn items(list: &List<LwwRegister<String>>) -> Vec<&str> {
    list.iter().map(|item| item.get().map_or("", String::as_str)).collect()
}

/// If a move superseded the insertion, an item without content would disappear. If a move alone kept an item alive, a
/// concurrently removed item would stay without content.
#[test]
fn a_moved_item_is_there_until_somebody_removes_it() {
    let mut flags = Person::<List<EwFlag>>::new(1);
    let _ = flags.edit(|list| _ = list.push());
    let _ = flags.edit(|list| _ = list.push());
    let id = flags.doc.id(0).expect("the list has two items");
    let _ = flags.edit(|list| list.move_to(0, 1));
    assert_eq!((flags.doc.len(), flags.doc.index_of(id)), (2, Some(1)));

    let mut ann = Person::<List<LwwRegister<String>>>::new(1);
    let _ = ann.edit(|list| ["milk", "eggs"].map(|item| list.push().set(item.to_owned())));
    for (one, other) in [(2, 3), (3, 2)] {
        let mut people = [ann.copy(one), ann.copy(other)];
        let _ = people[0].edit(|list| list.remove(0));
        let _ = people[1].edit(|list| list.move_to(0, 1));
        sync_all(&mut people);
        assert_eq!(items(&people[0].doc), ["eggs"]);
    }
}

/// If a move were a removal and an insertion, two moves would make two items.
#[test]
fn two_moves_of_an_item_leave_one() {
    let mut ann = Person::<List<LwwRegister<String>>>::new(1);
    let _ = ann.edit(|list| ["milk", "eggs", "bread"].map(|item| list.push().set(item.to_owned())));
    let mut people = [ann.copy(2), ann.copy(3)];
    let _ = people[0].edit(|list| list.move_to(0, 2));
    let _ = people[1].edit(|list| list.move_to(0, 1));
    sync_all(&mut people);
    assert_eq!(items(&people[0].doc), ["eggs", "milk", "bread"]);
}
