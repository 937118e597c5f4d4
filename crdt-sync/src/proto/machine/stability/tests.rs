//! The timer of stability checks in named documents without peers.

use crdt_core::codec::Wire;
use crdt_core::{BoundedCounter, Json};

use super::{CHECK_INTERVAL, Machine, Now};
use crate::proto::config::Config;
use crate::proto::document::Typed;

fn keeps_checking<T: Wire>() -> bool {
    let now = Now::default();
    let mut document = Machine::<Typed<T>>::named(Config::new("c"), [1; 32], now, false).unwrap();
    let document = document.erased_mut();
    document.keep_roster("a", &[], false, now).unwrap();
    document.check_stability(now.after(CHECK_INTERVAL));
    document.stability_due().is_some()
}

#[test]
fn an_unchanged_document_needs_further_checks_only_if_it_has_rights() {
    assert!(!keeps_checking::<Json>());
    assert!(keeps_checking::<BoundedCounter>());
}
