//! Runs one job on `crdt-sync`, and prints its figures as JSON.
//!
//! This program has no other engine among its dependencies, so `crdt-sync` gets the features of a user's default build.
//! It uses only the API of the last release, so that `release.sh` can build it against that release.

mod node;

use anyhow::{Context, Result, bail};
use crdt_engines_scenes::plan;

use crate::node::{Ours, StoredNode};

const USAGE: &str = "usage: crdt-engines-ours --only JOB [--keys N] [--quick]";

fn main() -> Result<()> {
    let mut name = None;
    let mut keys = None;
    let mut quick = false;
    let mut arguments = std::env::args().skip(1);
    while let Some(option) = arguments.next() {
        match option.as_str() {
            "--only" => name = arguments.next(),
            "--keys" => keys = Some(plan::parse_keys(&arguments.next().unwrap_or_default())?),
            "--quick" => quick = true,
            "--help" => {
                println!("{USAGE}");
                return Ok(());
            }
            _ => bail!("unknown option {option}\n{USAGE}"),
        }
    }
    let mut job = plan::step(&name.context(USAGE)?, quick)?.job;
    job.keys = keys.unwrap_or(job.keys);
    job.run::<Ours, StoredNode>()
}
