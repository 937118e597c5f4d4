//! The table of all routes.

use std::pin::pin;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::Response;
use axum::routing::{any, get, post};

use super::app::App;
use super::auth::origin;
use super::message::{compression, download};
use super::routes::{
    admin, backup, batch, console, description, document, events, feed, files, listing, monitoring, query,
    replica,
};

/// Returns all routes.
pub fn router(app: Arc<App>) -> Router {
    let change = document::change;
    // Responses to changes are too short to compress.
    let read = get(document::read).route_layer(from_fn(compression::compress));
    let document = read.put(change).patch(change).post(change).delete(change);
    let routes = Router::new()
        .route("/ready", get(monitoring::ready))
        .route("/live", get(monitoring::live))
        .route("/status", get(monitoring::status))
        .route("/metrics", get(monitoring::metrics))
        .route("/admin/retire/{name}", post(admin::retire))
        .route("/admin/reclaim", post(admin::reclaim))
        .route("/admin/revoke/{name}", post(admin::revoke))
        .route("/admin/reinstate/{name}", post(admin::reinstate))
        .route("/admin/add-peer/{address}", post(admin::add_peer))
        .route("/admin/remove-peer/{address}", post(admin::remove_peer))
        .route("/admin/cut", post(admin::cut))
        .route("/admin/cut/{name}", post(admin::cut))
        .route("/admin/heal", post(admin::heal))
        .route("/changes/absent", post(feed::absent))
        .route("/query", post(query::run))
        // Each layer applies to the routes above it.
        .route_layer(from_fn(description::without_parameters))
        .route("/backup", get(backup::send))
        .route("/replicas/{*name}", get(replica::attach))
        .route("/documents", get(listing::list))
        .route("/documents/", any(description::no_name))
        .route("/batch", post(batch::perform))
        .route("/changes", get(feed::list))
        .route("/events/{*name}", get(events::follow))
        .route("/query/events", get(query::follow))
        .route("/openapi.json", get(files::openapi))
        .route_layer(from_fn(compression::compress))
        .route("/documents/{*name}", document)
        .route("/", get(files::send))
        .route("/{*file}", get(files::send).route_layer(from_fn(console::fall_back)));
    #[cfg(feature = "yjs")]
    let routes = routes.merge(super::yjs::routes::router(&app));
    routes
        .method_not_allowed_fallback(description::no_method)
        .layer(from_fn_with_state(app.clone(), check_and_observe))
        .with_state(app)
}

/// Checks the origin and records metrics. One layer does both, because each layer costs several allocations per
/// request.
async fn check_and_observe(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let method = request.method().clone();
    let uri = request.uri().clone();
    let handler = pin!(origin::check(&app, request, next));
    download::hold_reservation(app.requests.observe(&method, &uri, handler).await).await
}
