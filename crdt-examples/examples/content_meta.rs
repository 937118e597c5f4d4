//! Two sites edit the metadata of one post at once. A version check loses a write without a message.
//! A replicated map keeps both writes and reports the conflict.
//!
//! `cargo run -p crdt-examples --example content_meta`

use crdt_core::{Crdt, Doc, LwwMap, OrMap, Replica};

/// The content of a site.
#[derive(Crdt)]
struct Site {
    /// Metadata by post number, then by name.
    posts: OrMap<u64, LwwMap<String, String>>,
    settings: LwwMap<String, String>,
}

/// A value with a version number, as many sites store it.
#[derive(Clone, Debug, PartialEq)]
struct Versioned {
    version: u64,
    title: &'static str,
}

/// The usual check: accept an incoming row if its version is higher.
fn accept_if_newer(row: &mut Versioned, incoming: &Versioned) -> bool {
    let newer = incoming.version > row.version;
    if newer {
        *row = incoming.clone();
    }
    newer
}

fn set_meta(site: SiteEditor<'_>, name: &str, value: &str) {
    site.posts.entry(&7).insert(name.to_owned(), value.to_owned());
}

fn main() {
    version_check();
    replicated_map();
}

/// Both sites change version 3 to version 4. Each site then rejects the other version 4.
fn version_check() {
    let mut us_row = Versioned { version: 4, title: "Sale in New York" };
    let mut eu_row = Versioned { version: 4, title: "Sale in Paris" };
    let from_us = us_row.clone();
    let from_eu = eu_row.clone();
    assert!(!accept_if_newer(&mut us_row, &from_eu));
    assert!(!accept_if_newer(&mut eu_row, &from_us));

    // No error was raised, and the sites stay different.
    assert_ne!(us_row, eu_row);
    println!("version check:    US shows {:?}, EU shows {:?}, and no error", us_row.title, eu_row.title);
}

fn replicated_map() {
    let mut us = Replica::random();
    let mut eu = Replica::random();
    let mut in_us = Doc::<Site>::default();
    let mut in_eu = Doc::<Site>::default();
    in_eu.merge(in_us.update(&mut us, |site| {
        set_meta(site, "title", "Sale");
    }));

    // Different names of one post: both writes stay.
    let price = in_us.update(&mut us, |site| set_meta(site, "price", "10"));
    let colour = in_eu.update(&mut eu, |site| set_meta(site, "colour", "red"));
    in_us.merge(colour);
    in_eu.merge(price);
    for site in [&in_us, &in_eu] {
        let meta = site.posts.get(&7).expect("the post exists");
        assert_eq!(meta.get("price").map(String::as_str), Some("10"));
        assert_eq!(meta.get("colour").map(String::as_str), Some("red"));
    }
    println!("different names:  both sites have price and colour");

    // The same name: both sites show the later write, and both know the other one.
    let new_york = in_us.update(&mut us, |site| set_meta(site, "title", "Sale in New York"));
    let paris = in_eu.update(&mut eu, |site| set_meta(site, "title", "Sale in Paris"));
    in_us.merge(paris);
    in_eu.merge(new_york);
    assert_eq!(titles(&in_us), titles(&in_eu));
    assert_eq!(titles(&in_us).len(), 2);
    assert_eq!((in_us.find_conflicts().len(), in_eu.find_conflicts().len()), (1, 1));
    println!("the same name:    both show {:?}, and both report {:?}", titles(&in_us)[0], titles(&in_us)[1]);

    // An editor sees the conflict and decides. Both sites then agree and report no conflict.
    let decision = in_eu.update(&mut eu, |site| {
        set_meta(site, "title", "Sale in both cities");
    });
    in_us.merge(decision);
    assert_eq!(titles(&in_us), ["Sale in both cities"]);
    assert!(in_us.find_conflicts().is_empty());

    // Settings of the whole site follow the same rules.
    let language = in_us.update(&mut us, |site| site.settings.insert("language".to_owned(), "en".to_owned()));
    in_eu.merge(language);
    assert_eq!(in_eu.settings.get("language").map(String::as_str), Some("en"));
    assert_eq!(in_us.fingerprint(), in_eu.fingerprint());
    println!("after a decision: both show {:?}", titles(&in_eu)[0]);
}

/// Returns the title that the post shows, followed by the concurrent titles.
fn titles(site: &Site) -> Vec<String> {
    let meta = site.posts.get(&7).expect("the post exists");
    meta.siblings("title").flatten().cloned().collect()
}
