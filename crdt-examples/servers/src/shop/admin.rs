//! The route for operators: `DELETE /members/NAME` retires a member that has stopped permanently.
//!
//! It has its own port on loopback, so the shop's clients cannot reach it.

use std::net::Ipv4Addr;

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::delete;
use crdt_sync::{GoneForGood, Node};
use tokio::net::TcpListener;

use super::document::Shop;

/// Serves the route until the process exits. It also works during a join, which may wait for a lost member.
pub(super) async fn spawn(node: Node<Shop>, port: u16) -> Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener = listener.with_context(|| format!("cannot listen on port {port}; set SHOP_ADMIN_PORT"))?;
    tracing::info!(admin = %listener.local_addr()?, "listening");
    let router = Router::new().route("/members/{name}", delete(retire)).with_state(node);
    tokio::spawn(axum::serve(listener, router).into_future());
    Ok(())
}

/// The cluster then rejects this name forever. The call fails while the member is connected.
async fn retire(State(node): State<Node<Shop>>, Path(name): Path<String>) -> (StatusCode, String) {
    match node.retire(&name, GoneForGood) {
        Ok(()) => (StatusCode::OK, format!("{name} is retired")),
        Err(error) => (StatusCode::CONFLICT, error.to_string()),
    }
}
