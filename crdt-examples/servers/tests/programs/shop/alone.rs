//! One process: its settings, rules, cookie and shutdown.

use std::io::{BufRead, BufReader};
use std::time::{Duration, Instant};

use serde_json::json;

use super::pod::{ANY_PORT, Pod, SECRET, until};

fn start(variables: &[(&str, &str)]) -> Pod {
    let pod = Pod::try_start(&[&[("SHOP_HTTP", ANY_PORT)], variables].concat()).expect("the pod starts");
    pod.wait_ready();
    pod
}

#[test]
fn the_service_starts_on_loopback_without_settings() {
    let pod = match Pod::try_start(&[]) {
        Ok(pod) => pod,
        Err(output) => {
            // Another program has the default port.
            assert!(output.contains("cannot listen on 127.0.0.1:8080; set SHOP_HTTP"), "{output}");
            start(&[])
        }
    };
    assert!(pod.http.starts_with("127.0.0.1:") && pod.udp.starts_with("127.0.0.1:"));
    pod.wait_ready();
    pod.send("PUT /banner", b"", r#""open""#).json();
    assert_eq!(pod.get("/shop").json()["banner"], "open");
    assert!(pod.stop().contains("lost without one"));
}

#[test]
fn a_bad_or_partial_setting_is_an_error_that_names_it() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("missing/shop.redb");
    let store = ("SHOP_STORE", store.to_str().unwrap());
    let peers = ("SHOP_PEERS", "127.0.0.1");
    let name = ("SHOP_NAME", "a");
    let secret = ("SHOP_SECRET", SECRET);
    let cases: [(&[_], _); 11] = [
        (&[peers], "set SHOP_SECRET too"),
        (&[peers, secret], "set SHOP_NAME too"),
        (&[peers, secret, name], "set SHOP_STORE too"),
        (&[secret], "set SHOP_PEERS too"),
        (&[("SHOP_LISTEN", ANY_PORT)], "SHOP_LISTEN is set, so set SHOP_SECRET too"),
        (&[("SHOP_ADMIN_PORT", "0.0.0.0:8081")], "invalid SHOP_ADMIN_PORT"),
        (&[peers, name, store, ("SHOP_SECRET", "hunter2")], "invalid SHOP_NAME or SHOP_SECRET"),
        (&[store], "cannot open SHOP_STORE"),
        (&[("SHOP_PEER", "a:1")], "unknown variable SHOP_PEER"),
        (&[("SHOP_STORE", "")], "SHOP_STORE is empty"),
        (&[("SHOP_STOP_NOTICE", "5s")], "invalid SHOP_STOP_NOTICE"),
    ];
    for (variables, cause) in cases {
        let output = Pod::try_start(&[&[("SHOP_HTTP", ANY_PORT)], variables].concat()).err().expect(cause);
        assert!(output.contains(cause) && !output.contains("hunter2"), "{output}");
    }
}

