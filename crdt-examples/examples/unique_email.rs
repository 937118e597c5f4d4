//! Two regions register the same email at once. Nothing can prevent that without a link, but every node
//! finds the duplicate after the merge and keeps the same account.
//!
//! `cargo run -p crdt-examples --example unique_email`

use std::collections::BTreeMap;

use crdt_core::{Crdt, Doc, EwFlag, IdGen, LwwRegister, OrMap, Replica, UniqueId};

#[derive(Crdt)]
struct Account {
    email: LwwRegister<String>,
    /// The owner has to choose another email.
    email_taken: EwFlag,
}

type Accounts = OrMap<UniqueId, Account>;

/// A region with its data, its right to write and its ids.
struct Region {
    me: Replica,
    ids: IdGen,
    accounts: Doc<Accounts>,
}

impl Region {
    fn new() -> Self {
        Self { me: Replica::random(), ids: IdGen::new(Replica::random()), accounts: Doc::default() }
    }

    /// Registers an account unless this region already knows the email.
    fn sign_up(&mut self, email: &str) -> Option<UniqueId> {
        if self.accounts.values().any(|account| account.email.get().is_some_and(|known| known == email)) {
            return None;
        }
        let id = self.ids.id();
        let _ = self.accounts.update(&mut self.me, |all| all.entry(&id).email.set(email.to_owned()));
        Some(id)
    }
}

/// Accounts that share an email with an older one. The answer is the same on every node, because ids
/// have one order everywhere.
fn duplicates(accounts: &Accounts) -> Vec<UniqueId> {
    let mut by_email = BTreeMap::<&String, Vec<UniqueId>>::new();
    for (id, account) in accounts.sorted() {
        if let Some(email) = account.email.get() {
            by_email.entry(email).or_default().push(*id);
        }
    }
    by_email.into_values().flat_map(|ids| ids.into_iter().skip(1)).collect()
}

/// Counts the accounts whose owners have to choose another email.
fn marked(accounts: &Accounts) -> usize {
    accounts.values().filter(|account| account.email_taken.is_enabled()).count()
}

fn main() {
    let mut tokyo = Region::new();
    let mut london = Region::new();

    // The check works within one region.
    let first = tokyo.sign_up("aoi@example.org").expect("a new email");
    assert_eq!(tokyo.sign_up("aoi@example.org"), None);

    // It cannot see the other region while there is no link.
    let second = london.sign_up("aoi@example.org").expect("London does not know it yet");
    tokyo.accounts.merge_from(&london.accounts);
    london.accounts.merge_from(&tokyo.accounts);

    // Both regions find the same duplicate, without asking each other.
    let found = duplicates(&tokyo.accounts);
    assert_eq!(found, duplicates(&london.accounts));
    assert_eq!(found, [first.max(second)]);
    println!("found after the merge:  {} accounts, 1 duplicate: {}", tokyo.accounts.len(), found[0]);

    // Both mark it at the same time. The result is one mark.
    for region in [&mut tokyo, &mut london] {
        let _ = region.accounts.update(&mut region.me, |all| {
            for id in &found {
                all.entry(id).email_taken.enable();
            }
        });
    }
    tokyo.accounts.merge_from(&london.accounts);
    london.accounts.merge_from(&tokyo.accounts);
    assert_eq!((marked(&tokyo.accounts), marked(&london.accounts)), (1, 1));
    assert_eq!(tokyo.accounts.fingerprint(), london.accounts.fingerprint());

    // A new email solves it. `duplicates` is then empty on both nodes.
    let _ = london.accounts.update(&mut london.me, |all| {
        let account = all.entry(&found[0]);
        account.email.set("aoi2@example.org".to_owned());
        account.email_taken.disable();
    });
    tokyo.accounts.merge_from(&london.accounts);
    assert!(duplicates(&tokyo.accounts).is_empty());
    println!("after a new email:      no duplicate");
}
