//! Wrote the files in this folder, with `crdt-core` of release 0.1.4 (commit ca875d75) and its feature `derive`.
//! Never replace the files with those of a later commit.
//!
//! - `before.crdt`: a page with a checksum
//! - `migrated.crdt`: that page after a migration and an edit

use crdt_core::codec::InitialError;
use crdt_core::{Crdt, Delta, Doc, LwwRegister, PnCounter, Replica, Text};

#[derive(Crdt)]
struct Page {
    old_body: LwwRegister<String>,
    body: Text,
    views: PnCounter,
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut me = Replica::random();
    let mut page = Doc::<Page>::new();
    let _ = page.update(&mut me, |page| page.old_body.set("Hello wörld 🌱".to_owned()));
    std::fs::write("before.crdt", page.encode_named()?)?;

    page.merge(Delta::migration(&page, "body", |new| {
        new.body.push_str("Hello wörld 🌱");
        new.views.add(100);
        Ok::<_, InitialError>(())
    })?);
    let _ = page.update(&mut me, |page| {
        page.body.replace(0..5, "Bye");
        page.views.add(1);
    });
    Ok(std::fs::write("migrated.crdt", page.encode_named()?)?)
}
