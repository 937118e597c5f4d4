//! A plain map whose writes are appended to a file.
//!
//! One thread writes all waiting pairs, and calls `fdatasync` once for them. The file has no checksums and is never
//! compacted.

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;
use std::sync::{Mutex, mpsc};

use anyhow::Result;
use crdt_engines_scenes::engine::Durable;
use crdt_engines_scenes::workload::{Content, Pair};
use tokio::sync::oneshot;

use super::{decode, encode};

/// An encoded pair, and the channel that acknowledges it.
type Request = (Vec<u8>, oneshot::Sender<()>);

pub(crate) struct AppendedFile {
    map: Mutex<Content>,
    requests: mpsc::Sender<Request>,
}

impl Durable for AppendedFile {
    async fn open(folder: &Path, _has_journal: bool) -> Result<Self> {
        let mut file = File::options().read(true).append(true).create(true).open(folder.join("pairs"))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let mut rest = bytes.as_slice();
        let map = std::iter::from_fn(|| decode(&mut rest)).collect();
        let (requests, queue) = mpsc::channel();
        std::thread::spawn(move || append(file, &queue).expect("the disk accepts the writes"));
        Ok(Self { map: Mutex::new(map), requests })
    }

    async fn write(&self, (key, value): Pair) -> Result<()> {
        let mut bytes = Vec::with_capacity(key.len() + value.len() + 2);
        encode(&key, &value, &mut bytes);
        self.map.lock().expect("no thread panics").insert(key, value);
        let (ack, acked) = oneshot::channel();
        self.requests.send((bytes, ack))?;
        Ok(acked.await?)
    }

    async fn close(&self) -> Result<()> {
        Ok(())
    }

    fn content(&self) -> Result<Content> {
        Ok(self.map.lock().expect("no thread panics").clone())
    }
}

fn append(mut file: File, queue: &mpsc::Receiver<Request>) -> Result<()> {
    while let Ok(first) = queue.recv() {
        let (records, acks): (Vec<_>, Vec<_>) = std::iter::once(first).chain(queue.try_iter()).unzip();
        file.write_all(&records.concat())?;
        file.sync_data()?;
        for ack in acks {
            // A writer that is gone needs no acknowledgement.
            let _ = ack.send(());
        }
    }
    Ok(())
}
