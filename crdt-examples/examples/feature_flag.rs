//! A feature flag with a staged rollout, as one `LwwRegister`. Its parts change together, so no region mixes two settings.
//!
//! `cargo run -p crdt-examples --example feature_flag`

use crdt_core::{Doc, LwwRegister, OrMap, Replica};

#[derive(Clone, Debug, PartialEq)]
struct Rollout {
    percent: u64,
    for_staff: bool,
}

type Flags = OrMap<String, LwwRegister<Rollout>>;

/// A flag without a value is off.
fn is_on(flags: &Flags, name: &str, user: u64, is_staff: bool) -> bool {
    let rollout = flags.get(name).and_then(LwwRegister::get);
    rollout.is_some_and(|rollout| user % 100 < rollout.percent || is_staff && rollout.for_staff)
}

fn main() {
    let mut ann = Replica::random();
    let mut bob = Replica::random();
    let mut tokyo = Doc::<Flags>::new();
    let mut london = Doc::<Flags>::new();
    let set = |doc: &mut Doc<Flags>, me: &mut Replica, percent, for_staff| {
        doc.update(me, |flags| flags.entry("checkout").set(Rollout { percent, for_staff }))
    };
    london.merge(set(&mut tokyo, &mut ann, 10, true));
    assert!(is_on(&london, "checkout", 7, false) && !is_on(&london, "checkout", 42, false));
    assert!(is_on(&london, "checkout", 42, true) && !is_on(&london, "search", 7, true));

    // Ann widens the rollout while Bob stops it. The later write wins in both regions, and the other one stays readable.
    let wider = set(&mut tokyo, &mut ann, 50, true);
    let stopped = set(&mut london, &mut bob, 0, false);
    tokyo.merge(stopped);
    london.merge(wider);
    assert_eq!(tokyo["checkout"].get(), london["checkout"].get());
    let written: Vec<_> = london["checkout"].siblings().collect();
    assert_eq!(written.len(), 2);
    println!("{:?} shows, and {:?} has lost", written[0], written[1]);

    // Bob sees both values and decides. His write replaces both.
    tokyo.merge(set(&mut london, &mut bob, 0, false));
    assert!(!is_on(&tokyo, "checkout", 7, true) && tokyo.find_conflicts().is_empty());
}
