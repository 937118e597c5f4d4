//! The laws of texts and lists, alone and within other types.

#[cfg(feature = "exhaustive")]
use crdt_core::{Crdt, EwFlag, OrMap, OrSet, PnCounter, crdt_subject};
use crdt_core::{List, LwwRegister, Text, crdt_laws};

#[cfg(feature = "exhaustive")]
#[derive(Crdt, Debug)]
struct Note {
    body: Text,
    done: EwFlag,
}

#[cfg(feature = "exhaustive")]
crdt_subject! {
    NoteLaws: Note { body: Text, done: EwFlag }
}

crdt_laws! {
    histories = crate::size::HISTORIES;
    text: Text,
    list_of_registers: List<LwwRegister<u8>>,
}

#[cfg(feature = "exhaustive")]
crdt_laws! {
    histories = crate::size::HISTORIES;
    or_map_of_texts: OrMap<u8, Text>,
    derived: NoteLaws,
    list_of_sets: List<OrSet<u8>>,
    list_of_counters: List<PnCounter>,
    list_of_derived: List<NoteLaws>,
    or_map_of_lists: OrMap<bool, List<Text>>,
}
