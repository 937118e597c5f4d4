//! Nested types: a `Json` or a required field needs causal order at any depth, and escrow works in a nested `Json`.

use std::time::Duration;

use crdt_core::editor::JsonEditor;
use crdt_core::json::{Kind, Kinds, Request};
use crdt_core::{Crdt, Json, List, LwwRegister, OrMap, OrSet, UndoLog};
use crdt_sync::proto::UpdateError;
use crdt_sync::sim::{Cluster, SimConfig};

use crate::proto::lab::{Lab, config};

#[derive(Crdt)]
struct Catalogue {
    shelves: OrMap<u8, List<Json>>,
}

#[derive(Crdt)]
struct Asset {
    #[crdt(required)]
    model: LwwRegister<u8>,
}

#[test]
fn a_type_that_can_have_leftovers_needs_order() {
    let needs = [Catalogue::NEEDS_ORDER, OrMap::<u8, Asset>::NEEDS_ORDER, List::<Asset>::NEEDS_ORDER];
    assert_eq!((needs, OrMap::<u8, OrSet<u8>>::NEEDS_ORDER), ([true; 3], false));
}

#[test]
fn rights_of_a_deeply_nested_bounded_counter_reach_other_nodes() {
    const STEP: Duration = Duration::from_millis(100);
    let mut config = SimConfig::quic(3);
    config.names = true;
    let mut cluster = Cluster::<Catalogue>::new(config, 1).expect("a configuration that works");
    cluster.run_for(20 * STEP);
    let (kinds, request) =
        (Kinds::default().with("/units", Kind::Stock).unwrap(), Request::new(b"key", &1.into()));
    let deliver =
        |json: JsonEditor<'_>| json.run_once(&request, || json.with_kinds(&kinds).at("/units")?.add(90));
    assert!(cluster.write(0, |all| deliver(all.shelves.entry(&1).push())).unwrap().value.unwrap());
    cluster.run_for(300 * STEP);
    for (node, units, is_sold) in [(1, 30, true), (2, 60, false), (2, 60, true), (0, 1, false)] {
        let sale = cluster.write(node, |all| all.shelves.entry(&1).entry(0).at("/units")?.add(-units));
        assert_eq!(sale.unwrap().value.is_ok(), is_sold, "{units} on {node}");
        cluster.run_for(20 * STEP);
    }
}

#[test]
fn an_undo_of_a_delivery_waits_for_the_units_that_have_spread() {
    let (mut lab, mut log, mut config) = (Lab::<Json>::new(&[], &config()), UndoLog::new(), config());
    for name in ["a", "b", "c"] {
        name.clone_into(&mut config.name);
        lab.start(name, &config);
    }
    [("a", "b"), ("a", "c"), ("b", "c")].into_iter().for_each(|(one, other)| lab.link(one, other));
    let (kinds, now) = (Kinds::default().with("/units", Kind::Stock).unwrap(), lab.now);
    let add = |json: JsonEditor<'_>, units: i64| json.with_kinds(&kinds).at("/units")?.add(units);
    lab.engine("a").try_update(now, |json| add(json, 3)).unwrap();
    lab.engine("a").try_update_undoable(now, &mut log, |json| add(json, 87)).unwrap();
    lab.run_for(Duration::from_secs(10));

    let now = lab.now;
    assert_eq!(lab.engine("a").undo(now, &mut log), Err(UpdateError::UnitsElsewhere { units: 57 }));
    assert_eq!(lab.engine("a").doc().get("units").unwrap().value(), 90.into());
    lab.run_for(Duration::from_secs(2));
    let now = lab.now;
    assert!(lab.engine("a").undo(now, &mut log).unwrap().is_some());
    lab.settle();
    assert_eq!(lab.engine("c").doc().get("units").unwrap().value(), 3.into());
}

#[test]
fn a_new_value_on_a_node_shows_no_hidden_edit_of_a_removed_one() {
    let mut cluster = Cluster::<Json>::new(SimConfig::quic(2), 1).expect("a configuration that works");
    let write = |cluster: &mut Cluster<Json>, node, text: &str| {
        cluster.write(node, |json| json.at("/card/note").unwrap().text().unwrap().push_str(text)).unwrap();
        cluster.converge(Duration::from_secs(10)).unwrap();
    };
    write(&mut cluster, 0, "Old note.");
    cluster.write(0, |json| json.remove("card")).unwrap();
    write(&mut cluster, 1, " Door code.");
    write(&mut cluster, 0, "New note.");
    for (_, engine) in cluster.engines() {
        assert_eq!(
            engine.doc().get("card").and_then(|card| card.get("note")).map(Json::value),
            Some("New note.".into())
        );
    }
}
