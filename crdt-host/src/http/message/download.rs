//! Charges large responses to the memory budget until the client has read them.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::stream;

use crate::http::limits::connection::BUFFER;
use crate::http::limits::memory::Share;

/// Attaches the memory reservation to a response. [`hold_reservation`] moves it into the body, after compression has
/// replaced the original body.
pub(crate) fn with_share(mut response: Response, share: Share) -> Response {
    if share.counts() {
        response.extensions_mut().insert(Arc::new(share));
    }
    response
}

/// Holds the reservation of a response for as long as its bytes are in memory.
pub(crate) async fn count(mut response: Response) -> Response {
    let Some(share) = response.extensions_mut().remove::<Arc<Share>>() else { return response };
    let (mut parts, body) = response.into_parts();
    let Ok(bytes) = to_bytes(body, usize::MAX).await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    if bytes.len() <= BUFFER {
        return Response::from_parts(parts, Body::from(bytes));
    }
    share.shrink_to(bytes.len());
    parts.headers.insert(header::CONTENT_LENGTH, bytes.len().into());
    // Stream in chunks. The connection would copy a single chunk into its buffer, and drop the reservation immediately.
    let pieces = (0..bytes.len()).step_by(BUFFER).map(move |start| {
        let _counted = &share;
        Ok::<_, Infallible>(bytes.slice(start..bytes.len().min(start + BUFFER)))
    });
    Response::from_parts(parts, Body::from_stream(stream::iter(pieces)))
}
