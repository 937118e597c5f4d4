//! Charges large responses to the memory budget until the client has read them.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::stream;

use crate::http::limits::connection::BUFFER_BYTES;
use crate::http::limits::memory::Reservation;

/// Attaches the memory reservation to a response. [`hold_reservation`] moves it into the body, after compression has
/// replaced the original body.
pub(crate) fn with_reservation(mut response: Response, memory: Reservation) -> Response {
    if memory.is_counted() {
        response.extensions_mut().insert(Arc::new(memory));
    }
    response
}

/// Holds the reservation of a response for as long as its bytes are in memory.
pub(crate) async fn hold_reservation(mut response: Response) -> Response {
    let Some(memory) = response.extensions_mut().remove::<Arc<Reservation>>() else { return response };
    let (mut parts, body) = response.into_parts();
    let Ok(bytes) = to_bytes(body, usize::MAX).await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    if bytes.len() <= BUFFER_BYTES {
        return Response::from_parts(parts, Body::from(bytes));
    }
    memory.shrink_to(bytes.len());
    parts.headers.insert(header::CONTENT_LENGTH, bytes.len().into());
    // Stream in chunks. The connection would copy a single chunk into its buffer, and drop the reservation immediately.
    let chunks = (0..bytes.len()).step_by(BUFFER_BYTES).map(move |start| {
        let _guard = &memory;
        Ok::<_, Infallible>(bytes.slice(start..bytes.len().min(start + BUFFER_BYTES)))
    });
    Response::from_parts(parts, Body::from_stream(stream::iter(chunks)))
}
