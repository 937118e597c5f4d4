//! Erases removed values from the file of a store. The database only frees pages, and leaves their bytes.

use redb::{Database, Error, ReadableDatabase, TableDefinition};

use super::faults::{db_error, redb_error};
use super::{StoreFault, named, root};

/// Zeros that fill the free pages. The table exists only during a compaction.
const PADDING: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("padding");
/// An upper bound on the bytes that a page needs beside its one value.
const PAGE_OVERHEAD: usize = 128;
/// Further pages of zeros, because each transaction frees a few.
const SPARE_PAGES: u64 = 16;

/// Writes all documents to new pages, without their removed values. Returns the result of [`root::rewrite`].
pub(super) fn rewrite_documents(database: &Database, is_in_use: bool) -> Result<bool, StoreFault> {
    let read = database.begin_read().map_err(db_error)?;
    let mut write = database.begin_write().map_err(db_error)?;
    write.set_two_phase_commit(true);
    named::rewrite(&read, &write, is_in_use)?;
    let has_history = root::rewrite(&read, &write, is_in_use)?;
    write.commit().map_err(db_error)?;
    Ok(has_history)
}

/// Overwrites the free pages of a file of `size` bytes. The database uses all of them before it grows the file.
pub(super) fn zero_free_pages(database: &Database, size: u64) -> Result<(), StoreFault> {
    let fill = || -> Result<(), Error> {
        let mut write = database.begin_write()?;
        write.set_two_phase_commit(true);
        let stats = write.stats()?;
        let free_pages = (size / stats.page_size() as u64).saturating_sub(stats.allocated_pages());
        let zeros = vec![0; stats.page_size() - PAGE_OVERHEAD];
        let mut padding = write.open_table(PADDING)?;
        for page in 0..free_pages + SPARE_PAGES {
            padding.insert(page, zeros.as_slice())?;
        }
        drop(padding);
        write.commit()?;

        let mut write = database.begin_write()?;
        write.set_two_phase_commit(true);
        write.delete_table(PADDING)?;
        Ok(write.commit()?)
    };
    fill().map_err(redb_error)
}
