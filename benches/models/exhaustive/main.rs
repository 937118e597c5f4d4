//! Runs the exhaustive check: all cases, or those that the arguments name.

use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use crdt_models::{CASES, Case, Explored};

/// More threads would need more memory.
const THREADS: usize = 2;

fn main() -> ExitCode {
    let mut cases = Vec::new();
    for name in std::env::args().skip(1) {
        let Some(case) = CASES.iter().find(|case| case.name == name) else {
            let names: Vec<&str> = CASES.iter().map(|case| case.name).collect();
            let usage = format!("usage: exhaustive [CASE]...\ncases: {}", names.join(" "));
            if name == "--help" {
                println!("{usage}");
                return ExitCode::SUCCESS;
            }
            eprintln!("unknown case {name:?}; {usage}");
            return ExitCode::from(2);
        };
        cases.push(*case);
    }
    let cases = if cases.is_empty() { CASES } else { &cases };
    let started_at = Instant::now();
    let next = AtomicUsize::new(0);
    let states: Option<u64> = std::thread::scope(|scope| {
        let threads = [(); THREADS].map(|()| scope.spawn(|| run_remaining(cases, &next)));
        threads.map(|thread| thread.join().ok().flatten()).into_iter().sum()
    });
    let Some(states) = states else { return ExitCode::FAILURE };
    println!(
        "no counterexample in {states} states; cases: {}; {:.0} s",
        cases.len(),
        started_at.elapsed().as_secs_f64()
    );
    ExitCode::SUCCESS
}

/// Runs the cases that no other thread has taken. Returns the sum of their states, or `None` after a counterexample.
fn run_remaining(cases: &[Case], next: &AtomicUsize) -> Option<u64> {
    let mut states = 0;
    while let Some(case) = cases.get(next.fetch_add(1, Ordering::Relaxed)) {
        states += run(case)?;
    }
    Some(states)
}

/// Prints the result of a case. Returns its number of states, or `None` after a counterexample.
fn run(case: &Case) -> Option<u64> {
    match case.check() {
        Ok(Explored { states, depth, frames }) => {
            let frames =
                if frames.is_empty() { String::new() } else { format!("; frames: {}", frames.join(" ")) };
            println!("{}: {case}\n    {states} states, runs of up to {depth} steps{frames}", case.name);
            Some(states)
        }
        Err(counterexample) => {
            println!("{}: {case}\n{counterexample}", case.name);
            None
        }
    }
}
