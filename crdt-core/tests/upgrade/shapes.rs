//! Files that name their type.

use crdt_core::codec::{DecodeError, Limits, Wire};
use crdt_core::{
    BoundedCounter, Crdt, Delta, Doc, DwFlag, EwFlag, GCounter, GSet, Json, List, LwwMap, LwwRegister, Max,
    Min, MvRegister, OrMap, OrSet, PnCounter, RankedRegister, RwSet, Text,
};

use super::replica;

/// Returns the name of each type with its shape.
macro_rules! shapes {
    ($($type:ty),+ $(,)?) => { [$((stringify!($type), <$type>::shape())),+] };
}

#[test]
fn no_type_reads_the_files_of_another() {
    let shapes = shapes![
        GCounter, PnCounter, BoundedCounter, EwFlag, DwFlag, LwwRegister<u8>, RankedRegister<(u8, bool)>,
        MvRegister<u8>, Max<u8>, Min<u8>, GSet<u8>, OrSet<u8>, RwSet<u8>, LwwMap<u8, u8>, Text, Json, Note,
        OrMap<u8, DwFlag>, OrMap<u8, OrSet<u8>>, OrMap<u8, GSet<u8>>, OrMap<u8, Note>, List<Max<u8>>, List<Min<u8>>,
    ];
    for (writer, written) in &shapes {
        for (reader, shape) in &shapes {
            match shape.check(&written.to_bytes()) {
                Ok(()) => assert_eq!(writer, reader),
                Err(error) => {
                    assert!(matches!(error, DecodeError::OtherType { .. }) && writer != reader, "{error}")
                }
            }
        }
    }
}

#[derive(Crdt, Debug)]
struct Note {
    title: LwwRegister<u8>,
    stars: OrSet<u8>,
}

/// A new field at the top would show the old title.
#[derive(Crdt, Debug)]
struct Moved {
    subtitle: LwwRegister<u8>,
    stars: OrSet<u8>,
    title: LwwRegister<u8>,
}

fn file() -> Vec<u8> {
    let mut note = Doc::<Note>::default();
    let _ = note.update(&mut replica(1), |note| note.title.set(7));
    note.encode().unwrap()
}

#[test]
fn a_moved_field_is_named_with_its_old_number_and_the_remedy() {
    let limits = Limits::default();
    assert_eq!(Doc::<Note>::decode(&file(), &limits).unwrap().title.get(), Some(&7));
    let error = Doc::<Moved>::decode(&file(), &limits).unwrap_err();
    assert_eq!(Delta::<Moved>::decode(&file(), &limits).unwrap_err(), error);
    let text = error.to_string();
    assert!(
        text.contains("`title` had the number 1, and now has 3") && text.contains("#[crdt(tag"),
        "{text}"
    );
}

#[test]
fn fields_can_be_added_renamed_removed_and_replaced() {
    #[derive(Crdt)]
    struct Renamed {
        heading: LwwRegister<u8>,
    }

    #[derive(Crdt)]
    struct Replaced {
        old_title: LwwRegister<u8>,
        stars: OrSet<u8>,
        title: Text,
    }

    #[derive(Crdt)]
    struct Tagged {
        #[crdt(tag = 3)]
        subtitle: LwwRegister<u8>,
        #[crdt(tag = 1)]
        title: LwwRegister<u8>,
        /// It starts empty on purpose.
        #[crdt(tag = 4)]
        stars: OrSet<u8>,
    }

    for (name, shape) in shapes![Renamed, Replaced, Tagged] {
        assert_eq!(shape.check(&Note::shape().to_bytes()), Ok(()), "{name}");
        assert_eq!(Note::shape().check(&shape.to_bytes()), Ok(()), "back from {name}");
    }
}

#[test]
fn a_corrupted_shape_is_rejected_or_harmless() {
    let (file, limits) = (file(), Limits::default());
    let header_len = 2 + usize::from(file[1]);
    for at in 0..header_len {
        assert!(Doc::<Note>::decode(&file[..at], &limits).is_err());
        for byte in [0, 1, 5, 0x7f, 0xff] {
            let changed = [&file[..at], &[byte], &file[at + 1..]].concat();
            if let Ok(note) = Doc::<Note>::decode(&changed, &limits) {
                assert_eq!(note.title.get(), Some(&7), "{byte} at {at}");
            }
        }
    }
    let twice = [&file[..header_len], &file].concat();
    assert!(matches!(Doc::<Note>::decode(&twice, &limits), Err(DecodeError::Malformed { .. })));
}

#[test]
fn the_bytes_of_a_shape_stay_as_they_are() {
    let header =
        b"\x05\x45\x06struct\x03\x01\x14\x01\x05title\x0bLwwRegister\x00\x02\x0e\x01\x05stars\x05OrSet\x00";
    assert_eq!(file()[..header.len()], *header);
}
