//! A cache of compressed static files.
//!
//! These files need no authentication, so each is compressed only once, and all its downloads share the copy.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use futures_util::stream;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::compression::{MIN_BYTES, gzip};
use crate::http::limits::connection::BUFFER_BYTES;
use crate::http::limits::heavy;

const MAX_FILE_BYTES: u32 = 8 << 20;
/// The limit for all copies. It counts the bytes before compression, so it also limits the work to make them.
const MAX_TOTAL_BYTES: usize = 32 << 20;
/// A full cache is cleared at most this often. Meanwhile, uncached files are sent uncompressed.
const CLEAR_INTERVAL: Duration = Duration::from_secs(60);

/// A cache of files in gzip.
#[derive(Debug)]
pub(crate) struct GzipCache {
    cache: Mutex<Cache>,
    capacity: Arc<Semaphore>,
    /// One file is compressed at a time.
    compression_lock: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Cache {
    /// By the path and the `ETag` of the file.
    copies: HashMap<(PathBuf, HeaderValue), Arc<CompressedFile>>,
    cleared_at: Option<Instant>,
}

#[derive(Debug)]
struct CompressedFile {
    bytes: OnceCell<Bytes>,
    /// A copy occupies capacity until its last download ends.
    permit: OwnedSemaphorePermit,
}

impl GzipCache {
    pub(crate) fn new() -> Self {
        let capacity = Arc::new(Semaphore::new(MAX_TOTAL_BYTES));
        Self { cache: Mutex::default(), capacity, compression_lock: tokio::sync::Mutex::new(()) }
    }

    /// Compresses a response that contains a whole file, if its type and the limits allow it. `file` is the canonical
    /// path.
    pub(crate) async fn compress(&self, file: PathBuf, response: Response) -> Response {
        let Some(copy) = self.reserve(file, response.headers(), Instant::now()) else { return response };
        let (mut parts, body) = response.into_parts();
        let compressed = copy.bytes.get_or_try_init(|| self.compress_body(body, copy.permit.num_permits()));
        let Ok(bytes) = compressed.await.cloned() else {
            let text = "cannot read the static file, or it has just changed; try again\n";
            return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
        };
        if let Some(tag) = weak_tag(&parts.headers) {
            parts.headers.insert(header::ETAG, tag);
        }
        parts.headers.remove(header::ACCEPT_RANGES);
        parts.headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        parts.headers.insert(header::CONTENT_LENGTH, bytes.len().into());
        // Stream in chunks, because each connection would copy a single chunk into its own buffer.
        let chunks = (0..bytes.len()).step_by(BUFFER_BYTES).map(move |start| {
            let _guard = &copy;
            Ok::<_, Infallible>(bytes.slice(start..bytes.len().min(start + BUFFER_BYTES)))
        });
        Response::from_parts(parts, Body::from_stream(stream::iter(chunks)))
    }

    fn reserve(&self, file: PathBuf, headers: &HeaderMap, now: Instant) -> Option<Arc<CompressedFile>> {
        let len = compressible_bytes(headers)?;
        let key = (file, headers.get(header::ETAG)?.clone());
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(copy) = cache.copies.get(&key) {
            return Some(copy.clone());
        }
        if self.capacity.available_permits() < len as usize
            && cache.cleared_at.is_none_or(|last| now >= last + CLEAR_INTERVAL)
        {
            *cache = Cache { copies: HashMap::new(), cleared_at: Some(now) };
        }
        let permit = self.capacity.clone().try_acquire_many_owned(len).ok()?;
        let copy = Arc::new(CompressedFile { bytes: OnceCell::new(), permit });
        cache.copies.insert(key, copy.clone());
        Some(copy)
    }

    async fn compress_body(&self, body: Body, len: usize) -> io::Result<Bytes> {
        let _guard = self.compression_lock.lock().await;
        let plain = to_bytes(body, len).await.map_err(io::Error::other)?;
        if plain.len() < len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let compressed = heavy::run(len > heavy::BYTES, || gzip(&plain, Compression::default()))?;
        Ok(compressed.into_boxed_slice().into())
    }
}

/// Returns the `ETag` for the copy of a file. It is weak, because the bytes differ (RFC 9110, section 8.8.1).
pub(crate) fn weak_tag(headers: &HeaderMap) -> Option<HeaderValue> {
    HeaderValue::from_bytes(&[b"W/", headers.get(header::ETAG)?.as_bytes()].concat()).ok()
}

/// Returns the length of a file that gains from compression. Most images, videos and fonts are compressed already.
fn compressible_bytes(headers: &HeaderMap) -> Option<u32> {
    let text = |name| headers.get(name)?.to_str().ok();
    let kind = text(header::CONTENT_TYPE)?;
    let len: u32 = text(header::CONTENT_LENGTH)?.parse().ok()?;
    let endings = ["json", "xml", "wasm", "ttf", "otf", "sfnt", "icon"];
    let is_compressible = kind.starts_with("text/") || endings.iter().any(|ending| kind.ends_with(ending));
    let fits = u64::from(len) >= MIN_BYTES && len <= MAX_FILE_BYTES;
    (is_compressible && fits && !headers.contains_key(header::CONTENT_ENCODING)).then_some(len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_is_emptied_once_a_minute_and_running_downloads_still_count() {
        let files = GzipCache::new();
        let start = Instant::now();
        let headers = HeaderMap::from_iter([
            (header::CONTENT_TYPE, HeaderValue::from_static("text/css")),
            (header::CONTENT_LENGTH, MAX_FILE_BYTES.into()),
            (header::ETAG, HeaderValue::from_static("\"1\"")),
        ]);
        let reserve = |name: char, now| files.reserve(name.to_string().into(), &headers, now);
        let admitted =
            |names: &str, now| names.chars().filter(|name| reserve(*name, now).is_some()).collect::<String>();
        assert_eq!(admitted("abcdefghia", start), "abcdefgh");
        let download = reserve('e', start).unwrap();
        assert!(Arc::ptr_eq(&download, &reserve('e', start).unwrap()));
        assert_eq!(admitted("ijkl", start + CLEAR_INTERVAL), "ijk");
        drop(download);
        assert_eq!(admitted("lm", start + CLEAR_INTERVAL), "l");
    }
}
