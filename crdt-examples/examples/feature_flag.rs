//! `LwwRegister`: the later write wins as a whole. The parts of a feature flag change together, so no region mixes two settings.
//!
//! `cargo run --example feature_flag`

use crdt_core::{Delta, Doc, LwwRegister, OrMap, Replica};
use serde::{Deserialize, Serialize};

/// One register for each flag.
pub(crate) type Flags = OrMap<String, LwwRegister<Rollout>>;

/// A node needs `Serialize` and `Deserialize` to send and store the value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Rollout {
    pub(crate) percent: u64,
    pub(crate) for_staff: bool,
}

/// A flag without a value is off.
pub(crate) fn is_on(flags: &Flags, name: &str, user: u64, is_staff: bool) -> bool {
    let rollout = flags.get(name).and_then(LwwRegister::get);
    rollout.is_some_and(|rollout| user % 100 < rollout.percent || (is_staff && rollout.for_staff))
}

/// Sets the rollout of the checkout. Returns the change for the other region.
fn roll_out(doc: &mut Doc<Flags>, me: &mut Replica, rollout: Rollout) -> Delta<Flags> {
    doc.update(me, |flags| flags.entry("checkout").set(rollout))
}

fn main() {
    let mut ann = Replica::random();
    let mut bob = Replica::random();
    let mut tokyo = Doc::<Flags>::new();
    let mut london = Doc::<Flags>::new();
    london.merge(roll_out(&mut tokyo, &mut ann, Rollout { percent: 10, for_staff: true }));
    assert!(is_on(&london, "checkout", 7, false) && !is_on(&london, "checkout", 42, false));
    assert!(is_on(&london, "checkout", 42, true) && !is_on(&london, "search", 7, true));

    // Ann widens the rollout while Bob stops it. The later write wins in both regions, and the other one stays readable.
    let wider = roll_out(&mut tokyo, &mut ann, Rollout { percent: 50, for_staff: true });
    let stopped = roll_out(&mut london, &mut bob, Rollout { percent: 0, for_staff: false });
    tokyo.merge(stopped);
    london.merge(wider);
    assert_eq!(tokyo["checkout"].get(), london["checkout"].get());
    let written: Vec<_> = london["checkout"].siblings().collect();
    assert_eq!(written.len(), 2);
    println!("{:?} wins against {:?}", written[0], written[1]);

    // Bob sees both values and decides. His write replaces both.
    tokyo.merge(roll_out(&mut london, &mut bob, Rollout { percent: 0, for_staff: false }));
    assert!(!is_on(&tokyo, "checkout", 7, true) && tokyo.find_conflicts().is_empty());
}
