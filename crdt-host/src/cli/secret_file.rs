//! The file of `--secret-file`. The host signs with the secret in its first line, and also trusts one in a second line.

use std::collections::HashSet;
use std::path::Path;

use crdt_host::file::read_text;
use crdt_sync::Identity;

/// Rejects low-entropy secrets. Of 32 random bytes, about 30 are distinct.
const MIN_DISTINCT_BYTES: usize = 18;

pub(super) fn identity(file: &Path, cluster: &str, name: &str) -> Result<Identity, String> {
    let path = file.display();
    let text = read_text(file).map_err(|error| format!("cannot read {path}: {error}"))?;
    // Concatenated files can have a byte order mark in the middle.
    let text = text.replace('\u{feff}', " ");
    let secrets: Vec<&str> = text.split_whitespace().collect();
    if secrets.is_empty() || !secrets.iter().copied().all(is_random) {
        return Err(format!(
            "{path} needs 64 random hexadecimal digits in each line; make them with `crdt-host secret`"
        ));
    }
    let identity = match secrets[..] {
        [own] => Identity::from_secret(cluster, name, own),
        [own, other] => {
            Identity::from_secret(cluster, name, own).and_then(|own| own.also_trust_secret(other))
        }
        _ => return Err(format!("{path} has {} secrets; keep one, or two during a rotation", secrets.len())),
    };
    identity.map_err(|error| error.to_string())
}

fn is_random(secret: &str) -> bool {
    secret.len() == 64
        && secret.bytes().all(|digit| digit.is_ascii_hexdigit())
        && secret.as_bytes().chunks(2).collect::<HashSet<_>>().len() >= MIN_DISTINCT_BYTES
}
