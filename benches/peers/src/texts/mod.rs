//! The same text, written edit by edit with other crates and with `crdt-core`.

#[cfg(feature = "heavy")]
mod heavy;
mod together;
mod trace;

use std::error::Error;

use crdt_core::codec::Limits;
use crdt_core::{Delta, Doc, Replica, ReplicaId, Text, TextEditor};

use crate::items::id;
use crate::measure::{heap, median, nanos};
use crate::report::digits;
#[cfg(feature = "heavy")]
use heavy::columns as others;
use together::Together;
pub use trace::{Edit, Trace};

/// A replicated text in the comparison.
trait Author: Sized {
    /// An empty text of the writer with this number.
    fn new(writer: usize) -> Self;

    /// Makes one edit of a typing user.
    fn edit(&mut self, edit: &Edit);

    /// Makes an edit and returns the bytes for the other replicas.
    fn publish(&mut self, edit: &Edit) -> Vec<u8>;

    /// Merges the result of `publish` of another replica.
    fn receive(&mut self, bytes: &[u8]);

    /// Makes all edits in one update.
    fn edit_all(&mut self, edits: &[Edit]);

    /// The state as bytes.
    fn encode(&mut self) -> Vec<u8>;

    /// Another replica that gets the state.
    fn decode(bytes: &[u8]) -> Self;

    /// The text.
    fn text(&self) -> String;
}

/// `Doc<Text>`.
struct Ours {
    doc: Doc<Text>,
    me: Replica,
}

fn apply(text: &TextEditor<'_>, edit: &Edit) {
    text.replace(edit.at..edit.at + edit.removed, &edit.text);
}

impl Author for Ours {
    fn new(writer: usize) -> Self {
        Self { doc: Doc::default(), me: Replica::new(ReplicaId::from_u128(id((writer + 1) as _))) }
    }

    fn edit(&mut self, edit: &Edit) {
        drop(self.doc.update(&mut self.me, |text| apply(&text, edit)));
    }

    fn publish(&mut self, edit: &Edit) -> Vec<u8> {
        self.doc.update(&mut self.me, |text| apply(&text, edit)).encode().expect("text has bytes")
    }

    fn receive(&mut self, bytes: &[u8]) {
        self.doc.merge(Delta::decode(bytes, &Limits::default()).expect("the bytes are its own"));
    }

    fn edit_all(&mut self, edits: &[Edit]) {
        drop(self.doc.update(&mut self.me, |text| edits.iter().for_each(|edit| apply(&text, edit))));
    }

    fn encode(&mut self) -> Vec<u8> {
        self.doc.encode().expect("text has bytes")
    }

    fn decode(bytes: &[u8]) -> Self {
        let doc = Doc::decode(bytes, &Limits::default()).expect("the bytes are its own");
        Self { doc, me: Replica::new(ReplicaId::from_u128(id(2))) }
    }

    fn text(&self) -> String {
        self.doc.to_string()
    }
}

/// The rows of the table, with their units.
const ROWS: [(&str, &str); 8] = [
    ("one edit", "ns/edit"),
    ("one edit and its bytes", "ns/edit"),
    ("bytes of an update", "B"),
    ("all edits in one update", "ns/edit"),
    ("heap", "B/character"),
    ("bytes of the state", "B/character"),
    ("encode the state", "ns/character"),
    ("decode the state", "ns/character"),
];

