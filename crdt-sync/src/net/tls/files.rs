//! Loads and saves certificates and keys as PEM files in one directory.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::Path;

use super::certs::{Ca, CertError, Identity};

impl Ca {
    /// Opens the authority in a directory: the files `ca.pem` and `ca.key`. Creates the directory and a new
    /// authority if they are missing.
    ///
    /// This is enough for several programs on one machine, which can also start at the same time:
    ///
    /// ```
    /// use crdt_sync::{Identity, certs::Ca};
    ///
    /// # let dir = std::env::temp_dir().join(format!("crdt-sync-authority-{}", std::process::id()));
    /// let tokyo = Ca::open(&dir, "shop")?.issue("tokyo")?;
    /// let london = Ca::open(&dir, "shop")?.issue("london")?; // by the same authority
    ///
    /// // For another machine: copy `ca.pem`, `london.pem` and `london.key`, and keep `ca.key`.
    /// london.save(&dir)?;
    /// let london = Identity::load(&dir, "london")?;
    /// assert_eq!((tokyo.name(), london.name()), ("tokyo", "london"));
    /// # std::fs::remove_dir_all(dir)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If a file cannot be read or written, if one of the two files is missing, or if they do not contain a
    /// certificate and its key.
    pub fn open(dir: impl AsRef<Path>, cluster: &str) -> Result<Self, CertError> {
        let dir = dir.as_ref();
        let cert_path = dir.join("ca.pem");
        let key_path = dir.join("ca.key");
        fs::create_dir_all(dir).map_err(|error| file_error("create", dir, &error))?;
        let mut options = owner_only_options();
        let opened = options.read(true).append(true).create(!cert_path.exists()).open(&key_path);
        let mut key_file = opened.map_err(|error| file_error("open", &key_path, &error))?;
        // A second program waits here until the first one has written both files.
        key_file.lock().map_err(|error| file_error("lock", &key_path, &error))?;
        let mut key = String::new();
        key_file.read_to_string(&mut key).map_err(|error| file_error("read", &key_path, &error))?;
        if !key.is_empty() {
            return Self::from_pem(cluster, &read(&cert_path)?, &key);
        }
        let ca = Self::generate(cluster)?;
        write_new(OpenOptions::new(), &cert_path, ca.cert_pem())?;
        let written = key_file.write_all(ca.key_pem().as_bytes());
        written.map_err(|error| file_error("write", &key_path, &error))?;
        Ok(ca)
    }
}

impl Identity {
    /// Reads the identity of the node `name` from a directory: the files `ca.pem`, `NAME.pem` and `NAME.key`.
    ///
    /// # Errors
    /// If a file cannot be read, if the texts are not certificates and a key, or if the certificate has another
    /// name.
    pub fn load(dir: impl AsRef<Path>, name: &str) -> Result<Self, CertError> {
        let dir = dir.as_ref();
        let cert_path = dir.join(format!("{name}.pem"));
        let ca = read(&dir.join("ca.pem"))?;
        let cert = read(&cert_path)?;
        let identity = Self::from_pem(&ca, &cert, &read(&dir.join(format!("{name}.key")))?)?;
        if identity.name() == name {
            return Ok(identity);
        }
        let reason =
            format!("{} is the certificate of {}, not of {name}", cert_path.display(), identity.name());
        Err(CertError::File { path: cert_path, reason })
    }

    /// Writes the certificate and the key into a directory, as `NAME.pem` and `NAME.key`. Only the owner of the key's
    /// file can read it.
    ///
    /// # Errors
    /// If a file exists already, or cannot be written.
    pub fn save(&self, dir: impl AsRef<Path>) -> Result<(), CertError> {
        let dir = dir.as_ref();
        write_new(owner_only_options(), &dir.join(format!("{}.key", self.name())), self.key_pem())?;
        write_new(OpenOptions::new(), &dir.join(format!("{}.pem", self.name())), self.cert_pem())
    }
}

fn read(path: &Path) -> Result<String, CertError> {
    fs::read_to_string(path).map_err(|error| file_error("read", path, &error))
}

fn write_new(mut options: OpenOptions, path: &Path, text: &str) -> Result<(), CertError> {
    let written = options.write(true).create_new(true).open(path);
    let written = written.and_then(|mut file: File| file.write_all(text.as_bytes()));
    written.map_err(|error| file_error("write", path, &error))
}

/// Options for a file that only its owner can read.
fn owner_only_options() -> OpenOptions {
    #[cfg_attr(not(unix), expect(unused_mut, reason = "other systems have no mode"))]
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

fn file_error(verb: &str, path: &Path, error: &io::Error) -> CertError {
    CertError::File { path: path.to_owned(), reason: format!("cannot {verb} {}: {error}", path.display()) }
}
