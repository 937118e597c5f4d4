//! A workload in the memory of the crates that take long to build.

use std::collections::HashMap;

use automerge::transaction::Transactable;
use automerge::{AutoCommit, AutoSerde, ObjId, ObjType, ROOT, ReadDoc, ScalarValue, hydrate};
use loro::{ExportMode, LoroDoc, LoroList, LoroMap, LoroMovableList, LoroText, LoroValue};
use serde::Deserialize;
use serde_json::{Value, json, to_value};
use yrs::types::ToJson;
use yrs::updates::decoder::Decode;
use yrs::{
    Any, Array, ArrayPrelim, ArrayRef, Map, MapPrelim, MapRef, ReadTxn, Text, TextPrelim, TextRef, Transact,
    TransactionMut,
};

use super::workload::{PATH, Step, Workload};
use super::{Column, Figures, Outcome, check};
use crate::measure::{heap, nanos, process_nanos};

pub const COLUMNS: [Column; 3] =
    [("yrs", run::<Yrs>), ("loro", run::<Loro>), ("automerge", run::<Automerge>)];

/// A document of another crate.
trait Peer: Sized {
    /// The handle of the text or the list at [`PATH`].
    type Place;

    /// Returns a document with an empty text or list at [`PATH`].
    fn new(is_text: bool) -> Outcome<(Self, Self::Place)>;

    /// Makes an edit, commits it and returns the size of its exported update.
    fn edit(&mut self, place: &Self::Place, step: &Step) -> Outcome<usize>;

    fn save(&mut self) -> Outcome<Vec<u8>>;

    fn load(snapshot: &[u8]) -> Outcome<Self>;

    fn value(&self) -> Outcome<Value>;
}

fn run<P: Peer>(workload: &Workload) -> Outcome<Figures> {
    let mut sizes = Vec::with_capacity(workload.steps.len());
    let (held, (edit, written)) = heap(|| {
        nanos(|| -> Outcome<P> {
            let (mut peer, place) = P::new(matches!(workload.steps[0], Step::Splice(_)))?;
            for step in &workload.steps {
                sizes.push(peer.edit(&place, step)?);
            }
            Ok(peer)
        })
    });
    let snapshot = written?.save()?;
    let (loaded_heap, loaded) = heap(|| -> Outcome<_> {
        let (load, loaded) = process_nanos(|| -> Outcome<_> {
            let peer = P::load(&snapshot)?;
            Ok((peer.value()?, peer))
        });
        let (value, peer) = loaded?;
        check("the snapshot", &value, workload)?;
        Ok((peer, load))
    });
    let state = snapshot.len() as f64;
    Ok(Figures {
        edit,
        update: Workload::last_tenth(&sizes),
        state,
        join: state,
        stored: state,
        files: [f64::NAN; 3],
        heap: held,
        load: loaded?.1,
        loaded_heap,
    })
}

/// The container of a crate whose texts and lists have different types.
enum Place<T, L> {
    Text(T),
    List(L),
}

const MIXED: &str = "a workload edits either a text or a list";

fn items(records: &Value) -> &[Value] {
    records.as_array().map_or(&[], Vec::as_slice)
}

struct Yrs(yrs::Doc);

impl Peer for Yrs {
    type Place = Place<TextRef, ArrayRef>;

    fn new(is_text: bool) -> Outcome<(Self, Self::Place)> {
        // Random ids have 32 bits.
        let doc = yrs::Doc::with_client_id(0x8000_0000);
        let notes = doc.get_or_insert_map(PATH[0]);
        let note = notes.insert(&mut doc.transact_mut(), PATH[1], MapPrelim::default());
        let place = match is_text {
            true => Place::Text(note.insert(&mut doc.transact_mut(), PATH[2], TextPrelim::new(""))),
            false => Place::List(note.insert(&mut doc.transact_mut(), PATH[2], ArrayPrelim::default())),
        };
        Ok((Self(doc), place))
    }

    fn edit(&mut self, place: &Self::Place, step: &Step) -> Outcome<usize> {
        let transaction = &mut self.0.transact_mut();
        match (place, step) {
            (Place::Text(text), Step::Splice(edit)) => {
                if edit.removed > 0 {
                    text.remove_range(transaction, edit.at as u32, edit.removed as u32);
                }
                text.insert(transaction, edit.at as u32, &edit.text);
            }
            (Place::List(list), Step::Insert { at, task }) => _ = list.insert(transaction, *at as u32, *task),
            (Place::List(list), Step::Move { from, to }) => {
                let task = list.get(transaction, *from as u32).ok_or("no task")?.to_json(transaction);
                list.remove(transaction, *from as u32);
                list.insert(transaction, *to as u32, task);
            }
            // An insertion walks the list up to its index, so the last record comes first.
            (Place::List(list), Step::Records(records)) => {
                for record in items(records).iter().rev() {
                    let map = list.insert(transaction, 0, MapPrelim::default());
                    fill_yrs(transaction, &map, record)?;
                }
            }
            _ => return Err(MIXED.into()),
        }
        Ok(transaction.encode_update_v1().len())
    }

    fn save(&mut self) -> Outcome<Vec<u8>> {
        Ok(self.0.transact().encode_state_as_update_v1(&yrs::StateVector::default()))
    }

    fn load(snapshot: &[u8]) -> Outcome<Self> {
        let doc = yrs::Doc::new();
        doc.transact_mut().apply_update(yrs::Update::decode_v1(snapshot)?)?;
        Ok(Self(doc))
    }

