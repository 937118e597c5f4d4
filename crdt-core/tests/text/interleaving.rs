//! Concurrent insertions of two writers at one position do not interleave.

use crdt_core::Text;

use super::{Person, Rng, merged_text};

type Writer = Person<Text>;

fn writer_with_text(id: u128, text: &str) -> Writer {
    let mut writer = Writer::new(id);
    let _ = writer.edit(|editor| editor.push_str(text));
    writer
}

fn insert(writer: &mut Writer, at: usize, text: &str) {
    let _ = writer.edit(|editor| editor.insert(at, text));
}

fn type_forward(writer: &mut Writer, at: usize, word: &str) {
    (at..).zip(word.chars()).for_each(|(at, letter)| insert(writer, at, &letter.to_string()));
}

fn type_backward(writer: &mut Writer, at: usize, word: &str) {
    word.chars().rev().for_each(|letter| insert(writer, at, &letter.to_string()));
}

fn in_one_update(writer: &mut Writer, at: usize, word: &str) {
    let _ = writer
        .edit(|text| (at..).zip(word.chars()).for_each(|(at, letter)| text.insert(at, &letter.to_string())));
}

fn backward_in_one_update(writer: &mut Writer, at: usize, word: &str) {
    let _ = writer.edit(|text| word.chars().rev().for_each(|letter| text.insert(at, &letter.to_string())));
}

#[test]
fn words_stay_whole_for_every_way_of_typing() {
    let ways = [type_forward, type_backward, in_one_update, backward_in_one_update, insert];
    for base in ["", "x", "xy", "wxyz"] {
        for at in 0..=base.len() {
            for (one, other) in (0..ways.len()).flat_map(|one| (0..ways.len()).map(move |other| (one, other)))
            {
                for founder in 1..=3 {
                    let base_text = writer_with_text(founder, base);
                    let mut people = [base_text.copy(founder * 4 + 1), base_text.copy(founder * 5 % 4 + 20)];
                    ways[one](&mut people[0], at, "milk");
                    ways[other](&mut people[1], at, "EGGS");
                    let shown = merged_text(&mut people);
                    let words =
                        ["milkEGGS", "EGGSmilk"].map(|word| [&base[..at], word, &base[at..]].concat());
                    assert!(words.contains(&shown), "{shown}");
                }
            }
        }
    }
}

#[test]
fn a_correction_stays_in_its_word_beside_concurrent_text() {
    for (founder, one, other) in [(7, 1, 2), (7, 2, 1), (1, 3, 4), (1, 4, 3), (2, 9, 5)] {
        for base in ["cat", "cat dog"] {
            let start = writer_with_text(founder, base);
            let mut separately = [start.copy(one), start.copy(other)];
            let _ = separately[0].edit(|text| text.remove(2..3));
            insert(&mut separately[0], 2, "r");
            insert(&mut separately[1], 3, "s");
            assert_eq!(merged_text(&mut separately), base.replace("cat", "cars"), "{founder} {one} {other}");

            let mut at_once = [start.copy(one), start.copy(other)];
            let _ = at_once[0].edit(|text| text.replace(2..3, "r"));
            insert(&mut at_once[1], 3, "s");
            assert_eq!(merged_text(&mut at_once), base.replace("cat", "cars"), "{founder} {one} {other}");
        }
    }
}

#[test]
fn a_removal_by_somebody_else_does_not_make_a_writer_forget_a_correction() {
    for (one, other) in [(1, 2), (2, 1), (3, 4), (4, 3)] {
        let mut start = writer_with_text(7, "a very long story of a cat");
        let mut people = [start.copy(one), start.copy(other)];
        let _ = people[0].edit(|text| text.remove(25..));
        people[0].doc.merge(start.edit(|text| text.remove(2..12)));
        let end = people[0].doc.len();
        insert(&mut people[0], end, "r");
        insert(&mut people[1], 26, "s");
        assert_eq!(merged_text(&mut people), "a story of a cars");
    }
}

#[test]
fn text_from_before_and_after_a_restart_stays_together() {
    for ids in [(1, 2, 3), (2, 1, 3), (3, 1, 2), (1, 3, 2), (2, 3, 1), (3, 2, 1)] {
        let base = writer_with_text(9, "base ");
        let mut a = base.copy(ids.0);
        insert(&mut a, 5, "hel");
        let mut a = a.copy(ids.1);
        insert(&mut a, 8, "lo");
        let mut b = base.copy(ids.2);
        insert(&mut b, 5, "WORLD");
        let shown = merged_text(&mut [a, b]);
        assert!(["base helloWORLD", "base WORLDhello"].contains(&&*shown), "{shown}");
    }
}

/// Each writer types a block at the same position, with random insertions and deletions inside it.
#[test]
fn blocks_with_corrections_stay_apart() {
    for seed in 1..=2_000 {
        let mut rng = Rng::new(seed);
        let mut base = writer_with_text(50, "..");
        for other in 0..seed as usize % 4 {
            let at = 1 + rng.below(base.doc.len() - 1);
            base = base.copy(100 + (other * 7919 % 1000) as u128);
            insert(&mut base, at, ".");
        }
        let at = rng.below(base.doc.len() + 1);
        let mut people = [base.copy(1 + rng.below(7) as u128), base.copy(10 + rng.below(7) as u128)];
        for (person, letter) in people.iter_mut().zip(["a", "B"]) {
            let mut len = 0;
            for _ in 0..=rng.below(20) {
                let index = at + rng.below(len + 1);
                if len > 1 && rng.below(4) == 0 {
                    let index = index.min(at + len - 1);
                    let _ = person.edit(|text| text.remove(index..=index));
                    len -= 1;
                } else {
                    let count = 1 + rng.below(3);
                    insert(person, index, &letter.repeat(count));
                    len += count;
                }
            }
        }
        let shown = merged_text(&mut people);
        let block = shown.trim_matches('.');
        let turns = block.as_bytes().windows(2).filter(|two| two[0] != two[1]).count();
        assert!(turns <= 1, "seed {seed}: {shown}");
    }
}

/// If many writers have continued each other's text, paths are kept short. In rare cases, the text of another writer
/// can then come between the text from before and after a restart.
#[test]
fn words_stay_whole_after_many_writers() {
    let (mut interleaved, total) = (0, 400);
    for seed in 1..=total {
        let mut rng = Rng::new(seed);
        let mut base = writer_with_text(50, "..");
        for other in 0..rng.below(40) {
            base = base.copy(100 + (other * 7919 % 1000) as u128);
            let end = base.doc.len() - 1;
            insert(&mut base, end, ".");
        }
        let at = base.doc.len() - 1;
        let ids = [(1, 2, 3), (2, 1, 3), (3, 1, 2), (1, 3, 2), (2, 3, 1), (3, 2, 1)][rng.below(6)];
        let (mut a, mut b) = (base.copy(ids.0), base.copy(ids.2));
        insert(&mut a, at, "hel");
        insert(&mut b, at, "WORLD");
        let mixed = merged_text(&mut [a.copy(80), b.copy(81)]);
        assert!(mixed.contains("hel") && mixed.contains("WORLD"), "{mixed}");
        let mut a = a.copy(ids.1);
        insert(&mut a, at + 3, "lo");
        interleaved += usize::from(!merged_text(&mut [a, b]).contains("hello"));
    }
    assert!(interleaved < total as usize / 8, "{interleaved} of {total}");
}
