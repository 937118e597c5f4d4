//! `LwwMap`: writes to different keys merge, and the later write to one key wins. Two regions change a user's settings.
//!
//! `cargo run --example settings`

use crdt_core::{Crdt, Doc, LwwMap, Max, Replica};

/// Each field merges by its own rule. Its tag identifies it in stored data, so never change or reuse a tag.
#[derive(Crdt)]
pub(crate) struct Account {
    /// A removed key keeps a tombstone unless a node collects it, so use a fixed set of keys.
    #[crdt(tag = 1)]
    pub(crate) settings: LwwMap<String, String>,
    /// Seconds since 1970.
    #[crdt(tag = 2)]
    pub(crate) last_login: Max<u64>,
}

pub(crate) fn set(account: &AccountEditor<'_>, key: &str, value: &str) {
    account.settings.insert(key.to_owned(), value.to_owned());
}

/// A key without a value has the default of the program.
pub(crate) fn theme(account: &Account) -> &str {
    account.settings.get("theme").map_or("light", String::as_str)
}

fn main() {
    let mut tokyo = Replica::random();
    let mut london = Replica::random();
    let mut in_tokyo = Doc::<Account>::new();
    let mut in_london = Doc::<Account>::new();

    // All changes of one update are sent together, and become visible together.
    let ours = in_tokyo.update(&mut tokyo, |account| {
        account.last_login.raise(3_000);
        set(&account, "theme", "dark");
        set(&account, "language", "ja");
    });
    let theirs = in_london.update(&mut london, |account| {
        account.last_login.raise(2_000);
        set(&account, "units", "metric");
        set(&account, "language", "en");
    });
    in_tokyo.merge(theirs);
    in_london.merge(ours);
    for account in [&in_tokyo, &in_london] {
        assert_eq!(
            (theme(account), account.settings.len(), account.last_login.get()),
            ("dark", 3, Some(&3_000))
        );
    }
    let languages: Vec<_> = in_tokyo.settings.siblings("language").flatten().collect();
    assert_eq!((languages.len(), Some(languages[0])), (2, in_london.settings.get("language")));
    println!("{:?}; the language {} has lost", in_london.settings.sorted(), languages[1]);

    // A new write replaces both languages, and a removal brings the default back.
    in_tokyo.merge(in_london.update(&mut london, |account| {
        set(&account, "language", "en");
        account.settings.remove("theme");
    }));
    assert_eq!((theme(&in_tokyo), in_tokyo.settings.conflicts().count()), ("light", 0));
}
