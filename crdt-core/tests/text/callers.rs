//! A wrong index panics at the line of the caller.

use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe};

use crdt_core::{Crdt, Doc, List, OrMap, Replica, ReplicaId, Side, Text};

#[derive(Crdt)]
struct Parts {
    text: Text,
    list: List<Text>,
    map: OrMap<u8, Text>,
}

thread_local! {
    /// The file of the last panic of this thread.
    static FILE: RefCell<String> = RefCell::default();
}

#[test]
fn a_wrong_index_names_the_file_of_the_caller() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        FILE.set(info.location().map(|at| at.file().to_owned()).unwrap_or_default());
        print(info);
    }));
    let calls: [fn(&PartsEditor<'_>, &Parts); 16] = [
        |new, _| new.text.insert(1, "x"),
        |new, _| new.text.remove(..1),
        |new, _| new.text.replace(1.., "x"),
        |new, _| _ = new.text.slice(..1),
        |new, _| _ = new.text.chars_at(1),
        |new, _| _ = new.text.char_to_utf16(1),
        |new, _| _ = new.text.anchor(1, Side::After),
        |new, _| _ = new.list.insert(1),
        |new, _| _ = new.list.entry(0),
        |new, _| new.list.remove(0),
        |new, _| new.list.move_to(0, 0),
        |_, old| _ = old.text.slice(..1),
        |_, old| _ = old.text.chars_at(1),
        |_, old| _ = old.text.anchor(1, Side::After),
        |_, old| _ = old.list[0].len(),
        |_, old| _ = old.map[&0].len(),
    ];
    for (number, call) in calls.into_iter().enumerate() {
        let (mut doc, mut me) = (Doc::<Parts>::default(), Replica::new(ReplicaId::from_u128(1)));
        let update = AssertUnwindSafe(|| _ = doc.update(&mut me, |new| call(&new, &Parts::default())));
        assert!(panic::catch_unwind(update).is_err());
        assert_eq!(FILE.take(), file!(), "call {number}");
    }
}
