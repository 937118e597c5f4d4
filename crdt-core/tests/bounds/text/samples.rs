//! One entry of every kind that texts and lists have.

use crdt_core::codec::Wire;
use crdt_core::editor::JsonEditor;
use crdt_core::json::Value;
use crdt_core::{
    Crdt, Delta, Doc, EwFlag, Json, List, LwwRegister, OrMap, PnCounter, Replica, ReplicaId, Text,
};

use crate::bounds::samples::{Visit, first_delta};
use crate::size::EXHAUSTIVE;

#[derive(Crdt, Debug)]
pub(crate) struct Note {
    body: Text,
    tasks: List<Text>,
    done: EwFlag,
}

/// Applies `first` as replica 1, then returns the delta of `edit`, which is the first write of replica 7.
fn second_delta<T: Wire>(first: impl FnOnce(T::Editor<'_>), edit: impl FnOnce(T::Editor<'_>)) -> Delta<T> {
    let mut doc = Doc::<T>::default();
    let _ = doc.update(&mut Replica::new(ReplicaId::from_u128(1)), first);
    doc.update(&mut Replica::new(ReplicaId::from_u128(7)), edit)
}

pub(crate) fn visit_all(visit: &mut impl Visit) {
    visit.visit::<Text>("Text", &first_delta::<Text>(|text| text.push_str("é")));
    let inside = second_delta::<Text>(|text| text.push_str("ab"), |text| text.insert(1, "😀"));
    visit.visit::<Text>("Text within that of another", &inside);
    visit.visit::<OrMap<u8, Text>>(
        "OrMap of Text",
        &first_delta::<OrMap<_, Text>>(|map| map.entry(&7).push_str("a")),
    );
    visit.visit::<List<EwFlag>>("List", &first_delta::<List<EwFlag>>(|list| _ = list.push()));
    let moved =
        second_delta::<List<EwFlag>>(|list| (0..2).for_each(|_| _ = list.push()), |list| list.move_to(0, 1));
    visit.visit::<List<EwFlag>>("a move", &moved);
    let content = second_delta::<List<LwwRegister<String>>>(
        |list| _ = list.push(),
        |list| list.entry(0).set("ab".into()),
    );
    visit.visit::<List<LwwRegister<String>>>("content of an item", &content);
    let nested = second_delta::<List<PnCounter>>(|list| _ = list.push(), |list| list.entry(0).add(300));
    visit.visit::<List<PnCounter>>("a counter in a list", &nested);
    if EXHAUSTIVE {
        visit.visit::<Note>("a struct with a text", &first_delta::<Note>(|note| note.body.push_str("a")));
        let note =
            second_delta::<List<Note>>(|list| _ = list.push(), |list| list.entry(0).body.push_str("a"));
        visit.visit::<List<Note>>("a list of structs with texts", &note);
    }
    let json = |edit: fn(JsonEditor<'_>)| {
        let places = |json: JsonEditor<'_>| json.set(vec![Value::from([("a", "b")])]).unwrap();
        second_delta::<Json>(places, edit)
    };
    visit.visit::<Json>(
        "a value in a JSON document",
        &json(|json| json.at("/0/c").unwrap().set("x").unwrap()),
    );
    visit.visit::<Json>(
        "a JSON document",
        &second_delta::<Json>(|json| json.hide_fragments(), |json| json.set(1.5).unwrap()),
    );
    visit.visit::<Json>("a note in a JSON document", &first_delta::<Json>(|json| json.hide_fragments()));
    let text = second_delta::<Json>(
        |json| _ = json.at("/a/b").unwrap().text().unwrap(),
        |json| json.at("/a/b").unwrap().text().unwrap().push_str("é"),
    );
    visit.visit::<Json>("a text in a JSON document", &text);
}
