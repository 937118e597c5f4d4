//! The manual's recipes against removed keys that return, in random histories.

use std::collections::{BTreeMap, BTreeSet};

use crdt_core::laws::proptest::collection::vec;
use crdt_core::laws::proptest::prelude::*;
use crdt_core::laws::proptest::test_runner::{Config, RngSeed};
use crdt_core::{Doc, LwwMap, LwwRegister, OrMap};

use super::upgrades::writer;
use super::{Labels, remove_label};

/// The oracle for one label on one device. Events are named by their times.
#[derive(Clone, Default)]
struct Label {
    old_insertions: BTreeSet<u64>,
    removed_insertions: BTreeSet<u64>,
    /// The latest colour or removal of the new release.
    latest: (u64, Option<u32>),
}

impl Label {
    fn merge(&mut self, other: Self) {
        self.old_insertions.extend(other.old_insertions);
        self.removed_insertions.extend(other.removed_insertions);
        self.latest = self.latest.max(other.latest);
    }

    fn colour(&self) -> Option<u32> {
        self.latest.1.or((self.old_insertions != self.removed_insertions).then_some(0))
    }
}

proptest! {
    #![proptest_config(Config { cases: 300, rng_seed: RngSeed::Fixed(0), ..Config::default() })]

    #[test]
    fn a_stale_device_brings_no_removed_label_back(steps in vec((0..5u8, 0..3usize, 0..3usize, 0..2usize), 30)) {
        const NAMES: [&str; 2] = ["home", "work"];
        let mut docs: [Doc<Labels>; 3] = Default::default();
        let mut oracle: [[Label; 2]; 3] = Default::default();
        for (time, (what, at, from, key)) in (1..).zip(steps) {
            let label = &mut oracle[at][key];
            match what {
                0 => {
                    label.old_insertions.insert(time);
                    let _ = docs[at].update(&mut writer(time), |labels| labels.old_names.insert(NAMES[key].into()));
                }
                1 => {
                    label.latest = (time, Some(time as u32));
                    let _ = docs[at].update(&mut writer(time), |labels| {
                        labels.colours.insert(NAMES[key].into(), time as u32);
                    });
                }
                2 => {
                    label.latest = (time, None);
                    label.removed_insertions = label.old_insertions.clone();
                    let _ = docs[at].update(&mut writer(time), |labels| remove_label(&labels, NAMES[key]));
                }
                _ => {
                    let state = docs[from].to_delta();
                    docs[at].merge(state);
                    for (other, label) in oracle[from].clone().into_iter().zip(&mut oracle[at]) {
                        label.merge(other);
                    }
                }
            }
            prop_assert_eq!(NAMES.map(|name| docs[at].colour(name)), oracle[at].each_ref().map(Label::colour));
        }
    }

    /// Oslo writes first, and Tokyo does not see that. Tombstones wait for the writes of a node that has linked once.
    #[test]
    fn only_a_kept_tombstone_stops_the_key_of_a_late_node(steps in vec((0..4u8, any::<bool>()), 0..10)) {
        let mut tokyo = Doc::<LwwMap<u8, u64>>::new();
        let mut nested = Doc::<OrMap<u8, LwwRegister<u64>>>::new();
        let oslo = tokyo.clone().update(&mut writer(1), |map| (0..4).for_each(|key| map.insert(key, 1)));
        let nested_oslo = nested.clone().update(&mut writer(1), |map| (0..4).for_each(|key| map.entry(&key).set(1)));
        let mut expected: BTreeMap<u8, u64> = (0..4).map(|key| (key, 1)).collect();
        for (time, (key, is_removed)) in (2..).zip(steps) {
            let mut me = writer(time);
            expected.insert(key, time);
            let _ = tokyo.update(&mut me, |map| map.insert(key, time));
            let _ = nested.update(&mut me, |map| map.entry(&key).set(time));
            if is_removed {
                expected.remove(&key);
                let _ = tokyo.update(&mut me, |map| map.remove(&key));
                let _ = nested.update(&mut me, |map| map.remove(&key));
            }
        }
        tokyo.merge(oslo);
        tokyo.merge(tokyo.collect_tombstones(&tokyo.context()));
        prop_assert_eq!(tokyo.sorted(), expected.iter().collect::<Vec<_>>());
        nested.merge(nested_oslo);
        prop_assert_eq!(nested.len(), 4, "an `OrMap` shows each key again");
    }
}
