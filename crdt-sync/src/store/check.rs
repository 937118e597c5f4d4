//! Checks and compares the documents of closed files, as a host without their types would load them.

use std::collections::BTreeMap;

use crdt_core::clock::CausalContext;
use crdt_core::codec::Wire;

use super::closed::StoredDocument;
use super::{Difference, DifferenceKind, DocumentCheck, StoreError, StoreFile};
use crate::proto::document::Typed;
use crate::proto::document::untyped::{UntypedBytes, UntypedStruct};
use crate::proto::machine::Machine;
use crate::proto::{Config, Now, RecoverError};

/// The updates of a document, and its fingerprint if it has a name.
type Content = (CausalContext, Option<u128>);

impl StoreFile {
    /// Checks all documents, one at a time, and returns them sorted by name. It needs no types.
    ///
    /// It loads each named document. The entries of the document without a name need their type, so it checks only that
    /// its state and updates are complete. That document is listed if it has updates or damage.
    ///
    /// # Errors
    ///
    /// If the file cannot be read. A corrupt document is not an error: see [`DocumentCheck::damage`].
    pub fn check(&mut self) -> Result<Vec<DocumentCheck>, StoreError> {
        let mut checks = Vec::new();
        for document in self.documents() {
            let document = document?;
            let name = document.name.clone();
            let stored = &document.stored;
            let records = stored.records.iter().map(|record| record.bytes.len());
            let bytes = stored.state.iter().map(Vec::len).chain(records).sum::<usize>() as u64;
            let cluster = stored.cluster().ok().flatten();
            if let Some(content) = load_content(document) {
                let updates = content.as_ref().map_or(0, |(updates, _)| updates.len());
                checks.push(DocumentCheck { name, cluster, bytes, updates, damage: content.err() });
            }
        }
        Ok(checks)
    }

    /// Returns the documents in which two files differ, sorted by name. It needs no types. Either file can be a backup.
    ///
    /// It compares the updates that each document contains, and the fingerprints of named documents.
    ///
    /// # Errors
    ///
    /// If one of the files cannot be read.
    pub fn compare(&mut self, other: &mut Self) -> Result<Vec<Difference>, StoreError> {
        let mut other_contents = BTreeMap::new();
        for document in other.documents() {
            let document = document?;
            let name = document.name.clone();
            other_contents.extend(load_content(document).map(|content| (name, content)));
        }
        let mut differences = Vec::new();
        for document in self.documents() {
            let document = document?;
            let name = document.name.clone();
            let kind = difference(load_content(document), other_contents.remove(&name));
            differences.extend(kind.map(|kind| Difference { name, kind }));
        }
        for (name, there) in other_contents {
            differences.extend(difference(None, Some(there)).map(|kind| Difference { name, kind }));
        }
        differences.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Ok(differences)
    }
}

fn difference(
    here: Option<Result<Content, RecoverError>>,
    there: Option<Result<Content, RecoverError>>,
) -> Option<DifferenceKind> {
    match (here, there) {
        (None, None) => None,
        (Some(Err(error)), _) => Some(DifferenceKind::DamagedHere(error)),
        (_, Some(Err(error))) => Some(DifferenceKind::DamagedThere(error)),
        (Some(_), None) => Some(DifferenceKind::OnlyHere),
        (None, Some(_)) => Some(DifferenceKind::OnlyThere),
        (Some(Ok(here)), Some(Ok(there))) => (here != there).then(|| DifferenceKind::Differs {
            only_here: here.0.difference(&there.0).len(),
            only_there: there.0.difference(&here.0).len(),
        }),
    }
}

/// Loads the content of a document. Returns `None` for an empty unnamed document, which every file has.
fn load_content(document: StoredDocument) -> Option<Result<Content, RecoverError>> {
    if document.name.is_empty() {
        let updates = document.stored.updates();
        let is_empty = updates.as_ref().is_ok_and(CausalContext::is_empty);
        if is_empty {
            return None;
        }
        return Some(updates.map(|updates| (updates, None)));
    }
    Some(if document.info.is_struct {
        load::<UntypedStruct>(document)
    } else {
        load::<UntypedBytes>(document)
    })
}

fn load<T: Wire>(document: StoredDocument) -> Result<Content, RecoverError> {
    let cluster = document.stored.cluster()?.unwrap_or_else(|| "none".to_owned());
    // Nothing is written, so the engine draws no replica id from the seed.
    let mut engine =
        Machine::<Typed<T>>::named(Config::new(cluster), [0; 32], Now::default(), !T::IS_STRUCT)?;
    let engine = engine.erased_mut();
    engine.recover_from(Now::default(), document.stored)?;
    engine.keep_roster("check", &document.members, true, Now::default())?;
    Ok((engine.token().updates().clone(), Some(engine.fingerprint())))
}
