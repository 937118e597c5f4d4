//! Outdated expiry times in a backup, and documents that `recover` skips.

use crdt_core::{Crdt, EwFlag, Json};
use crdt_sync::store::RedbStore;
use crdt_sync::{Host, Identity, Node};
use serde_json::json;

use super::Site;
use crate::until;

#[derive(Crdt)]
struct Lamp {
    on: EwFlag,
}

#[test]
fn a_document_that_expired_in_the_backup_is_recovered_if_its_expiry_was_extended() {
    let (old, site) = (Site::new(&[]), Site::new(&[]));
    let file = old.dir.join("backup");
    old.host.change("PUT /documents/carts/open", r#"["tea"]"#);
    for name in ["extended", "gone"] {
        old.host.change(&format!("PUT /documents/carts/{name}?expires=8"), r#"["tea"]"#);
    }
    old.expect(&["backup", &file], 0, "");
    site.host.change("PUT /documents/carts/extended?expires=3600", "[]");
    let expiry = site.expiry("carts/extended");
    until("the carts expire", || old.host.get("/documents") == json!(["carts/open"]));

    let plan = "different carts/extended\nleft out carts/gone: it has expired\nmissing carts/open\n";
    let summary = "1 missing, 1 different, 0 equal; 2 written, 0 failed; 1 left out\n";
    site.expect(&["recover", &file, "carts/*"], 0, plan);
    site.expect(&["recover", &file, "carts/*", "--write"], 0, &format!("{plan}{summary}"));
    assert_eq!((site.get("carts/extended"), site.expiry("carts/extended")), (json!(["tea"]), expiry));
    site.expect(&["recover", &file, "carts/gone", "--write"], 1, "left out carts/gone: it has expired");

    site.expect(&["recover", &file, "carts/extended", "--write", "--prefix", "old/"], 0, "1 written");
    assert!(site.expiry("old/carts/extended").abs_diff(expiry) < 60);
    assert_eq!(site.host.get("/documents"), json!(["carts/extended", "carts/open", "old/carts/extended"]));
}

#[test]
fn the_plan_lists_each_document_without_a_json_value() {
    let site = Site::new(&[]);
    let file = site.dir.join("store");
    let identity = || Identity::from_secret("shop", "rust", &Identity::new_secret()).unwrap();
    let address = "127.0.0.1:0".parse().unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let builder = Node::<Json>::builder().identity(identity()).listen(address);
        let node = builder.store(RedbStore::open(&file).unwrap()).start().await.unwrap();
        node.try_update(|json| json.set(1)).unwrap();
        node.shutdown().await;
        let builder = Host::builder().identity(identity()).listen(address);
        let host = builder.store(RedbStore::open(&file).unwrap()).start().await.unwrap();
        host.open::<Lamp>("lamp").await.unwrap().update(|lamp| lamp.on.enable()).unwrap();
        host.open::<Json>("json").await.unwrap().try_update(|json| json.set(1)).unwrap();
        host.open::<Json>("unset").await.unwrap();
        host.shutdown().await;
    });
    let output = site.expect(&["recover", &file, "*", "--write"], 1, "1 written, 1 failed; 3 left out");
    assert!(output.contains("left out lamp: cannot read it as JSON"), "{output}");
    assert!(output.contains("left out unset: the backup has no value for it"), "{output}");
    assert!(output.contains(r#"left out "": the document has no name"#), "{output}");
    assert_eq!(site.host.get("/documents"), json!(["json"]));
}
