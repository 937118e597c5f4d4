//! The parts of a change by which other changes can build on it.

use std::any::Any;
use std::hash::{DefaultHasher, Hasher};

use crdt_core::clock::CausalContext;
use crdt_core::codec::{Limits, Wire};
use crdt_core::json::{Content, Kind, Step};
use crdt_core::{Delta, Doc, Dot, Json, ReplicaId};

/// The dots of a change. A map or a text of [`Json`] counts as a dot too, because its content does not show without it.
#[derive(Clone, Debug, Default)]
pub(super) struct Footprint {
    /// The dots that it adds, and the containers that it creates.
    pub(super) gives: CausalContext,
    /// Those of them that are no plain field or counter. To replace such a value doubles and hides nothing.
    pub(super) structure: CausalContext,
    /// The dots that it removes, and the older containers into which it writes.
    pub(super) needs: CausalContext,
}

impl Footprint {
    pub(super) fn of<T: Wire>(bytes: &[u8]) -> Self {
        let delta = Delta::<T>::decode(bytes, &Limits::TRUSTED).unwrap_or_default();
        let mut footprint = Self { gives: delta.live(), needs: delta.dead().clone(), ..Self::default() };
        if let Some(json) = (&delta as &dyn Any).downcast_ref() {
            footprint.add_places(json);
        }
        footprint
    }

    fn add_places(&mut self, delta: &Delta<Json>) {
        let mut plain = CausalContext::default();
        for (write, dot) in Doc::<Json>::new().offered(delta).writes().zip(delta.first_dots()) {
            let mut path = DefaultHasher::new();
            for step in write.path.steps() {
                self.needs.insert(container(&path));
                let (bytes, number) = match step {
                    Step::Key(key) => (key.as_bytes(), key.len() as u64),
                    Step::Item(item) => (&item.replica.as_bytes()[..], !item.seq),
                };
                path.write_u64(number);
                path.write(bytes);
            }
            match (write.content, write.path.steps().last()) {
                (Content::Container(Kind::Map | Kind::Text), Some(_)) => self.gives.insert(container(&path)),
                (Content::Characters(_), _) => self.needs.insert(container(&path)),
                (Content::Value(_), Some(Step::Key(_))) | (Content::Amount, _) => plain.insert(dot),
                _ => false,
            };
        }
        self.needs = self.needs.difference(&self.gives);
        self.structure = self.gives.difference(&plain);
    }
}

/// Returns the dot for the container at a path. No writer has its replica id.
fn container(path: &DefaultHasher) -> Dot {
    Dot::new(ReplicaId::from_bytes(*b"paths of changes"), path.finish() % Dot::MAX_SEQ + 1)
}
