//! The permanent bytes of every type, in each version of the format.
//!
//! `golden.txt` has a line for each type. Types with keys have another line under `-compact`, and types with
//! several entries per key have another under `-grouped`. Version 6 is under `-tree`. Each line contains the name and the bytes of a
//! small document that two replicas have written. If the document is grouped, the first two lines contain the
//! bytes of its delta. Every later build must write and read these bytes. A line changes only together with
//! the version.

use std::fmt::{Debug, Write};
use std::time::Duration;

use crdt_core::codec::{Limits, Wire, cross_schema};
use crdt_core::{
    BoundedCounter, Crdt, Doc, DwFlag, EwFlag, ExpiringLwwMap, ExpiringMap, GCounter, GSet, Json, List,
    LwwMap, LwwRegister, Max, Min, MvRegister, OrMap, OrSet, PnCounter, RankedRegister, Replica, ReplicaId,
    RwSet, Text,
};

const GOLDEN: &str = include_str!("../golden.txt");

#[derive(Crdt)]
struct Shop {
    sold: PnCounter,
    #[crdt(tag = 9)]
    carts: OrMap<String, OrSet<u16>>,
}

/// Two replicas write at the same time. Then each reads the other's data and writes again.
fn written<T: Crdt>(first: impl Fn(T::Editor<'_>, u8), second: impl Fn(T::Editor<'_>, u8)) -> Doc<T> {
    let mut a = Replica::new(ReplicaId::from_u128(0x0a));
    let mut b = Replica::new(ReplicaId::from_u128(0xb0 << 120));
    let (mut here, mut there) = (Doc::<T>::default(), Doc::<T>::default());
    let ours = here.update(&mut a, |editor| first(editor, 1));
    let theirs = there.update(&mut b, |editor| first(editor, 2));
    here.merge(theirs);
    there.merge(ours);
    let ours = here.update(&mut a, |editor| second(editor, 1));
    let theirs = there.update(&mut b, |editor| second(editor, 2));
    here.merge(theirs);
    there.merge(ours);
    assert!(here == there);
    here
}

fn check<T: Wire>(name: &str, doc: &Doc<T>) {
    check_bytes(name, doc, &doc.encode_content().expect("plain values have bytes"));
}

/// Checks a type whose entries begin alike, in both versions.
fn check_both<T: Wire>(name: &str, doc: &Doc<T>) {
    check(name, doc);
    check_bytes(
        &format!("{name}-compact"),
        doc,
        &doc.encode_compact_content().expect("plain values have bytes"),
    );
}

/// Checks a type with several entries per key, in all three versions.
fn check_all<T: Wire>(name: &str, doc: &Doc<T>) {
    let delta = doc.to_delta();
    check_bytes(name, doc, &delta.encode().expect("plain values have bytes"));
    check_bytes(&format!("{name}-compact"), doc, &delta.encode_compact().expect("plain values have bytes"));
    check(&format!("{name}-grouped"), doc);
}

fn check_bytes<T: Wire>(name: &str, doc: &Doc<T>, bytes: &[u8]) {
    let hex = bytes.iter().fold(String::new(), |mut hex, byte| {
        write!(hex, "{byte:02x}").expect("a string takes all");
        hex
    });
    let golden = GOLDEN.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    assert_eq!(golden, Some(hex.as_str()), "{name}");
    let back = Doc::<T>::decode(bytes, &Limits::default()).expect("what was written is read");
    assert!(back == *doc, "{name}");
}

/// Checks a type whose entries share paths. All its lines must show the value of `doc`, and have equal entries. Their
/// positions are those of an earlier writer, so the lines are compared with each other.
fn check_paths<T: Wire + Debug>(name: &str, doc: &Doc<T>, whole: &str) {
    let lines = GOLDEN.lines().filter_map(|line| line.strip_prefix(name)?.split_once(' '));
    for (_, hex) in lines {
        let back = Doc::<T>::decode(&bytes_of(hex), &Limits::default()).expect("what was written is read");
        assert!(back == *doc, "{name}");
        assert_eq!(shown(&back), shown(doc));
        let forms = [
            ("compact", cross_schema::encode(&back.to_delta())),
            (whole, cross_schema::encode_doc(&back)),
            ("tree", back.to_delta().encode()),
        ];
        for (form, bytes) in forms {
            check_bytes(&format!("{name}-{form}"), doc, &bytes.expect("plain values have bytes"));
        }
    }
}

fn bytes_of(hex: &str) -> Vec<u8> {
    let digits = hex.as_bytes().chunks(2).map(|two| std::str::from_utf8(two).expect("digits are text"));
    digits.map(|two| u8::from_str_radix(two, 16).expect("two digits")).collect()
}

