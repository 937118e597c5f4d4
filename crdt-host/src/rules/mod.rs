//! The rules of the application, from the file of `--rules`.

use std::path::{Path, PathBuf};

use crdt_core::{Doc, Json, Objection, Offered};

use crate::access::User;

/// The rules for changes of documents. The default has no file, and accepts every change.
#[derive(Debug, Default)]
pub struct Rules {
    path: Option<PathBuf>,
}

impl Rules {
    /// Reads a file of rules.
    ///
    /// # Errors
    /// If the file cannot be read or is invalid. The text names the place and the reason.
    pub fn load(path: &Path) -> Result<Self, String> {
        let rules = Self { path: Some(path.to_owned()) };
        rules.reload().map(|()| rules)
    }

    /// Reads the file again. Keeps the old rules if that fails.
    ///
    /// # Errors
    /// As [`Rules::load`].
    pub fn reload(&self) -> Result<(), String> {
        self.path
            .as_ref()
            .map_or(Ok(()), |path| Err(format!("{}: this build reads no rules", path.display())))
    }

    /// Checks a change of a user before it is merged. `bytes` is the size of the encoded change.
    ///
    /// # Errors
    /// If the change breaks a rule.
    pub fn check(
        &self,
        _document: &str,
        _user: &User,
        _change: &Offered<'_, Json>,
        _doc: &Doc<Json>,
        _bytes: usize,
    ) -> Result<(), Objection> {
        Ok(())
    }
}
