//! The encoding of documents with texts.

use crdt_core::codec::{Limits, Wire, cross_schema};
use crdt_core::{Crdt, Delta, Doc, EwFlag, OrMap, PnCounter, Text};
use serde::{Deserialize, Serialize};

use super::{Person, Rng, sync_all};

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
    let mut rng = Rng::new(seed);
    let mut people: Vec<_> = (1..=3).map(Person::<OrMap<u8, Note>>::new).collect();
    for _ in 0..40 {
        let at = rng.below(3);
        let _ = people[at].edit(|notes| {
            let note = notes.entry(&(rng.below(3) as u8));
            let name = if rng.below(2) == 0 { Name::First } else { Name::Numbered(rng.below(3) as u8) };
            let draft = note.drafts.entry(&name);
            let text = if rng.below(2) == 0 { &note.body } else { &draft };
            text.insert(rng.below(text.len() + 1), ["cat ", "é", "😀 dog"][rng.below(3)]);
            let end = text.len();
            text.remove(rng.below(end)..end);
            text.push_str("bird");
            if rng.below(3) == 0 {
                note.done.enable();
                note.readers.entry(&1).add(1);
            }
        });
        if rng.below(4) == 0 {
            sync_all(&mut people);
        }
    }
    sync_all(&mut people);
    people.swap_remove(0).doc
}

#[test]
fn a_document_with_texts_is_read_as_it_was_written() {
    for (seed, version) in (0..8).zip([4, 6].into_iter().cycle()) {
        let doc = notes(seed);
        let encode = if version == 4 { cross_schema::encode_doc } else { Doc::encode_content };
        let bytes = encode(&doc).expect("notes have bytes");
        assert_eq!(bytes[0], version);
        let decoded = load::<OrMap<u8, Note>>(&bytes);
        assert!(decoded == doc && decoded.fingerprint() == doc.fingerprint());
        assert_eq!(encode(&decoded).as_ref(), Ok(&bytes));
        assert_eq!(
            decoded.to_delta().encode(),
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
        let bytes = if seed % 2 == 0 { doc.encode_content() } else { cross_schema::encode_doc(&doc) };
        let old = load::<OrMap<u8, OldNote>>(&bytes.expect("notes have bytes"));
        assert_eq!((old.live_len(), old.fingerprint()), (doc.live_len(), doc.fingerprint()));
        let firsts = |note: &Note| note.drafts.get(&Name::First).map(ToString::to_string);
        let old_firsts = |note: &OldNote| note.drafts.get(&OldName::First).map(ToString::to_string);
        for key in 0..3 {
            assert_eq!(old.get(&key).and_then(old_firsts), doc.get(&key).and_then(firsts));
        }
        let decoded =
            load::<OrMap<u8, Note>>(&old.encode_content().expect("entries that were read have bytes"));
        assert_eq!(
            decoded.encode_content(),
            doc.encode_content(),
            "a new build finds all that the old one kept"
        );
        assert_eq!(cross_schema::encode(&old.to_delta()), cross_schema::encode(&doc.to_delta()));
    }
}

/// A person writes an essay and corrects it here and there.
#[test]
fn a_text_takes_little_more_than_its_characters() {
    let (mut rng, mut ann) = (Rng::new(1), Person::<Text>::new(1));
    for _ in 0..400 {
        let _ = ann.edit(|text| text.push_str("The quick brown fox jumps over the lazy dog. "));
        let _ = ann.edit(|text| {
            let at = rng.below(text.len() - 3);
            text.replace(at..at + 3, "new");
        });
    }
    let bytes = ann.doc.encode_content().expect("text has bytes");
    let ratio = bytes.len() as f64 / ann.doc.len() as f64;
    assert!((1.0..1.25).contains(&ratio), "{ratio}");
}

/// The encoding of a text is canonical: if corrupted bytes decode, they encode to the same bytes again. Only entries
/// outside a text may have any order.
#[test]
fn a_corrupted_text_is_rejected_or_canonical() {
    let mut people = [Person::<Text>::new(1), Person::<Text>::new(2)];
    for at in [0, 1, 0, 1] {
        let _ = people[at].edit(|text| text.insert(text.len() / 2, "añb"));
        let _ = people[at].edit(|text| text.remove(..1));
        sync_all(&mut people);
    }
    let bytes = people[0].doc.encode_content().expect("text has bytes");
    let mut accepted = 0;
    for at in 0..bytes.len() {
        assert!(Doc::<Text>::decode(&bytes[..at], &Limits::default()).is_err());
        for byte in 0..=u8::MAX {
            let mut other = bytes.clone();
            other[at] = byte;
            if let Ok(doc) = Doc::<Text>::decode(&other, &Limits::default()) {
                assert_eq!(doc.encode_content(), Ok(other));
                accepted += 1;
            }
        }
    }
    assert!(accepted > bytes.len(), "other ids and characters are as good");
}