/// Returns the printed value, without the order of the elements of sets.
fn shown<T: Crdt + Debug>(doc: &Doc<T>) -> Vec<Vec<char>> {
    let sorted = |part: &str| {
        let mut characters: Vec<char> = part.chars().collect();
        if part.starts_with(|first: char| first.is_ascii_digit()) {
            characters.sort_unstable();
        }
        characters
    };
    format!("{:?}", **doc).split(['{', '}']).map(sorted).collect()
}

#[test]
fn counters() {
    check("GCounter", &written::<GCounter>(|c, n| c.add(n.into()), |c, _| c.add(300)));
    check("PnCounter", &written::<PnCounter>(|c, n| c.add(n.into()), |c, _| c.sub(u64::MAX)));
}

#[test]
fn bounded_counters() {
    let counter = written::<BoundedCounter>(
        |c, n| c.add(n.into()),
        |c, n| {
            c.sub(1).expect("each has added one or more");
            if n == 2 {
                c.transfer(ReplicaId::from_u128(0x0a), 1).expect("it has added two and used one");
            }
        },
    );
    check("BoundedCounter", &counter);
}

#[test]
fn flags() {
    let ew = written::<EwFlag>(|f, _| f.enable(), |f, n| if n == 1 { f.disable() } else { f.enable() });
    check("EwFlag", &ew);
    let dw = written::<DwFlag>(|f, _| f.enable(), |f, n| if n == 1 { f.disable() } else { f.enable() });
    check("DwFlag", &dw);
}

#[test]
fn registers() {
    let register = written::<LwwRegister<String>>(
        |r, n| r.set(format!("first {n}")),
        |r, n| {
            if n == 2 {
                r.set("second".to_owned());
            }
        },
    );
    check("LwwRegister", &register);
    check(
        "MvRegister",
        &written::<MvRegister<f64>>(
            |r, n| r.set(n.into()),
            |r, n| {
                if n == 1 {
                    r.set(1.5)
                }
            },
        ),
    );
    check("RankedRegister", &written::<RankedRegister<(u8, u8)>>(|r, n| r.set((n, 0)), |_, _| ()));
    check("Max", &written::<Max<u32>>(|m, n| _ = m.raise(n.into()), |m, n| _ = m.raise(u32::from(n) * 300)));
    check(
        "Min",
        &written::<Min<i8>>(|m, _| _ = m.lower(-1), |m, n| _ = m.lower(if n == 1 { -11 } else { -12 })),
    );
}

#[test]
fn sets() {
    let set = written::<OrSet<String>>(
        |s, n| {
            s.insert(format!("of {n}"));
            s.insert("both".to_owned());
        },
        |s, n| {
            s.remove("both");
            if n == 1 {
                s.insert("late".to_owned());
            }
        },
    );
    check_both("OrSet", &set);
    check("GSet", &written::<GSet<u8>>(|s, n| _ = s.insert(n), |s, _| _ = s.insert(9)));
    let set = written::<RwSet<u8>>(
        |s, n| {
            s.insert(n);
            s.insert(7);
        },
        |s, n| {
            if n == 1 {
                s.remove(&7);
            }
        },
    );
    check("RwSet", &set);
}

#[test]
fn maps() {
    let map = written::<LwwMap<u8, String>>(
        |m, n| {
            m.insert(n, "own".to_owned());
            m.insert(7, format!("shared {n}"));
        },
        |m, n| {
            m.remove(&n);
        },
    );
    check_both("LwwMap", &map);
    let map = written::<OrMap<String, PnCounter>>(
        |m, n| {
            m.entry("stock").add(n.into());
            m.entry("gone").add(1);
        },
        |m, n| {
            if n == 1 {
                m.remove("gone");
            } else {
                m.entry("gone").sub(5);
            }
        },
    );
    check_all("OrMap", &map);
}

#[test]
fn expiring_maps() {
    let map = written::<ExpiringMap<String, LwwRegister<u8>>>(
        |m, n| {
            m.insert("ann".to_owned(), Duration::from_secs(n.into())).set(n);
            m.insert("bob".to_owned(), Duration::from_secs(60)).set(n);
        },
        |m, n| {
            if n == 1 {
                m.remove("bob");
            } else {
                m.touch("bob", Duration::MAX);
            }
        },
    );
    check_all("ExpiringMap", &map);
    check_bytes("ExpiringMap-file", &map, &map.encode().expect("plain values have bytes"));

    let map = written::<ExpiringLwwMap<String, u8>>(
        |m, n| m.insert("ann".to_owned(), n, Duration::from_secs(n.into())),
        |m, _| _ = m.remove("bob"),
    );
    check_bytes("ExpiringLwwMap-file", &map, &map.encode().expect("plain values have bytes"));
}

#[test]
fn derived_structs() {
    let shop = written::<Shop>(
        |shop, n| {
            shop.sold.add(n.into());
            shop.carts.entry("alice").insert(n.into());
        },
        |shop, n| {
            if n == 1 {
                shop.carts.remove("alice");
            }
        },
    );
    check_both("Shop", &shop);
    let shops = written::<OrMap<String, Shop>>(
        |shops, n| {
            shops.entry("tokyo").carts.entry("alice").insert(n.into());
            shops.entry("oslo").sold.add(n.into());
        },
        |shops, n| shops.entry("tokyo").sold.add(n.into()),
    );
    check_all("Shops", &shops);
}

