//! Import formats: CSV, JSON, GeoJSON and the exports of other databases.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;

use super::Site;

#[test]
fn each_layout_and_encoding_gives_the_same_documents() {
    let site = Site::new(&[]);
    let a = json!({"id": "a/ü 1", "n": 1.5, "text": "\"]},;\n😀\\"});
    let b = json!({"id": "007", "n": null, "text": ""});
    let cell = "\"\"\"]},;\n😀\\\"";
    let table = format!("id,n,text\na/ü 1,1.5,{cell}\n007,,");
    let texts = [
        format!("\u{feff}{a}\r\n\r\n{b}\r\n"),
        format!("{a:#}\n{b:#}"),
        format!("[{a},{b}]"),
        format!("{:#}", json!([a, b])),
        format!(r#"{{"new_edits":false,"docs":[{a},{b}]}}"#),
        format!("{:#}", json!({"offset": 0, "rows": [{"doc": a}, {"doc": b}], "total_rows": 2})),
        format!("sep=;\r\nList, May;;\r\n;;\r\nid;n;text;\r\na/ü 1;1,5;{cell};\r\n;;\r\n007;;\r\n"),
        format!("id\tn\ttext\ra/ü 1\t+01.50\t{cell}\r007\t\t\r"),
        format!("id, n, text\na/ü 1, 1.5, {cell}\n007, , "),
    ];
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(table.as_bytes()).unwrap();
    let utf16 = [u16::to_le_bytes, u16::to_be_bytes]
        .map(|unit| format!("\u{feff}{table}").encode_utf16().flat_map(unit).collect());
    for (index, file) in
        texts.map(String::into_bytes).into_iter().chain(utf16).chain(gzip.finish()).enumerate()
    {
        let options = ["--prefix", &format!("{index}/"), "--numbers", "n"];
        site.import(file, &options[..if index < 6 { 2 } else { 4 }], 0, "2 created, 0 existing, 0 skipped");
        assert_eq!(site.get(&format!("{index}/a/%C3%BC%201")), a, "{index}");
        assert_eq!(site.get(&format!("{index}/007")), b, "{index}");
    }
}

#[test]
fn utf16_is_imported_exactly_or_rejected() {
    let site = Site::new(&[]);
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    // Some surrogate pair spans two reads.
    let long = "😀\u{fffd}".repeat(10_000);
    site.import(utf16(&format!("\u{feff}id,a\n1,{long}")), &[], 0, "1 created");
    let table = utf16("\u{feff}id,a\n2,b");
    let utf32 = "\u{feff}id,a\n2,b".chars().flat_map(|letter| u32::from(letter).to_le_bytes()).collect();
    for file in
        [table[2..].to_vec(), [&table[..], b"c"].concat(), [&table[..], b"\x3c\xd8c\0"].concat(), utf32]
    {
        site.import(file, &[], 1, " as UTF-8");
    }
    site.import(utf16("имя\nИван\nОлег"), &["--id", "#"], 1, " as UTF-8");
    assert_eq!(site.values(""), json!([{"id": "1", "a": long}]));
}

#[test]
fn half_a_surrogate_pair_fails_only_its_record_and_names_the_line() {
    let site = Site::new(&[]);
    // The first half is in the sample for the format, and the second one is far behind it.
    let table = format!("\u{feff}id,a\n1,?\n2,{}\n3,!x\n4,😀\n", "x".repeat(100_000));
    let units = table.encode_utf16().map(|unit| match u8::try_from(unit) {
        Ok(b'?') => 0xd83d,
        Ok(b'!') => 0xde00,
        _ => unit,
    });
    let file = units.flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let output = site.import(file, &[], 1, "2 created, 0 existing, 0 skipped, 2 failed");
    for line in [2, 4] {
        assert!(output.contains(&format!("in:{line}: the record has half a character")), "{output}");
    }
    assert_eq!(site.get("4"), json!({"id": "4", "a": "😀"}));
}

#[test]
fn mongodb_extended_json_becomes_plain_values() {
    let site = Site::new(&[]);
    let nan = json!({"$numberDouble": "NaN"});
    let record = json!({"_id": {"$oid": "5ca4"}, "all": [
        {"$numberLong": "9007199254740993"}, {"$numberInt": "-1"}, {"$numberDouble": "1.5E+00"}, {"$numberDecimal": "0.10"},
        {"$date": {"$numberLong": "-1"}}, {"$date": 86_400_000}, {"$date": "2014-03-01T08:00:00.000-0500"}, nan,
    ]});
    site.import(
        format!("{{\"_id\": {{\"b\": 2, \"a\": 1}}}}\n{{\"_id\": 7}}\n{record}"),
        &[],
        0,
        "3 created",
    );
    assert_eq!(site.host.get("/documents"), json!(["5ca4", "7", r#"{"a":1,"b":2}"#]));
    let all = json!([
        9_007_199_254_740_993_u64,
        -1,
        1.5,
        "0.10",
        "1969-12-31T23:59:59.999Z",
        "1970-01-02T00:00:00.000Z",
        "2014-03-01T13:00:00.000Z",
        nan
    ]);
    assert_eq!(site.get("5ca4"), json!({"_id": "5ca4", "all": all}));

    let custom = json!({"key": "k", "n": 1, "at": {"$date": 1}});
    site.import(
        custom.to_string(),
        &["--format", "json", "--id", "key", "--kinds", r#"{"/n": "stock"}"#],
        0,
        "",
    );
    assert_eq!(site.get("k?kinds=true"), json!({"value": custom, "kinds": {"/n": "stock"}}));
}

#[test]
fn a_uuid_of_mongodb_becomes_text_and_a_date_loses_no_digit() {
    let site = Site::new(&[]);
    let (text, base64) = ("00112233-4455-4677-8899-aabbccddeeff", "ABEiM0RVRneImaq7zN3u/w==");
    let other = json!({"$binary": {"base64": base64, "subType": "03"}});
    let dates = ["2020-01-01T00:00:00.1234Z", "9999-12-31T23:00:00-05:00", "soon"];
    let record = json!({
        "_id": {"$binary": {"base64": base64, "subType": "04"}},
        "all": [{"$binary": base64, "$type": "4"}, {"$uuid": text.to_uppercase()}, other, {"$date": "2020-01-01T00:00:00.12Z"}],
        "dates": dates.map(|date| json!({"$date": date})),
    });
    site.import(record.to_string(), &[], 0, "1 created");
    let all = json!([text, text, other, "2020-01-01T00:00:00.120Z"]);
    assert_eq!(site.get(text), json!({"_id": text, "all": all, "dates": dates}));
}

#[test]
fn a_file_of_couchbackup_gives_the_winning_revisions() {
    let site = Site::new(&[]);
    let doc = |id: &str, number: u8, hash: &str| json!({"_id": id, "_rev": format!("{number}-{}", hash.repeat(32)), "is": format!("{number}{hash}")});
    let mut deleted = doc("a", 11, "0");
    deleted["_deleted"] = true.into();
    let lines = [
        json!({"name": "@cloudant/couchbackup", "version": "2.11.0", "mode": "full"}),
        json!([doc("a", 9, "f"), deleted, doc("a", 10, "0"), doc("b", 2, "c")]),
        json!({"marker": "@cloudant/couchbackup:resume"}),
        json!([doc("b", 2, "a"), doc("c", 1, "0")]),
    ];
    let file = lines.map(|line| format!("{line}\n")).concat();
    let output = site.import(&file, &[], 0, "3 created, 0 existing, 3 skipped, 0 failed");
    assert!(output.contains("in:4: warning: skipped a losing revision of b"), "{output}");
    let winners = json!([{"_id": "a", "is": "100"}, {"_id": "b", "is": "2c"}, {"_id": "c", "is": "10"}]);
    assert_eq!(site.values(""), winners);
    site.import(file + "{\"_id\":\"d\"}", &[], 1, "in:5: invalid JSON");
}

#[test]
fn the_json_of_phpmyadmin_gives_the_rows_of_one_table() {
    let site = Site::new(&[]);
    let start = r#"[{"type":"header","version":"5.2.1","comment":"Export to JSON plugin for PHPMyAdmin"},
        {"type":"database","name":"shop"},
        {"type":"table","name":"items","database":"shop","data":
        [{"id":"1","data":null},{"id":"2","data":"]"}]
        }"#;
    site.import(format!("{start}\n]\n"), &[], 0, "2 created, 0 existing, 0 skipped, 0 failed");
    site.import(start, &[], 1, "truncated");
    let second = r#",{"type":"table","name":"users","data":[{"id":"3"}]}]"#;
    site.import(format!("{start}\n{second}"), &[], 1, "in:6: a second table");
    assert_eq!(site.values(""), json!([{"id": "1", "data": null}, {"id": "2", "data": "]"}]));
}

#[test]
fn geojson_gives_one_document_for_each_feature() {
    let site = Site::new(&[]);
    let feature = json!({"type": "Feature", "properties": {"iso": "NO"}, "geometry": null});
    let files = [
        format!(
            r#"{{"type":"FeatureCollection","crs":{{"features":[]}},"bbox":[0,1],"features":[{feature}],"n":1}}"#
        ),
        format!("{:#}", json!({"features": [feature], "type": "FeatureCollection"})),
    ];
    site.import(&files[0], &[], 1, "--id '#'");
    site.import(&files[0], &[], 1, "--id /properties/iso");
    site.import(&files[0], &["--id", "#"], 0, "1 created");
    site.import(&files[1], &["--id", "/properties/iso"], 0, "1 created");
    assert_eq!([site.get("1"), site.get("NO")], [feature.clone(), feature.clone()]);
    let with_id = json!({"id": "own", "type": "FeatureCollection", "features": [feature]});
    site.import(with_id.to_string(), &[], 0, "1 created");
    assert_eq!(site.get("own"), with_id);
}

#[test]
fn a_collection_with_an_id_is_one_document_at_each_size() {
    let site = Site::new(&[]);
    let feature = json!({"id": "f", "geometry": null, "properties": {"p": "x".repeat(70_000)}});
    let collection = |rest: &str| format!(r#"{{"type":"FeatureCollection","features":[{feature}]{rest}}}"#);
    let [first, second] = [r#","id":"m1""#, r#","id":"m2""#].map(collection);
    site.import(format!("{first}\n{second}\n"), &[], 0, "2 created");
    assert_eq!(site.host.get("/documents"), json!(["m1", "m2"]));
    assert_eq!(site.get("m1"), json!({"type": "FeatureCollection", "features": [feature], "id": "m1"}));
    site.import(&first, &["--id", "/id"], 0, "1 created");
    assert_eq!(site.get("f"), feature);
    let plain = r#"{"type":"FeatureCollection","features":[]}"#;
    site.import(format!("{plain}\n{second}"), &[], 1, "in:2: this GeoJSON collection has its own id");
    site.import(format!("{plain}\n{{\"id\":1,\"features\":[]}}"), &[], 1, "so it is not imported");
}

#[test]
fn a_record_separator_is_white_space() {
    let site = Site::new(&[]);
    let [a, b] = ["a", "b"].map(|id| json!({"type": "Feature", "id": id, "geometry": null}));
    for (prefix, file) in
        [("lines/", format!("\x1e{a}\n\x1e{b}\n")), ("pretty/", format!("\x1e{a:#}\n\x1e{b:#}\n"))]
    {
        site.import(file, &["--prefix", prefix], 0, "2 created");
        assert_eq!(site.values(prefix), json!([a, b]));
    }
}

#[test]
fn a_truncated_couchbackup_line_is_reported_and_earlier_documents_are_kept() {
    let site = Site::new(&[]);
    let [a, b] = ["a", "b"].map(|id| json!([{"_id": id, "_rev": format!("1-{}", "a".repeat(32))}]));
    let truncated = r#"[{"_id":"b","_re{"marker":"@cloudant/couchbackup:resume"}"#;
    let output = site.import(format!("{a}\n{truncated}\n{b}\n"), &[], 1, "delete the truncated line");
    assert!(output.starts_with("1 created") && output.contains("in:2: "), "{output}");
    let output = site.import(format!("{a}\n{a}\n{b}\n"), &[], 0, "1 created, 1 existing, 1 skipped");
    assert!(!output.contains("warning"), "{output}");
    assert_eq!(site.values(""), json!([{"_id": "a"}, {"_id": "b"}]));
}

#[test]
fn strings_of_json_can_become_numbers() {
    let site = Site::new(&[]);
    let file =
        r#"[{"id":"a","n":"5","price":"1.250","zip":"01"},{"id":"b","n":2,"price":null},{"id":"c","n":"x"}]"#;
    let options = ["--numbers", "n,price,typo", "--kinds", r#"{"/n": "stock"}"#];
    let output = site.import(file, &options, 1, "`x` in the field \"n\" is not a number");
    assert!(output.contains("warning: --numbers names \"typo\""), "{output}");
    assert_eq!(output.matches("warning").count(), 1, "{output}");
    let values = json!([{"id": "a", "n": 5, "price": 1.25, "zip": "01"}, {"id": "b", "n": 2, "price": null}]);
    assert_eq!(site.values(""), values);
    assert_eq!(site.get("a?kinds=true")["kinds"], json!({"/n": "stock"}));
}

#[test]
fn a_dump_of_couchdb_gives_only_its_live_documents() {
    let site = Site::new(&[]);
    let dump = r#"{"total_rows":3,"offset":0,"rows":[
        {"id":"_design/v","doc":{"_id":"_design/v"}},
        {"id":"gone","value":{"deleted":true},"doc":null},
        {"id":"a","doc":{"_id":"a","_rev":"1-f","_attachments":{"x":{"stub":true}}}}
    ]}"#;
    let output = site.import(dump, &[], 0, "1 created, 0 existing, 2 skipped");
    assert!(output.contains("in:4: warning: a has attachments"), "{output}");
    assert_eq!(site.get("a"), json!({"_id": "a", "_attachments": {"x": {"stub": true}}}));
    site.import(r#"{"docs":[1],"id":"own"}"#, &[], 0, "1 created");
}

#[test]
fn a_row_of_totals_gets_a_warning() {
    let site = Site::new(&[]);
    let output = site.import("id,n\nsummer,1\ntotal-2,2\nTOTAL:,3", &[], 0, "3 created");
    assert!(output.contains("in:4: warning: `TOTAL:` looks like a row of totals"), "{output}");
    assert_eq!(output.matches("warning").count(), 1, "{output}");
    site.import("day,n\nMon,1\nSum,1", &["--id", "#"], 0, "in:3: warning: `Sum` looks like a row of totals");
}

#[test]
fn a_revision_shows_that_a_record_comes_from_couchdb() {
    let site = Site::new(&[]);
    let revision = format!("2-{}", "c0".repeat(16));
    let gone = json!({"_id": "gone", "_rev": revision, "_deleted": true});
    let live = json!({"_id": "live", "_rev": revision, "_revisions": {"start": 2}, "n": 1});
    let lookalike = json!({"_id": "own", "_rev": "2-b", "_deleted": true, "copy": gone});
    site.import(format!("[{lookalike},{gone}]\n[{live}]\n"), &[], 0, "2 created, 0 existing, 1 skipped");
    assert_eq!(site.get("live"), json!({"_id": "live", "n": 1}));
    assert_eq!(site.get("own"), lookalike);
    site.import(gone.to_string(), &["--format", "mongoexport"], 0, "1 created");
    assert_eq!(site.get("gone"), gone);
}

#[test]
fn a_missing_number_becomes_null_and_the_same_text_stays() {
    let site = Site::new(&[]);
    for (id, mark) in ["NA", "#N/A", "null", r"\N"].into_iter().enumerate() {
        site.import(format!("id,n,text\n{id},{mark},\"{mark}\""), &["--numbers", "n"], 0, "1 created");
        assert_eq!(site.get(&id.to_string()), json!({"id": id.to_string(), "n": null, "text": mark}));
    }
}

#[test]
fn a_bounded_counter_accepts_an_integral_float_and_an_unused_kind_warns() {
    let site = Site::new(&[]);
    let file = r#"{"id":"a","price":2.0,"l":[{"a/b":50.00},{"a/b":{"$numberDouble":"0.0"}},{"a/b":10}],"n":-3.0}
        {"id":"b","n":1.50}"#;
    let kinds = r#"{"/l/*/a~1b": "stock", "/n": "counter", "/seets": "stock"}"#;
    let output = site.import(file, &["--kinds", kinds], 1, "1 created, 0 existing, 0 skipped, 1 failed");
    assert!(output.contains(r#"warning: --kinds names "/seets""#), "{output}");
    assert_eq!(output.matches("warning").count(), 1, "{output}");
    let read = site.get("a?kinds=true");
    assert_eq!(
        read["value"],
        json!({"id": "a", "price": 2.0, "l": [{"a/b": 50}, {"a/b": 0}, {"a/b": 10}], "n": -3})
    );
    assert_eq!(read["kinds"]["/l/0/a~1b"], "stock");
}

#[test]
fn an_input_error_is_reported_with_its_line_and_cause() {
    let site = Site::new(&[]);
    let cases: [(&[u8], usize, &str); 18] = [
        (b"{\"id\":1,\"n\":\n{\"id\":2}\n", 1, "in:1: invalid JSON"),
        (b"{\"id\":1}\r\n\r\n{\"id\":2,\"n\":NaN}\r\n{\"id\":3}", 2, "in:3: invalid JSON"),
        (b"{\"key\":1}\n{\"id\":1}", 1, "in:1: the record has no `_id` or `id`"),
        (b"[{\"id\":1},{\"id\":\"1\"}]", 1, "in:1: the id `1` is repeated"),
        (b"{\"id\":1,\"n\":123456789012345678901234567890}", 0, "cannot be stored exactly"),
        (b"[7,\n{\"id\":1}]", 1, "in:1: a record must be an object"),
        (b"[{\"id\":1},\n{\n\"id\" 2},{\"id\":3}]", 1, "in:3: invalid JSON"),
        (b"[{\"id\":1},\n", 1, "truncated"),
        (b"{\"rows\":[{\"id\":\"a\"}]}", 0, "include_docs=true"),
        (b"id,a\r\n1,\"x\r\ny\"\r\n\r\n2,b,c\r\n3,d", 2, "in:5: the header has 2 cells, but this row has 3"),
        (b"id,a\n1,b\n2", 1, "in:3: the header has 2 cells, but this row has 1"),
        (b"id,a\n1,\"b\n2,c\n", 0, "in:2: a quote in this row is never closed"),
        (b"id,a\n1,K\xf6ln\n2,c", 1, "in:2: the byte 0xF6 is not UTF-8"),
        (b"id,a,a\n1,2,3", 0, "in:1: the header has the column \"a\" twice"),
        (b"id,a\n,2", 0, "in:2: the id in `id` is empty"),
        (b"code,name\nID,Indonesia\nIE,Ireland", 0, "--id"),
        (b"PK\x03\x04", 0, ".xlsx"),
        (b"", 0, "the file is empty"),
    ];
    for (index, (file, created, cause)) in cases.into_iter().enumerate() {
        let output = site.import(file, &["--prefix", &format!("{index}/")], 1, cause);
        assert!(output.starts_with(&format!("{created} created")), "{output}");
    }
    let numbers = ["--numbers", "n"];
    site.import("id,n\n1,\"1,234\"", &numbers, 1, "ambiguous");
    site.import(
        "id;n\n1;1.234\n2;1,234\n3;0,5",
        &numbers,
        1,
        "in:2: `1.234` in the column \"n\" is ambiguous",
    );
    assert_eq!(site.get("2")["n"], 1.234);
    site.import("ID,N\n1,5 kg", &numbers, 1, "is not a number");
    site.import("id,m\n1,5", &numbers, 1, "--numbers names \"n\"");
    site.import(r#"{"crdt-export":1}"#, &numbers, 1, "leave out --numbers");
}
