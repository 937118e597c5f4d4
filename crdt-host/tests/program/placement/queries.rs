//! Queries on hosts that store only some of the documents.

use serde_json::json;

use super::{Cluster, wait_for_peers};
use crate::queries::{database_contents, names};
use crate::{header, until};

#[test]
fn a_query_needs_one_host_with_the_whole_prefix_and_shows_the_writes_of_its_session() {
    const RULES: &str = "eu/ = paris oslo\neu/fr/ = paris\nus/ = lima";
    let cluster = Cluster::new();
    let paris = cluster.start("paris", RULES, &[], &[]);
    let oslo = cluster.start("oslo", RULES, &[&paris], &["--commit-interval", "600"]);
    let lima = cluster.start("lima", RULES, &[&paris, &oslo], &[]);
    [&paris, &oslo, &lima].into_iter().for_each(|host| wait_for_peers(host, 2));
    paris.change("PUT /documents/eu/fr/1", "1");
    assert_eq!(names(&paris.query(&json!({ "prefix": "eu/" }))), ["eu/fr/1"]);
    oslo.check("", "POST /query", r#"{"prefix": "eu/"}"#, (400, r#"other hosts have ["eu/fr/"]"#));
    let (head, _) = paris.exchange("POST /query", "", r#"{"prefix": "us/a"}"#);
    assert_eq!(header(&head, "location"), Some("https://lima.example.org/query"));
    assert_eq!(lima.request("POST /query", r#"{"prefix": "eu/"}"#).0, 307);

    let norway = json!({ "prefix": "eu/no/" });
    oslo.query(&norway);
    let (head, _) = paris.exchange("PUT /documents/eu/no/1", "", "1");
    let after = json!({ "eu/no/1": header(&head, "crdt-session"), "us/1": "skipped" });
    assert_eq!(names(&oslo.query(&json!({ "prefix": "eu/no/", "after": after }))), ["eu/no/1"]);
    paris.change("PUT /documents/eu/no/2", "1");
    assert_eq!(names(&oslo.query_with("crdt-after: all\r\n", &norway)), ["eu/no/1", "eu/no/2"]);

    assert_eq!(oslo.request("POST /query", "{}").1["parts"], json!(["", "eu/", "eu/fr/", "us/"]));
    assert_eq!(oslo.query(&json!({ "part": true }))["parts"], json!(["eu/", "us/"]));
    let (head, _) = paris.exchange("PUT /documents/eu/fr/2", "", "1");
    let after = json!({ "eu/fr/2": header(&head, "crdt-session") });
    for host in [&paris, &oslo] {
        let rest = host.query(&json!({ "prefix": "eu/", "part": true, "count": true, "after": after }));
        assert_eq!((&rest["count"], &rest["parts"]), (&json!(2), &json!(["eu/fr/"])));
    }
}

#[test]
fn a_move_causes_no_partial_count_and_erases_the_prefix_from_the_old_query_database() {
    const NEW: &str = "eu/ = oslo";
    let cluster = Cluster::new();
    let paris = cluster.start("paris", "us/ = paris", &[], &[]);
    (0..20).for_each(|number| paris.change(&format!("PUT /documents/eu/{number}"), r#""moved value""#));
    let count = json!({ "prefix": "eu/", "limit": 0, "count": true });
    let mut events = paris.follow_query("", &count);
    assert!(events.next().is_some() && database_contents(&cluster.0.0.join("paris")).contains("moved value"));

    let oslo = cluster.start("oslo", NEW, &[&paris], &["--commit-interval", "600"]);
    assert_eq!(oslo.request("POST /query", &count.to_string()).0, 503);
    cluster.reload("paris", &paris, NEW);
    assert_eq!(oslo.query(&count)["count"], 20);
    assert_eq!(events.next(), None);
    until("the erasure", || !database_contents(&cluster.0.0.join("paris")).contains("moved value"));
}
