//! Deadlines in histories with exactly one host. The oracle judges them by the clock of that host.

use std::time::Duration;

use super::oracle::{Broken, Verdict};
use super::plan::{Name, Plan, SESSIONS, Step};
use super::report;
use super::world::World;

const SESSION: Name = SESSIONS[0];
const LIFETIME_MS: u64 = 40_000;

/// Lets the oracle record a lifetime of `LIFETIME_MS`, while the host applies `actual_ms`. The host's clock has the first
/// error at the write, and the second one afterwards.
fn expire_after(actual_ms: u64, clock_errors_ms: [i64; 2]) -> Verdict {
    let write = Step::Write(0, SESSION, Some(LIFETIME_MS));
    let steps = vec![Step::Judge, Step::Clock(0, clock_errors_ms[0]), write];
    let plan = Plan { seed: 0, hosts: 1, holders: None, only_host: None, steps };
    let mut world = World::new(&plan);
    for step in plan.steps {
        world.perform(step)?;
    }
    assert!(world.hosts.expire(0, SESSION, Some(Duration::from_millis(actual_ms))));
    world.perform(Step::Clock(0, clock_errors_ms[1]))?;
    world.wait(2 * LIFETIME_MS)?;
    assert_eq!(world.oracle.tally.get("expiries"), Some(&1));
    Ok(())
}

#[test]
fn the_oracle_catches_an_early_expiry_whatever_the_clock_shows() {
    for errors in [[0, 0], [200_000, 200_000], [-200_000, -200_000], [0, 20_000], [0, -20_000]] {
        let broken = |actual_ms| expire_after(actual_ms, errors).err().map(|Broken(promise, _)| promise);
        assert_eq!(broken(LIFETIME_MS), None, "{errors:?}");
        let early = broken(LIFETIME_MS - 5_000);
        assert_eq!(early, Some("P3: a document expired before a confirmed deadline"), "{errors:?}");
    }
}

/// In each history, the clock steps forward past a deadline that the true time has not reached.
#[test]
fn a_single_host_keeps_its_deadlines_by_its_own_clock() {
    for seed in [
        2036, 3916, 5196, 7112, 7496, 8260, 9016, 14112, 14552, 14868, 15536, 15632, 17192, 17348, 18792,
        19052,
    ] {
        let plan = Plan::of_any_size(seed);
        assert_eq!(plan.hosts, 1, "seed {seed}");
        assert_eq!(report(&plan), None);
    }
}
