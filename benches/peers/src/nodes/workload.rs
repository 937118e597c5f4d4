//! Edits of users, and their result on plain data.

use serde_json::{Value, json};

use super::Outcome;
use crate::texts::{Edit, Trace};

/// The keys that lead to the edited value.
pub const PATH: [&str; 3] = ["notes", "3f2b8c1e-0000-4000-8000-5a6b7c8d9e0f", "body"];

/// One update of the value at [`PATH`].
pub enum Step {
    /// Edits a text.
    Splice(Edit),
    /// Inserts a task into a list.
    Insert { at: usize, task: u32 },
    /// Moves a task. It has the index `to` afterwards.
    Move { from: usize, to: usize },
    /// Writes a list of records.
    Records(Value),
}

/// Edits, and the document after all of them.
pub struct Workload {
    pub name: String,
    pub steps: Vec<Step>,
    pub document: Value,
}

impl Workload {
    fn new(name: String, steps: Vec<Step>, end: Value) -> Self {
        let nest = |value, key: &str| Value::from_iter([(key, value)]);
        Self { name, steps, document: PATH.into_iter().rfold(end, nest) }
    }

    /// One paste into an empty text.
    pub fn paste(characters: usize) -> Self {
        let text = Random(1).letters(characters, b"etaoin shrdlu cmfwyp ");
        let steps = vec![Step::Splice(Edit { at: 0, removed: 0, text: text.clone() })];
        Self::new("Paste".to_owned(), steps, text.into())
    }

    /// A to-do list with the open tasks above the finished ones. A new task goes to the end of the open ones. Any
    /// open task can go to the top of the finished ones.
    pub fn tasks(edits: usize) -> Self {
        let mut random = Random(1);
        let mut tasks = Vec::new();
        let mut steps = Vec::new();
        let mut open = 0;
        for _ in 0..edits {
            if open < 2 || (open < 12 && random.below(2) == 0) {
                let task = tasks.len() as u32;
                tasks.insert(open, task);
                steps.push(Step::Insert { at: open, task });
                open += 1;
            } else {
                let from = random.below(open);
                open -= 1;
                tasks[from..=open].rotate_left(1);
                steps.push(Step::Move { from, to: open });
            }
        }
        Self::new(format!("To-do list, {edits} edits"), steps, tasks.into())
    }

    /// The edits of one writer of a text.
    pub fn trace(trace: &Trace) -> Outcome<Self> {
        if trace.together.is_some() || trace.edits.iter().any(|edit| !edit.text.is_ascii()) {
            return Err(format!("{}: --nodes needs a sequential trace in ASCII", trace.name).into());
        }
        let steps: Vec<_> = trace.edits.iter().cloned().map(Step::Splice).collect();
        Ok(Self::new(format!("{}, {} edits", trace.name, steps.len()), steps, trace.end.as_str().into()))
    }

    /// One write of a list of records, each with about 90 bytes of JSON.
    pub fn records(count: usize) -> Self {
        let mut random = Random(1);
        let record = |id| {
            let name = random.letters(8, b"abcdefghijklmnopqrstuvwxyz");
            let email = format!("{name}@example.com");
            json!({ "id": id, "name": name, "email": email, "done": random.below(2) == 0, "tags": ["a", "b"] })
        };
        let records: Value = (0..count).map(record).collect();
        Self::new(format!("{count} records in one update"), vec![Step::Records(records.clone())], records)
    }

    /// Returns the characters of the final text, or else the bytes of the final value as JSON.
    pub fn content_size(&self) -> usize {
        match PATH.into_iter().fold(&self.document, |value, key| &value[key]) {
            Value::String(text) => text.chars().count(),
            value => value.to_string().len(),
        }
    }

    /// Returns the mean of the last tenth of these sizes, which shows whether updates grow.
    pub fn last_tenth(sizes: &[usize]) -> f64 {
        let count = sizes.len().div_ceil(10);
        sizes.iter().rev().take(count).sum::<usize>() as f64 / count as f64
    }
}

/// A linear congruential generator, so that all runs do the same work.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn letters(&mut self, count: usize, alphabet: &[u8]) -> String {
        (0..count).map(|_| char::from(alphabet[self.below(alphabet.len())])).collect()
    }
}
