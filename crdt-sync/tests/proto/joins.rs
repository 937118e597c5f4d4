//! Nodes that join while others write. The transferred state changes all the time.

use std::time::Duration;

use crdt_core::LwwMap;
use crdt_sync::proto::{Config, Event, WalkOutcome, WalkRole};

use crate::proto::lab::{Lab, config};

type Map = LwwMap<u64, Vec<u8>>;

const KEYS: u64 = 4_000;
const VALUE_BYTES: usize = 100;
/// The duration of one step, and the bytes that each link carries in it.
const STEP: Duration = Duration::from_millis(10);
const BYTES_PER_STEP: usize = 8_192;

/// The log can store only a small part of the state, and a context may have only a few runs.
fn small() -> Config {
    let mut config = config();
    (config.max_update_bytes, config.log_bytes, config.pinned_bytes) = (1_024, 32_768, 32_768);
    (config.max_replicas, config.max_runs, config.walk_stash) = (16, 32, 512);
    config.walk_retry = Duration::from_millis(100);
    config
}

struct Join {
    steps: u32,
    transfers: Vec<WalkOutcome>,
}

/// Lets a node join another one that overwrites `writes` random keys in each step. Returns when the new node
/// has all updates except the last ones.
fn join(writes: u64) -> Join {
    let mut lab = Lab::<Map>::new(&["donor", "new"], &small());
    let mut written = 0;
    let mut write = |lab: &mut Lab<Map>, key: u64| {
        written += 1;
        let (now, value) = (lab.now, vec![written as u8; VALUE_BYTES]);
        lab.engine("donor").update(now, |map| map.insert(key, value)).expect("a small write");
    };
    (0..KEYS).for_each(|key| write(&mut lab, key));
    lab.link("donor", "new");
    let (mut transfers, mut number) = (Vec::new(), 0u64);
    for steps in 1..5_000 {
        for _ in 0..writes {
            number += 1;
            write(&mut lab, number.wrapping_mul(7_919) % KEYS);
        }
        let mut left = BYTES_PER_STEP;
        while left > 0 {
            let has_replied = lab.send_one("new", "donor");
            let before = left;
            left = left.saturating_sub(lab.send("donor", "new", left.max(64)));
            if !has_replied && left == before {
                break;
            }
        }
        lab.wait(STEP);
        transfers.extend(lab.events("new").into_iter().filter_map(|event| match event {
            Event::WalkFinished { role: WalkRole::Receiver, outcome, .. } => Some(outcome),
            _ => None,
        }));
        let (total, applied) = (lab.engine("donor").vector().len(), lab.engine("new").vector().len());
        if transfers.last() == Some(&WalkOutcome::Complete) && total - applied <= 2 * writes {
            lab.run_for(Duration::from_secs(60));
            assert_eq!(lab.engine("new").fingerprint(), lab.engine("donor").fingerprint());
            assert_eq!(lab.engine("new").doc().len() as u64, KEYS);
            return Join { steps, transfers };
        }
    }
    unreachable!("it never joins: {transfers:?}");
}

#[test]
fn a_node_joins_in_twice_the_time_while_others_write() {
    let quiet = join(0);
    assert_eq!(quiet.transfers, [WalkOutcome::Complete]);
    // An update takes about 130 bytes.
    for writes in [8, 16, 24] {
        let busy = join(writes);
        assert!(busy.steps <= 2 * quiet.steps, "{writes} writes a step: {} of {}", busy.steps, quiet.steps);
    }
}
