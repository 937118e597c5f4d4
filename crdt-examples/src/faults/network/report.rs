//! Runs all scenarios concurrently and prints the results.

use std::fmt;
use std::io::{IsTerminal, stderr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crdt_examples::faults::writer::Sums;

use super::cluster::Testbed;
use super::scenarios::Scenario;

/// The result of one scenario.
struct Outcome {
    /// The time from the end of the fault until all nodes were linked and had all updates.
    recovery_time: Duration,
    /// Connections that were made after the first ones.
    reconnects: u64,
    sums: Sums,
    elements: usize,
}

/// Runs the scenarios, and prints a line for each success.
pub(crate) fn run(scenarios: &[&Scenario]) -> Result<(), String> {
    let started_at = Instant::now();
    let outcomes = run_all(scenarios);
    println!("{:<12} {:>8} {:>8} {:>8}  what happened", "scene", "whole in", "redials", "shown");
    let mut sums = Sums::default();
    let mut failures = Vec::new();
    for (scene, played) in scenarios.iter().zip(outcomes) {
        match played {
            Ok(played) => {
                println!("{:<12} {played}  {}", scene.name, scene.description);
                sums.written += played.sums.written;
                sums.durable += played.sums.durable;
                sums.replicated += played.sums.replicated;
            }
            Err(error) => failures.push(format!("{}: {error}", scene.name)),
        }
    }
    if !failures.is_empty() {
        return Err(failures.join("; "));
    }
    println!("{} scenes in {:.0} s", scenarios.len(), started_at.elapsed().as_secs_f64());
    println!("  updates written                  {}", sums.written);
    println!("  acknowledged as durable          {}", sums.durable);
    println!("  acknowledged on all three        {}", sums.replicated);
    println!("Nothing acknowledged is lost, nothing removed is back, and the nodes of each scene are equal.");
    Ok(())
}

/// Runs each scenario in its own thread, because scenarios mostly wait.
fn run_all(scenarios: &[&Scenario]) -> Vec<Result<Outcome, String>> {
    let done = AtomicUsize::new(0);
    thread::scope(|scope| {
        let done = &done;
        let mut threads = Vec::new();
        for (number, &scene) in scenarios.iter().enumerate() {
            threads.push(scope.spawn(move || {
                let played = run_scenario(number, scene);
                show_progress(done.fetch_add(1, Ordering::Relaxed) + 1, scenarios.len());
                played
            }));
        }
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|_| Err("the test itself failed".to_owned())))
            .collect()
    })
}

fn run_scenario(number: usize, scenario: &Scenario) -> Result<Outcome, String> {
    let mut testbed = Testbed::set_up(number, scenario)?;
    let outcome = run_on(&mut testbed, scenario);
    match &outcome {
        Ok(_) => testbed.tear_down()?,
        Err(error) => return Err(format!("{error} (the databases are in {})", testbed.dir.display())),
    }
    outcome
}

fn run_on(testbed: &mut Testbed, scenario: &Scenario) -> Result<Outcome, String> {
    let made = testbed.connections_made()?;
    (scenario.run)(testbed)?;
    let healed = testbed.await_recovery()?;
    let remade = testbed.connections_made()?.saturating_sub(made);
    let shown = testbed.cluster.settle()?;
    let sums = testbed.cluster.record().sums();
    Ok(Outcome { recovery_time: healed, reconnects: remade, sums, elements: shown })
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let healed = format!("{:.1} s", self.recovery_time.as_secs_f64());
        write!(f, "{healed:>8} {:>8} {:>8}", self.reconnects, self.elements)
    }
}

fn show_progress(done: usize, all: usize) {
    if stderr().is_terminal() {
        let width = 30;
        let bar = "#".repeat(done * width / all);
        eprint!("\r\x1b[K[{bar:.<30}] {done} of {all} scenes");
        if done == all {
            eprintln!();
        }
    }
}
