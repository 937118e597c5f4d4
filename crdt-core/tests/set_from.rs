//! Plain values written into derived structs.

use crdt_core::value::Resolve;
use crdt_core::{
    BoundedCounter, Crdt, Doc, EwFlag, GCounter, GSet, Json, List, LwwMap, LwwRegister, Max, Min, MvRegister,
    OrMap, OrSet, PnCounter, RankedRegister, ResolvedRegister, SetFrom, Text,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::support::replica;

#[derive(Clone, Crdt, Serialize)]
struct Board {
    name: LwwRegister<String>,
    cards: List<Card>,
    votes: OrMap<u8, PnCounter>,
    settings: LwwMap<String, Vec<u8>>,
    tags: OrSet<String>,
    limits: Limits,
    extra: Json,
}

#[derive(Clone, Crdt, Serialize)]
struct Card {
    title: Text,
    done: EwFlag,
}

#[derive(Clone, Crdt, Serialize)]
struct Limits(GCounter, GSet<u8>, Max<u8>, BoundedCounter);

fn initial_value() -> Value {
    json!({
        "name": "Garden",
        "cards": [{"title": "dig the bed", "done": false}, {"title": "sow", "done": false}],
        "votes": {"1": 5, "2": -1},
        "settings": {"a": [1], "b": []},
        "tags": ["x", "y"],
        "limits": [3, [1], 7, 0],
        "extra": {"any": [null]},
    })
}

fn board() -> Doc<Board> {
    let mut board = Doc::<Board>::default();
    let _ =
        board.try_update(&mut replica(1), |board| board.set_from(&initial_value())).expect("the value fits");
    board
}

#[test]
fn a_struct_shows_each_value_that_was_set_and_writes_nothing_for_an_equal_one() {
    let second = json!({
        "name": null,
        "cards": [{"title": "water", "done": true}, {"title": "sow", "done": true}, {"title": "", "done": false}],
        "votes": {"1": 2, "3": 9},
        "settings": {"b": [2]},
        "tags": ["y", "z"],
        "limits": [4, [1, 2], 9, 0],
        "extra": 1,
    });
    let (mut me, mut board) = (replica(2), board());
    for value in [initial_value(), second] {
        let _ = board.try_update(&mut me, |board| board.set_from(&value)).unwrap();
        assert_eq!(serde_json::to_value(&*board).unwrap(), value);
        assert!(board.try_update(&mut me, |board| board.set_from(&value)).unwrap().1.is_empty());
    }
}

#[test]
fn two_whole_values_with_different_changes_merge() {
    let (mut here, mut there) = (board(), board());
    let (mut ours, mut theirs) = (initial_value(), initial_value());
    ours["cards"][0]["done"] = json!(true);
    ours["tags"] = json!(["x"]);
    theirs["cards"] = json!([{"title": "sow", "done": false}, {"title": "dig the bed", "done": false}]);
    theirs["name"] = json!("Yard");
    let _ = here.try_update(&mut replica(2), |board| board.set_from(&ours)).unwrap();
    here.merge(there.try_update(&mut replica(3), |board| board.set_from(&theirs)).unwrap().1);
    let merged = serde_json::to_value(&*here).unwrap();
    assert_eq!(
        merged["cards"],
        json!([{"title": "sow", "done": false}, {"title": "dig the bed", "done": true}])
    );
    assert_eq!((&merged["name"], &merged["tags"]), (&json!("Yard"), &json!(["x"])));
}

#[test]
fn a_value_that_does_not_fit_is_an_error_with_its_path() {
    for (value, error) in [
        (json!({"nmae": "x"}), ": unknown field `nmae`"),
        (json!({"cards": [{"done": 1}]}), " at /cards/0/done: invalid type: integer `1`, expected a boolean"),
        (json!({"votes": {"x": 1}}), " at /votes: invalid type: string \"x\", expected u8"),
        (json!({"limits": [2, [1], 7, 0]}), " at /limits/0: a `GCounter` cannot decrease"),
        (json!({"limits": [3, [], 7, 0]}), " at /limits/1: cannot remove an element from a grow-only `GSet`"),
        (json!({"limits": [3, [1], 6, 0]}), " at /limits/2: a `Max` cannot decrease"),
        (json!({"limits": [3, [1], 7, 5]}), " at /limits/3: cannot overwrite a `BoundedCounter` of 0; use"),
    ] {
        let found =
            board().try_update(&mut replica(2), |board| board.set_from(&value)).unwrap_err().to_string();
        assert!(found.starts_with(&format!("cannot convert the value{error}")), "{found}");
    }
}

#[test]
fn a_text_that_is_set_keeps_concurrent_edits_of_other_words() {
    let mut here = Doc::<Text>::default();
    let _ = here.update(&mut replica(1), |text| text.set("take the cat"));
    let mut there = here.clone();
    let _ = here.update(&mut replica(2), |text| text.set("feed the cat"));
    here.merge(there.update(&mut replica(3), |text| text.set("take the dog")));
    assert_eq!(*here, "feed the dog");
    assert!(*here != *there && here.chars().eq("feed the dog".chars()));
}

#[derive(Crdt, Serialize)]
struct Sample {
    last: LwwRegister<f32>,
    all: MvRegister<f32>,
    ranked: RankedRegister<(u8, f32)>,
    resolved: ResolvedRegister<f32, First>,
    by_key: LwwMap<u8, Vec<f32>>,
    rows: List<LwwRegister<f32>>,
    most: Max<Grade>,
    least: Min<Grade>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Grade {
    #[serde(alias = "good")]
    Good,
}

struct First;

impl Resolve<f32> for First {
    fn resolve(siblings: &[&f32]) -> f32 {
        *siblings[0]
    }
}

#[test]
fn another_spelling_of_a_value_writes_nothing() -> Result<(), crdt_core::json::Error> {
    let form = |kilos: f32| {
        json!({
            "last": kilos, "all": kilos, "ranked": [1, kilos], "resolved": kilos, "by_key": {"1": [kilos]},
            "rows": [kilos, 0.1_f32], "most": "good", "least": "good",
        })
    };
    let save = |doc: &mut Doc<Sample>, id, form: Value| {
        doc.try_update(&mut replica(id), |sample| sample.set_from(&form)).map(|((), delta)| delta)
    };
    let mut doc = Doc::new();
    let _ = save(&mut doc, 1, form(1.2))?;
    assert!(save(&mut doc, 2, form(1.2))?.is_empty());

    doc.merge(save(&mut Doc::new(), 3, form(2.3))?);
    let with_conflicts = json!(*doc);
    assert!(save(&mut doc, 4, with_conflicts)?.is_empty());

    let _ = save(&mut doc, 5, form(2.3_f32.next_up()))?;
    assert_eq!([doc.last.get(), doc.all.get(), doc.rows[0].get()], [Some(&2.3_f32.next_up()); 3]);
    Ok(())
}
