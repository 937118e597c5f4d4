//! The stores and the export of release 0.1.5. `make.mjs` beside the files describes them.

use serde_json::{Value, json};

use super::v0_1_4::{add, cluster, start};

fn records() -> Value {
    (0..400).map(|number| (format!("r{number}"), format!("{number:.>1000}"))).collect()
}

#[test]
fn a_stored_join_and_small_documents_open_whole_without_a_peer() {
    let dir = cluster("0.1.5", ["oslo", "lima"]);
    for name in ["oslo", "lima"] {
        let host = start(&dir, name, &[]);
        assert!(
            host.get("/documents/records?kinds=true") == json!({"value": records(), "kinds": {}}),
            "{name}"
        );
        assert_eq!(host.get("/documents/small"), json!({"note": "Buy milk"}), "{name}");
        assert_eq!(host.get("/documents/account"), json!({"points": 50}), "{name}");
    }
}

#[test]
fn the_stored_cluster_continues_with_its_keys_and_a_missed_write() {
    let dir = cluster("0.1.5", ["oslo", "lima"]);
    let oslo = start(&dir, "oslo", &[]);
    let lima = start(&dir, "lima", &["--peer", &oslo.peer_addr]);
    lima.wait_for("/documents/missed", &json!({"by": "lima"}));
    assert_eq!(add(&lima, "bonus", ("account", "/points"), 50).1["repeated"], true);
    assert_eq!(add(&lima, "gift", ("account", "/points"), 5).0, 200);
    oslo.wait_for("/documents/account", &json!({"points": 55}));
}

#[cfg(feature = "yjs")]
#[test]
fn an_export_keeps_its_values_its_kinds_and_its_deadline() {
    super::v0_1_4::assert_export_is_imported("0.1.5");
}
