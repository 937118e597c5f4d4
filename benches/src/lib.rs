//! Shared code of the benches: a common way to write to each type, and documents of a given size.
//!
//! The size of a document is the number of its writes. In a set or map, each write has its own element or
//! key. A counter or a register should stay small however often it is written, and the benches check that.

pub mod restarts;
pub mod soak;

use std::error::Error;

use crdt_core::codec::Wire;
use crdt_core::{Delta, Doc, GCounter, LwwMap, LwwRegister, OrMap, OrSet, PnCounter, Replica, ReplicaId};

/// An error in a bench.
pub type Failure = Box<dyn Error + Send + Sync>;

/// A type to be measured.
pub trait Sample: Wire + Clone {
    /// The name of the type in the benches.
    const NAME: &'static str;

    /// Writes the slot with this number, or rewrites it.
    fn write(editor: &Self::Editor<'_>, number: u64);
}

/// The sizes of documents.
pub const SIZES: [u64; 2] = [1_000, 100_000];

/// The number of replicas that have written a document.
const WRITERS: u64 = 4;

/// An element or key of the length of a short name.
#[must_use]
pub fn key(number: u64) -> String {
    format!("user:{number:06}")
}

/// A document and a replica that writes to it.
pub struct Writer<T: Sample> {
    doc: Doc<T>,
    replica: Replica,
    /// The number of writes so far. The next one goes to another slot.
    write_count: u64,
    size: u64,
}

impl<T: Sample> Writer<T> {
    /// Makes a document of `size` writes by several replicas in turn. `replica` is the next writer.
    #[must_use]
    pub fn new(replica: u64, size: u64) -> Self {
        let mut doc = Doc::<T>::default();
        for writer in 0..WRITERS {
            let mut me = Replica::new(id(writer));
            for number in (writer..size).step_by(WRITERS as usize) {
                let _ = doc.update(&mut me, |editor| T::write(&editor, number));
            }
        }
        Self { doc, replica: Replica::new(id(WRITERS + replica)), write_count: 0, size }
    }

    /// The document.
    #[must_use]
    pub fn doc(&self) -> &Doc<T> {
        &self.doc
    }

    /// Rewrites a different slot each time, so that the document keeps its size.
    pub fn rewrite(&mut self) -> Delta<T> {
        // The stride shares no factor with the sizes, so it reaches every slot in a scattered order.
        self.write_count += 1;
        let number = self.write_count.wrapping_mul(7_919) % self.size;
        self.doc.update(&mut self.replica, |editor| T::write(&editor, number))
    }

    /// Writes new slots in one update.
    pub fn extend(&mut self, first: u64, count: u64) -> Delta<T> {
        self.doc.update(&mut self.replica, |editor| {
            for number in first..first + count {
                T::write(&editor, number);
            }
        })
    }
}

fn id(replica: u64) -> ReplicaId {
    ReplicaId::from_u128(u128::from(replica + 1) << 64 | 0xc0de)
}

impl Sample for GCounter {
    const NAME: &'static str = "GCounter";

    fn write(editor: &Self::Editor<'_>, number: u64) {
        editor.add(number | 1);
    }
}

impl Sample for PnCounter {
    const NAME: &'static str = "PnCounter";

    fn write(editor: &Self::Editor<'_>, number: u64) {
        if number.is_multiple_of(3) { editor.sub(number | 1) } else { editor.add(number | 1) }
    }
}

impl Sample for LwwRegister<String> {
    const NAME: &'static str = "LwwRegister";

    fn write(editor: &Self::Editor<'_>, number: u64) {
        editor.set(key(number));
    }
}

impl Sample for OrSet<String> {
    const NAME: &'static str = "OrSet";

    fn write(editor: &Self::Editor<'_>, number: u64) {
        editor.insert(key(number));
    }
}

impl Sample for LwwMap<String, u64> {
    const NAME: &'static str = "LwwMap";

    fn write(editor: &Self::Editor<'_>, number: u64) {
        editor.insert(key(number), number);
    }
}

/// Ten elements under each key.
impl Sample for OrMap<String, OrSet<u64>> {
    const NAME: &'static str = "OrMap";

    fn write(editor: &Self::Editor<'_>, number: u64) {
        editor.entry(key(number / 10).as_str()).insert(number % 10);
    }
}

/// Calls a generic function for every type that has benches.
#[macro_export]
macro_rules! for_every_type {
    ($bench:ident($($argument:expr),*)) => {
        $bench::<crdt_core::GCounter>($($argument),*);
        $bench::<crdt_core::PnCounter>($($argument),*);
        $bench::<crdt_core::LwwRegister<String>>($($argument),*);
        $bench::<crdt_core::OrSet<String>>($($argument),*);
        $bench::<crdt_core::LwwMap<String, u64>>($($argument),*);
        $bench::<crdt_core::OrMap<String, crdt_core::OrSet<u64>>>($($argument),*);
    };
}
