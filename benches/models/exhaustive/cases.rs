//! The bounds of all searches. The number of states grows too fast for one search with everything in it.

use std::fmt;

use crate::protocol::Edit::{Add, Put, Remove};
use crate::protocol::Fault::{Cut, Delay, Duplicate, FailedBatch, Leave, Loss, Restart};
use crate::protocol::{Bounds, Edit, Store};
use crate::search::{Counterexample, Explored};
use crate::{merge, protocol};

/// One bounded search. `Display` prints its bounds.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    /// The name for the command line. The tests run the cases whose names begin with `small`.
    pub name: &'static str,
    subject: Subject,
}

#[derive(Clone, Copy, Debug)]
enum Subject {
    Merge(merge::Bounds),
    Protocol(Bounds),
}

impl Case {
    /// Explores all runs within the bounds.
    ///
    /// # Errors
    /// If a run breaks a property.
    pub fn check(&self) -> Result<Explored, Counterexample> {
        match self.subject {
            Subject::Merge(bounds) => merge::check(bounds),
            Subject::Protocol(bounds) => protocol::check(bounds),
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.subject {
            Subject::Merge(bounds) => bounds.fmt(f),
            Subject::Protocol(bounds) => bounds.fmt(f),
        }
    }
}

const ONE_WRITER: &[(u8, Edit)] = &[(0, Put('x')), (0, Remove('x'))];
const TWO_WRITERS: &[(u8, Edit)] = &[(0, Put('x')), (1, Remove('x'))];
const THREE_WRITERS: &[(u8, Edit)] = &[(0, Put('x')), (1, Remove('x')), (2, Put('x'))];
const TWO_PUTS: &[(u8, Edit)] = &[(0, Put('x')), (0, Put('y'))];
const TWO_PUTS_AND_REMOVAL: &[(u8, Edit)] = &[(0, Put('x')), (0, Put('y')), (1, Remove('x'))];
const TWO_ADDS: &[(u8, Edit)] = &[(0, Add('x')), (1, Add('x'))];
const TWO_ADDS_AND_REMOVAL: &[(u8, Edit)] = &[(0, Add('x')), (1, Add('x')), (2, Remove('x'))];

const INSTANT_A: [Store; 3] = [Store::Instant, Store::None, Store::None];
const SLOW_A: [Store; 3] = [Store::Slow, Store::None, Store::None];

const TRIANGLE: Bounds = Bounds {
    writes: TWO_WRITERS,
    faults: &[],
    timers: 0,
    stores: [Store::None; 3],
    is_line: false,
    has_names: true,
    has_short_log: false,
};
const LINE: Bounds = Bounds { is_line: true, ..TRIANGLE };
const SHORT_LOG: Bounds = Bounds { writes: TWO_PUTS, has_names: false, has_short_log: true, ..LINE };

/// All searches. The long ones come early, so that the threads end at about the same time.
pub const CASES: &[Case] = &[
    merge_case("small-merge", 2, 1),
    protocol_case(
        "small-network",
        Bounds { writes: ONE_WRITER, faults: &[&[Loss, Duplicate], &[Restart]], ..LINE },
    ),
    protocol_case(
        "small-store",
        Bounds { writes: ONE_WRITER, faults: &[&[FailedBatch], &[Restart]], stores: SLOW_A, ..LINE },
    ),
    protocol_case("small-transfer", Bounds { faults: &[&[Restart]], ..SHORT_LOG }),
    protocol_case("small-order", Bounds { faults: &[&[Cut, Restart]], ..TRIANGLE }),
    protocol_case("small-handoff", Bounds { writes: TWO_ADDS, faults: &[&[Leave]], ..TRIANGLE }),
    protocol_case(
        "transfer-faults",
        Bounds {
            writes: TWO_PUTS_AND_REMOVAL,
            faults: &[&[Loss, Duplicate, Delay, Cut], &[Restart]],
            ..SHORT_LOG
        },
    ),
    protocol_case(
        "three-faults",
        Bounds { faults: &[&[Loss], &[Duplicate], &[Restart]], stores: INSTANT_A, ..TRIANGLE },
    ),
    protocol_case(
        "three-writers",
        Bounds { writes: THREE_WRITERS, faults: &[&[Loss, Duplicate], &[Restart]], ..TRIANGLE },
    ),
    merge_case("merge-four", 4, 0),
    merge_case("merge-three", 3, 1),
    protocol_case(
        "timer-restart",
        Bounds {
            writes: ONE_WRITER,
            faults: &[&[Loss, Duplicate], &[Restart]],
            timers: 1,
            stores: INSTANT_A,
            ..LINE
        },
    ),
    protocol_case("snapshots", Bounds { faults: &[&[FailedBatch], &[Restart]], stores: SLOW_A, ..SHORT_LOG }),
    protocol_case(
        "failed-batch",
        Bounds { writes: ONE_WRITER, faults: &[&[FailedBatch], &[Restart]], stores: SLOW_A, ..TRIANGLE },
    ),
    protocol_case(
        "transfer-stores",
        Bounds {
            writes: TWO_PUTS_AND_REMOVAL,
            faults: &[&[Restart]],
            stores: [Store::Instant, Store::Instant, Store::None],
            ..SHORT_LOG
        },
    ),
    protocol_case(
        "stores-line",
        Bounds {
            faults: &[&[Loss, Duplicate], &[Restart]],
            stores: [Store::Instant; 3],
            has_names: false,
            ..LINE
        },
    ),
    protocol_case(
        "stores-triangle",
        Bounds { writes: &[(0, Put('x'))], faults: &[&[Restart]], stores: [Store::Instant; 3], ..TRIANGLE },
    ),
    protocol_case(
        "handoff-faults",
        Bounds { writes: TWO_ADDS, faults: &[&[Leave], &[Duplicate, Cut, Restart]], ..LINE },
    ),
    protocol_case(
        "handoff-removal",
        Bounds { writes: TWO_ADDS_AND_REMOVAL, faults: &[&[Leave]], ..TRIANGLE },
    ),
    protocol_case(
        "handoff-twice",
        Bounds {
            writes: &[(0, Add('x')), (2, Add('x'))],
            faults: &[&[Leave], &[Leave], &[Duplicate, Restart]],
            ..LINE
        },
    ),
    protocol_case(
        "handoff-store",
        Bounds {
            writes: &[(0, Add('x')), (0, Add('x'))],
            faults: &[&[Leave], &[Restart]],
            stores: SLOW_A,
            ..LINE
        },
    ),
    protocol_case("slow-stores", Bounds { stores: [Store::Slow; 3], has_names: false, ..LINE }),
    protocol_case("forwarding", Bounds { writes: THREE_WRITERS, has_names: false, ..TRIANGLE }),
    protocol_case("timer", Bounds { faults: &[&[Loss, Duplicate]], timers: 1, ..TRIANGLE }),
    protocol_case(
        "reordering",
        Bounds {
            writes: THREE_WRITERS,
            faults: &[&[Loss, Duplicate, Delay], &[Loss, Duplicate, Delay]],
            ..TRIANGLE
        },
    ),
];

const fn merge_case(name: &'static str, writes: u8, extras: u8) -> Case {
    Case { name, subject: Subject::Merge(merge::Bounds { writes, extras }) }
}

const fn protocol_case(name: &'static str, bounds: Bounds) -> Case {
    Case { name, subject: Subject::Protocol(bounds) }
}
