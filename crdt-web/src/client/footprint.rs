//! The dots that a change provides and requires, from which dependencies between changes are derived.

use std::any::Any;
use std::hash::{DefaultHasher, Hasher};

use crdt_core::clock::CausalContext;
use crdt_core::codec::{Limits, Wire};
use crdt_core::json::{Content, Kind, Step};
use crdt_core::{Delta, Doc, Dot, Json, ReplicaId};

/// The dots of a change. A [`Json`] map or text gets a synthetic dot too, because its content is invisible without it.
#[derive(Clone, Debug, Default)]
pub(super) struct Footprint {
    /// The dots that the change adds, and the containers that it creates.
    pub(super) provides: CausalContext,
    /// The subset of `provides` without plain fields and counters. Replacing one of those can neither duplicate nor
    /// hide data.
    pub(super) structure: CausalContext,
    /// The dots that the change removes, and the existing containers into which it writes.
    pub(super) requires: CausalContext,
}

impl Footprint {
    pub(super) fn decode<T: Wire>(bytes: &[u8]) -> Self {
        let delta = Delta::<T>::decode(bytes, &Limits::TRUSTED).unwrap_or_default();
        let mut footprint =
            Self { provides: delta.live(), requires: delta.dead().clone(), ..Self::default() };
        if let Some(json) = (&delta as &dyn Any).downcast_ref() {
            footprint.add_containers(json);
        }
        footprint
    }

    /// Adds the synthetic dots of the containers on each written path, and computes `structure`.
    fn add_containers(&mut self, delta: &Delta<Json>) {
        let mut plain = CausalContext::default();
        for (write, dot) in Doc::<Json>::new().offered(delta).writes().zip(delta.first_dots()) {
            let mut path = DefaultHasher::new();
            for step in write.path.steps() {
                self.requires.insert(container_dot(&path));
                let (bytes, number) = match step {
                    Step::Key(key) => (key.as_bytes(), key.len() as u64),
                    Step::Item(item) => (&item.replica.as_bytes()[..], !item.seq),
                };
                path.write_u64(number);
                path.write(bytes);
            }
            match (write.content, write.path.steps().last()) {
                (Content::Container(Kind::Map | Kind::Text), Some(_)) => {
                    self.provides.insert(container_dot(&path))
                }
                (Content::Characters(_), _) => self.requires.insert(container_dot(&path)),
                (Content::Value(_), Some(Step::Key(_))) | (Content::Amount, _) => plain.insert(dot),
                _ => false,
            };
        }
        self.requires = self.requires.difference(&self.provides);
        self.structure = self.provides.difference(&plain);
    }
}

/// Returns the synthetic dot for the container at a path. No real writer has its replica id.
fn container_dot(path: &DefaultHasher) -> Dot {
    Dot::new(ReplicaId::from_bytes(*b"paths of changes"), path.finish() % Dot::MAX_SEQ + 1)
}
