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
    documents("small-merge", 2, 1),
    engines(
        "small-network",
        Bounds { writes: ONE_WRITER, faults: &[&[Loss, Duplicate], &[Restart]], ..LINE },
    ),
    engines(
        "small-store",
        Bounds { writes: ONE_WRITER, faults: &[&[FailedBatch], &[Restart]], stores: SLOW_A, ..LINE },
    ),
    engines("small-transfer", Bounds { faults: &[&[Restart]], ..SHORT_LOG }),
    engines("small-order", Bounds { faults: &[&[Cut, Restart]], ..TRIANGLE }),
    engines("small-handoff", Bounds { writes: TWO_ADDS, faults: &[&[Leave]], ..TRIANGLE }),
    engines(
        "transfer-faults",
        Bounds {
            writes: TWO_PUTS_AND_REMOVAL,
            faults: &[&[Loss, Duplicate, Delay, Cut], &[Restart]],
            ..SHORT_LOG
        },
    ),
    engines(
        "three-faults",
        Bounds { faults: &[&[Loss], &[Duplicate], &[Restart]], stores: INSTANT_A, ..TRIANGLE },
    ),
    engines(
        "three-writers",
        Bounds { writes: THREE_WRITERS, faults: &[&[Loss, Duplicate], &[Restart]], ..TRIANGLE },
    ),
    documents("merge-four", 4, 0),
    documents("merge-three", 3, 1),
    engines(
        "timer-restart",
        Bounds {
            writes: ONE_WRITER,
            faults: &[&[Loss, Duplicate], &[Restart]],
            timers: 1,
            stores: INSTANT_A,
            ..LINE
        },
    ),
    engines("snapshots", Bounds { faults: &[&[FailedBatch], &[Restart]], stores: SLOW_A, ..SHORT_LOG }),
    engines(
        "failed-batch",
        Bounds { writes: ONE_WRITER, faults: &[&[FailedBatch], &[Restart]], stores: SLOW_A, ..TRIANGLE },
    ),
    engines(
        "transfer-stores",
        Bounds {
            writes: TWO_PUTS_AND_REMOVAL,
            faults: &[&[Restart]],
            stores: [Store::Instant, Store::Instant, Store::None],
            ..SHORT_LOG
        },
    ),
    engines(
        "stores-line",
        Bounds {
            faults: &[&[Loss, Duplicate], &[Restart]],
            stores: [Store::Instant; 3],
            has_names: false,
            ..LINE
        },
    ),
    engines(
        "stores-triangle",
        Bounds { writes: &[(0, Put('x'))], faults: &[&[Restart]], stores: [Store::Instant; 3], ..TRIANGLE },
    ),
    engines(
        "handoff-faults",
        Bounds { writes: TWO_ADDS, faults: &[&[Leave], &[Duplicate, Cut, Restart]], ..LINE },
    ),
    engines("handoff-removal", Bounds { writes: TWO_ADDS_AND_REMOVAL, faults: &[&[Leave]], ..TRIANGLE }),
    engines(
        "handoff-twice",
        Bounds {
            writes: &[(0, Add('x')), (2, Add('x'))],
            faults: &[&[Leave], &[Leave], &[Duplicate, Restart]],
            ..LINE
        },
    ),
    engines(
        "handoff-store",
        Bounds {
            writes: &[(0, Add('x')), (0, Add('x'))],
            faults: &[&[Leave], &[Restart]],
            stores: SLOW_A,
            ..LINE
        },
    ),
    engines("slow-stores", Bounds { stores: [Store::Slow; 3], has_names: false, ..LINE }),
    engines("forwarding", Bounds { writes: THREE_WRITERS, has_names: false, ..TRIANGLE }),
    engines("timer", Bounds { faults: &[&[Loss, Duplicate]], timers: 1, ..TRIANGLE }),
    engines(
        "reordering",
        Bounds {
            writes: THREE_WRITERS,
            faults: &[&[Loss, Duplicate, Delay], &[Loss, Duplicate, Delay]],
            ..TRIANGLE
        },
    ),
];

const fn documents(name: &'static str, writes: u8, extras: u8) -> Case {
    Case { name, subject: Subject::Merge(merge::Bounds { writes, extras }) }
}

const fn engines(name: &'static str, bounds: Bounds) -> Case {
    Case { name, subject: Subject::Protocol(bounds) }
}
