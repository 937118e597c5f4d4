//! The command `import`. A thread reads the next batch while the host works on the present one.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crdt_host::health::one_line;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::client::{BATCH_BYTES, BATCH_ITEMS, Client};
use super::declared::Declared;
use super::input::{Fault, Input};
use super::record::Record;
use super::source::{Entry, Source};
use super::write::{self, Outcome, Write};
use crate::cli::progress::Progress;
use crate::cli::settings::Settings;
use crate::cli::{block_on, counted, print};

/// The records for one request, and the results of reading those between them.
#[derive(Default)]
struct Batch {
    writes: Vec<Write>,
    /// The line of each write.
    lines: Vec<u64>,
    bytes: usize,
    skipped: u64,
    failures: Vec<(u64, String)>,
    warnings: Vec<(u64, String)>,
}

#[derive(Default)]
struct Totals {
    created: u64,
    existing: u64,
    skipped: u64,
    failed: usize,
}

/// Counts the bytes of the file, before they are unpacked or decoded.
struct Counted(Box<dyn Read + Send>, Arc<AtomicU64>);

impl Read for Counted {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(to)?;
        self.1.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

/// Creates a document from each record of a file. It changes no existing document.
pub(crate) fn run(settings: &Settings, file: &str) -> Result<(), String> {
    let (size, stream): (_, Box<dyn Read + Send>) = if file == "-" {
        (0, Box::new(io::stdin()))
    } else {
        let opened = File::open(file).map_err(|error| format!("cannot read {file}: {error}"))?;
        (opened.metadata().map_or(0, |file| file.len()), Box::new(opened))
    };
    let position = Arc::new(AtomicU64::new(0));
    let stream = Counted(stream, position.clone());
    let (sender, batches) = channel(1);
    let reader = Reader {
        settings: settings.clone(),
        file: file.to_owned(),
        sender,
        batch: Batch::default(),
        seen: BTreeMap::new(),
        declared: Declared::new(settings.transfer.kinds.clone()),
    };
    let reader = std::thread::spawn(move || reader.run(stream));
    let mut totals = Totals::default();
    let sent = block_on(totals.send(Client::new(settings, None), batches, file, (&position, size)));
    let Totals { created, existing, skipped, failed } = totals;
    print(&format!("{created} created, {existing} existing, {skipped} skipped, {failed} failed\n"))?;
    sent.map_err(|error| format!("the import has stopped: {error}; a repeat continues it"))?;
    reader.join().map_err(|_| "reading the file failed")??;
    match failed {
        0 => Ok(()),
        _ => Err(format!(
            "{} failed; after a repair, a repeat adds only the missing documents",
            counted(failed, "record")
        )),
    }
}

impl Totals {
    async fn send(
        &mut self,
        mut client: Client,
        mut batches: Receiver<Batch>,
        file: &str,
        (position, size): (&AtomicU64, u64),
    ) -> Result<(), String> {
        let mut progress = Progress::new("read", size);
        while let Some(Batch { writes, lines, skipped, mut failures, warnings, .. }) = batches.recv().await {
            let outcomes = write::send(&mut client, &writes).await?;
            let mut room = Ok(());
            for ((Write { name, .. }, line), outcome) in writes.iter().zip(lines).zip(outcomes) {
                match outcome {
                    Outcome::Written => self.created += 1,
                    Outcome::Repeated | Outcome::Taken => self.existing += 1,
                    Outcome::Expired => self.skipped += 1,
                    Outcome::NeedsYjs => {
                        failures.push((line, format!("{name}: --yjs of the host reserves this name")))
                    }
                    Outcome::Refused(cause) | Outcome::TooLarge(cause) => {
                        failures.push((line, format!("{name:.255}: {cause}")))
                    }
                    Outcome::Full(cause) => room = room.and(Err(format!("{file}:{line}: {cause}"))),
                }
            }
            self.skipped += skipped;
            self.failed += failures.len();
            failures.extend(warnings);
            failures.sort_by_key(|(line, _)| *line);
            for (line, cause) in failures {
                progress.note(&one_line(&format!("{file}:{line}: {cause}")));
            }
            room?;
            progress.show(position.load(Ordering::Relaxed));
        }
        Ok(())
    }
}

struct Reader {
    settings: Settings,
    file: String,
    sender: Sender<Batch>,
    batch: Batch,
    /// The line of each name, by its hash.
    seen: BTreeMap<[u8; 16], u64>,
    declared: Declared,
}

impl Reader {
    fn run(mut self, stream: Counted) -> Result<(), String> {
        let (mut input, head) =
            Input::open(Box::new(stream)).map_err(|cause| format!("{}: {cause}", self.file))?;
        let done = self.read(&mut input, &head);
        self.flush();
        done.map_err(|(Fault::File(cause) | Fault::Record(cause))| {
            format!("{}:{}: {cause}", self.file, input.start)
        })
    }

    fn read(&mut self, input: &mut Input, head: &str) -> Result<(), Fault> {
        let mut source = Source::open(input, &self.file, head, &self.settings.transfer)?;
        while !self.sender.is_closed() {
            self.batch
                .warnings
                .extend(source.warning.take().map(|text| (input.start, format!("warning: {text}"))));
            match source.next(input) {
                Ok(None) => break,
                Ok(Some(Entry::Frame)) => {}
                Ok(Some(Entry::Skipped)) => self.batch.skipped += 1,
                Ok(Some(Entry::Document(record))) => {
                    if let Err(cause) = self.add(record, input.start) {
                        self.batch.failures.push((input.start, cause));
                    }
                }
                Err(Fault::Record(cause)) => self.batch.failures.push((input.start, cause)),
                Err(fault) => return Err(fault),
            }
            if self.batch.writes.len().max(self.batch.failures.len()) == BATCH_ITEMS {
                self.flush();
            }
        }
        for pointer in self.declared.unused.iter().filter(|_| !self.seen.is_empty()) {
            let warning = format!("warning: --kinds names {pointer:?}, but no record has that place");
            self.batch.warnings.push((input.start, warning));
        }
        Ok(())
    }

    fn add(&mut self, mut record: Record, line: u64) -> Result<(), String> {
        let hash = write::hash(&[&record.name]);
        if let Some(first) = self.seen.get(&hash) {
            return Err(format!(
                "the id `{:.255}` is repeated; the record on line {first} has it too",
                record.name
            ));
        }
        self.seen.insert(hash, line);
        record.name.insert_str(0, &self.settings.prefix);
        if record.name.starts_with("volatile/") {
            return Err("no host stores a name that begins with volatile/; use another --prefix".to_owned());
        }
        record.value = record.value.map(|value| self.declared.fit(value));
        let write = Write::new(&record, &self.declared.kinds, "import", None)?;
        if self.batch.bytes + write.bytes() >= BATCH_BYTES {
            self.flush();
        }
        self.batch.bytes += write.bytes();
        self.batch.writes.push(write);
        self.batch.lines.push(line);
        Ok(())
    }

    fn flush(&mut self) {
        // If the receiver has stopped, it reports its own error.
        let _ = self.sender.blocking_send(std::mem::take(&mut self.batch));
    }
}
