//! Migrates the stored [creations](super::creation) of release 0.2.0 or earlier, where several hosts could create one document.
//! Such a document shows the value that 0.2.0 gives it. Later creations lack the notes, and never take part.
//!
//! - Of different creations, one wins. The entries of each other one are removed, and its value becomes a conflict at the
//!   root. The rank of a creation never changes, so concurrent repairs never remove the overall winner.
//! - Equal creations are one creation: a value that was replaced or removed in one of them is removed from all.
//!
//! Later edits stay, because no entry tells which creation its writer has seen. A repair is an ordinary delta, so replicas
//! that make none converge too. Its new entries have a hash as their replica id, so equal repairs add them once.
//!
//! Only a creation with a claim takes part. A validated client can write any timestamp, but no claim.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

use super::creation::{CREATION, EXTENT, Origin, SUMMARY, WEAKEST};
use super::node::child::ChildEntry;
use super::node::notes::{self, OPEN, ORIGINAL, Topic, UNITS, UnitsKey};
use super::node::register::Atom;
use super::stock::POOLED_STAMP;
use super::{Content, Json, JsonEntry, Kind, Step, Value, Write};
use crate::clock::CausalContext;
use crate::doc::{Delta, Doc};
use crate::dot::{Dot, ReplicaId};
use crate::list::ListEntry;
use crate::register::Stamped;

/// One creation of the document.
struct Creation {
    /// The dot of the claim, which follows the dots of the content.
    claim: Dot,
    first_seq: u64,
    /// The hash of the content, negated if the creation expires. The creations of version 0.1.9 have none.
    hash: Option<i128>,
}

impl Creation {
    fn contains(&self, dot: Dot) -> bool {
        dot.replica == self.claim.replica && (self.first_seq..self.claim.seq).contains(&dot.seq)
    }

    fn is_equal_to(&self, other: &Self) -> bool {
        self.hash.is_some() && self.hash == other.hash
    }

    /// Returns the live entries of the creation.
    fn entries(&self, doc: &Doc<Json>) -> Delta<Json> {
        self.entries_until(doc, self.claim.seq)
    }

    fn entries_until(&self, doc: &Doc<Json>, last_seq: u64) -> Delta<Json> {
        let mut dots = CausalContext::default();
        dots.insert_range(self.claim.replica, self.first_seq, last_seq);
        doc.entries_of(&dots)
    }

    /// Returns the created value, without the parts that edits have replaced.
    fn value(&self, doc: &Doc<Json>) -> Value {
        // A later addition or sale of the writer replaces the total that has the initial amount.
        let is_total = |write: &Write<'_>| matches!(write.content, Content::Amount | Content::Units);
        let later = self.entries_until(doc, Dot::MAX_SEQ);
        let mut alone = Doc::<Json>::new();
        alone.merge(select(&later, |dot, write| self.contains(dot) || is_total(write)));
        alone.value()
    }
}

impl Doc<Json> {
    /// Returns the part of [`repair_repeats`](Doc::repair_repeats) that settles concurrent creations.
    pub(super) fn repair_creations(&self) -> Delta<Json> {
        let claims = self.notes_on(CREATION).count();
        if claims < 2 {
            return Delta::default();
        }
        let creations = self.creations();
        let register = &self.register().inner;
        let is_edited = register.iter().any(|root| Origin::of(root.stamp) == Origin::Edit);
        // The register has the order of the ranks. An emptied creation is not in it, and so beats no other one.
        let ranked = register.dots().zip(register.iter()).filter_map(|(dot, root)| {
            Some((
                creations.iter().find(|creation| creation.contains(self.ids().dot(dot)))?,
                root.value.kind(),
            ))
        });
        let ranked: Vec<_> = ranked.collect();
        let has_unconditional_value = is_edited && claims > creations.len();
        let winner = ranked.first().map(|(first, _)| *first).filter(|_| !has_unconditional_value);

        // A plain value is a whole conflict already.
        let losers = ranked.iter().filter(|(creation, kind)| {
            *kind != Kind::Value
                && winner.is_none_or(|winner| winner.claim != creation.claim && !winner.is_equal_to(creation))
        });
        // A winner of version 0.1.9 merges by field. Users can have relied on those fields ever since, and its rank says nothing
        // about its expiry.
        if winner.is_some_and(|winner| winner.hash.is_none()) {
            return Delta::default();
        }
        let losers: Vec<_> = losers.map(|(loser, _)| *loser).collect();
        let mut repair: Delta<Json> =
            losers.iter().map(|loser| self.withdraw(loser, winner, &creations)).collect();
        if !repair.is_empty() {
            self.add_conflicts(&losers, &mut repair);
        } else if creations.windows(2).all(|pair| pair[0].is_equal_to(&pair[1]))
            && (is_edited || ranked.len() == creations.len())
        {
            repair = self.share_removals(&creations);
        }
        repair
    }

