//! Migrations on several devices. The oracle knows only plain values and which device has received which event.
#![expect(clippy::unwrap_used, reason = "the helpers of a test fail like the test")]

use std::collections::BTreeSet;

use crdt_core::clock::Stamp;
use crdt_core::codec::{InitialError, Limits, Migrations};
use crdt_core::{
    BoundedCounter, Crdt, Delta, Doc, Json, LwwRegister, OrMap, PnCounter, Replica, ReplicaId, Text,
};
use proptest::prelude::*;
use serde_json::json;

#[derive(Crdt)]
struct Page {
    body: Text,
    views: PnCounter,
    title: LwwRegister<char>,
}

type Wiki = OrMap<u8, Page>;

/// The old bodies that a device can have for a page. They share no letter, and a longer one wins.
const INPUTS: [&str; 3] = ["ab", "cde", "fghi"];

fn migration(wiki: &Doc<Wiki>, key: u8, input: &str) -> Delta<Wiki> {
    let run = Delta::migration(wiki, &format!("v2/{key}"), |wiki| {
        let page = wiki.entry(&key);
        page.body.push_str(input);
        page.views.add(100 * input.len() as u64);
        page.title.set('-');
        Ok::<_, InitialError>(())
    });
    run.unwrap()
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Run(&'static str),
    /// A user has typed this letter, made it the title, and added a view.
    Typed(char),
    Erased(char),
}

#[derive(Default)]
struct Device {
    wiki: Doc<Wiki>,
    events: BTreeSet<(u8, Event)>,
}

impl Device {
    fn pull(&mut self, other: &Self) {
        self.wiki.merge_from(&other.wiki);
        self.events.extend(&other.events);
    }

    /// Migrates a page, and compares it with the oracle.
    fn migrate(&mut self, key: u8, input: &'static str) {
        let mut runs: Vec<_> =
            INPUTS.into_iter().filter(|run| self.events.contains(&(key, Event::Run(run)))).collect();
        if runs.is_empty() {
            runs.push(input);
            self.events.insert((key, Event::Run(input)));
        }
        self.wiki.merge(migration(&self.wiki, key, input));
        assert!(migration(&self.wiki, key, input).is_empty());
        assert_eq!(Migrations::runs(&self.wiki, &format!("v2/{key}")), runs.len());

        let (page, winner) = (&self.wiki[&key], runs[runs.len() - 1]);
        let typed: Vec<_> =
            ('α'..='ω').filter(|letter| self.events.contains(&(key, Event::Typed(*letter)))).collect();
        let stays = |letter: &char| !self.events.contains(&(key, Event::Erased(*letter)));
        let (copied, mut inserted): (Vec<_>, Vec<_>) = page.body.chars().partition(char::is_ascii);
        inserted.sort_unstable();
        assert_eq!(copied, winner.chars().filter(stays).collect::<Vec<_>>());
        assert_eq!(inserted, typed.iter().copied().filter(stays).collect::<Vec<_>>());
        assert_eq!(page.views.value(), (100 * winner.len() + typed.len()) as i128);
        assert!(typed.is_empty() || typed.contains(page.title.get().unwrap()));
    }
}

proptest! {
    #![proptest_config(crate::size::cases(1000))]

    #[test]
    fn one_run_counts_with_all_edits(steps in prop::collection::vec((0..3usize, 0..2u8, 0..8, 0..60usize), 0..25)) {
        let mut devices: [Device; 3] = Default::default();
        let mut writers = [1, 2, 3].map(|id| Replica::new(ReplicaId::from_u128(id)));
        // Without a clock, a writer would have the time of the migration.
        writers.iter_mut().for_each(|writer| writer.observe(Stamp::from_millis(1)));
        for ((who, key, action, number), letter) in steps.into_iter().zip('α'..) {
            let [device, other] = devices.get_disjoint_mut([who, (who + 1 + number % 2) % 3]).unwrap();
            match action {
                0..3 => device.migrate(key, INPUTS[number % 3]),
                3 | 4 => device.pull(other),
                5 => device.wiki = Doc::decode(&device.wiki.encode().unwrap(), &Limits::TRUSTED).unwrap(),
                _ => _ = device.wiki.update(&mut writers[who], |wiki| {
                    let page = wiki.entry(&key);
                    let at = number % (page.body.len() + 1);
                    if action == 6 && at < page.body.len() {
                        device.events.insert((key, Event::Erased(page.body.chars_at(at).next().unwrap())));
                        page.body.remove(at..=at);
                    } else {
                        device.events.insert((key, Event::Typed(letter)));
                        page.body.insert(at, &letter.to_string());
                        page.title.set(letter);
                        page.views.add(1);
                    }
                }),
            }
        }
        for from in 0..5 {
            let [other, device] = devices.get_disjoint_mut([from % 3, (from + 1) % 3]).unwrap();
            device.pull(other);
            (0..2).for_each(|key| device.migrate(key, INPUTS[0]));
        }
        assert!(devices.iter().all(|device| device.wiki == devices[0].wiki));
    }
}

#[test]
fn three_devices_copy_once_and_a_removed_copy_stays_removed() {
    let mut wiki = Doc::from((0..3).map(|_| migration(&Doc::new(), 1, "Hello.")).collect::<Delta<_>>());
    assert!(wiki[&1].body == "Hello." && wiki[&1].views.value() == 600);
    let _ = wiki.update(&mut Replica::random(), |wiki| wiki.clear());
    let wiki = Doc::decode(&wiki.encode().unwrap(), &Limits::TRUSTED).unwrap();
    assert!(migration(&wiki, 1, "Other").is_empty());
}

#[test]
fn an_engine_keeps_one_run_of_equal_size_for_each_of_its_names() {
    let runs = (0..3).flat_map(|key| ["ab", "cd"].map(|input| migration(&Doc::new(), key, input)));
    let (mut wiki, mut names) = (Doc::from(runs.collect::<Delta<_>>()), Migrations::default());
    names.insert("v2/0");
    names.insert("v2/1");
    wiki.merge(names.repair(&wiki));
    assert_eq!([0, 1, 2].map(|key| wiki[&key].body.len()), [2, 2, 4]);
    assert!(names.repair(&wiki).is_empty());
}

#[test]
fn a_list_in_json_is_copied_once_and_an_edit_of_the_loser_is_a_conflict() {
    let migrate = |doc: &mut Doc<Json>, rows| {
        let run = Delta::migration(doc, "v2", |new| {
            (0..rows).try_for_each(|row| new.entry("rows")?.push()?.set([("n", row)]))?;
            Ok::<_, Box<dyn std::error::Error>>(())
        });
        doc.merge(run.unwrap());
    };
    let mut first = Doc::<Json>::new();
    let _ = first.try_update(&mut Replica::random(), |doc| doc.set([("old", 1)])).unwrap();
    let mut merged = first.clone();
    for (rows, path) in [(2, "/rows/0/a"), (2, "/rows/1/b"), (1, "/rows/0/c")] {
        let mut device = first.clone();
        migrate(&mut device, rows);
        let _ = device.try_update(&mut Replica::random(), |doc| doc.at(path)?.set(true)).unwrap();
        merged.merge_from(&device);
    }
    migrate(&mut merged, 0);
    assert_eq!(json!(*merged), json!({ "old": 1, "rows": [{ "n": 0, "a": true }, { "n": 1, "b": true }] }));
    assert_eq!(
        json!(merged.conflicts()),
        json!([{ "at": "/rows/-", "value": { "c": true }, "reason": "removed" }])
    );
}

#[test]
fn a_migration_cannot_create_escrow_rights() {
    let run = Delta::migration(&Doc::<BoundedCounter>::new(), "v2", |stock| {
        stock.add(5);
        Ok(())
    });
    assert_eq!(run, Err(InitialError::Rights));
}
