//! The file `queries.sqlite`: the names and values of all documents, the position in the feed, and the indexes.

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, Instant};

use crdt_sync::host::FeedPosition;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::{Connection, OpenFlags, OptionalExtension, Row, ffi};

use super::error::QueryError;
use super::key::{self, Column, Document};
use super::plan::{Index, truncate_key};

/// Format 1 lacks only the table `stale`. A file with another number is replaced.
const FORMAT: i64 = 2;
/// The copy is in the same directory as the store file.
pub(super) const FILE_NAME: &str = "queries.sqlite";
const MAX_INDEXES: usize = 32;
/// The maximum number of indexes that users with quotas can create.
const MAX_LIMITED_INDEXES: usize = 8;
/// An index is protected from eviction for this long after a use. Building one costs more than a scan, and blocks all
/// queries.
const EVICTION_GRACE: Duration = Duration::from_secs(60);
/// An index name is one of these prefixes, followed by the index id.
const LIMITED: &str = "limited_";
const UNLIMITED: &str = "unlimited_";

/// The time of the last use of each index, by its name.
pub(super) type LastUsed = HashMap<String, Instant>;

/// Document names with their JSON. `None` deletes the row.
pub(super) type Values = Vec<(String, Option<Vec<u8>>)>;

/// The priority of a query when it competes for an index slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    /// The user has quotas.
    Limited,
    Normal,
    /// The query times out without the index, so it may evict one that is in use.
    Urgent,
}

/// The single writing connection to the query copy.
#[derive(Debug)]
pub(super) struct CopyFile {
    connection: Connection,
    pub(super) position: Option<FeedPosition>,
}

impl CopyFile {
    /// Opens or creates the file. No other connection may be open.
    pub(super) fn open(file: &Path) -> Result<Self, QueryError> {
        let is_new = !file.exists();
        if is_new {
            remove(file)?;
            // SQLite's auxiliary files inherit the mode of this one.
            let mut options = File::options();
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
            options.write(true).create_new(true).open(file)?;
        }
        let connection = connect(file)?;
        if is_new {
            connection.execute_batch(
                "PRAGMA page_size = 8192;
                 PRAGMA journal_mode = WAL;
                 CREATE TABLE documents (id INTEGER PRIMARY KEY, name BLOB UNIQUE, checksum INTEGER, value BLOB);
                 CREATE TABLE feed (position BLOB, is_complete INTEGER);
                 INSERT INTO feed VALUES (NULL, 0);
                 PRAGMA user_version = 1;"
            )?;
        }
        if connection.query_row("PRAGMA user_version", [], |row| row.get(0)) == Ok(1) {
            connection.execute_batch(
                "BEGIN; CREATE TABLE stale (name TEXT PRIMARY KEY) WITHOUT ROWID; PRAGMA user_version = 2; COMMIT",
            )?;
        }
        let sql = "SELECT position, (SELECT max(id) FROM documents) FROM feed, pragma_user_version \
                       WHERE user_version = ?";
        let position = connection
            .query_row(sql, [FORMAT], |row| row.get::<_, Option<[u8; 32]>>(0))
            .map_err(|error| QueryError::Damaged(format!("unknown format: {error}")))?;
        Ok(Self { connection, position: position.map(FeedPosition::from_bytes) })
    }

    /// Returns the names whose values the copy lacks.
    pub(super) fn stale_names(&mut self) -> Result<Vec<String>, QueryError> {
        let mut select = self.connection.prepare("SELECT name FROM stale")?;
        Ok(select.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?)
    }

    /// Writes values, and erases those of the `stale` names. `end` has the new position, and whether the feed ends there.
    pub(super) fn write(
        &mut self,
        values: &Values,
        stale: &BTreeSet<String>,
        end: Option<(FeedPosition, bool)>,
    ) -> Result<(), QueryError> {
        let transaction = self.connection.transaction()?;
        let mut delete = transaction.prepare("DELETE FROM documents WHERE name = ?")?;
        let mut put = transaction.prepare(
            "INSERT INTO documents (name, checksum, value) VALUES (?1, ?2, ?3)
             ON CONFLICT (name) DO UPDATE SET checksum = ?2, value = ?3 WHERE value != ?3",
        )?;
        let mut unmark = transaction.prepare("DELETE FROM stale WHERE name = ?")?;
        for (name, value) in values {
            unmark.execute([name])?;
            let name = name.as_bytes();
            match value {
                Some(value) => put.execute((name, checksum(name, value), value))?,
                None => delete.execute([name])?,
            };
        }
        for name in stale {
            delete.execute([name.as_bytes()])?;
            transaction.execute("INSERT OR IGNORE INTO stale VALUES (?)", [name])?;
        }
        drop((put, delete, unmark));
        if let Some((position, is_last)) = end {
            let sql = "UPDATE feed SET position = ?, is_complete = is_complete OR ?";
            transaction.execute(sql, (position.to_bytes(), is_last))?;
        }
        transaction.commit()?;
        self.position = end.map(|(position, _)| position).or(self.position);
        Ok(())
    }

