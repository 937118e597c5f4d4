//! The results of checking and comparing [closed files](super::StoreFile).

use std::fmt;

use crate::proto::RecoverError;

/// One document of a file, from [`StoreFile::check`](super::StoreFile::check).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DocumentCheck {
    /// Its name. It is empty for the document without a name.
    pub name: String,
    /// The name of its cluster, if it has a readable state.
    pub cluster: Option<String>,
    /// The bytes of its state and its stored updates.
    pub bytes: u64,
    /// The number of updates that it contains, or 0 if it is damaged.
    pub updates: u64,
    /// The corruption that prevents loading the document, if any.
    pub damage: Option<RecoverError>,
}

/// A document in which two files differ, from [`StoreFile::compare`](super::StoreFile::compare).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The name of the document. It is empty for the document without a name.
    pub name: String,
    /// The way in which the files differ.
    pub kind: DifferenceKind,
}

/// The kind of a [`Difference`]. *Here* is the file whose method was called, and *there* is the argument.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DifferenceKind {
    /// The other file lacks the document.
    OnlyHere,
    /// This file lacks the document.
    OnlyThere,
    /// Both files have the document, with different content. If both counts are 0, the same updates gave different
    /// states.
    Differs {
        /// The number of updates that only this file has.
        only_here: u64,
        /// The number of updates that only the other file has.
        only_there: u64,
    },
    /// The document is damaged in this file.
    DamagedHere(RecoverError),
    /// The document is damaged in the other file, and not in this one.
    DamagedThere(RecoverError),
}

impl fmt::Display for DifferenceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OnlyHere => write!(f, "only in the first file"),
            Self::OnlyThere => write!(f, "only in the second file"),
            Self::Differs { only_here: 0, only_there: 0 } => {
                write!(f, "diverged: both files have the same updates, but different states")
            }
            Self::Differs { only_here, only_there } => {
                write!(f, "updates only in the first file: {only_here}, only in the second: {only_there}")
            }
            Self::DamagedHere(error) => write!(f, "in the first file, {error}"),
            Self::DamagedThere(error) => write!(f, "in the second file, {error}"),
        }
    }
}
