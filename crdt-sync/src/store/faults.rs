//! Converts errors and panics of the database into `StoreFault`.

use std::any::Any;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use redb::{DatabaseError, Error, StorageError};

use super::StoreFault;

/// Calls the database, and converts a panic into an error. A corrupt file can make redb panic.
pub(super) fn guarded<R>(work: impl FnOnce() -> Result<R, StoreFault>) -> Result<R, StoreFault> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| Err(panicked(panic.as_ref())))
}

fn panicked(panic: &(dyn Any + Send)) -> StoreFault {
    let words = panic.downcast_ref::<String>().map(String::as_str);
    let words = words.or(panic.downcast_ref::<&str>().copied());
    StoreFault::Damaged { reason: words.unwrap_or("it contradicts itself").to_owned() }
}

pub(super) fn opening(error: DatabaseError) -> StoreFault {
    match error {
        DatabaseError::DatabaseAlreadyOpen => StoreFault::InUse,
        DatabaseError::UpgradeRequired(version) => {
            StoreFault::NotAStore { reason: format!("a database of version {version}") }
        }
        DatabaseError::Storage(StorageError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
            StoreFault::NotAStore { reason: error.to_string() }
        }
        error => fault(error.into()),
    }
}

pub(super) fn fault(error: Error) -> StoreFault {
    match error {
        Error::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            StoreFault::Damaged { reason: "the file is cut short".to_owned() }
        }
        Error::Io(error) => (&error).into(),
        Error::PreviousIo => StoreFault::Disk { kind: io::ErrorKind::Other, reason: error.to_string() },
        Error::DatabaseClosed => {
            let reason =
                "the store was closed during the read, by a shutdown or an error of the disk".to_owned();
            StoreFault::Disk { kind: io::ErrorKind::Other, reason }
        }
        // Compaction reports this during a backup.
        Error::TransactionInProgress => StoreFault::InUse,
        Error::Corrupted(reason) => StoreFault::Damaged { reason },
        error => StoreFault::Damaged { reason: error.to_string() },
    }
}

pub(super) fn disk(error: io::Error) -> StoreFault {
    StoreFault::from(&error)
}

pub(super) fn reading(error: impl Into<Error>) -> StoreFault {
    fault(error.into())
}

pub(super) fn damaged(reason: &str) -> StoreFault {
    StoreFault::Damaged { reason: reason.to_owned() }
}
