//! Large answers count for the memory budget until their client has taken them.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::stream;

use crate::http::limits::connection::BUFFER;
use crate::http::limits::memory::Share;

/// Gives an answer the share for its body. [`count`] joins them, after compression has replaced the body.
pub(crate) fn with_share(mut response: Response, share: Share) -> Response {
    if share.counts() {
        response.extensions_mut().insert(Arc::new(share));
    }
    response
}

/// Keeps the share of an answer as long as its bytes are in memory.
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
    // The connection would copy a single piece into its own buffer, and drop the share at once.
    let pieces = (0..bytes.len()).step_by(BUFFER).map(move |start| {
        let _counted = &share;
        Ok::<_, Infallible>(bytes.slice(start..bytes.len().min(start + BUFFER)))
    });
    Response::from_parts(parts, Body::from_stream(stream::iter(pieces)))
}
