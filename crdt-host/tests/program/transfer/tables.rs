//! Import of CSV and TSV files from databases and spreadsheets, and the choice of their key columns.

use serde_json::{Value, json};

use super::Site;

#[test]
fn mysql_and_postgresql_text_dumps_are_unescaped() {
    let site = Site::new(&[]);
    let batch = "ID\ta\tb\n1\tx\\ny\\tC:\\\\new\\0\t\"Quoted\"\n2\tNULL\tfrom\r\\na form\r\n3\t\\\\N\t\u{1}\u{1}\u{1}\n4\t\t\n";
    let rows = json!([
        {"ID": "1", "a": "x\ny\tC:\\new\0", "b": "\"Quoted\""},
        {"ID": "2", "a": null, "b": "from\r\na form\r"},
        {"ID": "3", "a": "\\N", "b": "\u{1}\u{1}\u{1}"},
        {"ID": "4", "a": "", "b": ""},
    ]);
    for (prefix, file) in [("unix/", batch.to_owned()), ("windows/", batch.replace('\n', "\r\n"))] {
        site.import(
            file,
            &["--format", "mysql", "--prefix", prefix],
            0,
            "in:3: warning: read 1 cell with NULL",
        );
        assert_eq!(site.values(prefix), rows);
    }
    let copy = "id\ta\tb\n1\t\\N\tNULL\n2\t\\r\\b\\f\\v\t\\\\\n";
    let output = site.import(copy, &["--format", "postgresql", "--prefix", "copy/"], 0, "2 created");
    assert!(!output.contains("warning"), "{output}");
    let rows = json!([{"id": "1", "a": null, "b": "NULL"}, {"id": "2", "a": "\r\u{8}\u{c}\u{b}", "b": "\\"}]);
    assert_eq!(site.values("copy/"), rows);

    let column = ["--format", "mysql", "--id", "#", "--prefix", "one/"];
    site.import("name\na, b\n\n\"c\"\n", &column, 0, "3 created");
    assert_eq!(site.values("one/"), json!([{"name": "a, b"}, {"name": ""}, {"name": "\"c\""}]));
    site.import("id\ta\n1\tx\ry\n2\tC:\\Users\n", &column[..2], 1, "in:3: unknown backslash escape");
    site.import(b"id\ta\n5\t\xff\\0\n", &column[..2], 1, "--binary-as-hex");
}

#[test]
fn a_row_with_ambiguous_escapes_needs_an_explicit_format() {
    let site = Site::new(&[]);
    let files = [
        "id\ta\n1\tx\\ny\n",
        "id\ta\r\n1\tx\\\\y\r\n",
        "id\ta\n1\t\"Hello, world\"\n",
        "id\ta\n1\t\"a\" and \"b\"\n",
        "id\ta\n1\t\"open\n2\tclosed\"\n",
        "id\ta\n1\tfrom\ra form\n",
        "id\ta\n1\tend\r\n2\t\\0\n",
        "id\nx\\ty\n",
        "id\nx, y\n",
    ];
    for file in files {
        let output = site.import(file, &[], 1, "--format mysql");
        assert!(output.starts_with("0 created") && output.contains("--format csv"), "{file:?}: {output}");
    }
    let late = format!("id\ta\nlong\t{}\nlate\tx\\ny\n", "x".repeat(70_000));
    site.import(late, &[], 1, "in:3: the row has a backslash");
    let spreadsheets = [
        ("id\ta\n1\tC:\\new\n2\tC:\\Users\n", "C:\\new"),
        ("\"id\"\t\"a\"\n\"1\"\t\"C:\\new\"\n", "C:\\new"),
        ("id,a\n1,C:\\new\n", "C:\\new"),
        ("id\ta\r\n1\t\"x, y\"\r\n", "x, y"),
        ("id\ta\n1\t\"5\"\" \n\"  \n", "5\" \n"),
    ];
    for (index, (file, text)) in spreadsheets.into_iter().enumerate() {
        site.import(file, &["--prefix", &format!("{index}/")], 0, "0 failed");
        assert_eq!(site.get(&format!("{index}/1"))["a"], text);
    }
    site.import(files[0], &["--format", "csv"], 0, "1 created");
    assert_eq!(site.get("1")["a"], "x\\ny");
}

