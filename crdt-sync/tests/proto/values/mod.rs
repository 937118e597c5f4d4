//! A write either fails, or shows the same keys and values on its writer, on peers and after a restart.

mod shapes;

use std::cell::Cell;
use std::collections::{HashMap, HashSet};
use std::convert::Infallible;

use crdt_core::codec::{InitialError, Limits};
use crdt_core::{
    Crdt, Delta, Doc, Fork, LwwMap, LwwRegister, OrMap, OrSet, Replica, ReplicaId, Text, UndoLog,
};
use crdt_sync::proto::{Engine, Now, WalkRole};
use crdt_sync::store::FaultyStore;
use rand::rngs::ChaCha12Rng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use self::shapes::Shape;
use crate::proto::lab::{Lab, config, short_log};
use crate::size;

#[derive(Crdt)]
struct App {
    values: LwwMap<u8, Shape>,
    unordered: LwwRegister<HashMap<u8, Shape>>,
    elements: OrSet<Shape>,
    keys: LwwMap<Shape, ()>,
    notes: OrMap<Shape, Text>,
    counted: LwwRegister<Counted>,
}

/// The content that an `App` must show.
#[derive(Debug, Default, PartialEq)]
struct Model {
    values: HashMap<u8, Shape>,
    unordered: Option<HashMap<u8, Shape>>,
    /// The elements, the keys, and the keys of the notes.
    keys: [HashSet<Shape>; 3],
}

#[derive(Clone, Copy, Debug)]
enum Place {
    Value(u8),
    Unordered,
    Key(usize),
}

impl Model {
    fn of(app: &App) -> Self {
        Self {
            values: app.values.iter().map(|(key, value)| (*key, value.clone())).collect(),
            unordered: app.unordered.get().cloned(),
            keys: [
                app.elements.iter().cloned().collect(),
                app.keys.keys().cloned().collect(),
                app.notes.keys().cloned().collect(),
            ],
        }
    }

    /// Returns whether the write must succeed.
    fn write(&mut self, place: Place, shape: &Shape) -> bool {
        let Some(expected) = shape.expected() else { return false };
        match place {
            Place::Value(key) => _ = self.values.insert(key, expected),
            Place::Unordered => self.unordered = Some(unordered(&expected)),
            Place::Key(_) if expected != *shape => return false,
            Place::Key(field) => _ = self.keys[field].insert(expected),
        }
        true
    }
}

fn unordered(shape: &Shape) -> HashMap<u8, Shape> {
    (0..4).map(|key| (key, shape.clone())).collect()
}

fn edit(app: &AppEditor<'_>, place: Place, shape: &Shape) {
    match place {
        Place::Value(key) => app.values.insert(key, shape.clone()),
        Place::Unordered => app.unordered.set(unordered(shape)),
        Place::Key(0) => app.elements.insert(shape.clone()),
        Place::Key(1) => app.keys.insert(shape.clone(), ()),
        Place::Key(_) => app.notes.entry(shape).push_str("note"),
    }
}

