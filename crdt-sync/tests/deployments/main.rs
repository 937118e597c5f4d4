//! Deployments of real nodes and hosts with the default settings, on a simulated network in virtual time.
//!
//! `DEPLOYMENT_SEEDS=0..1000` selects the generated histories. A failing one prints its steps.
#![expect(clippy::disallowed_methods, reason = "the tests read the paused clock")]
#![expect(clippy::unwrap_used, reason = "a failed step of a history fails its test")]
#![cfg_attr(not(feature = "host"), allow(dead_code, unused_imports, reason = "the tests of hosts use them"))]

mod acks;
mod addresses;
mod bulk;
mod cluster;
mod dials;
#[path = "../store/disk.rs"]
#[expect(dead_code, reason = "only some faults are injected here")]
mod disk;
mod eviction;
mod expiry;
mod failure_detection;
#[cfg(feature = "host")]
mod forgetting;
mod generator;
mod handshakes;
mod joining;
mod model;
#[cfg(feature = "host")]
mod moves;
mod network;
mod pod;
mod readiness_rule;
mod reads;
mod ready;
mod removals;
mod replica_ids;
mod restores;
mod rotation;
mod seeds;
mod service;
mod shutdown;
mod shutdown_result;
mod site;
#[path = "../size.rs"]
mod size;
#[cfg(not(feature = "host"))]
mod stand_in;
mod startup;
#[cfg(feature = "host")]
mod stranded;