#[test]
fn only_an_unquoted_null_marker_is_null() {
    let site = Site::new(&[]);
    let file = "id,a,b,c,d,e\n1,NULL,\"NULL\",\\N,,\"\"\n";
    let cases: [(&[&str], Value); 3] = [
        (&[], json!({"id": "1", "a": null, "b": "NULL", "c": null, "d": "", "e": ""})),
        (&["--null", "none"], json!({"id": "1", "a": "NULL", "b": "NULL", "c": "\\N", "d": "", "e": ""})),
        (&["--null", ""], json!({"id": "1", "a": "NULL", "b": "NULL", "c": "\\N", "d": null, "e": ""})),
    ];
    for (index, (options, value)) in cases.into_iter().enumerate() {
        let output =
            site.import(file, &[options, &["--prefix", &format!("{index}/")]].concat(), 0, "1 created");
        assert_eq!(site.get(&format!("{index}/1")), value);
        for warning in ["read 2 cells with NULL", "--null none", "use --null ''"] {
            assert_eq!(output.contains(warning), options.is_empty(), "{output}");
        }
    }
    site.import("{\"id\":1}", &["--null", ""], 1, "this file is JSON");
}

#[test]
fn a_byte_order_mark_between_joined_files_enters_no_name() {
    let site = Site::new(&[]);
    site.import("\n\u{feff}a\nx", &["--id", "#"], 1, "begins with a byte order mark");
    site.import("\n\u{feff}id,a\n1,x", &[], 1, r#"the first row is: "\u{feff}id,a""#);
    let joined = "\u{feff}id,a\n1,x\n\u{feff}2,y\n\u{feff}\"3\",z\n4,w\n";
    site.import(joined, &[], 1, "in:3: the row begins with a byte order mark");
    assert_eq!(site.values(""), json!([{"id": "1", "a": "x"}, {"id": "4", "a": "w"}]));
}

#[test]
fn a_file_can_begin_with_several_byte_order_marks() {
    let site = Site::new(&[]);
    let utf16 = "\u{feff}\u{feff}id,a\n2,x".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    site.import("\u{feff}\u{feff}id,a\n1,x", &[], 0, "1 created");
    site.import(utf16, &[], 0, "1 created");
    site.import("\u{feff}\u{feff}\u{feff}[{\"id\": 3}]", &[], 0, "1 created");
    assert_eq!(site.values(""), json!([{"id": "1", "a": "x"}, {"id": "2", "a": "x"}, {"id": 3}]));
}

#[test]
fn a_cell_can_be_longer_than_each_buffer() {
    let site = Site::new(&[]);
    let text = "ü\"\r\n,".repeat(30_000);
    let file = format!("id,a\n1,\"{}\"\n2,\"x\"y\n3,\u{feff}", text.replace('"', "\"\""));
    site.import(file, &[], 1, "in:30003: text follows a closing quote on line 30003");
    assert_eq!(site.values(""), json!([{"id": "1", "a": text}, {"id": "3", "a": "\u{feff}"}]));
    site.import("id,a\n4,\"b\n5,\"c\"\n6,d", &[], 1, "0 created, 0 existing, 0 skipped, 0 failed");
}

#[test]
fn composite_keys_give_names_that_never_collide() {
    let site = Site::new(&[]);
    site.import("Post,Tag\na/b,c\na,b/c\na~1b,c\n1,\n", &["--id", "post,tag"], 0, "4 created");
    assert_eq!(site.host.get("/documents"), json!(["1/", "a/b~1c", "a~01b/c", "a~1b/c"]));
    assert_eq!(site.get("a/b~1c"), json!({"Post": "a", "Tag": "b/c"}));
    let records = "{\"a\":1,\"b\":2}\n{\"a\":1,\"b\":null}\n{\"a\":1}\n{\"a,b\":\"own\",\"a\":3,\"b\":4}";
    site.import(
        records,
        &["--id", "a,b", "--prefix", "json/"],
        1,
        "2 created, 0 existing, 0 skipped, 2 failed",
    );
    assert_eq!(site.host.get("/documents?prefix=json/"), json!(["json/1/2", "json/own"]));
    for (name, file) in [("x", "last,first;n\nx;1"), ("y", "\"last,first\",last,first\ny,1,2")] {
        site.import(file, &["--id", "last,first"], 0, "1 created");
        assert_eq!(site.get(name)["last,first"], name);
    }
}

#[test]
fn records_without_a_key_are_named_by_row_number() {
    let site = Site::new(&[]);
    let rows = json!([{"day": "Mon", "rain": "0,5"}, {"day": "Mon", "rain": "0,5"}]);
    let files = [
        "day;rain\nMon;0,5\nMon;0,5\n",
        "\nday\train\nMon\t0,5\nMon\t0,5\n",
        "day,rain\nMon,\"0,5\"\n,\nMon,\"0,5\"\n",
        &rows.to_string(),
    ];
    for (index, file) in files.into_iter().enumerate() {
        let prefix = format!("{index}/");
        site.import(file, &["--id", "#", "--prefix", &prefix], 0, "2 created");
        assert_eq!(site.values(&prefix), rows, "{file}");
        assert_eq!(site.get(&format!("{index}/2")), rows[1]);
    }
    site.import("a,b\nbad\n3,4\n5,6", &["--id", "#"], 1, "2 created");
    assert_eq!(site.get("2"), json!({"a": "3", "b": "4"}));
    site.import("#,a\n7,b", &["--id", "#"], 0, "1 created");
    assert_eq!(site.get("7")["a"], "b");
    site.import("8\tx\n9\ty", &["--id", "#"], 0, "in:1: warning: using this row as the header");
}

#[test]
fn a_table_without_a_key_keeps_its_rows_of_empty_cells() {
    let site = Site::new(&[]);
    site.import("a,b\nx,y\n,\n\"\",\"\"\n\n", &["--id", "#", "--null", "", "--prefix", "t/"], 0, "3 created");
    let rows = json!([{"a": "x", "b": "y"}, {"a": null, "b": null}, {"a": "", "b": ""}]);
    assert_eq!(site.values("t/"), rows);
    site.import("a,b\nx,y\n,\n", &["--id", "#"], 0, "in:3: warning: skipped rows of empty cells");
}

#[test]
fn an_empty_line_is_a_row_of_a_table_with_one_column() {
    let site = Site::new(&[]);
    for (prefix, end) in [("unix/", "\n"), ("windows/", "\r\n"), ("mac/", "\r")] {
        let file = "a\n\nx\n\ny\n\n".replace('\n', end);
        site.import(file, &["--id", "#", "--null", "", "--prefix", prefix], 0, "5 created");
        assert_eq!(
            site.values(prefix),
            json!([{"a": null}, {"a": "x"}, {"a": null}, {"a": "y"}, {"a": null}])
        );
    }
    site.import("a\nx\n\ny\n", &["--id", "#"], 0, "in:3: warning: skipped rows of empty cells");
}

#[test]
fn the_first_row_is_the_header_of_a_table_without_a_key() {
    let site = Site::new(&[]);
    for file in ["name\nSmith, J\nDoe, K\n", "line\nGET|/a\nPUT|/b\n", "Rain, May\n\nday\train\nMon\t5\n"] {
        let output = site.import(file, &["--id", "#"], 1, "the first row is the header");
        assert!(output.starts_with("0 created"), "{file:?}: {output}");
    }
    site.import(
        "1\tAnn\n2\tBob\n",
        &["--id", "#", "--format", "mysql"],
        1,
        "in:1: the first row is not a header",
    );
    let cases = [
        ("a,b,\n1,2,x\n3,4,y\n", json!([{"a": "1", "b": "2", "": "x"}, {"a": "3", "b": "4", "": "y"}])),
        ("sep=,\nline\nGET|/a\nPUT|/b\n", json!([{"line": "GET|/a"}, {"line": "PUT|/b"}])),
        ("line\nx;y\nz\n", json!([{"line": "x;y"}, {"line": "z"}])),
    ];
    for (index, (file, rows)) in cases.into_iter().enumerate() {
        let prefix = format!("{index}/");
        site.import(file, &["--id", "#", "--prefix", &prefix], 0, "2 created");
        assert_eq!(site.values(&prefix), rows);
    }
}

#[test]
fn only_a_decimal_that_loses_precision_gets_a_warning() {
    let site = Site::new(&[]);
    let printed =
        ["0.10000000000000001", "0.30000000000000004", "1.50000000000000000000", "-2.2250738585072014e-308"];
    let rows = printed.iter().enumerate().map(|(id, number)| format!("{id},{number}\n"));
    let output =
        site.import(format!("id,n\n{}", String::from_iter(rows)), &["--numbers", "n"], 0, "4 created");
    assert!(!output.contains("warning"), "{output}");
    let long = "id,n\na,1\nb,1234567890123456.78\nc,0.123456789012345678901\n";
    site.import(
        long,
        &["--numbers", "n"],
        0,
        "in:3: warning: rounded numbers such as 1234567890123456.78 to a double in 2 records",
    );
}
