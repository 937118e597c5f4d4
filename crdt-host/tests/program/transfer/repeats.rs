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
fn a_reimport_recognizes_documents_imported_by_version_0_1_4() {
    let site = Site::new(&[]);
    let uuid = json!({"$uuid": "00112233-4455-4677-8899-aabbccddeeff"});
    let documents = [
        (uuid.to_string(), json!({"_id": uuid})),
        ("1970-01-01T00:00:00.1Z".to_owned(), json!({"_id": "1970-01-01T00:00:00.1Z"})),
        ("at".to_owned(), json!({"_id": "at", "at": "2014-03-01T08:00:00-05:00"})),
        ("null".to_owned(), json!({"id": "null", "a": "NULL"})),
        ("1,12".to_owned(), json!({"post,tag": "1,12"})),
    ];
    let export: String = documents
        .iter()
        .map(|(name, value)| format!("{}\n", json!({"name": name, "value": value})))
        .collect();
    site.import(export, &["--format", "export", "--prefix", "p/"], 0, "5 created");
    let before = site.export(&[]);
    let records = json!([{"_id": uuid}, {"_id": {"$date": 100}}, {"_id": "at", "at": {"$date": "2014-03-01T08:00:00-0500"}}]);
    for (file, id, count) in
        [(&*records.to_string(), "_id", 3), ("id,a\nnull,NULL", "id", 1), ("post,tag\n1,12", "post,tag", 1)]
    {
        let summary = format!("0 created, {count} existing, 0 skipped, 0 failed\n");
        let output = site.import(file, &["--id", id, "--prefix", "p/"], 0, &summary);
        assert!(output.contains(&format!("version 0.1.4 imported {count} existing record")), "{output}");
    }
    site.import(json!({"_id": uuid, "n": 1}).to_string(), &["--prefix", "p/"], 0, "1 different");
    assert_eq!(site.export(&[]), before);
}

#[test]
fn a_reimport_with_escapes_recognizes_documents_that_were_read_as_csv() {
    let site = Site::new(&[]);
    let file = "id\tv\nDOM\\\\ann\t1\n\"a\"\t2\nb\tx\\ny\n";
    // Version 0.1.4 read every table as CSV.
    site.import(file, &["--format", "csv"], 0, "3 created");
    for format in ["mysql", "postgresql"] {
        let output = site.import(file, &["--format", format], 0, "0 created, 3 existing");
        assert!(output.contains("version 0.1.4 imported 3 existing records"), "{output}");
    }
    site.import("id\tv\nb\tx\\ny\n\"b\"\t3\n", &["--format", "mysql"], 0, "1 created, 1 existing");
    assert_eq!(site.get("%22b%22"), json!({"id": "\"b\"", "v": "3"}));
}

#[test]
fn json_under_a_yjs_name_is_rejected_with_a_reason() {
    let site = Site::new(&["--yjs", "pages/*"]);
    let (status, response) = site.host.request("PUT /documents/pages/a", "1");
    assert_eq!((status, &response["reason"]), (409, &json!("yjs")));
    site.import("id\npages/a", &[], 1, "the host's --yjs option reserves this name");
}
