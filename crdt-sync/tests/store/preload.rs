//! Runs a test again in a process with a library that replaces system calls.

use std::process::Command;
use std::{env, fs, thread};

use tempfile::TempDir;

const CHILD: &str = "CRDT_SYNC_TEST_PRELOAD";

pub(crate) fn is_child() -> bool {
    env::var_os(CHILD).is_some()
}

/// Runs the current test in a new folder, with a library from this C source. Returns its standard error.
pub(crate) fn run_child(source: &str) -> String {
    // The system's temporary folder may forbid executable files.
    let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    fs::write(dir.path().join("preload.c"), source).unwrap();
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o", "preload.so", "preload.c"]).current_dir(&dir);
    assert!(compiler.status().unwrap().success());

    let mut child = Command::new(env::current_exe().unwrap());
    child.args(["--nocapture", "--exact", thread::current().name().unwrap()]);
    let output = child.env(CHILD, "1").env("LD_PRELOAD", "./preload.so").current_dir(&dir).output().unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{errors}");
    errors
}