/// Does the work once, and returns a number for each row.
fn run<A: Author>(trace: &Trace) -> Result<[f64; ROWS.len()], String> {
    if let Some(together) = &trace.together {
        return run_together::<A>(trace, together);
    }
    let edits = trace.edits.len() as f64;
    let characters = trace.end.chars().count() as f64;
    let same = |author: &A| if author.text() == trace.end { Ok(()) } else { Err("another text".to_owned()) };
    let (held, (edit, mut author)) = heap(|| {
        nanos(|| {
            let mut author = A::new(0);
            for edit in &trace.edits {
                author.edit(edit);
            }
            author
        })
    });
    same(&author)?;
    let (encode, bytes) = nanos(|| author.encode());
    drop(author);
    let (decode, author) = nanos(|| A::decode(&bytes));
    same(&author)?;
    let (publish, (author, sent)) = nanos(|| {
        let mut author = A::new(0);
        let sent: usize = trace.edits.iter().map(|edit| author.publish(edit).len()).sum();
        (author, sent)
    });
    same(&author)?;
    let (at_once, author) = nanos(|| {
        let mut author = A::new(0);
        author.edit_all(&trace.edits);
        author
    });
    same(&author)?;
    Ok([
        edit / edits,
        publish / edits,
        sent as f64 / edits,
        at_once / edits,
        held / characters,
        bytes.len() as f64 / characters,
        encode / characters,
        decode / characters,
    ])
}

/// The same for several writers. An edit includes its merge on all other replicas. Two rows have no number.
fn run_together<A: Author>(trace: &Trace, together: &Together) -> Result<[f64; ROWS.len()], String> {
    let edits = trace.edits.len() as f64;
    let characters = trace.end.chars().count() as f64;
    let (held, (publish, (mut authors, sent))) = heap(|| nanos(|| together.replay::<A>()));
    let first = authors.first_mut().ok_or("no writer")?;
    let (encode, bytes) = nanos(|| first.encode());
    let (decode, loaded) = nanos(|| A::decode(&bytes));
    if authors.iter().chain([&loaded]).any(|author| author.text() != trace.end) {
        return Err("another text".to_owned());
    }
    let [held, state, encode, decode] =
        [held / authors.len() as f64, bytes.len() as f64, encode, decode].map(|all| all / characters);
    Ok([f64::NAN, publish / edits, sent as f64 / edits, f64::NAN, held, state, encode, decode])
}

/// A crate, its work, and how often that is done at most.
type Column = (&'static str, fn(&Trace) -> Result<[f64; ROWS.len()], String>, usize);

fn columns() -> Vec<Column> {
    let ours: Column = ("ours", run::<Ours>, usize::MAX);
    others().into_iter().chain([ours]).collect()
}

#[cfg(not(feature = "heavy"))]
fn others() -> [Column; 0] {
    []
}

/// Prints a table of medians for each trace. The crates take turns.
pub fn compare(traces: &[Trace], repetitions: usize) -> Result<(), Box<dyn Error>> {
    for trace in traces {
        let mut columns = columns();
        // It takes minutes to merge the edits of other writers one by one.
        columns.retain(|(name, ..)| trace.together.is_none() || *name != "automerge");
        let mut runs: Vec<Vec<[f64; ROWS.len()]>> = columns.iter().map(|_| Vec::new()).collect();
        for repetition in 0..repetitions {
            let turns = columns.iter().zip(&mut runs);
            for ((name, work, most), runs) in turns.filter(|((.., most), _)| repetition < *most) {
                eprintln!("Text, {name}: run {} of {}", repetition + 1, repetitions.min(*most));
                runs.push(work(trace).map_err(|wrong| format!("Text, {name}: {wrong}"))?);
            }
        }
        println!("\nText of {} edits, {}\n", trace.edits.len(), trace.name);
        print!("| {:27} | {:12} ", "", "unit");
        for (name, ..) in &columns {
            print!("| {name:>13} ");
        }
        println!("|\n|:---|:---{}|", "|---:".repeat(columns.len()));
        for (row, (name, unit)) in ROWS.iter().enumerate().filter(|(row, _)| !runs[0][0][*row].is_nan()) {
            print!("| {name:27} | {unit:12} ");
            for runs in &runs {
                print!("| {:>13} ", digits(median(runs.iter().map(|run| run[row]).collect())));
            }
            println!("|");
        }
    }
    Ok(())
}
