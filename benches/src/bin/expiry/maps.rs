//! The two expiring maps, behind the calls that the benchmark makes.

use std::time::Duration;

use crdt_core::clock::Stamp;
use crdt_core::codec::Wire;
use crdt_core::{ExpiringLwwMap, ExpiringMap, LwwRegister};

pub(crate) type Merging = ExpiringMap<String, LwwRegister<String>>;
pub(crate) type Plain = ExpiringLwwMap<String, String>;

pub(crate) trait Logins: Wire {
    const NAME: &str;
    const ENTRIES_PER_LOGIN: u64;

    fn log_in(editor: &Self::Editor<'_>, key: String, value: String, ttl: Duration);
    fn login(&self, now: Stamp, key: &str) -> Option<&String>;
    fn count(&self, now: Stamp) -> usize;
}

impl Logins for Merging {
    const NAME: &str = "ExpiringMap";
    const ENTRIES_PER_LOGIN: u64 = 2;

    fn log_in(editor: &Self::Editor<'_>, key: String, value: String, ttl: Duration) {
        editor.insert(key, ttl).set(value);
    }

    fn login(&self, now: Stamp, key: &str) -> Option<&String> {
        self.at(now).get(key)?.get()
    }

    fn count(&self, now: Stamp) -> usize {
        self.at(now).len()
    }
}

impl Logins for Plain {
    const NAME: &str = "ExpiringLwwMap";
    const ENTRIES_PER_LOGIN: u64 = 1;

    fn log_in(editor: &Self::Editor<'_>, key: String, value: String, ttl: Duration) {
        editor.insert(key, value, ttl);
    }

    fn login(&self, now: Stamp, key: &str) -> Option<&String> {
        self.at(now).get(key)
    }

    fn count(&self, now: Stamp) -> usize {
        self.at(now).len()
    }
}
