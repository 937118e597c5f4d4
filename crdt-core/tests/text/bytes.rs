//! The encoding of documents with texts.

use crdt_core::codec::{Limits, Wire};
use crdt_core::{Crdt, Delta, Doc, EwFlag, OrMap, PnCounter, Text};
use serde::{Deserialize, Serialize};

use super::{Dice, Person, meet};

#[derive(Crdt, Clone, Debug)]
struct Note {
    done: EwFlag,
    body: Text,
    drafts: OrMap<Name, Text>,
    #[crdt(tag = 9)]
    readers: OrMap<u8, PnCounter>,
}

/// A build without two of the fields, and without one of the names.
#[derive(Crdt, Debug)]
struct OldNote {
    done: EwFlag,
    #[crdt(tag = 3)]
    drafts: OrMap<OldName, Text>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Name {
    First,
    Numbered(u8),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum OldName {
    First,
}

fn load<T: Wire>(bytes: &[u8]) -> Doc<T> {
    Doc::decode(bytes, &Limits::default()).expect("what a build wrote, each build reads")
}

/// Returns the notes of several writers, with words at random positions.
fn notes(seed: u64) -> Doc<OrMap<u8, Note>> {
    let mut dice = Dice::new(seed);
    let mut people: Vec<_> = (1..=3).map(Person::<OrMap<u8, Note>>::new).collect();
    for _ in 0..40 {
        let at = dice.below(3);
        let _ = people[at].edit(|notes| {
            let note = notes.entry(&(dice.below(3) as u8));
            let name = if dice.below(2) == 0 { Name::First } else { Name::Numbered(dice.below(3) as u8) };
            let draft = note.drafts.entry(&name);
            let text = if dice.below(2) == 0 { &note.body } else { &draft };
            text.insert(dice.below(text.len() + 1), ["cat ", "é", "😀 dog"][dice.below(3)]);
            let end = text.len();
            text.remove(dice.below(end)..end);
            text.push_str("bird");
            if dice.below(3) == 0 {
                note.done.enable();
                note.readers.entry(&1).add(1);
            }
        });
        if dice.below(4) == 0 {
            meet(&mut people);
        }
    }
    meet(&mut people);
    people.swap_remove(0).doc
}

#[test]
fn a_document_with_texts_is_read_as_it_was_written() {
    for (seed, version) in (0..8).zip([4, 6].into_iter().cycle()) {
        let doc = notes(seed);
        let encode = if version == 4 { Doc::encode_old } else { Doc::encode };
        let bytes = encode(&doc).expect("notes have bytes");
        assert_eq!(bytes[0], version);
        let back = load::<OrMap<u8, Note>>(&bytes);
        assert!(back == doc && back.fingerprint() == doc.fingerprint());
        assert_eq!(encode(&back).as_ref(), Ok(&bytes));
        assert_eq!(
            back.to_delta().encode(),
            doc.to_delta().encode(),
            "every character has its dot and its place"
        );
        assert_eq!(Delta::decode(&bytes, &Limits::default()), Ok(doc.to_delta()));
    }
}

#[test]
fn an_older_build_keeps_texts_that_it_does_not_know() {
    for seed in 0..8 {
        let doc = notes(seed);
        let bytes = if seed % 2 == 0 { doc.encode() } else { doc.encode_old() };
        let old = load::<OrMap<u8, OldNote>>(&bytes.expect("notes have bytes"));
        assert_eq!((old.live_len(), old.fingerprint()), (doc.live_len(), doc.fingerprint()));
        let firsts = |note: &Note| note.drafts.get(&Name::First).map(ToString::to_string);
        let old_firsts = |note: &OldNote| note.drafts.get(&OldName::First).map(ToString::to_string);
        for key in 0..3 {
            assert_eq!(old.get(&key).and_then(old_firsts), doc.get(&key).and_then(firsts));
        }
        let back = load::<OrMap<u8, Note>>(&old.encode().expect("entries that were read have bytes"));
        assert_eq!(back.encode(), doc.encode(), "a new build finds all that the old one kept");
        assert_eq!(old.to_delta().encode_old(), doc.to_delta().encode_old());
    }
}

/// A person writes an essay and corrects it here and there.
#[test]
fn a_text_takes_little_more_than_its_characters() {
    let (mut dice, mut ann) = (Dice::new(1), Person::<Text>::new(1));
    for _ in 0..400 {
        let _ = ann.edit(|text| text.push_str("The quick brown fox jumps over the lazy dog. "));
        let _ = ann.edit(|text| {
            let at = dice.below(text.len() - 3);
            text.replace(at..at + 3, "new");
        });
    }
    let bytes = ann.doc.encode().expect("text has bytes");
    let ratio = bytes.len() as f64 / ann.doc.len() as f64;
    assert!((1.0..1.25).contains(&ratio), "{ratio}");
}

/// The encoding of a text is canonical: if corrupted bytes decode, they encode to the same bytes again. Only entries
/// outside a text may have any order.
#[test]
fn a_changed_text_is_refused_or_has_one_form() {
    let mut people = [Person::<Text>::new(1), Person::<Text>::new(2)];
    for at in [0, 1, 0, 1] {
        let _ = people[at].edit(|text| text.insert(text.len() / 2, "añb"));
        let _ = people[at].edit(|text| text.remove(..1));
        meet(&mut people);
    }
    let bytes = people[0].doc.encode().expect("text has bytes");
    let mut read = 0;
    for at in 0..bytes.len() {
        assert!(Doc::<Text>::decode(&bytes[..at], &Limits::default()).is_err());
        for byte in 0..=u8::MAX {
            let mut other = bytes.clone();
            other[at] = byte;
            if let Ok(doc) = Doc::<Text>::decode(&other, &Limits::default()) {
                assert_eq!(doc.encode(), Ok(other));
                read += 1;
            }
        }
    }
    assert!(read > bytes.len(), "other ids and characters are as good");
}
