//! Forged changes from a malicious client, which hosts must reject or neutralize.

use crdt_core::clock::Stamp;
use crdt_core::editor::JsonEditor;
use crdt_core::json::{Error, Kind, Kinds, Value};
use crdt_core::{Delta, Doc, Json, Replica, ReplicaId};
use crdt_sync::proto::{Answer, Checks, Config, Engine, GuestKey, PeerError, PeerId};

use super::world::{A, B, Edit, World, checks, forge};

const KEY: GuestKey = GuestKey([7; 32]);

fn mallory() -> Replica {
    Replica::new(KEY.id())
}

/// Returns a world whose document has a value of each kind.
fn world() -> World {
    let mut world = World::new();
    world.write(A, &|doc| {
        doc.at("/text")?.text()?.push_str("ab");
        doc.at("/list")?.push()?.set(1)?;
        doc.at("/sum")?.add(1)
    });
    world.run(1);
    world
}

const START: &str = r#"{"text": "ab", "list": [1], "sum": 1}"#;

/// Returns the document of the first host after edits that its writer has not made yet.
fn with_future_edit(world: &World, edit: Edit<'_>) -> Doc<Json> {
    let mut doc = world.doc(A).clone();
    let member = world.hosts[A].engine.status().replica.unwrap();
    let _ = doc.try_update(&mut Replica::new(member), edit).unwrap();
    doc
}

#[track_caller]
fn assert_rejected(answer: Answer, expected: &str) {
    assert!(matches!(&answer, Answer::Refused(reason) if reason.contains(expected)), "{answer:?}");
}

