//! Replicates client presence between peers.
//!
//! Each side opens one unidirectional stream when it has its first record. A frame is a kind and its fields. Numbers are
//! little-endian, and a text follows its length of two bytes. A node skips unknown kinds. No frame is compressed, because no
//! rate limit counts these frames.
//!
//! | kind | fields |
//! |---|---|
//! | 0 | the names of the sender's peers, which get its records too |
//! | 1 | id (8 bytes), version (8 bytes), document, user, and the value if there is one |

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use quinn::RecvStream;
use tokio::time::sleep;

use crate::net::document::presence::{CoveredPeers, REFRESH, Record};
use crate::net::env;
use crate::net::hub::Hub;
use crate::net::link::connection::Link;
use crate::net::seam::HostLayer;
use crate::net::transport::encoding::Encoding;
use crate::net::transport::framing::{BATCH, Batch, Sender};
use crate::net::transport::link_error::LinkError;
use crate::proto::FrameError;

const PEERS: u8 = 0;
const RECORD: u8 = 1;
/// The maximum number of names in a `PEERS` frame. Peers beyond it may receive a record twice.
const MAX_PEERS: usize = 128;
const MAX_FRAME: usize = 64 << 10;
/// The delay after the send queue drains. If a value changes several times meanwhile, the peer receives only the
/// latest.
const COALESCE_DELAY: Duration = Duration::from_millis(20);

/// Periodically republishes local records and expires stale ones. Sleeps while the table is empty.
pub(in crate::net) async fn refresh(hub: Arc<Hub>) {
    let mut changed = hub.presences.lock().watch();
    while changed.changed().await.is_ok() {
        while !hub.presences.lock().is_empty() {
            sleep(REFRESH / 6).await;
            hub.presences.lock().refresh(env::instant());
        }
    }
}

/// Exchanges records with a peer until the connection ends.
pub(in crate::net) async fn exchange(hub: Arc<Hub>, link: Arc<Link>) {
    let read = async {
        link.greeted().await;
        if let Ok(stream) = link.connection.accept_uni().await
            && let Err(error) = read(&hub, &link, stream).await
        {
            hub.reject_link(&link, error);
        }
    };
    tokio::select! {
        () = read => {}
        _ = write(&hub, &link) => {}
    }
}

async fn write(hub: &Hub, link: &Link) -> Option<()> {
    let mut changed = hub.presences.lock().watch();
    while hub.presences.lock().is_empty() {
        changed.changed().await.ok()?;
    }
    let stream = link.connection.open_uni().await.ok()?;
    stream.set_priority(1).ok()?;
    let mut stream = Sender::new(&link.connection, stream, Encoding::Plain);
    let mut position = 0;
    let mut announced_peers = Vec::new();
    loop {
        let mut batch = Batch::default();
        let peers: Vec<String> = hub.links().live.keys().take(MAX_PEERS).cloned().collect();
        if peers != announced_peers {
            batch.push(append_strings(vec![PEERS], &peers));
            announced_peers = peers;
        }
        while batch.bytes() < BATCH {
            // Release the lock before `may_see`, which runs the application's access rule.
            let Some(record) = hub.presences.lock().next_for(&link.name, &mut position) else { break };
            if may_see(hub, link, &record) {
                batch.push(encode(&record));
            }
        }
        let is_last = batch.bytes() < BATCH;
        stream.write_all(batch, &AtomicUsize::new(0), |_| {}).await.ok()?;
        if is_last {
            sleep(COALESCE_DELAY).await;
            changed.changed().await.ok()?;
        }
    }
}

async fn read(hub: &Hub, link: &Link, mut stream: RecvStream) -> Result<(), LinkError> {
    let invalid = || LinkError::Protocol(FrameError::Value.into());
    let mut covered: CoveredPeers = [link.name.clone()].into();
    let mut frame = Vec::new();
    loop {
        Encoding::Plain.next_frame(&mut stream, MAX_FRAME, &mut frame, |_| {}).await?;
        match frame.split_first() {
            Some((&PEERS, fields)) => {
                let peers =
                    decode_strings(fields).filter(|peers| peers.len() <= MAX_PEERS).ok_or_else(invalid)?;
                let peers = peers.into_iter().chain([link.name.clone()]);
                covered = peers.collect();
            }
            Some((&RECORD, fields)) => {
                let record = decode(fields).ok_or_else(invalid)?;
                if may_see(hub, link, &record) {
                    hub.presences.lock().insert(record, Some(covered.clone()), env::instant());
                }
            }
            _ => {}
        }
        tokio::task::coop::consume_budget().await;
    }
}

/// Returns whether `record` may be exchanged on `link`. Every member has access to the root document.
fn may_see(hub: &Hub, link: &Link, record: &Record) -> bool {
    record.document.is_empty() || hub.shares(&link.name, &record.document)
}

fn encode(record: &Record) -> Vec<u8> {
    let header = [&[RECORD][..], &record.id.to_le_bytes(), &record.version.to_le_bytes()].concat();
    append_strings(header, [&record.document, &record.user].into_iter().chain(&record.value))
}

fn decode(fields: &[u8]) -> Option<Record> {
    let (id, rest) = fields.split_first_chunk()?;
    let (version, rest) = rest.split_first_chunk()?;
    let mut texts = decode_strings(rest)?.into_iter();
    let document = texts.next()?;
    let user = texts.next()?;
    let value = texts.next();
    Some(Record { document, id: u64::from_le_bytes(*id), version: u64::from_le_bytes(*version), user, value })
}

/// Appends length-prefixed strings. Each is shorter than a frame, so its length fits in two bytes.
fn append_strings<'a>(mut frame: Vec<u8>, texts: impl IntoIterator<Item = &'a String>) -> Vec<u8> {
    for text in texts {
        frame.extend_from_slice(&(text.len() as u16).to_le_bytes());
        frame.extend_from_slice(text.as_bytes());
    }
    frame
}

fn decode_strings(mut bytes: &[u8]) -> Option<Vec<String>> {
    let mut texts = Vec::new();
    while !bytes.is_empty() {
        let (len, rest) = bytes.split_first_chunk()?;
        let (text, rest) = rest.split_at_checked(u16::from_le_bytes(*len).into())?;
        texts.push(str::from_utf8(text).ok()?.to_owned());
        bytes = rest;
    }
    Some(texts)
}

/// Fuzz target: every record that a host decodes must survive re-encoding, because the host forwards it.
#[cfg(fuzzing)]
pub fn fuzz_presence(fields: &[u8]) {
    if let Some(record) = decode(fields) {
        assert_eq!(decode(&encode(&record)[1..]), Some(record));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_is_stable_and_truncation_yields_no_value() {
        let record =
            Record { document: "d".into(), id: 2, version: 3, user: "ü".into(), value: Some("{}".into()) };
        let frame = encode(&record);
        assert_eq!(frame, b"\x01\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x01\0d\x02\0\xc3\xbc\x02\0{}");
        assert_eq!(decode(&frame[1..]), Some(record));
        for end in 1..frame.len() {
            assert_eq!(decode(&frame[1..end]).and_then(|record| record.value), None, "{end}");
        }
    }
}
