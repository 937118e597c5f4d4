//! State transfers between nearly equal states: range hash requests and their cost.

use std::time::Duration;

use crdt_sync::proto::{Config, WalkOutcome, WalkRole};

use crate::proto::lab::{SetLab, short_log};

const MINUTE: Duration = Duration::from_secs(60);
const SIZE: u64 = 20_000;

/// Returns a donor and a receiver with the same large state, which are not connected. Every second element
/// was removed.
fn disconnected_pair(config: &Config) -> SetLab {
    let mut lab = SetLab::new(&["donor", "old"], config);
    let now = lab.now;
    for first in (0..SIZE).step_by(250) {
        let written = lab.engine("donor").update(now, |set| (first..first + 250).for_each(|n| set.insert(n)));
        written.expect("a write of ordinary size");
        let odd = |n: &u64| n % 2 == 1;
        let written = lab.engine("donor").update(now, |set| {
            (first..first + 250).filter(odd).for_each(|n| {
                set.remove(&n);
            });
        });
        written.expect("a write of ordinary size");
    }
    lab.link("donor", "old");
    lab.settle();
    assert_eq!(lab.elements("old").len() as u64, SIZE / 2);
    lab.disconnect("donor", "old");
    lab
}

fn config() -> Config {
    let mut config = short_log();
    (config.max_update_bytes, config.log_bytes) = (1_024, 1_024);
    config.walk_entries = 256;
    config
}

/// The traffic of a state transfer. A turn is all frames that one side sends before it has to wait.
#[derive(Default)]
struct Traffic {
    bytes: usize,
    turns: usize,
}

/// Lets the two nodes send in turns until both have nothing more to send.
fn exchange(lab: &mut SetLab) -> Traffic {
    let mut traffic = Traffic::default();
    let mut silent = 0;
    while silent < 2 {
        for (from, to) in [("donor", "old"), ("old", "donor")] {
            let frames = lab.enqueue(from, to, 10_000);
            for _ in 0..frames {
                let frame = lab.dequeue(from, to);
                traffic.bytes += frame.len();
                lab.inject(from, to, &frame).expect("an honest frame");
            }
            silent = if frames == 0 { silent + 1 } else { 0 };
            traffic.turns += usize::from(frames > 0);
        }
    }
    traffic
}

/// Removals create no dots. The two states differ only in their live dots.
#[test]
fn a_few_removals_from_a_large_state_cost_a_few_ranges() {
    let mut lab = disconnected_pair(&config());
    (0..10).for_each(|n| {
        lab.remove("donor", n * 2_000);
    });
    lab.insert_all("donor", SIZE..SIZE + 100);
    lab.link("donor", "old");
    let traffic = exchange(&mut lab);
    assert_eq!(lab.elements("old"), lab.elements("donor"));
    assert!(!lab.contains("old", 2_000) && lab.contains("old", SIZE + 99));
    assert_eq!(lab.engine("old").vector().clone(), lab.engine("donor").vector().clone());
    assert_eq!(lab.outcomes("old", WalkRole::Receiver), [WalkOutcome::Complete, WalkOutcome::Complete]);
    assert_eq!(lab.engine("old").status().counters.walk_questions_in, 1, "157 blocks need no second");
    // The transfer has 79 ranges, ten blocks of runs, and 100 new entries. All removed dots would take 20 kB.
    assert!(traffic.bytes < 6_000, "{} bytes", traffic.bytes);
    assert!(traffic.turns <= 8, "{} turns", traffic.turns);
}

#[test]
fn a_lost_range_request_or_response_interrupts_the_transfer_and_a_retry_completes() {
    for loses_response in [false, true] {
        let mut lab = disconnected_pair(&config());
        (0..40).for_each(|n| {
            lab.remove("donor", n * 500);
        });
        lab.insert_all("donor", SIZE..SIZE + 100);
        let covered = lab.engine("old").vector().clone();
        lab.link("donor", "old");
        lab.until("donor", "old", |lab| lab.engine("old").status().receiving_walk.is_some());
        if loses_response {
            while lab.engine("old").status().counters.walk_questions_in == 0 {
                assert!(lab.send_one("donor", "old"), "it asks");
            }
            lab.lose("old", "donor");
        } else {
            lab.lose("donor", "old");
        }
        lab.settle();
        assert_eq!(lab.engine("old").vector(), &covered, "nothing is claimed of a walk that is not whole");
        lab.run_for(MINUTE);
        assert_eq!(lab.elements("old"), lab.elements("donor"));
        assert_eq!(lab.engine("old").fingerprint(), lab.engine("donor").fingerprint());
        let outcomes = lab.outcomes("old", WalkRole::Receiver);
        assert_eq!(outcomes[1..], [WalkOutcome::Cut, WalkOutcome::Complete], "lost answer: {loses_response}");
    }
}

/// Both nodes write during the comparison. Later removals by the donor follow from its log. Removals by the
/// receiver do no harm.
#[test]
fn writes_continue_during_the_range_comparison() {
    let mut deep = config();
    deep.walk_ranges = 2;
    let mut lab = disconnected_pair(&deep);
    (0..40).for_each(|n| {
        lab.remove("donor", n * 500);
    });
    lab.insert_all("donor", SIZE..SIZE + 100);
    lab.link("donor", "old");
    let mut next = 0;
    while lab.send_one("donor", "old") | lab.send_one("old", "donor") {
        if next < 20 {
            lab.remove("donor", next * 500 + 2);
            lab.remove("old", next * 500 + 4);
            lab.insert("old", SIZE + 1_000 + next);
            next += 1;
        }
    }
    lab.run_for(MINUTE);
    assert!(lab.engine("old").status().counters.walk_questions_in > 3);
    let (shown, on_donor) = (lab.elements("old"), lab.elements("donor"));
    assert_eq!(shown, on_donor);
    let removed = (0..20).flat_map(|n| [n * 500, n * 500 + 2, n * 500 + 4]);
    assert_eq!(removed.filter(|n| shown.contains(n)).count(), 0);
    assert_eq!(shown.len() as u64, SIZE / 2 - 40 - 40 + 100 + 20);
    assert_eq!(lab.engine("old").fingerprint(), lab.engine("donor").fingerprint());
}
