//! Starts `gossip-demo-web`. It is a program of another package, so that the demo builds no web server.

use std::env;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

const PROGRAM: &str = "gossip-demo-web";

/// Serves the demo to a browser until the process ends.
pub(crate) fn run(listen: SocketAddr) -> Result<(), String> {
    let mut command = command();
    command.arg("--listen").arg(listen.to_string());
    // The server replaces this process, so signals reach it.
    #[cfg(unix)]
    let ended: std::io::Result<std::process::ExitStatus> =
        Err(std::os::unix::process::CommandExt::exec(&mut command));
    #[cfg(not(unix))]
    let ended = command.status();
    match ended {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{PROGRAM} ended with {status}")),
        Err(error) => Err(format!(
            "cannot start {}: {error}; build the server with `cargo build --bin {PROGRAM}`",
            command.get_program().display()
        )),
    }
}

/// Returns the server beside this program, or a command that builds and runs it.
fn command() -> Command {
    // `cargo run` sets this variable. It has not rebuilt the server, which can be outdated.
    let cargo = env::var_os("CARGO");
    let name = format!("{PROGRAM}{}", env::consts::EXE_SUFFIX);
    let built = env::current_exe().ok().map(|demo| demo.with_file_name(name));
    if let Some(built) = built.filter(|built| built.exists())
        && cargo.is_none()
    {
        return Command::new(built);
    }
    // The whole workspace gives the same features as the README's command, so Cargo reuses its libraries.
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../Cargo.toml");
    let profile = if cfg!(debug_assertions) { "dev" } else { "release" };
    let mut command = Command::new(cargo.unwrap_or_else(|| "cargo".into()));
    command.args(["run", "--profile", profile, "--bin", PROGRAM, "--manifest-path"]).arg(workspace).arg("--");
    command
}
