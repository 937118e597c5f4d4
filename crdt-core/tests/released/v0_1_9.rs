//! The concurrent creations that release 0.1.9 has merged. `0.1.9/make.rs` describes the file.

use crdt_core::codec::Limits;
use crdt_core::{Doc, Json};

#[test]
fn creations_that_were_merged_by_field_keep_all_fields() {
    let mut doc = Doc::<Json>::decode(include_bytes!("0.1.9/creations.crdt"), &Limits::default()).unwrap();
    assert!(doc.repeats() > 0, "the file has both creations");
    doc.merge(doc.repair_repeats(&doc.context(), 100));
    assert_eq!(doc.to_string(), r#"{"city":"x","note":"Hi","phone":"x"}"#);
}
