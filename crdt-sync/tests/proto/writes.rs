//! Writes of one node.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crdt_core::{LwwRegister, OrSetEditor};
use crdt_sync::proto::{Engine, TryUpdateError, UpdateError};
use serde::{Deserialize, Serialize, Serializer};

use crate::proto::lab::{Lab, SetLab, config, short_log};

#[test]
fn updates_are_numbered_from_one_and_removals_get_numbers_too() {
    let mut lab = SetLab::new(&["a"], &config());
    let first = lab.insert("a", 1);
    let second = lab.remove("a", 1);
    assert_eq!((first.seq, second.seq), (1, 2));
    assert_eq!(first.replica, second.replica);
    assert_eq!(lab.engine("a").vector().len(), 2);
}

#[test]
fn a_closure_that_changes_nothing_makes_no_update() {
    let mut lab = SetLab::new(&["a"], &config());
    let now = lab.now;
    let written = lab.engine("a").update(now, |set| set.remove(&1)).expect("nothing to refuse");
    assert_eq!((written.value, written.update), (false, None));
    assert!(lab.engine("a").vector().is_empty());
    assert!(lab.events("a").is_empty());
}

#[test]
fn a_write_that_a_rule_rejects_leaves_no_update_and_no_gap() {
    let mut lab = SetLab::new(&["a"], &config());
    lab.insert("a", 1);
    let now = lab.now;
    let replace = |set: OrSetEditor<'_, _>| Ok((set.remove(&1), set.insert(2)));
    let result = lab.engine("a").try_update_if(now, replace, |change, doc| {
        Err((change.added().len(), change.removed().len(), doc.contains(&2)))
    });
    assert!(matches!(result, Err(TryUpdateError::Closure((1, 1, false)))));
    let unchanged = lab.engine("a").try_update_if(now, |set| Ok(set.remove(&3)), |_, _| Err(()));
    assert!(unchanged.is_ok_and(|written| written.update.is_none()));

    let insert = |set: OrSetEditor<'_, _>| Ok::<_, ()>((set.insert(3), set.len()));
    let written = lab.engine("a").try_update_if(now, insert, |_, _| Ok(()));
    assert_eq!(written.expect("the rule accepts it").update.map(|update| update.seq), Some(2));
    let doc = lab.engine("a").doc();
    assert!(doc.contains(&1) && !doc.contains(&2) && doc.contains(&3));
    assert_eq!((doc.context().len(), doc.context().runs()), (2, 1));
}

#[test]
fn a_node_that_covers_a_token_shows_all_updates_that_its_writer_had_seen() {
    let mut lab = SetLab::new(&["a", "b", "c"], &config());
    lab.link("a", "b");
    let remote = lab.insert("a", 1);
    lab.settle();
    let now = lab.now;
    let written = lab.engine("b").update(now, |set| set.insert(2)).expect("a small write");
    let local = written.update.expect("an insertion");
    assert_eq!(*written.token.updates(), [local].into_iter().collect());
    assert!(lab.engine("b").covers(&written.token));
    assert!(!lab.engine("a").covers(&written.token));
    let unchanged = lab.engine("b").update(now, |_| ()).expect("no write");
    assert_eq!(*unchanged.token.updates(), [remote, local].into_iter().collect());

    lab.connect("b", "c");
    while !lab.engine("c").covers(&written.token) {
        assert!(lab.send_one("b", "c") | lab.send_one("c", "b"), "the write does not arrive");
    }
    assert_eq!(lab.elements("c"), [1, 2]);
}

#[test]
fn an_error_of_the_closure_leaves_everything_as_it_was() {
    let mut lab = SetLab::new(&["a"], &config());
    lab.insert("a", 1);
    let (now, before) = (lab.now, lab.engine("a").fingerprint());
    let fails = |set: OrSetEditor<'_, u64>| {
        set.insert(2);
        set.remove(&1);
        Err::<(), _>("no")
    };
    let result = lab.engine("a").try_update(now, fails);
    assert_eq!(result, Err(TryUpdateError::Closure("no")));
    assert_eq!(lab.engine("a").fingerprint(), before);
    assert_eq!(lab.insert("a", 3).seq, 2, "no number is used up");
}

