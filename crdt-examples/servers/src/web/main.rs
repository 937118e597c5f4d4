//! Three regions in the browser. `gossip-demo --web` starts this program.

mod regions;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::{fs, io};

use axum::extract::ws::WebSocketUpgrade;
use axum::extract::{Path as Part, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use axum::{Json, Router};
use crdt_core::ReplicaId;
use crdt_examples::cli;
use crdt_web::server::{Guest, Refusal, serve};
use lexopt::{Parser, ValueExt};
use serde::Deserialize;
use tokio::net::TcpListener;

use self::regions::Regions;

const HELP: &str = "\
gossip-demo-web: the server behind gossip-demo --web

usage: gossip-demo-web [--listen ADDRESS] [--package FOLDER]

  --listen ADDRESS  where the browser finds the regions [127.0.0.1:8080]
  --package FOLDER  the npm package crdt-web [that of the source tree]
  -h, --help        this text
  -V, --version     the version
";

struct Demo {
    regions: Regions,
    /// The secret in the address of the page. Other pages in the same browser do not know it.
    token: String,
    /// The files of the npm package by their paths. The demo serves no others.
    package: BTreeMap<String, Vec<u8>>,
}

fn main() -> ExitCode {
    start().unwrap_or_else(|error| {
        cli::fail("gossip-demo-web", format!("{error}; see gossip-demo-web --help"), cli::BAD_ARGUMENTS)
    })
}

/// Carries out the command line. An error means invalid arguments.
fn start() -> Result<ExitCode, lexopt::Error> {
    use lexopt::Arg::{Long, Short};
    let mut args = Parser::from_env();
    let mut listen = SocketAddr::from(([127, 0, 0, 1], 8080));
    let mut package = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crdt-web/npm");
    while let Some(arg) = args.next()? {
        match arg {
            Long("help") | Short('h') => return Ok(cli::print(HELP)),
            Long("version") | Short('V') => return Ok(cli::version("gossip-demo-web")),
            Long("listen") => listen = args.value()?.parse()?,
            Long("package") => package = args.value()?.into(),
            other => return Err(other.unexpected()),
        }
    }
    Ok(run(listen, &package)
        .map_or_else(|error| cli::fail("gossip-demo", error, cli::FAILED), |()| ExitCode::SUCCESS))
}

/// Serves the demo until the process ends.
fn run(listen: SocketAddr, package: &Path) -> Result<(), String> {
    let package = read_package(package).map_err(|error| {
        format!("cannot read {}: {error}; build the package with `bash crdt-web/build.sh`", package.display())
    })?;
    let runtime = tokio::runtime::Runtime::new().map_err(|error| error.to_string())?;
    runtime.block_on(async {
        let regions = Regions::start().await?;
        let listener =
            TcpListener::bind(listen).await.map_err(|error| format!("cannot listen on {listen}: {error}"))?;
        let address = listener.local_addr().map_err(|error| error.to_string())?;
        let token = format!("{:032x}", ReplicaId::random().as_u128());
        println!("Open http://{address}/#{token} in a browser. Press Ctrl+C to stop.");
        let demo = Arc::new(Demo { regions, token, package });
        axum::serve(listener, routes(demo)).await.map_err(|error| error.to_string())
    })
}

/// Preloads the scripts and the WebAssembly module, so that no request path reaches the file system.
fn read_package(package: &Path) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for folder in ["", "wasm/"] {
        for entry in fs::read_dir(package.join(folder))? {
            let path = format!("{folder}{}", entry?.file_name().to_string_lossy());
            if path.ends_with(".js") || path.ends_with(".wasm") {
                let bytes = fs::read(package.join(&path))?;
                files.insert(path, bytes);
            }
        }
    }
    Ok(files)
}

fn routes(demo: Arc<Demo>) -> Router {
    Router::new()
        .route("/", static_file("text/html; charset=utf-8", include_str!("index.html")))
        .route("/style.css", static_file("text/css; charset=utf-8", include_str!("style.css")))
        .route("/page.js", static_file(SCRIPT, include_str!("page.js")))
        .route("/cards.js", static_file(SCRIPT, include_str!("cards.js")))
        .route("/document.js", static_file(SCRIPT, include_str!("document.js")))
        .route("/elements.js", static_file(SCRIPT, include_str!("elements.js")))
        .route("/note.js", static_file(SCRIPT, include_str!("note.js")))
        .route("/crdt-web/{*name}", get(package))
        .route("/regions/{name}", get(replica).post(switch))
        .route("/status", get(status))
        .with_state(demo)
}

/// Serves a file that is compiled into the program.
fn static_file(content_type: &'static str, text: &'static str) -> MethodRouter<Arc<Demo>> {
    get(async move || file(content_type, text.into()))
}

const SCRIPT: &str = "text/javascript; charset=utf-8";
/// The page loads and contacts nothing outside the demo. Text that became a script by mistake would not run.
const POLICY: &str = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; style-src 'self'; connect-src 'self'; \
                      img-src data:; base-uri 'none'; frame-ancestors 'none'; form-action 'none'";

fn file(content_type: &'static str, bytes: Vec<u8>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::CACHE_CONTROL, "no-cache"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    (headers, bytes).into_response()
}

async fn package(State(demo): State<Arc<Demo>>, Part(name): Part<String>) -> Response {
    let kind = if name.ends_with(".wasm") { "application/wasm" } else { SCRIPT };
    match demo.package.get(&name) {
        Some(bytes) => file(kind, bytes.clone()),
        None => StatusCode::NOT_FOUND.into_response(),
    }
}

async fn replica(
    State(demo): State<Arc<Demo>>,
    Part(name): Part<String>,
    upgrade: WebSocketUpgrade,
) -> Response {
    serve(upgrade, async move |token| {
        if token != demo.token {
            return Err(Refusal::new(4401, "open the address that gossip-demo has printed"));
        }
        let node = demo.regions.node(&name).ok_or_else(|| Refusal::new(4404, "there is no such region"))?;
        Ok(Guest { node, name: "visitor".to_owned(), may_write: true, until: None })
    })
}

async fn status(State(demo): State<Arc<Demo>>, headers: HeaderMap) -> Response {
    match demo.authorize(&headers) {
        Ok(()) => Json(demo.regions.status()).into_response(),
        Err(refused) => refused,
    }
}

/// A click on the switch of a region.
#[derive(Deserialize)]
struct Switch {
    is_offline: bool,
}

async fn switch(
    State(demo): State<Arc<Demo>>,
    Part(name): Part<String>,
    headers: HeaderMap,
    Json(switch): Json<Switch>,
) -> Response {
    if let Err(refused) = demo.authorize(&headers) {
        return refused;
    }
    let Some(node) = demo.regions.node(&name) else {
        return (StatusCode::NOT_FOUND, "there is no such region").into_response();
    };
    demo.regions.set_offline(&node, switch.is_offline);
    Json(demo.regions.status()).into_response()
}

impl Demo {
    fn authorize(&self, headers: &HeaderMap) -> Result<(), Response> {
        let given = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        if given.and_then(|given| given.strip_prefix("Bearer ")) == Some(&self.token) {
            return Ok(());
        }
        Err((StatusCode::UNAUTHORIZED, "open the address that gossip-demo has printed").into_response())
    }
}
