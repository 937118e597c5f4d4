//! Documents with many plain strings. Each conversion of one adds a writer.

use crdt_core::clock::CausalContext;
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kinds};
use crdt_core::{Delta, Doc, Json, Replica, ReplicaId};

type Edit<'a> = &'a dyn Fn(JsonEditor<'_>) -> Result<(), Error>;

fn writer(id: u128) -> Replica {
    Replica::new(ReplicaId::from_u128(id))
}

fn notes(count: usize) -> (Doc<Json>, Delta<Json>) {
    let mut doc = Doc::<Json>::new();
    let fill = |json: JsonEditor<'_>| (0..count).try_for_each(|at| json.set_at(&format!("/{at}"), "milk"));
    let ((), delta) = doc.try_update(&mut writer(1), fill).unwrap();
    (doc, delta)
}

/// Returns the delta of a browser client that declares the first three notes as texts.
fn stage(doc: &Doc<Json>, edit: Edit<'_>) -> Delta<Json> {
    let kinds: Kinds = serde_json::from_str(r#"{"/0": "text", "/1": "text", "/2": "text"}"#).unwrap();
    let staged = doc.stage(&mut writer(9), |json| {
        json.use_rules_of_page();
        edit(json.with_kinds(&kinds))
    });
    staged.unwrap().1
}

#[test]
fn an_unchanged_string_is_not_converted() {
    let (mut doc, _) = notes(3);
    assert!(stage(&doc, &|json| json.set(doc.value())).is_empty());

    let ((), concurrent) =
        Doc::<Json>::new().try_update(&mut writer(2), |json| json.set_at("/0", "tea")).unwrap();
    doc.merge(concurrent);
    let shown = doc.value();
    let delta = stage(&doc, &|json| json.set(shown.clone()));
    assert_eq!((delta.entries().len(), doc.conflicts().len()), (0, 1));
    doc.merge(delta);
    assert_eq!((doc.value(), doc.conflicts().len()), (shown, 0));
}

#[test]
fn both_runs_of_an_edit_give_new_items_the_same_ids() {
    let (mut doc, _) = notes(3);
    let copies = std::cell::RefCell::new(Vec::new());
    let edit: Edit<'_> = &|json| {
        for at in ["/2", "/0"] {
            json.set_at(at, "milk")?;
            json.at("/cards")?.push()?.set("dig")?;
            json.set_at(at, "oat milk")?;
        }
        json.at("/cards")?.push()?.set("sow")?;
        copies.replace(json.copied_strings());
        Ok(())
    };
    let mut first = doc.clone();
    first.merge(stage(&doc, edit));
    let mut skipped = Vec::new();
    for (string, end) in copies.take() {
        let conversion = doc.conversion(string).unwrap();
        doc.merge(conversion.to_delta());
        skipped.push((conversion.kind, end));
    }
    assert_eq!(skipped.len(), 2);
    doc.merge(stage(&doc, &|json| {
        for (kind, end) in &skipped {
            json.skip_copy(*kind, *end);
        }
        edit(json)
    }));
    let ids = |doc: &Doc<Json>| [0, 1, 2].map(|at| doc.pointer("/cards").unwrap().id(at).unwrap());
    assert_eq!((doc.value(), ids(&doc)), (first.value(), ids(&first)));
}

#[test]
fn the_context_of_many_writers_copies_only_the_changed_ones() {
    let (mut doc, _) = notes(400);
    for at in 0..400 {
        doc.merge(doc.text_conversion(&format!("/{at}")));
        assert!(at < 128 || doc.context().loose_replicas() <= 21);
    }
}

struct Rng(u64);

impl Rng {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % end
    }
}

/// Converts, edits and removes notes. In the second half most are removed, so their writers leave the id table.
fn history(rng: &mut Rng) -> Vec<Delta<Json>> {
    let (mut doc, first) = notes(300);
    let mut deltas = vec![first];
    let mut writers: Vec<_> = (2..150).map(writer).collect();
    for step in 0..1200 {
        let at = format!("/{}", rng.below(300));
        deltas.push(doc.text_conversion(&at));
        doc.merge(deltas.last().unwrap().clone());
        let edited = doc.try_update(&mut writers[rng.below(148)], |json| match rng.below(8) {
            0 => json.set_at(&at, "tea"),
            1 => json.at("/views")?.add(1),
            2 => json.at(&at)?.text().map(|text| text.replace(0..text.len().min(1), "M")),
            _ if step > 500 => json.remove_at(&at),
            _ => json.at(&at)?.text().map(|text| text.push_str("!")),
        });
        deltas.extend(edited.ok().map(|((), delta)| delta));
    }
    deltas
}

#[test]
fn cached_fingerprints_and_contexts_equal_computed_ones() {
    for seed in 0..3 {
        let mut rng = Rng(seed);
        let mut deltas = history(&mut rng);
        for _ in 0..100 * seed {
            let len = deltas.len();
            deltas.swap(rng.below(len), rng.below(len));
        }
        let mut doc = Doc::<Json>::new();
        // Only its clones are read, so it never has a cache.
        let mut uncached = Doc::<Json>::new();
        let mut seen = CausalContext::default();
        for delta in deltas {
            let dots = delta.context();
            seen.union_with(&dots);
            uncached.merge(delta.clone());
            doc.merge(delta);
            match rng.below(20) {
                0..3 => assert_eq!(doc.fingerprint(), uncached.clone().fingerprint()),
                3..5 => assert_eq!(doc.context(), seen),
                5..7 => assert_eq!(doc.context().shared_difference(&dots), seen.difference(&dots)),
                7 => doc = doc.clone(),
                _ => {}
            }
        }
    }
}

#[test]
fn writers_leave_a_cached_id_table_and_return_to_it() {
    let mut doc = Doc::<Json>::new();
    let mut uncached = Doc::<Json>::new();
    let mut writers: Vec<_> = (1..=400).map(writer).collect();
    for at in (0..400).chain(100..200) {
        // Every second writer loses its only entry to a later one.
        let key = if at % 2 == 0 { format!("/{at}") } else { "/last".to_owned() };
        let ((), delta) = doc.try_update(&mut writers[at], |json| json.set_at(&key, at.to_string())).unwrap();
        uncached.merge(delta);
        let fresh = uncached.clone();
        assert_eq!((doc.fingerprint(), doc.context()), (fresh.fingerprint(), fresh.context()));
    }
}