    fn value(&self) -> Outcome<Value> {
        let notes = self.0.get_or_insert_map(PATH[0]);
        let mut document = json!({});
        document[PATH[0]] = to_value(notes.to_json(&self.0.transact()))?;
        Ok(document)
    }
}

/// Writes a record whose fields are plain values or lists of them. The items of a list go in one call, because a commit
/// takes quadratic time to join single items.
fn fill_yrs(transaction: &mut TransactionMut<'_>, map: &MapRef, record: &Value) -> Outcome<()> {
    for (key, value) in record.as_object().ok_or("a record is an object")? {
        match Any::deserialize(value)? {
            Any::Array(items) => {
                let list = map.insert(transaction, key.as_str(), ArrayPrelim::default());
                list.insert_range(transaction, 0, items.iter().cloned());
            }
            plain => _ = map.insert(transaction, key.as_str(), plain),
        }
    }
    Ok(())
}

struct Loro(LoroDoc);

impl Peer for Loro {
    type Place = Place<LoroText, LoroMovableList>;

    fn new(is_text: bool) -> Outcome<(Self, Self::Place)> {
        let doc = LoroDoc::new();
        let note = doc.get_map(PATH[0]).insert_container(PATH[1], LoroMap::new())?;
        let place = match is_text {
            true => Place::Text(note.insert_container(PATH[2], LoroText::new())?),
            false => Place::List(note.insert_container(PATH[2], LoroMovableList::new())?),
        };
        doc.commit();
        Ok((Self(doc), place))
    }

    fn edit(&mut self, place: &Self::Place, step: &Step) -> Outcome<usize> {
        let before = self.0.oplog_vv();
        match (place, step) {
            (Place::Text(text), Step::Splice(edit)) => {
                text.delete(edit.at, edit.removed)?;
                text.insert(edit.at, &edit.text)?;
            }
            (Place::List(list), Step::Insert { at, task }) => list.insert(*at, *task)?,
            (Place::List(list), Step::Move { from, to }) => list.mov(*from, *to)?,
            (Place::List(list), Step::Records(records)) => {
                for record in items(records) {
                    fill_loro(&list.push_container(LoroMap::new())?, record)?;
                }
            }
            _ => return Err(MIXED.into()),
        }
        self.0.commit();
        Ok(self.0.export(ExportMode::updates(&before))?.len())
    }

    fn save(&mut self) -> Outcome<Vec<u8>> {
        Ok(self.0.export(ExportMode::Snapshot)?)
    }

    fn load(snapshot: &[u8]) -> Outcome<Self> {
        Ok(Self(LoroDoc::from_snapshot(snapshot)?))
    }

    fn value(&self) -> Outcome<Value> {
        Ok(to_value(self.0.get_deep_value())?)
    }
}

/// Like [`fill_yrs`].
fn fill_loro(map: &LoroMap, record: &Value) -> Outcome<()> {
    for (key, value) in record.as_object().ok_or("a record is an object")? {
        if let Value::Array(items) = value {
            let list = map.insert_container(key, LoroList::new())?;
            for item in items {
                list.push(LoroValue::deserialize(item)?)?;
            }
        } else {
            map.insert(key, LoroValue::deserialize(value)?)?;
        }
    }
    Ok(())
}

struct Automerge(AutoCommit);

impl Peer for Automerge {
    type Place = ObjId;

    fn new(is_text: bool) -> Outcome<(Self, ObjId)> {
        let mut doc = AutoCommit::new();
        let notes = doc.put_object(ROOT, PATH[0], ObjType::Map)?;
        let note = doc.put_object(notes, PATH[1], ObjType::Map)?;
        let place = doc.put_object(note, PATH[2], if is_text { ObjType::Text } else { ObjType::List })?;
        doc.commit();
        Ok((Self(doc), place))
    }

    fn edit(&mut self, place: &ObjId, step: &Step) -> Outcome<usize> {
        let doc = &mut self.0;
        match step {
            Step::Splice(edit) => doc.splice_text(place, edit.at, edit.removed as isize, &edit.text)?,
            Step::Insert { at, task } => doc.insert(place, *at, u64::from(*task))?,
            Step::Move { from, to } => {
                let task = doc.get(place, *from)?.and_then(|(task, _)| task.as_u64()).ok_or("no task")?;
                doc.delete(place, *from)?;
                doc.insert(place, *to, task)?;
            }
            Step::Records(records) => doc.splice(place, 0, 0, items(records).iter().map(automerge_input))?,
        }
        doc.commit();
        Ok(doc.get_last_local_change().map_or(0, |change| change.raw_bytes().len()))
    }

    fn save(&mut self) -> Outcome<Vec<u8>> {
        Ok(self.0.save())
    }

    fn load(snapshot: &[u8]) -> Outcome<Self> {
        Ok(Self(AutoCommit::load(snapshot)?))
    }

    fn value(&self) -> Outcome<Value> {
        Ok(to_value(AutoSerde::from(&self.0))?)
    }
}

fn automerge_input(value: &Value) -> hydrate::Value {
    match value {
        Value::Array(items) => items.iter().map(automerge_input).collect::<Vec<_>>().into(),
        Value::Object(fields) => {
            let fields = fields.iter().map(|(key, value)| (key.as_str(), automerge_input(value)));
            fields.collect::<HashMap<_, _>>().into()
        }
        Value::String(text) => text.as_str().into(),
        Value::Bool(flag) => ScalarValue::Boolean(*flag).into(),
        other => other.as_u64().map_or(ScalarValue::Null, ScalarValue::Uint).into(),
    }
}