#[test]
fn texts() {
    let text = written::<Text>(
        |text, n| {
            text.push_str(if n == 1 { "aé😀" } else { "bcde" });
            text.insert(0, "<");
        },
        |text, n| {
            text.insert(text.len(), "!");
            text.replace(2..4, &n.to_string());
            text.insert(0, "^");
        },
    );
    check_paths("Text", &text, "ordered");
}

#[test]
fn lists() {
    let list = written::<List<OrSet<u8>>>(
        |list, n| {
            list.push().extend([n, n + 10]);
            list.push();
            list.entry(0).insert(n + 20);
            list.push().insert(7);
        },
        |list, n| {
            if n == 1 {
                list.move_to(0, 4);
                list.entry(4).insert(30);
            } else {
                list.move_to(0, 2);
                list.remove(5);
            }
        },
    );
    check_paths("List", &list, "grouped");
}

#[test]
fn json() {
    let json = written::<Json>(
        |json, n| {
            json.at("/user/name").and_then(|name| name.set(format!("first {n}"))).expect("it is new");
            json.at("/visits").and_then(|visits| visits.add(n.into())).expect("it is new");
            json.at("/cards").and_then(|cards| cards.push()?.set([("n", n)])).expect("it is new");
            json.at("/note").and_then(|note| note.text()).expect("it is new").push_str("ab");
        },
        |json, n| {
            json.at("/cards/0/done").and_then(|done| done.set(true)).expect("it is a map");
            if n == 1 {
                json.at("/user").and_then(|user| user.set(1.5)).expect("it fits");
            }
        },
    );
    // Version 0.1.1 wrote the same value without a marker.
    let line = GOLDEN.lines().find_map(|line| line.strip_prefix("Json-compact ")).expect("the line exists");
    let released =
        Doc::<Json>::decode(&bytes_of(line), &Limits::default()).expect("what was written is read");
    assert!(released.value() == json.value() && !released.hides_fragments());
    check_paths("Json", &released, "grouped");
}

/// Named items, notes, a whole value and a stock.
#[test]
fn json_with_rules() {
    let kinds = serde_json::from_str(r#"{"/pos": "whole", "/tea": "stock", "/n": "counter"}"#)
        .expect("they are valid");
    let value = r#"{"l": ["p", {"id": 1}, [2]], "pos": [1, 2], "tea": 5, "n": 3}"#;
    let value: crdt_core::json::Value = serde_json::from_str(value).expect("it is JSON");
    let json = written::<Json>(
        |json, _| json.with_kinds(&kinds).set(value.clone()).expect("it is new"),
        |json, _| json.once(b"key", b"").and_then(|_| json.at("/n")?.add(1)).expect("it is a counter"),
    );
    // The id of a new stock has a mark, which this one lacks.
    let line = GOLDEN.lines().find_map(|line| line.strip_prefix("Rules-compact ")).expect("it is there");
    let released =
        Doc::<Json>::decode(&bytes_of(line), &Limits::default()).expect("what was written is read");
    assert!(released.value() == json.value() && released.live_len() == json.live_len());
    check_paths("Rules", &released, "grouped");
}

/// The notes of a request that creates a stock on two replicas.
#[test]
fn json_with_requests() {
    let kinds = serde_json::from_str(r#"{"/tea": "stock"}"#).expect("they are valid");
    let value = crdt_core::json::Value::from([("tea", 5)]);
    let request = crdt_core::json::Request::new(b"key", &value);
    let json = written::<Json>(
        |json, _| {
            assert_eq!(json.run_once(&request, || json.with_kinds(&kinds).set(value.clone())), Ok(true));
            json.keep_answer(&request, 7);
        },
        |_, _| {},
    );
    assert_eq!(json.value(), value);
    check("Requests", &json);
}

#[test]
fn every_line_is_checked() {
    let names: Vec<&str> = GOLDEN.lines().filter_map(|line| line.split(' ').next()).collect();
    let types = "GCounter PnCounter BoundedCounter EwFlag DwFlag LwwRegister MvRegister RankedRegister Max Min \
                 OrSet OrSet-compact GSet RwSet LwwMap LwwMap-compact OrMap OrMap-compact OrMap-grouped Shop \
                 Shop-compact Shops Shops-compact Shops-grouped Text Text-compact Text-grouped \
                 Text-ordered Text-tree List List-compact List-grouped List-tree Json-compact Json-grouped Json-tree Rules-compact Rules-grouped Rules-tree Requests \
                 ExpiringMap ExpiringMap-compact ExpiringMap-grouped ExpiringMap-file ExpiringLwwMap-file";
    assert_eq!(names, types.split_whitespace().collect::<Vec<_>>());
}
