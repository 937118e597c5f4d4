//! Runs the loops of a socket or of a document in one task.

use std::future::pending;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;

/// Returns the result of the first loop that ends. A message wakes only its own loop, while `select!` would poll all of them.
pub(super) async fn race<T, const N: usize>(loops: [BoxFuture<'_, T>; N]) -> T {
    let mut loops = FuturesUnordered::from_iter(loops);
    match loops.next().await {
        Some(result) => result,
        None => pending().await,
    }
}