type Fork = fn(JsonEditor<'_>, i64) -> Result<(), Error>;

/// For a plain value, a text, a list and a counter: two edits that take the same dots, and the value with the first one.
const FORKS: [(Fork, &str); 4] = [
    (|doc, side| doc.set_at("/x", side), r#"{"text": "ab", "list": [1], "sum": 1, "x": 2}"#),
    (
        |doc, side| doc.at("/text")?.text().map(|text| text.push_str(&format!("<{side}>"))),
        r#"{"text": "ab<2>", "list": [1], "sum": 1}"#,
    ),
    (|doc, side| doc.at("/list")?.push()?.set(side), r#"{"text": "ab", "list": [1, 2], "sum": 1}"#),
    (|doc, side| doc.at("/sum")?.add(side), r#"{"text": "ab", "list": [1], "sum": 3}"#),
];

#[test]
fn two_contents_under_one_dot_at_two_hosts_are_both_removed() {
    for (edit, _) in FORKS {
        let mut world = world();
        let _pages = [world.open_connected("ann", A), world.open_connected("bob", B)];
        world.partition();
        for (host, side) in [(A, 2), (B, 3)] {
            let change = forge(world.doc(host), &mut mallory(), &|doc| edit(doc, side));
            assert_eq!(world.offer(host, &[KEY], &change), Answer::Taken);
        }
        // Neither host may mistake the other's silence for causal stability.
        world.run(60);
        assert_ne!(world.doc(A).value(), world.doc(B).value());
        world.link();
        world.run(2);
        world.assert_all(START);
        assert!(world.hosts.iter().any(|host| host.voided == ["mallory"]));
    }
}

#[test]
fn a_host_keeps_the_first_of_two_contents_under_one_dot() {
    for (edit, first) in FORKS {
        let mut world = world();
        for change in [2, 3].map(|side| forge(world.doc(A), &mut mallory(), &|doc| edit(doc, side))) {
            assert_eq!(world.offer(A, &[KEY], &change), Answer::Taken);
        }
        world.run(30);
        world.assert_all(first);
        assert_eq!(world.doc(B).authors(KEY.id()), ["mallory"]);
    }
}

#[test]
fn a_client_writes_only_under_its_own_ids() {
    let mut world = world();
    let tab = world.open_connected("ann", A);
    world.edit(tab, &|doc| doc.set_at("/ann", 1));
    world.run(1);
    let ids: Vec<ReplicaId> = world.doc(A).context().iter().map(|(id, _)| id).collect();
    assert_eq!(ids.len(), 2);
    for id in ids.into_iter().chain([ReplicaId::from_u128(5)]) {
        let change = forge(world.doc(A), &mut Replica::new(id), &|doc| doc.set_at("/x", 1));
        assert_rejected(world.offer(A, &[KEY], &change), "another writer");
        assert_rejected(world.offer(A, &[], &change), "another writer");
    }
    let mut mallory = mallory();
    let mut change = |world: &World| forge(world.doc(A), &mut mallory, &|doc| doc.at("/sum")?.add(1));
    let first = change(&world);
    assert_eq!(world.offer(A, &[KEY], &first), Answer::Taken);
    let second = change(&world).encode().unwrap();
    assert_rejected(world.offer_as("eve", A, &[KEY], &second), "another user");
    world.run(1);
    world.assert_all(r#"{"text": "ab", "list": [1], "sum": 2, "ann": 1}"#);
}

#[test]
fn a_removal_of_unused_dots_has_no_effect() {
    let mut world = world();
    let ahead = with_future_edit(&world, &|doc| {
        doc.at("/later")?.text().map(|text| text.push_str(&"x".repeat(5000)))
    });
    let change = forge(&ahead, &mut mallory(), &|doc| doc.remove_at("/later"));
    let before = world.hosts[A].engine.vector().clone();
    assert_eq!(world.offer(A, &[KEY], &change), Answer::Part);
    assert_eq!(*world.hosts[A].engine.vector(), before, "nothing is written");
    (0..100).for_each(|_| world.write(A, &|doc| doc.at("/text")?.text().map(|text| text.push_str("c"))));
    world.run(1);
    world.assert_all(&START.replace("ab", &format!("ab{}", "c".repeat(100))));
}

#[test]
fn a_client_cannot_remove_future_increments() {
    let mut world = world();
    let ahead = with_future_edit(&world, &|doc| (0..500).try_for_each(|_| doc.at("/sum")?.add(1 << 40)));
    let change = forge(&ahead, &mut mallory(), &|doc| doc.remove_at("/sum"));
    assert_eq!(world.offer(A, &[KEY], &change), Answer::Part);
    (0..100).for_each(|_| world.write(A, &|doc| doc.at("/sum")?.add(1)));
    world.run(1);
    world.assert_all(&START.replace(r#""sum": 1"#, r#""sum": 101"#));
}

#[test]
fn a_client_cannot_write_into_a_future_list_item() {
    let mut world = world();
    let push: Edit<'_> = &|doc| doc.at("/list")?.push()?.set([("name", "tea")]);
    let change = forge(&with_future_edit(&world, push), &mut mallory(), &|doc| {
        doc.set_at("/list/1/price", 0)?;
        doc.at("/list")?.move_item(1, 0)
    });
    assert_eq!(world.offer(A, &[KEY], &change), Answer::Part);
    world.write(A, push);
    world.run(1);
    world.assert_all(&START.replace("[1]", r#"[1, {"name": "tea"}]"#));
}

#[test]
fn a_change_with_a_future_timestamp_is_deferred() {
    let mut world = world();
    let mut mallory = mallory();
    mallory.observe(Stamp::from_millis(world.now.wall_ms + 3_600_000));
    let change = forge(world.doc(A), &mut mallory, &|doc| doc.set_at("/x", 1));
    assert!(matches!(world.offer(A, &[KEY], &change), Answer::Later(reason) if reason.contains("clock")));
    world.now = world.now.after(std::time::Duration::from_secs(3_541));
    assert_eq!(world.offer(A, &[KEY], &change), Answer::Taken);
}

#[test]
fn a_future_timestamp_is_accepted_only_to_overwrite_another_one() {
    let mut world = world();
    let mut wrong = Replica::new(ReplicaId::from_u128(5));
    let far = Stamp::from_millis(world.now.wall_ms + 1_000_000_000);
    wrong.observe(far);
    let old = forge(world.doc(A), &mut wrong, &|doc| doc.set_at("/old", 1));
    world.hosts[A].engine.import(world.now, old).unwrap();
    let replacement = forge(world.doc(A), &mut mallory(), &|doc| doc.set_at("/old", 2));
    assert_eq!(world.offer(A, &[KEY], &replacement), Answer::Taken);
    let mut mallory = mallory();
    mallory.observe(far);
    let other = forge(world.doc(A), &mut mallory, &|doc| doc.set_at("/other", 2));
    assert!(matches!(world.offer(A, &[KEY], &other), Answer::Later(_)));
}

#[test]
fn a_restored_host_admits_no_second_content() {
    let mut world = world();
    let backup = world.hosts[A].disk.clone();
    let [left, right] =
        ["left", "right"].map(|side| forge(world.doc(A), &mut mallory(), &|doc| doc.set_at("/x", side)));
    assert_eq!(world.offer(A, &[KEY], &left), Answer::Taken);
    let next = forge(world.doc(A), &mut mallory(), &|doc| doc.set_at("/y", 1));
    assert_eq!(world.offer(A, &[KEY], &next), Answer::Taken);
    let entries = world.doc(A).live_len();
    world.run(30);
    assert_eq!(world.doc(B).live_len(), entries - 1, "the first receipt is gone");

    world.restart(A, Some(backup));
    world.run(30);
    assert!(matches!(world.offer(A, &[KEY], &right), Answer::Later(reason) if reason.contains("restored")));
    world.link();
    world.run(2);
    assert_eq!(world.offer(A, &[KEY], &right), Answer::Taken);
    world.run(1);
    world.assert_all(&START.replace('}', r#", "x": "left", "y": 1}"#));
}

#[test]
fn a_client_cannot_change_receipts_bounded_counters_or_host_metadata() {
    let mut world = world();
    let kinds = Kinds::default().with("/stock", Kind::Stock).unwrap();
    world.write(A, &|doc| doc.with_kinds(&kinds).set_at("/stock", 5));
    let edits: [(Edit<'_>, &str); 3] = [
        (&|doc| doc.remove_at("/stock"), "stock"),
        (&|doc| doc.at("/stock")?.add(1), "stock"),
        (
            &|doc| {
                doc.raise_floor(ReplicaId::from_u128(1), 99);
                Ok(())
            },
            "the server's metadata",
        ),
    ];
    for (edit, words) in edits {
        let change = forge(world.doc(A), &mut mallory(), edit);
        assert_rejected(world.offer(A, &[KEY], &change), words);
    }

    let mut before = world.doc(A).clone();
    let change = forge(&before, &mut mallory(), &|doc| doc.set_at("/x", 1));
    assert_eq!(world.offer(A, &[KEY], &change), Answer::Taken);
    before.merge(change);
    let receipt = world.doc(A).difference(&before).entries()[0].0;
    // Any entry under the dot of the receipt gives a removal of that dot.
    let _ = before.update(&mut Replica::new(receipt.replica), |doc| doc.set_at("/y", 1).unwrap());
    let removal = forge(&before, &mut mallory(), &|doc| doc.remove_at("/y"));
    assert!(removal.dead().contains(receipt));
    assert_rejected(world.offer(A, &[KEY], &removal), "a field that the server does not know");
    assert_rejected(world.offer_as("mallory", A, &[KEY], b"\x01garbage"), "cannot be read");
}

#[test]
fn new_ids_count_towards_the_quota() {
    let mut world = world();
    world.hosts[A].checks = Some(checks().quota(10_000));
    let mut offer = |keys: std::ops::Range<u16>| {
        let key = |number: u16| GuestKey(std::array::from_fn(|at| number.to_le_bytes()[at % 2]));
        let (keys, mut change) = (keys.map(key).collect::<Vec<_>>(), Delta::default());
        for key in &keys {
            change.merge(forge(world.doc(A), &mut Replica::new(key.id()), &|doc| doc.at("/sum")?.add(1)));
        }
        world.offer(A, &keys, &change)
    };
    assert_rejected(offer(0..2000), "1024 client keys");
    assert!(matches!(offer(0..1000), Answer::Later(reason) if reason.contains("quota is 10000")));
    let taken = (0..100).filter(|key| offer(*key..key + 1) == Answer::Taken).count();
    assert!((20..=39).contains(&taken), "{taken} ids of at least 256 bytes");
    assert_eq!(world.doc(A).context().replicas(), taken + 1);
}

#[test]
fn only_true_initial_content_needs_no_key() {
    let mut world = World::new();
    let initial = |words: &'static str| {
        Delta::<Json>::initial(|doc| {
            doc.at("/note")?.text()?.push_str(words);
            doc.at("/note")?.text()?.insert(1, "-");
            doc.at("/sum")?.add(2)?;
            doc.set_at("/list", serde_json::from_str::<Value>(r#"[{"a": [1]}, 2]"#)?)?;
            Ok::<_, Box<dyn std::error::Error>>(())
        })
        .unwrap()
    };
    let id = initial("ab").entries()[0].0.replica;
    let other = forge(world.doc(A), &mut Replica::new(id), &|doc| doc.set_at("/note", "mine"));
    assert_rejected(world.offer(A, &[], &other), "another writer");
    world.partition();
    for (user, host) in [("ann", A), ("bob", B)] {
        assert_eq!(world.offer_as(user, host, &[], &initial("ab").encode().unwrap()), Answer::Taken);
    }
    world.link();
    world.run(2);
    world.assert_all(r#"{"note": "a-b", "sum": 2, "list": [{"a": [1]}, 2]}"#);
}

#[test]
fn a_client_without_keys_is_read_only_and_cannot_force_updates() {
    let (mut world, link) = (world(), PeerId(1000));
    let (host, now) = (&mut world.hosts[A].engine, world.now);
    let mut old = Engine::<Json>::new(Config::new("shop"), [1; 32], now).unwrap();
    old.try_update(now, |doc| doc.set_at("/x", 1)).unwrap();
    host.connected_checked(link, "old", checks(), now);
    old.connected(link, "a", now);
    for _ in 0..5 {
        while let Some(message) = old.poll_message(link, 1200, now) {
            host.handle_message(link, &message, now).unwrap();
        }
        while let Some(message) = host.poll_message(link, 1200, now) {
            old.handle_message(link, &message, now).unwrap();
        }
    }
    assert_eq!((old.may_write_at(link), old.doc().value_at("/sum")), (Some(false), Some(1.into())));

    // A second host provides the frame with the update.
    let mut open = Engine::<Json>::new(Config::new("shop"), [2; 32], now).unwrap();
    open.connected(PeerId(1), "old", now);
    old.connected(PeerId(1), "open", now);
    old.handle_message(PeerId(1), &open.poll_message(PeerId(1), 1200, now).unwrap(), now).unwrap();
    let mut frames = std::iter::from_fn(|| old.poll_message(PeerId(1), 1200, now)).skip(1);
    assert_eq!(
        frames.find_map(|frame| host.handle_message(link, &frame, now).err()),
        Some(PeerError::ReadOnly)
    );
    assert_eq!(host.doc().value_at("/x"), None);
}

#[test]
fn expensive_rejected_removals_are_rate_limited_per_user() {
    let mut world = World::new();
    world.write(A, &|doc| (0..20_000).try_for_each(|key| doc.entry(&key.to_string())?.set(key)));
    world.hosts[A].checks = Some(checks().rule(|_, _| Err("nothing may change".into())));
    let removal = forge(world.doc(A), &mut mallory(), &|doc| doc.set(0));
    let answers: Vec<Answer> = (0..40).map(|_| world.offer(A, &[KEY], &removal)).collect();
    // Each check of 20,000 entries costs 0.4 s, and the limit is 10 s.
    assert_eq!(answers.iter().filter(|answer| matches!(answer, Answer::Refused(_))).count(), 25);
    assert!(matches!(&answers[39], Answer::Later(reason) if reason.contains("too many")));
    assert_rejected(world.offer_as("eve", A, &[KEY], &removal.encode().unwrap()), "nothing may change");
}

#[test]
fn forks_that_exceed_one_update_are_all_removed() {
    let mut world = world();
    world.max_update_bytes = 1024;
    for (host, word) in [(A, "left"), (B, "LEFT")] {
        world.restart(host, None);
        for _ in 0..16 {
            let change = forge(world.doc(host), &mut mallory(), &|doc| {
                let text = doc.at("/text")?.text()?;
                text.insert(0, &word.repeat(20));
                (0..40).for_each(|at| text.remove(at..=at));
                Ok(())
            });
            assert_eq!(world.offer(host, &[KEY], &change), Answer::Taken);
        }
    }
    // Frozen hosts find all forks at once.
    world.hosts.iter_mut().for_each(|host| host.engine.freeze(world.now));
    world.link();
    world.run(1);
    world.hosts.iter_mut().for_each(|host| while host.engine.thaw(world.now) {});
    world.run(30);
    world.assert_all(START);
}

#[test]
fn a_group_cannot_corrupt_the_shared_conversion_of_a_string() {
    let mut world = World::new();
    world.write(A, &|doc| doc.set_at("/note", "Buy milk"));
    world.run(1);
    let conversion = world.doc(A).text_conversion("/note");
    let text = conversion.clone().without(conversion.dead());
    let mut converted = world.doc(A).clone();
    converted.merge(conversion);
    let offer = |world: &mut World, change: Delta<Json>| {
        world.offer_group("mallory", A, &[KEY], &[&text.encode().unwrap(), &change.encode().unwrap()])
    };
    let mut thief = Replica::new(text.entries()[0].0.replica);
    assert_rejected(
        offer(&mut world, forge(&converted, &mut thief, &|doc| doc.set_at("/x", 1))),
        "replica id of shared initial content",
    );

    // The merged delta of this group has no entry.
    world.hosts[A].checks = Some(
        Checks::new().rule(
            |change, _| {
                if change.removed().is_empty() { Ok(()) } else { Err("no removals".into()) }
            },
        ),
    );
    assert_rejected(
        offer(&mut world, forge(&converted, &mut mallory(), &|doc| doc.remove_at("/note"))),
        "no removals",
    );
    assert_eq!(world.doc(A).last_seen(thief.id()), 0);
}
