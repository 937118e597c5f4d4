//! The rules of the application, from the file of `--rules`. `docs/access/rules.md` describes it.

mod document;
mod file;
mod names;
mod schema;
mod violation;

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use crdt_core::inspect::Objection;
use crdt_core::json::{Kinds, SizeMeter};
use crdt_core::{Doc, Json, Offered};

use self::document::DocumentRules;
pub(crate) use self::violation::{Violation, find_kind_mismatch};
use crate::access::User;

/// The number of documents whose size is cached. Any other document is measured again on its next change.
const MAX_METERS: usize = 10_000;

/// The rules for changes of documents. The default has no file, and accepts every change.
#[derive(Debug, Default)]
pub struct Rules {
    path: Option<PathBuf>,
    documents: RwLock<Vec<Arc<DocumentRules>>>,
    meters: Mutex<HashMap<String, SizeMeter>>,
}

impl Rules {
    /// Reads a file of rules.
    ///
    /// # Errors
    /// If the file cannot be read or is invalid. The message names the location and the reason.
    pub fn load(path: &Path) -> Result<Self, String> {
        let rules = Self { path: Some(path.to_owned()), ..Self::default() };
        rules.reload().map(|()| rules)
    }

    /// Reloads the file. Keeps the old rules on failure.
    ///
    /// # Errors
    /// As [`Rules::load`].
    pub fn reload(&self) -> Result<(), String> {
        let Some(path) = &self.path else { return Ok(()) };
        let bytes = std::fs::read(path)
            .map_err(|error| format!("cannot read the rules in {}: {error}", path.display()))?;
        let new = file::parse(&bytes).map_err(|error| format!("{}: {error}", path.display()))?;
        *self.documents.write().unwrap_or_else(PoisonError::into_inner) =
            new.into_iter().map(Arc::new).collect();
        Ok(())
    }

    /// Checks a change of a user before it is merged. Call it under the lock of the document.
    ///
    /// # Errors
    /// If the change breaks a rule. The reason names the path and the rule.
    pub fn check(
        &self,
        document: &str,
        user: &User,
        change: &Offered<'_, Json>,
        doc: &Doc<Json>,
    ) -> Result<(), Objection> {
        self.check_change(document, user, change, doc)
            .map_err(|violation| Objection::Refused(violation.reason))
    }

    /// Like [`check`](Self::check), but distinguishes a missing permission from an invalid value.
    pub(crate) fn check_change(
        &self,
        document: &str,
        user: &User,
        change: &Offered<'_, Json>,
        doc: &Doc<Json>,
    ) -> Result<(), Violation> {
        let Some(rules) = self.rules_for(document) else { return Ok(()) };
        rules.check(document, user, change, doc, |limit| self.is_within(document, doc, limit))
    }

    /// Checks that a user may delete a document, now or by an expiry.
    pub(crate) fn check_deletion(&self, document: &str, user: &User) -> Result<(), Violation> {
        self.rules_for(document).map_or(Ok(()), |rules| rules.check_deletion(document, user))
    }

    /// Returns the declared kinds of a document, or `None` if it has no rules.
    pub(crate) fn kinds(&self, document: &str) -> Option<Kinds> {
        Some(self.rules_for(document)?.kinds.clone())
    }

    /// Returns the `maxBytes` of a document, or `usize::MAX` if it has none.
    #[cfg(feature = "yjs")]
    pub(crate) fn max_bytes(&self, document: &str) -> usize {
        self.rules_for(document)
            .and_then(|rules| usize::try_from(rules.max_bytes?).ok())
            .unwrap_or(usize::MAX)
    }

    fn rules_for(&self, document: &str) -> Option<Arc<DocumentRules>> {
        let all = self.documents.read().unwrap_or_else(PoisonError::into_inner);
        let matching = all.iter().filter_map(|rules| Some((rules.names.rank(document)?, rules)));
        matching.max_by_key(|(rank, _)| *rank).map(|(_, rules)| rules.clone())
    }

    /// Returns whether a document has at most `limit` bytes. Measuring can be slow, so it runs without the lock on
    /// `meters`.
    fn is_within(&self, document: &str, doc: &Doc<Json>, limit: u64) -> bool {
        let meters = || self.meters.lock().unwrap_or_else(PoisonError::into_inner);
        let known = meters().remove_entry(document);
        let (name, mut meter) = known.unwrap_or_else(|| (document.to_owned(), SizeMeter::default()));
        let is_within = meter.is_within(doc, limit);
        let mut meters = meters();
        if meters.len() >= MAX_METERS {
            meters.clear();
        }
        meters.insert(name, meter);
        is_within
    }
}
