//! Certificates on disk.

use std::path::Path;

use crdt_host::certificates;
use crdt_sync::Identity;

use super::args::Settings;

/// The cluster in the certificates.
pub(crate) const CLUSTER: &str = "gossip-node";

/// Makes certificates for nodes with these names, and prints the options that use them.
pub(crate) fn generate(dir: &Path, names: &[String]) -> Result<(), String> {
    certificates::make(CLUSTER, dir, names)?;
    for name in names {
        println!("{name}: --cert {0}/{name}.pem --key {0}/{name}.key --ca {0}/ca.pem", dir.display());
    }
    Ok(())
}

/// Reads the identity from the files. Its name must be the one in the settings.
pub(crate) fn load(settings: &Settings) -> Result<Identity, String> {
    certificates::load(&settings.name, &settings.ca, &settings.cert, &settings.key)
}