    /// Returns whether a creation has written this dot, and the ranks alone decide between the creations.
    pub(super) fn is_of_ranked_creation(&self, dot: Dot) -> bool {
        let creations = self.creations();
        creations.iter().any(|creation| creation.contains(dot))
            && creations.iter().all(|creation| creation.hash.is_some())
    }

    fn creations(&self) -> Vec<Creation> {
        let number_at = |topic: Topic, claim: Dot, offset: u64| {
            let cell = self.note_cell(topic)?;
            let wanted = Dot::new(claim.replica, claim.seq + offset);
            let (_, note) = cell.dots().zip(cell.iter()).find(|(dot, _)| self.ids().dot(*dot) == wanted)?;
            Some(notes::number(note))
        };
        let claims = self.note_cell(CREATION).into_iter().flat_map(|claims| claims.dots());
        let creations = claims.map(|dot| self.ids().dot(dot)).filter_map(|claim| {
            let first_seq = number_at(EXTENT, claim, 1)?.clamp(1, claim.seq.into()) as u64;
            Some(Creation { claim, first_seq, hash: number_at(SUMMARY, claim, 2) })
        });
        creations.collect()
    }

    /// Returns a delta that removes the content of a losing creation. `winner` is `None` for an unconditional value.
    fn withdraw(&self, loser: &Creation, winner: Option<&Creation>, all: &[Creation]) -> Delta<Json> {
        let is_of_winner = |dot| {
            winner.is_some_and(|winner| winner.contains(dot)) || !all.iter().any(|other| other.contains(dot))
        };
        let has_winning_stock = |path: &[Step<'_>]| {
            self.stored_descendant(path).is_some_and(|node| {
                let mut values = node.register().inner.dots().zip(node.register().inner.iter());
                values.any(|(dot, value)| {
                    value.value.kind() == Kind::Stock && is_of_winner(self.ids().dot(dot))
                })
            })
        };
        let entries = loser.entries(self);
        let removed = select(&entries, |_, Write { path, content, .. }| match content {
            // The loser's counter stays a part of the winner's stock, so that its sales are charged.
            Content::Container(Kind::Stock) => !has_winning_stock(path.steps()),
            Content::Characters(_) => {
                !winner.is_some_and(|winner| self.is_copied(path.steps(), loser, winner))
            }
            // The start value of a counter stays, because reads subtract it from the total of its writer.
            content => matches!(content, Content::Value(_) | Content::Container(_) | Content::Position),
        });
        let mut delta = Delta::new(Vec::new(), removed.live());
        let stocks = select(&entries, |_, write| write.content == Content::Container(Kind::Stock));
        delta.extend(stocks.entries.iter().map(|(dot, entry)| self.void_units(loser, (*dot, entry))));
        delta
    }

