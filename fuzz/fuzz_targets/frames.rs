//! Sends malformed frames and datagrams to a node.
#![no_main]

libfuzzer_sys::fuzz_target!(|steps: Vec<crdt_fuzz::frames::Step>| crdt_fuzz::frames::run(&steps));