    /// Truncates the write-ahead log, which still holds old versions of pages. Returns `false` if a query is reading
    /// it.
    pub(super) fn truncate_wal(&mut self) -> Result<bool, QueryError> {
        let is_busy: bool =
            self.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))?;
        Ok(!is_busy)
    }

    /// Builds an index, unless it exists or no slot can be freed. Returns the name of the least recently used index, if
    /// it was evicted.
    pub(super) fn add_index(
        &mut self,
        index: &Index,
        priority: Priority,
        uses: &LastUsed,
    ) -> Result<Option<String>, QueryError> {
        if index_name(&self.connection, index)?.is_some() {
            return Ok(None);
        }
        let sql = "SELECT name FROM sqlite_schema WHERE type = 'index' AND sql NOT NULL";
        let names = self.connection.prepare(sql)?.query_map([], |row| row.get(0))?.collect::<Result<_, _>>();
        let mut names: Vec<String> = names?;
        names.sort_by_key(|name| uses.get(name));
        let is_limited = priority == Priority::Limited;
        let limited: Vec<_> = names.iter().filter(|name| name.starts_with(LIMITED)).collect();
        let oldest = match is_limited && limited.len() >= MAX_LIMITED_INDEXES {
            true => limited.first().copied(),
            false if names.len() >= MAX_INDEXES => names.first(),
            false => None,
        };
        let is_in_use =
            oldest.and_then(|name| uses.get(name)).is_some_and(|used| used.elapsed() < EVICTION_GRACE);
        if is_in_use && priority != Priority::Urgent {
            return Ok(None);
        }
        if let Some(name) = oldest {
            self.connection.execute_batch(&format!("DROP INDEX {name}"))?;
        }
        let Index { id, expression, predicate: rows } = index;
        let owner = if is_limited { LIMITED } else { UNLIMITED };
        self.connection
            .execute_batch(&format!("CREATE INDEX {owner}{id} ON documents ({expression}) WHERE {rows}"))?;
        Ok(oldest.cloned())
    }
}

/// Opens a connection to an existing file.
pub(super) fn connect(file: &Path) -> Result<Connection, QueryError> {
    // SQLite would parse a relative path that begins with `file:` as a URI.
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(std::path::absolute(file)?, flags)?;
    let flags =
        FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_INNOCUOUS;
    connection.create_scalar_function("keys", 4, flags, |call| {
        // Report a damaged row as corruption, because the index would otherwise hide it.
        index_entry(call).ok_or(rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_CORRUPT), None))
    })?;
    // With `synchronous = NORMAL`, a power failure can lose the last feed pages, but only together with their position.
    connection.execute_batch(
        "PRAGMA synchronous = NORMAL; PRAGMA secure_delete = ON; PRAGMA temp_store = MEMORY; PRAGMA cell_size_check = ON",
    )?;
    Ok(connection)
}

/// Removes the copy beside the store of a stopped host. The next query makes a new one.
///
/// # Errors
/// If a file cannot be removed.
pub fn remove_query_copy(store_file: &Path) -> io::Result<()> {
    remove(&store_file.with_file_name(FILE_NAME))
}

/// Removes the database and its auxiliary files. No connection may be open.
pub(super) fn remove(file: &Path) -> io::Result<()> {
    for extension in ["sqlite", "sqlite-wal", "sqlite-shm", "sqlite-journal"] {
        match fs::remove_file(file.with_extension(extension)) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// Returns whether the copy has reached the end of the feed at some time.
pub(super) fn is_complete(connection: &Connection) -> Result<bool, QueryError> {
    Ok(connection.query_row("SELECT is_complete FROM feed", [], |row| row.get(0))?)
}

/// Returns the name of an index, if it exists.
pub(super) fn index_name(connection: &Connection, index: &Index) -> Result<Option<String>, QueryError> {
    let names = [LIMITED, UNLIMITED].map(|owner| format!("{owner}{}", index.id));
    let sql = "SELECT name FROM sqlite_schema WHERE name IN (?, ?)";
    Ok(connection.query_row(sql, names, |row| row.get(0)).optional()?)
}

/// Reads the columns `name`, `checksum` and `value`. If only the name was selected, the JSON is empty.
pub(super) fn document<'a>(row: &'a Row<'_>) -> Result<Document<'a>, QueryError> {
    intact_document(row).ok_or_else(|| QueryError::Damaged("a row has a wrong checksum".to_owned()))
}

/// Returns `None` if the row is damaged. A row with only a name has no checksum.
fn intact_document<'a>(row: &'a Row<'_>) -> Option<Document<'a>> {
    let text = |column: usize| std::str::from_utf8(row.get_ref(column).ok()?.as_blob().ok()?).ok();
    let name = text(0)?;
    if row.as_ref().column_count() == 1 {
        return Some(Document { name, json: "" });
    }
    let json = text(2)?;
    let is_intact = row.get(1).ok() == Some(checksum(name.as_bytes(), json.as_bytes()));
    is_intact.then_some(Document { name, json })
}

/// Returns the CRC of a row, because SQLite does not detect corruption within a value.
fn checksum(name: &[u8], value: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(name);
    crc.update(value);
    crc.sum()
}

/// The SQL function `keys(name, checksum, value, columns)`. It fails for a damaged row.
fn index_entry(call: &Context<'_>) -> Option<Vec<u8>> {
    let text = |argument| std::str::from_utf8(call.get_raw(argument).as_blob().ok()?).ok();
    let columns: Vec<Column> = serde_json::from_str(text(3)?).ok()?;
    let document = Document { name: text(0)?, json: text(2)? };
    let is_intact = call.get(1).ok() == Some(checksum(document.name.as_bytes(), document.json.as_bytes()));
    is_intact.then(|| truncate_key(&key::composite(&columns, document), 0).to_vec())
}