    /// Returns whether the winner's text at a path is a [later copy](Self::has_original) of the loser's. The copy is then
    /// removed, so the loser's characters must stay.
    fn is_copied(&self, path: &[Step<'_>], loser: &Creation, winner: &Creation) -> bool {
        let notes = self.stored_descendant(path).into_iter().flat_map(Json::notes);
        notes.filter(|(topic, _)| notes::subject(**topic) == ORIGINAL).any(|(_, cell)| {
            let dots = cell.dots().map(|dot| self.ids().dot(dot));
            dots.skip_while(|dot| !winner.contains(*dot)).any(|dot| loser.contains(dot))
        })
    }

    /// Returns a delta that voids the units which a losing creation has put into the pool of a stock.
    ///
    /// A sale can replace the entry with these units, so a removal would not work. Instead, the delta records a further
    /// delivery with two runs and no units of its own. Reads deduct its second run.
    fn void_units(&self, loser: &Creation, stock: (Dot, &JsonEntry)) -> Delta<Json> {
        let mut delta = Delta::default();
        let node = self.stored_descendant(Write::new(stock.0, stock.1, false).path.steps());
        for (topic, cell) in node.into_iter().flat_map(Json::notes) {
            let subject = notes::subject(*topic);
            for (dot, note) in cell.dots().map(|dot| self.ids().dot(dot)).zip(cell.iter()) {
                if ![UNITS, OPEN].contains(&subject) || note.stamp != POOLED_STAMP || !loser.contains(dot) {
                    continue;
                }
                let mut entries = Vec::new();
                if subject == UNITS {
                    let id = repair_id(dot, 0);
                    let key = UnitsKey { step: id.as_u128() as u64, ..UnitsKey::from_topic(*topic) };
                    let run = with_path_of(stock, &JsonEntry::Notes((key.topic(UNITS), note.clone())));
                    entries = vec![(Dot::new(id, 1), run.clone()), (Dot::new(id, 2), run)];
                }
                delta.merge(Delta::new(entries, [dot].into_iter().collect()));
            }
        }
        delta
    }

    /// Adds the value of each loser to the register of the root, unless the repaired document has that value.
    fn add_conflicts(&self, losers: &[&Creation], repair: &mut Delta<Json>) {
        let mut repaired = self.clone();
        repaired.merge(repair.clone());
        let shown = repaired.value();
        for (claim, value) in losers.iter().map(|loser| (loser.claim, loser.value(self))) {
            let dot = Dot::new(repair_id(claim, value.stable_hash()), 1);
            let value = match value {
                _ if value == shown => continue,
                Value::String(text) => Atom::String(text),
                Value::Number(number) => Atom::Number(number),
                whole => Atom::Whole(Box::new(whole)),
            };
            let entry = JsonEntry::Value(Stamped { stamp: WEAKEST, value });
            repair.merge(Delta::new(vec![(dot, entry)], CausalContext::default()));
        }
    }

    /// Returns a delta that removes each value that one of these equal creations has lost.
    fn share_removals(&self, creations: &[Creation]) -> Delta<Json> {
        let is_value = |write: &Write<'_>| matches!(write.content, Content::Value(_) | Content::Container(_));
        let copies: Vec<_> = creations.iter().map(|creation| creation.entries(self)).collect();
        let paths = copies.iter().map(|copy| {
            let writes = copy.entries.iter().map(|(dot, entry)| Write::new(*dot, entry, false));
            writes.filter(is_value).map(|write| write.path.0).collect::<BTreeSet<_>>()
        });
        let paths: Vec<_> = paths.collect();
        let is_lost = |_, write: &Write<'_>| {
            (is_value(write) || matches!(write.content, Content::Characters(_)))
                && paths.iter().any(|paths| !paths.contains(write.path.steps()))
        };
        copies.iter().map(|copy| Delta::new(Vec::new(), select(copy, is_lost).live())).collect()
    }
}

/// Returns the entries that pass a test.
fn select(delta: &Delta<Json>, test: impl Fn(Dot, &Write<'_>) -> bool) -> Delta<Json> {
    let selected = delta.entries.iter().filter(|(dot, entry)| test(*dot, &Write::new(*dot, entry, false)));
    Delta::new(selected.cloned().collect::<Vec<_>>(), CausalContext::default())
}

/// Returns the replica id for new entries that are determined by the entry with this dot, and by this hash (I2).
fn repair_id(dot: Dot, hash: u64) -> ReplicaId {
    let writer = dot.replica.as_u128();
    let half = |number| notes::hash_of(&[(writer >> 64) as u64, writer as u64, dot.seq, hash, number]);
    ReplicaId::from_u128(u128::from(half(0)) << 64 | u128::from(half(1)))
}

/// Returns a copy of the root-level `entry`, moved to the path of `target`.
pub(super) fn with_path_of((dot, target): (Dot, &JsonEntry), entry: &JsonEntry) -> JsonEntry {
    let child = |below: &ChildEntry| ChildEntry(Box::new(with_path_of((dot, &below.0), entry)));
    match target {
        JsonEntry::Map((key, below)) => JsonEntry::Map((key.clone(), child(below))),
        JsonEntry::List(item) => {
            let below = item.content().expect("the path of a value leads through the content of items");
            JsonEntry::List(ListEntry::in_item(item.item(dot), child(below)))
        }
        _ => entry.clone(),
    }
}
