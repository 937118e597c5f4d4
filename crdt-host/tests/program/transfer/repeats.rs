//! Imports of documents that already exist.

use serde_json::json;

use super::{SALE, Site};

const STOCK: [&str; 2] = ["--kinds", r#"{"/seats": "stock"}"#];

#[test]
fn the_summary_distinguishes_reimported_records_from_different_ones() {
    let site = Site::new(&[]);
    // This document has no idempotency key, as if it was imported yesterday and its key has expired.
    site.put("old", &json!({"id": "old", "seats": 2}), &json!({"/seats": "stock"}));
    let file = "{\"seats\": 2, \"id\": \"old\"}\n{\"id\":\"new\",\"seats\":5}";
    site.import(file, &STOCK, 0, "1 created, 1 existing, 0 skipped, 0 failed\n");
    site.host.change("POST /documents/new", SALE);
    let output = site.import(file, &STOCK, 0, "0 created, 2 existing, 0 skipped, 0 failed\n");
    assert!(!output.contains("warning"), "{output}");
    let output =
        site.import(file.replace('5', "7"), &STOCK, 0, "1 existing, 0 skipped, 0 failed, 1 different");
    assert!(output.contains("in:2: warning: the document `new` has another value"), "{output}");
    assert_eq!(site.get("new")["seats"], 4);
}

#[test]
fn a_reimport_reports_a_kind_that_the_document_lacks() {
    let site = Site::new(&[]);
    let file = r#"{"id":"a","seats":1,"none":null,"box":{"n":1}}"#;
    let others = ["--kinds", r#"{"/none": "stock", "/box": "whole", "/box/n": "counter"}"#];
    site.import(file, &others, 0, "1 created");
    site.import(file, &others, 0, "1 existing");
    let output = site.import(file, &STOCK, 0, "0 existing, 0 skipped, 0 failed, 1 different");
    assert!(output.contains(r#"does not store "/seats" with the kind "stock""#), "{output}");
    let line = format!(r#"{{"name":"a","value":{file},"kinds":{{"/seats":"stock"}}}}"#);
    site.import(line, &["--format", "export"], 0, "1 different");
}

#[test]
fn a_yjs_document_differs_only_with_other_content() {
    let site = Site::new(&["--yjs", "*"]);
    site.host.change("POST /yjs/a", super::UPDATE);
    let export = site.export(&[]);
    site.import(&export, &[], 0, "1 existing");
    site.import(export.replace("aGkA", "aG8A"), &[], 0, "1 different");
}

#[test]
fn json_under_a_yjs_name_is_rejected_with_a_reason() {
    let site = Site::new(&["--yjs", "pages/*"]);
    let (status, response) = site.host.request("PUT /documents/pages/a", "1");
    assert_eq!((status, &response["reason"]), (409, &json!("yjs")));
    site.import("id\npages/a", &[], 1, "the host's --yjs option reserves this name");
}