#[test]
fn a_panic_in_the_closure_leaves_everything_as_it_was() {
    let mut lab = SetLab::new(&["a"], &config());
    lab.insert("a", 1);
    let (now, before) = (lab.now, lab.engine("a").fingerprint());
    let panics = || {
        lab.engine("a").update(now, |set| {
            set.insert(2);
            assert!(!set.contains(&2), "on purpose");
        })
    };
    assert!(catch_unwind(AssertUnwindSafe(panics)).is_err());
    assert_eq!(lab.engine("a").fingerprint(), before);
    assert_eq!(lab.insert("a", 3).seq, 2);
    assert_eq!(lab.elements("a"), [1, 3]);
}

#[test]
fn an_oversized_update_is_rejected_by_its_writer() {
    let mut lab = SetLab::new(&["a"], &short_log());
    let now = lab.now;
    let result = lab.engine("a").update(now, |set| set.extend(0..1_000));
    assert!(matches!(result, Err(UpdateError::TooLarge { size, allowed: 1024 }) if size > 1024));
    assert!(lab.elements("a").is_empty());
    assert!(lab.engine("a").vector().is_empty());
    assert_eq!(lab.insert("a", 1).seq, 1);
}

/// A value that cannot be decoded from its own encoding.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(transparent)]
struct OneWay(u64);

impl Serialize for OneWay {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str("not a number")
    }
}

#[test]
fn an_undecodable_value_is_rejected_by_its_writer() {
    let mut lab = Lab::<LwwRegister<OneWay>>::new(&["a"], &config());
    let now = lab.now;
    let result = lab.engine("a").update(now, |register| register.set(OneWay(1)));
    assert!(matches!(result, Err(UpdateError::Unencodable { .. })), "{result:?}");
    assert_eq!(lab.engine("a").doc().get(), None);
}

#[test]
fn equal_seeds_and_inputs_give_equal_bytes() {
    let run = |seed: u8| {
        let lab = SetLab::new(&[], &config());
        let engine = || Engine::<crdt_core::OrSet<u64>>::new(config(), [seed; 32], lab.now);
        let mut engine = engine().expect("a configuration that works");
        let peer = crdt_sync::proto::PeerId(1);
        engine.connected(peer, "b", lab.now);
        engine.update(lab.now, |set| set.insert(1)).expect("a small write");
        let hello = engine.poll_transmit(peer, 1_000, lab.now).expect("a hello");
        (hello, engine.vector().clone())
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
}

/// A write that is based on an old view removes the elements of that view. Later elements stay, on this node
/// and on others.
#[test]
fn an_observed_write_leaves_later_entries() {
    let mut lab = SetLab::new(&["a", "b"], &config());
    lab.link("a", "b");
    lab.insert("b", 1);
    lab.settle();
    let screen = lab.engine("a").doc().observe();
    lab.insert("b", 2);
    lab.settle();
    let now = lab.now;
    let cleared = lab.engine("a").update_observed(now, &screen, |set| set.clear()).expect("a small write");
    assert!(cleared.update.is_some());
    lab.settle();
    assert_eq!((lab.elements("a"), lab.elements("b")), (vec![2], vec![2]));

    // A closure that can fail sees only the same view. If it fails, nothing is written.
    let take = |set: OrSetEditor<'_, u64>| if set.remove(&2) { Ok(()) } else { Err("not on the screen") };
    let result = lab.engine("a").try_update_observed(now, &screen, take);
    assert!(matches!(result, Err(TryUpdateError::Closure("not on the screen"))), "{result:?}");
    let screen = lab.engine("a").doc().observe();
    let taken = lab.engine("a").try_update_observed(now, &screen, take).expect("it is on the screen now");
    assert!(taken.update.is_some());
    lab.settle();
    assert_eq!((lab.elements("a"), lab.elements("b")), (vec![], vec![]));
}
