//! A short run of the crash test, and the argument handling of the network test.

use std::process::{Command, Output};

fn crash_test(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_crash-test")).args(args).output().expect("the test runs")
}

fn network_test(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_network-test")).args(args).output().expect("the test runs")
}

/// Returns the number that follows `label` in a report.
fn count(report: &str, label: &str) -> u64 {
    let line = report.lines().find_map(|line| line.trim_start().strip_prefix(label)).expect("it is reported");
    line.trim().parse().expect("a number")
}

#[test]
fn nothing_is_lost_in_a_few_kills_and_replaced_databases() {
    assert_eq!(journals_after_kills(&[]), 0);
}

#[test]
fn nothing_is_lost_in_a_few_kills_with_a_journal() {
    assert!(journals_after_kills(&["--journal"]) > 0);
}

/// Runs and checks a short crash test. Returns the number of kills that left a journal.
fn journals_after_kills(options: &[&str]) -> u64 {
    let Output { status, stdout, stderr } =
        crash_test(&[&["--kills", "12", "--restores", "4"], options].concat());
    let (out, err) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
    assert!(status.success(), "{status}: {err}\n{out}");
    assert!(err.is_empty(), "{err}");
    let count = |what| count(&out, what);
    assert_eq!((count("databases put back from a copy"), count("databases of another node")), (2, 2));
    let (durable, shown) = (count("acknowledged as durable"), count("elements that all three show"));
    assert!(durable > 50 && shown > 30, "{out}");
    assert!(out.ends_with("no number was given twice.\n"));
    count("kills that left a journal")
}

/// The internal option must not change the network of the machine if a user gives it.
#[cfg(target_os = "linux")]
#[test]
fn the_network_test_rejects_the_original_namespace() {
    let namespace = std::fs::read_link("/proc/self/ns/net").expect("Linux says so");
    let args = ["--left", namespace.to_str().expect("it is ASCII"), "cut"];
    let Output { status, stdout, stderr } = network_test(&args);
    assert!(status.code() == Some(1) && stdout.is_empty());
    assert_eq!(String::from_utf8_lossy(&stderr), "network-test: this is the network of the machine\n");
}

#[test]
fn invalid_arguments_give_one_error_line_and_status_2() {
    let crash = [&["--fast"][..], &["--kills", "0"], &["--kills", "3", "--restores", "4"], &["--seed", "x"]];
    let network = [&["--fast"][..], &["tokyo"], &["cut", "--left"]];
    let crash = crash.iter().map(|args| (args, crash_test(args)));
    for (args, output) in crash.chain(network.iter().map(|args| (args, network_test(args)))) {
        let Output { status, stdout, stderr } = output;
        assert_eq!(status.code(), Some(2), "{args:?}");
        assert!(stdout.is_empty() && String::from_utf8_lossy(&stderr).lines().count() == 1, "{args:?}");
    }
}
