//! Converts errors and panics of the database into `StoreFault`.

use std::any::Any;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use redb::{DatabaseError, Error, StorageError};

use super::StoreFault;

/// Calls the database, and converts a panic into an error. A corrupt file can make redb panic.
pub(super) fn catch_panic<R>(work: impl FnOnce() -> Result<R, StoreFault>) -> Result<R, StoreFault> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| Err(panic_error(panic.as_ref())))
}

fn panic_error(panic: &(dyn Any + Send)) -> StoreFault {
    let message = panic.downcast_ref::<String>().map(String::as_str);
    let message = message.or(panic.downcast_ref::<&str>().copied());
    StoreFault::Damaged { reason: message.unwrap_or("internal inconsistency").to_owned() }
}

pub(super) fn open_error(error: DatabaseError) -> StoreFault {
    match error {
        DatabaseError::DatabaseAlreadyOpen => StoreFault::InUse,
        DatabaseError::UpgradeRequired(version) => {
            StoreFault::NotAStore { reason: format!("unsupported database version {version}") }
        }
        DatabaseError::Storage(StorageError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
            StoreFault::NotAStore { reason: error.to_string() }
        }
        error => redb_error(error.into()),
    }
}

pub(super) fn redb_error(error: Error) -> StoreFault {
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

pub(super) fn io_error(error: io::Error) -> StoreFault {
    StoreFault::from(&error)
}

pub(super) fn db_error(error: impl Into<Error>) -> StoreFault {
    redb_error(error.into())
}

pub(super) fn damaged(reason: &str) -> StoreFault {
    StoreFault::Damaged { reason: reason.to_owned() }
}
