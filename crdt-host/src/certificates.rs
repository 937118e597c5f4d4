//! Creates, renews and loads the certificate files of a cluster.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use crdt_sync::Identity;
use crdt_sync::certs::{Ca, CertError};
use x509_parser::extensions::GeneralName;
use x509_parser::pem::parse_x509_pem;

use crate::file::read_text;

/// Creates `DIR/NAME.pem` and `DIR/NAME.key` for each node name. Also creates the certificate authority, `DIR/ca.pem`
/// and `DIR/ca.key`, if it is missing. Existing certificates are kept.
///
/// # Errors
/// If a file cannot be read or written, or a name is invalid. The message names the file.
pub fn make(cluster: &str, dir: &Path, names: &[String]) -> Result<(), String> {
    for identity in issue(cluster, dir, names)? {
        if !dir.join(format!("{}.pem", identity.name())).exists() {
            identity.save(dir).map_err(|error| error.to_string())?;
        }
    }
    Ok(())
}

/// Replaces the certificates and keys of these names with new ones of the same authority.
///
/// # Errors
/// As [`make`], or if the directory has no authority.
pub fn renew(cluster: &str, dir: &Path, names: &[String]) -> Result<(), String> {
    // Fail early, because `issue` would create a new authority that no peer trusts.
    read(&dir.join("ca.key"))?;
    for identity in issue(cluster, dir, names)? {
        replace_pair(&identity, dir)
            .map_err(|error| format!("cannot renew {} in {}: {error}", identity.name(), dir.display()))?;
    }
    Ok(())
}

/// Stores both new files before it replaces an old one, so that a full disk leaves the old pair intact.
fn replace_pair(identity: &Identity, dir: &Path) -> io::Result<()> {
    let staging = tempfile::tempdir_in(dir)?;
    identity.save(&staging).map_err(io::Error::other)?;
    let files = ["key", "pem"].map(|extension| format!("{}.{extension}", identity.name()));
    for file in &files {
        fs::File::options().write(true).open(staging.path().join(file))?.sync_all()?;
    }
    files.iter().try_for_each(|file| fs::rename(staging.path().join(file), dir.join(file)))
}

/// Issues all identities in memory, so that an invalid name fails before any of them is written.
fn issue(cluster: &str, dir: &Path, names: &[String]) -> Result<Vec<Identity>, String> {
    if names.iter().any(|name| name.eq_ignore_ascii_case("ca")) {
        return Err("the name `ca` is reserved for the certificate authority; choose another one".to_owned());
    }
    let ca = Ca::open(dir, cluster).map_err(|error| match error {
        CertError::Pem { .. } => {
            format!("{error}; ca.pem and ca.key in {} must be UTF-8 without a byte order mark", dir.display())
        }
        error => error.to_string(),
    })?;
    names.iter().map(|name| ca.issue(name).map_err(|error| error.to_string())).collect()
}

/// Returns the cluster names in the node certificates of a directory. If there are none, returns the cluster name in
/// the CA certificate, if any.
#[must_use]
pub fn clusters(dir: &Path) -> BTreeSet<String> {
    let files = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let names: Vec<String> = files.filter_map(|file| certified_name(&file)).collect();
    let clusters = names.iter().filter_map(|name| Some(name.split_once('/')?.0.to_owned()));
    let clusters: BTreeSet<String> = clusters.collect();
    if clusters.is_empty() { certified_name(&dir.join("ca.pem")).into_iter().collect() } else { clusters }
}

/// Returns `CLUSTER/NAME` for the certificate of a node, and `CLUSTER` for that of an authority.
fn certified_name(file: &Path) -> Option<String> {
    if file.extension()? != "pem" {
        return None;
    }
    let (_, pem) = parse_x509_pem(read_text(file).ok()?.as_bytes()).ok()?;
    let cert = pem.parse_x509().ok()?;
    cert.subject_alternative_name().ok()??.value.general_names.iter().find_map(|name| match name {
        GeneralName::URI(uri) => uri.strip_prefix("crdt://").map(str::to_owned),
        _ => None,
    })
}

/// Reads the identity of a node. Its certificate must have this name.
///
/// # Errors
/// If a file cannot be read, or the files do not match each other.
pub fn load(name: &str, ca: &Path, cert: &Path, key: &Path) -> Result<Identity, String> {
    let ca = read(ca)?;
    let pem = read(cert)?;
    let key = read(key)?;
    let identity = Identity::from_pem(&ca, &pem, &key).map_err(|error| error.to_string())?;
    if identity.name() == name {
        Ok(identity)
    } else {
        Err(format!("{} is the certificate of {}, not of {name}", cert.display(), identity.name()))
    }
}

fn read(path: &Path) -> Result<String, String> {
    read_text(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}
