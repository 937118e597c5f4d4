//! Sends malformed frames and datagrams to a node.
//!
//! They are changed, truncated, random or beyond a limit. Others refer to a path from a lost frame, or have arbitrary
//! causal dependencies.
#![no_main]

libfuzzer_sys::fuzz_target!(|steps: Vec<crdt_fuzz::frames::Step>| crdt_fuzz::frames::run(&steps));
