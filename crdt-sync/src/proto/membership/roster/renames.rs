//! Renames: a store restarts under a new node name, and no current member has known the old one.

use super::{RESTORED, Roster, Row};
use crate::proto::config::Config;

impl Roster {
    /// Returns whether all names on the roster are those of this store, or retired.
    pub(super) fn is_unshared(&self) -> bool {
        self.rows.keys().all(|name| {
            *name == self.local_name
                || name == RESTORED
                || self.former_names.contains(name)
                || self.is_retired(name)
        })
    }

    /// Removes the rows of former names that never had rights. Stability rounds would wait for them forever.
    pub(super) fn drop_former_rows(&mut self) {
        for name in self.former_names.iter().filter(|name| **name != self.local_name) {
            if self.rows.get(name) == Some(&Row::default()) {
                self.rows.remove(name);
                if let Some(archive) = &mut self.archive {
                    archive.active.remove(name);
                }
                self.sum = self.sum.wrapping_sub(Row::default().hash(name));
                self.is_unsaved = true;
            }
        }
    }

    /// Lets the stability rounds of a named document skip the former names, if no other host has had the document.
    ///
    /// A row with rights stays, because a copy of the store can have it too. It is treated like a row from a backup.
    pub(in crate::proto) fn skip_former_names(&mut self, config: &Config) {
        if self.former_names.is_empty() || !self.is_unshared() {
            return;
        }
        self.drop_former_rows();
        self.former_names.retain(|name| self.rows.get(name).is_some_and(|row| !row.ids.is_empty()));
        if !self.former_names.is_empty() {
            self.merge_row(RESTORED, Row::default(), None, config);
        }
    }
}
