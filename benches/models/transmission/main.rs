//! Reproduces the transmission results of Enes, Almeida, Baquero and Leitão (ICDE 2019), and adds this engine.
//!
//! `README.md` in this folder has the method and its limits. `--json FILE` also writes the rows, with single dots.

mod agenda;
mod baselines;
mod engines;
mod frames;
mod setup;

use std::process::ExitCode;

use self::baselines::BASELINES;
use self::frames::Traffic;
use self::setup::{ROWS, Row, Run};

type Failure = Box<dyn std::error::Error>;

const USAGE: &str = "usage: transmission [--json FILE]";
/// The largest allowed difference between a baseline and its published result, in percent.
const TOLERANCE: f64 = 5.0;
/// Each result is the mean of this many runs. The runs differ in the phases of the nodes and in the written keys.
const RUNS: u8 = 3;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let json = match &arguments[..] {
        [] => None,
        [option, file] if option == "--json" => Some(file.as_str()),
        [option] if option == "--help" => {
            println!("{USAGE}");
            return ExitCode::SUCCESS;
        }
        _ => {
            eprintln!("unknown options {arguments:?}; {USAGE}");
            return ExitCode::from(2);
        }
    };
    if let Err(error) = compare(json) {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn compare(json: Option<&str>) -> Result<(), Failure> {
    let baseline_rows = reproduce()?;
    println!("\nThis engine: ours = payload + ids + control, in entries. A ratio above 1 is a loss.\n");
    println!(
        "| row | payload | ids | control | ours | bytes | best baseline | ours/best | result | with single dots |"
    );
    println!("|:---|---:|---:|---:|---:|---:|:---|---:|:---|---:|");
    let mut objects = Vec::new();
    for (row, rivals) in ROWS.iter().zip(baseline_rows) {
        let ours = measure(row, rivals)?;
        let rivals: Vec<String> =
            BASELINES.iter().zip(rivals).map(|((name, _), it)| format!(r#""{name}": {it:.1}"#)).collect();
        objects.push(format!(
            r#"  {{"row": "{}", "unit": "entries", "better": "less", "ours": {ours:.1}, "rivals": {{{}}}, "aim": null}}"#,
            row.name(),
            rivals.join(", ")
        ));
    }
    if let Some(file) = json {
        let text = format!("[\n{}\n]\n", objects.join(",\n"));
        std::fs::write(file, text).map_err(|error| format!("cannot write {file}: {error}"))?;
    }
    Ok(())
}

/// Prints and returns the entries of the baselines. Fails if one is not near its published result.
fn reproduce() -> Result<Vec<[f64; 6]>, Failure> {
    println!("Baselines: simulated entries, and in brackets the published ones.\n");
    println!("| row | {} |", BASELINES.map(|(name, _)| name).join(" | "));
    println!("|:---|{}", "---:|".repeat(BASELINES.len()));
    let mut rows = Vec::new();
    let mut worst = (0.0, String::new());
    for row in &ROWS {
        let mut means = [0.0; 6];
        for seed in 0..RUNS {
            let run = Run::new(row, seed.into());
            for (mean, (_, baseline)) in means.iter_mut().zip(BASELINES) {
                *mean += baselines::simulate(baseline, &run)? as f64 / f64::from(RUNS);
            }
        }
        print!("| {} |", row.name());
        for ((mean, published), (name, _)) in means.into_iter().zip(row.published()).zip(BASELINES) {
            print!(" {mean:.0} ({published:.0}) |");
            let difference = (mean / published - 1.0).abs() * 100.0;
            if difference > worst.0 {
                worst = (difference, format!("{name} in {}", row.name()));
            }
        }
        println!();
        rows.push(means);
    }
    let (difference, place) = worst;
    println!("\nThe largest difference is {difference:.1} % ({place}). The tolerance is {TOLERANCE} %.");
    if difference > TOLERANCE {
        return Err(format!("{place} is not near its published figure").into());
    }
    Ok(rows)
}

/// Prints the row of the engines, and returns their entries in the stricter count, which is that of the paper.
fn measure(row: &Row, baseline_entries: [f64; 6]) -> Result<f64, Failure> {
    let mut runs = Vec::new();
    for seed in 0..RUNS {
        runs.push(engines::simulate(row.workload, &Run::new(row, seed.into()), seed)?);
    }
    let mean = |part: fn(&Traffic) -> u64| runs.iter().map(part).sum::<u64>() as f64 / f64::from(RUNS);
    let payload = mean(|run| run.payload);
    let ids = mean(|run| run.ids);
    let control = mean(|run| run.control);
    let ours = payload + ids + control;
    let with_single_dots = payload + mean(|run| run.single_ids) + control;
    let best =
        baseline_entries.into_iter().zip(BASELINES).rev().min_by(|one, other| one.0.total_cmp(&other.0));
    let (best, (name, _)) = best.expect("there are baselines");
    println!(
        "| {} | {payload:.0} | {ids:.0} | {control:.0} | {ours:.0} | {:.0} | {name} | {:.2} | {} | {:.2} |",
        row.name(),
        mean(|run| run.bytes),
        ours / best,
        if ours < best { "won" } else { "lost" },
        with_single_dots / best,
    );
    Ok(with_single_dots)
}