/// Writes through a random call of the engine. Returns the text of an error.
fn write(
    engine: &mut Engine<App>,
    now: Now,
    rng: &mut ChaCha12Rng,
    edit: &dyn Fn(AppEditor<'_>),
) -> Result<(), String> {
    if engine.doc().is_new() {
        let content = Delta::initial(|app| {
            edit(app);
            Ok::<_, InitialError>(())
        });
        let content = content.map_err(|error| error.to_string())?;
        return engine.initialize(now, content).map(drop).map_err(|error| error.to_string());
    }
    let written = match rng.random_range(0..4) {
        0 => engine.update(now, edit),
        1 => engine.update_undoable(now, &mut UndoLog::new(), edit),
        2 => {
            let mut me = Replica::new(ReplicaId::from_u128(rng.random()));
            let Ok(((), delta)) = engine.doc().stage(&mut me, |app| {
                edit(app);
                Ok::<_, Infallible>(())
            });
            engine.import(now, delta)
        }
        _ => {
            let mut fork = Fork::of(engine.doc());
            fork.update(edit);
            engine.commit(now, fork)
        }
    };
    written.map(drop).map_err(|error| error.to_string())
}

#[test]
fn each_shape_is_rejected_or_shows_as_expected_on_the_writer_a_peer_and_after_a_restart() {
    for seed in 0..size(20, 1_000) {
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        let mut config = config();
        // Half of the restarts load a snapshot, and the others replay updates.
        if seed % 2 == 0 {
            config.store_log_bytes = 1024;
        }
        let disk = FaultyStore::default();
        let mut lab = Lab::<App>::new(&["peer"], &config);
        lab.start_from("writer", &config, &disk);
        lab.link("writer", "peer");
        let mut model = Model::default();
        for step in 0..40 {
            let shape = Shape::random(&mut rng, 3);
            let places = [Place::Value(step % 8), Place::Unordered, Place::Key(rng.random_range(0..3))];
            let place = places[rng.random_range(0..3)];
            let now = lab.now;
            let result = write(lab.engine("writer"), now, &mut rng, &|app| edit(&app, place, &shape));
            let context = format!("seed {seed}, {shape:?} as {place:?}: {result:?}");
            assert_eq!(result.is_ok(), model.write(place, &shape), "{context}");
            assert!(result.err().is_none_or(|error| error.contains("shapes::Shape")), "{context}");
            lab.settle();
            lab.persist("writer", &disk);
            for name in ["writer", "peer"] {
                assert_eq!(Model::of(lab.engine(name).doc()), model, "{name}, {context}");
            }
        }
        lab.start_from("writer", &config, &disk);
        lab.start("joiner", &config);
        lab.link("writer", "joiner");
        lab.settle();
        for name in ["writer", "joiner"] {
            assert_eq!(Model::of(lab.engine(name).doc()), model, "{name} after the restart, seed {seed}");
        }
        let file = lab.engine("writer").doc().encode().expect("accepted values have bytes");
        let loaded = Doc::<App>::decode(&file, &Limits::default()).expect("its own bytes");
        assert_eq!(Model::of(&loaded), model, "a file, seed {seed}");
    }
}

#[test]
fn an_undo_and_a_redo_restore_normalised_values() {
    let mut lab = Lab::<App>::new(&["writer", "peer"], &config());
    lab.link("writer", "peer");
    let now = lab.now;
    let mut log = UndoLog::new();
    for name in ["Ann", "Bob"] {
        let insert = |app: AppEditor<'_>| app.values.insert(0, Shape::Lowercase(name.into()));
        lab.engine("writer").update_undoable(now, &mut log, insert).expect("the type may normalise");
    }
    let failed = lab.engine("writer").try_update_undoable(now, &mut log, |app| {
        app.values.clear();
        Err::<(), _>("it is neither a write nor a step")
    });
    assert!(failed.is_err());
    for (is_undo, expected) in [(true, "ann"), (false, "bob")] {
        let revert = if is_undo { Engine::undo } else { Engine::redo };
        assert!(matches!(revert(lab.engine("writer"), now, &mut log), Ok(Some(_))));
        lab.settle();
        for name in ["writer", "peer"] {
            assert_eq!(lab.engine(name).doc().values.get(&0), Some(&Shape::Lowercase(expected.into())));
        }
    }
}

#[test]
fn a_node_transfers_a_stored_value_that_it_could_not_write() {
    let mut old = Doc::<LwwMap<u8, Unchanged>>::new();
    let delta = old.update(&mut Replica::new(ReplicaId::from_u128(1)), |map| map.insert(0, Unchanged {}));
    let mut lab = Lab::<LwwMap<u8, Extended>>::new(&["donor", "joiner"], &short_log());
    let now = lab.now;
    let unlimited = Extended { limit: Some(None) };
    assert!(lab.engine("donor").update(now, |map| map.insert(0, unlimited.clone())).is_err());

    let mut first = Lab::<LwwMap<u8, Unchanged>>::new(&[], &short_log());
    let disk = FaultyStore::default();
    first.start_from("donor", &short_log(), &disk);
    first.engine("donor").import(now, delta).expect("an ordinary value");
    first.persist("donor", &disk);
    lab.start_from("donor", &short_log(), &disk);
    // These writes push the value out of the log.
    for limit in 0..50 {
        let limited = Extended { limit: Some(Some(limit)) };
        lab.engine("donor").update(now, |map| map.insert(1, limited)).expect("an ordinary value");
        lab.persist("donor", &disk);
    }
    lab.link("donor", "joiner");
    lab.settle();
    assert_eq!(lab.outcomes("joiner", WalkRole::Receiver).len(), 1);
    assert!(lab.engine("joiner").doc().contains_key(&0));
}

#[derive(Clone, Serialize, Deserialize)]
struct Unchanged {}

/// A later version of `Unchanged`, whose default cannot be written.
#[derive(Clone, Serialize, Deserialize)]
struct Extended {
    #[serde(default = "no_limit")]
    limit: Option<Option<u8>>,
}

fn no_limit() -> Option<Option<u8>> {
    Some(None)
}

thread_local! {
    /// How often this thread has serialised and deserialised a `Counted`.
    static PASSES: Cell<(u32, u32)> = const { Cell::new((0, 0)) };
}

#[derive(Clone)]
struct Counted;

impl Serialize for Counted {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        PASSES.set((PASSES.get().0 + 1, PASSES.get().1));
        to.serialize_none()
    }
}

impl<'de> Deserialize<'de> for Counted {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        PASSES.set((PASSES.get().0, PASSES.get().1 + 1));
        Option::<u8>::deserialize(from).map(|_| Self)
    }
}

#[test]
fn a_write_encodes_decodes_and_compares_its_value_once() {
    let mut lab = Lab::<App>::new(&["a"], &config());
    let now = lab.now;
    PASSES.set((0, 0));
    lab.engine("a").update(now, |app| app.counted.set(Counted)).expect("an ordinary value");
    assert_eq!(PASSES.get(), (2, 1), "the comparison serialises the decoded value");
}
