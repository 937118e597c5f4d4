//! The command `certs`.

use std::path::Path;

use crdt_host::certificates;

use super::print;
use super::settings::{DEFAULT_CLUSTER, Settings};

/// Creates or renews certificates, and prints a line for each name.
pub(crate) fn make(settings: &Settings, dir: &Path, names: &[String]) -> Result<(), String> {
    let cluster = cluster(settings, dir)?;
    let lines: String = names.iter().map(|name| report_line(settings, dir, &cluster, name)).collect();
    if settings.renews {
        certificates::renew(&cluster, dir, names)?;
    } else {
        certificates::make(&cluster, dir, names)?;
    }
    print(&lines)
}

/// Returns the cluster name for new certificates in a directory. It must match the existing certificates, because hosts
/// of different clusters reject each other.
pub(crate) fn cluster(settings: &Settings, dir: &Path) -> Result<String, String> {
    if let Some(cluster) = &settings.cluster {
        return Ok(cluster.clone());
    }
    let found = certificates::clusters(dir);
    if found.len() > 1 {
        return Err(format!(
            "{} has certificates of the clusters {found:?}; choose one with --cluster",
            dir.display()
        ));
    }
    Ok(found.into_iter().next().unwrap_or_else(|| DEFAULT_CLUSTER.to_owned()))
}

/// Describes the outcome for one host's certificate. Call this before the files are written.
fn report_line(settings: &Settings, dir: &Path, cluster: &str, name: &str) -> String {
    match (dir.join(format!("{name}.pem")).exists(), settings.renews) {
        (true, false) => format!("{name}: kept; --renew replaces it\n"),
        (true, true) => format!("{name}: renewed for the cluster {cluster}\n"),
        (false, _) => format!("{name}: made for the cluster {cluster}\n"),
    }
}
