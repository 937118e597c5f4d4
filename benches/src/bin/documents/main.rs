//! Measures the cost of many documents, and of many replica ids in one document, on Linux.
//!
//! `cargo run --release -p crdt-benches --bin documents -- PART [--quick]`
//!
//! A run measures one part, so that none inherits the memory of another. It fails if data was lost. Hosts use UDP on
//! loopback with TLS.
//!
//! - `resting`: A host with a file has 100,000 documents. A second one copies them, starts again with equal documents,
//!   and again after 100 have changed. Bytes are UDP payload in both directions.
//! - `busy`: Three hosts in one process have 10,000 documents open. Each document gets one write a second, for 20
//!   seconds.
//! - `restarts`: Engines without sockets: a pod restarts and writes every ten seconds for 30 days, alongside two
//!   long-lived nodes. One restart a day runs in full. The others only add their record to the store.
//!
//! `--quick` takes a tenth of the documents or days.

mod hosts;
mod machine;

use std::process::ExitCode;

use crdt_benches::Failure;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let (part, quick) = match &args[..] {
        [part] => (part.as_str(), false),
        [part, option] if option == "--quick" => (part.as_str(), true),
        _ => return usage(),
    };
    let measured = match part {
        "resting" => block_on(hosts::resting(quick)),
        "busy" => block_on(hosts::busy(quick)),
        "restarts" => restarts(quick),
        _ => return usage(),
    };
    if let Err(error) = measured {
        eprintln!("documents: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn usage() -> ExitCode {
    eprintln!("usage: documents resting|busy|restarts [--quick]");
    ExitCode::from(2)
}

fn restarts(quick: bool) -> Result<(), Failure> {
    let cost = crdt_benches::restarts::run(if quick { 3 } else { 30 })?;
    let each = |bytes: usize| bytes as f64 / cost.ids as f64;
    println!("one of {} ids in a document: {:.1} B", cost.ids, each(cost.document));
    println!("the same in a stored state: {:.1} B", each(cost.stored));
    println!("a new link after one more start: {:.0} kB", cost.link as f64 / 1e3);
    println!("a start from a stored state: {:.2} s", cost.start.as_secs_f64());
    println!("a write and the check of its token: {:.1} µs", cost.write.as_secs_f64() * 1e6);
    Ok(())
}

fn block_on(part: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let result = runtime.block_on(part);
    // Do not wait for the remaining work of the hosts.
    runtime.shutdown_background();
    result
}