#[test]
fn a_rejected_request_changes_nothing() {
    let pod = start(&[]);
    pod.send("PUT /items/pen", b"", "100").json();
    let sold_out = pod.get("/shop").json();
    let reply = pod.send("POST /items/pen/sales", b"", "null");
    assert!(reply.status == 422 && reply.body.contains("sold out"), "{reply:?}");
    assert_eq!(pod.get("/shop").json(), sold_out);

    pod.send("POST /stock", b"", "1").json();
    pod.send("PUT /coupons/old", b"", r#"{"cents":5,"ttl_seconds":0}"#).json();
    let before = pod.get("/shop").json();
    let long = "x".repeat(65);
    let cases = [
        ("POST /items/cap/sales", "null", 422, "no such item"),
        ("POST /items/pen/sales", r#""old""#, 422, "expired coupon"),
        ("POST /stock", "3000000000", 422, "expected i32"),
        (&format!("PUT /items/{long}"), "1", 422, "at most 64 bytes"),
        (&format!("PUT /coupons/{long}"), r#"{"cents":5,"ttl_seconds":0}"#, 422, "at most 64 bytes"),
        ("PUT /banner", &json!("x".repeat(1024)).to_string(), 413, "length limit"),
    ];
    for (request, body, status, cause) in cases {
        let reply = pod.send(request, b"", body);
        assert!(reply.status == status && reply.body.contains(cause), "{request}: {reply:?}");
    }
    assert_eq!(pod.get("/shop").json(), before);
}

#[test]
fn a_full_shop_accepts_changes_but_no_new_keys() {
    let pod = start(&[]);
    for (route, body) in [("items", "1"), ("coupons", r#"{"cents":5,"ttl_seconds":3600}"#)] {
        let put = |key: u32| pod.send(&format!("PUT /{route}/{key}"), b"", body).status;
        assert!((0..1_000).all(|key| put(key) == 200));
        assert_eq!((put(1_000), put(0)), (422, 200));
    }
}

#[test]
fn the_catalogue_has_pages_and_best_sellers() {
    let pod = start(&[]);
    let items = Vec::from_iter((0..51).map(|cents| (format!("item{cents:02}"), cents)));
    for (item, cents) in items.iter().rev() {
        pod.send(&format!("PUT /items/{item}"), b"", &cents.to_string()).json();
    }
    assert_eq!(pod.get("/catalogue").json(), json!({ "items": items[..50], "next": "item49" }));
    assert_eq!(pod.get("/catalogue/after/item49").json(), json!({ "items": items[50..], "next": null }));

    pod.send("POST /stock", b"", "9").json();
    for item in ["item07", "item30", "item02", "item30", "item09"] {
        pod.send(&format!("POST /items/{item}/sales"), b"", "null").json();
    }
    pod.send("DELETE /items/item09", b"", "").json();
    assert_eq!(pod.get("/best-sellers").json(), json!([["item30", 2], ["item02", 1], ["item07", 1]]));
}

#[test]
fn a_bad_cookie_is_deleted_and_a_good_one_is_kept() {
    let pod = start(&[]);
    let bad: [&[u8]; 4] = [b"shop_token=", b"shop_token=v2.x", b"shop_token=v1", b"a=\xff; shop_token=v1.%"];
    for cookies in bad {
        let reply = pod.send("GET /shop", cookies, "");
        assert!(reply.status == 200 && reply.deletes_cookie(), "{reply:?}");
    }
    assert_eq!(pod.send("GET /shop", b"shop_token=\xff", "").status, 200);
    let good = pod.send("PUT /banner", b"shop_token=bad", r#""open""#).cookie.unwrap();
    assert!(good.starts_with("shop_token=v1."), "{good}");
    assert_eq!(pod.send("GET /shop", good.as_bytes(), "").cookie, None);
}

#[test]
fn the_cookie_of_a_lost_write_delays_one_request() {
    let lost = start(&[]).send("PUT /banner", b"", r#""lost""#).cookie.unwrap();
    let pod = start(&[]);
    let started = Instant::now();
    let reply = pod.send("GET /shop", format!("theme=dark; {lost}").as_bytes(), "");
    assert!(started.elapsed() >= Duration::from_secs(2), "the pod waits for the write");
    assert!(reply.status == 200 && reply.deletes_cookie(), "{reply:?}");
}

#[test]
fn an_event_stream_follows_the_banner_and_ends_with_the_service() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("shop.redb");
    let store = [("SHOP_STORE", store.to_str().unwrap())];
    let pod = start(&store);
    let lines = BufReader::new(pod.open("GET /banner", b"", "")).lines();
    let mut events = lines.map(Result::unwrap).filter(|line| line.starts_with("data"));
    assert_eq!(events.next().unwrap(), "data: null");
    pod.send("PUT /items/pen", b"", "100").json();
    pod.send("PUT /banner", b"", r#""two\r\nlines""#).json();
    assert_eq!(events.next().unwrap(), r#"data: "two\r\nlines""#);

    pod.expect_log("serving");
    pod.terminate();
    // A blocked drain would log its timeout first.
    assert_eq!(pod.expect_log("shop_service: "), "stopped, all data was delivered");
    assert_eq!(events.next(), None);
    drop(pod);
    assert_eq!(start(&store).get("/shop").json()["banner"], "two\r\nlines");
}

#[test]
fn each_confirmed_sale_survives_a_crash() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("shop.redb");
    let store = [("SHOP_STORE", store.to_str().unwrap())];
    let pod = start(&store);
    pod.send("PUT /items/pen", b"", "3").json();
    pod.send("POST /stock", b"", "50").json();
    for _ in 0..20 {
        pod.send("POST /items/pen/sales", b"", "null").json();
    }
    drop(pod);
    let shop = start(&store).get("/shop").json();
    assert_eq!((&shop["revenue"], &shop["stock"]), (&json!(60), &json!(30)));
}

#[test]
fn a_failed_backup_does_not_stop_the_service() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("shop.redb.backups"), "not a folder").unwrap();
    let pod = start(&[("SHOP_STORE", folder.path().join("shop.redb").to_str().unwrap())]);
    pod.expect_log("daily backup failed");
    pod.send("PUT /banner", b"", r#""open""#).json();
    pod.stop();
}

#[test]
fn a_stopping_pod_is_not_ready_but_still_serves() {
    let pod = start(&[("SHOP_STOP_NOTICE", "600")]);
    pod.terminate();
    until("the pod is not ready", || pod.get("/ready").status == 503);
    assert_eq!(pod.get("/live").status, 200);
    assert_eq!(pod.send("PUT /banner", b"", r#""closing""#).status, 200);
}
