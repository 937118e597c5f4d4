//! The values of all options, and the files that they name.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use crdt_core::Json;
use crdt_host::access::{Names, Tokens, User};
use crdt_host::certificates;
use crdt_host::file::read_text;
use crdt_host::http::{Commit, Guests, Limits, Quotas, UserLimits, Users, YjsOptions, revoked_in};
use crdt_host::jwt::{JwtOptions, Verifier};
use crdt_host::placement::PlacementFile;
use crdt_host::rules::Rules;
use crdt_host::tls::Tls;
use crdt_sync::{Config, Host, HostBuilder, Identity, NetConfig};

use super::secret_file;

/// The default cluster name in new certificates.
pub(crate) const DEFAULT_CLUSTER: &str = "crdt-host";
/// The default of `--max-documents`: half the number that a peer accepts.
pub(crate) const DEFAULT_MAX_DOCUMENTS: usize = 500_000;
/// The default of `--max-user-documents`, unless `--max-documents` is set.
const DEFAULT_USER_DOCUMENTS: usize = 1000;

/// The values of all options. `options.rs` describes them.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) data: PathBuf,
    pub(crate) http: SocketAddr,
    pub(crate) pages: Option<PathBuf>,
    pub(crate) tokens: Option<PathBuf>,
    pub(crate) jwt: JwtOptions,
    pub(crate) rules: Option<PathBuf>,
    pub(crate) guests: Option<Guests>,
    pub(crate) guest_quota: Option<usize>,
    pub(crate) keep_keys: Option<usize>,
    pub(crate) yjs: Vec<String>,
    pub(crate) yjs_keep_removed: Vec<String>,
    pub(crate) max_yjs_bytes: Option<usize>,
    pub(crate) tls_cert: Option<PathBuf>,
    pub(crate) tls_key: Option<PathBuf>,
    pub(crate) origins: Vec<String>,
    pub(crate) trusts_proxy: bool,
    pub(crate) logs_json: bool,
    pub(crate) commit: Commit,
    pub(crate) commit_interval: Duration,
    pub(crate) stop_notice: Duration,
    pub(crate) name: String,
    pub(crate) cluster: Option<String>,
    pub(crate) listen: SocketAddr,
    pub(crate) peers: Vec<String>,
    pub(crate) must_join: bool,
    pub(crate) placement: Option<PathBuf>,
    /// `None` selects the default directory, in which the host generates certificates on its first start.
    pub(crate) certs: Option<PathBuf>,
    pub(crate) secret_file: Option<PathBuf>,
    pub(crate) revoked: Vec<String>,
    pub(crate) allowed: Vec<String>,
    pub(crate) documents: Option<usize>,
    pub(crate) rate: Option<u32>,
    pub(crate) limits: Limits,
    pub(crate) user_limits: UserLimits,
    /// The cluster name in this config is replaced with the one from the certificate.
    pub(crate) config: Config,
    pub(crate) net: NetConfig,
    pub(crate) url: Option<String>,
    pub(crate) url_ca: PathBuf,
    pub(crate) token: Option<String>,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) mirror: MirrorOptions,
    pub(crate) prefix: String,
    pub(crate) transfer: TransferOptions,
    pub(crate) renews: bool,
    pub(crate) is_gone_for_good: bool,
    pub(crate) is_forced: bool,
    pub(crate) is_new: bool,
}

/// The options of `export`, `import` and `recover`.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransferOptions {
    pub(crate) is_plain: bool,
    pub(crate) id: Option<String>,
    pub(crate) kinds: BTreeMap<String, serde_json::Value>,
    pub(crate) numbers: Vec<String>,
    pub(crate) null: Option<String>,
    pub(crate) format: Option<Format>,
    pub(crate) writes: bool,
}

/// The format of a file for `import`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Export,
    Json,
    Mongo,
    Couchdb,
    Csv,
    Mysql,
    Postgresql,
}

/// The options of a mirror.
#[derive(Clone, Default)]
pub(crate) struct MirrorOptions {
    /// The connection string. It can contain a password, so `Debug` omits it.
    pub(crate) database: Option<String>,
    pub(crate) password_file: Option<PathBuf>,
    pub(crate) authorities: Option<PathBuf>,
    pub(crate) table: Option<String>,
}

impl std::fmt::Debug for MirrorOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MirrorOptions").field("table", &self.table).finish_non_exhaustive()
    }
}

impl Default for Settings {
    fn default() -> Self {
        let mut net = NetConfig::default();
        net.block_in_place = true;
        net.drain_timeout = Duration::from_secs(5);
        Self {
            data: "crdt-data".into(),
            http: ([127, 0, 0, 1], 8080).into(),
            pages: None,
            tokens: None,
            jwt: JwtOptions::default(),
            rules: None,
            guests: None,
            guest_quota: None,
            keep_keys: None,
            yjs: Vec::new(),
            yjs_keep_removed: Vec::new(),
            max_yjs_bytes: None,
            tls_cert: None,
            tls_key: None,
            origins: Vec::new(),
            trusts_proxy: false,
            logs_json: false,
            commit: Commit::Now,
            commit_interval: Duration::from_secs(2),
            stop_notice: Duration::from_secs(1),
            name: "host".to_owned(),
            cluster: None,
            listen: ([127, 0, 0, 1], 0).into(),
            peers: Vec::new(),
            must_join: false,
            placement: None,
            certs: None,
            secret_file: None,
            revoked: Vec::new(),
            allowed: Vec::new(),
            documents: None,
            rate: None,
            limits: Limits::default(),
            user_limits: UserLimits::default(),
            config: Config::new(DEFAULT_CLUSTER),
            net,
            url: None,
            url_ca: JwtOptions::default().ca,
            token: None,
            token_file: None,
            mirror: MirrorOptions::default(),
            prefix: String::new(),
            transfer: TransferOptions::default(),
            renews: false,
            is_gone_for_good: false,
            is_forced: false,
            is_new: false,
        }
    }
}

impl Settings {
    pub(crate) fn store_file(&self) -> PathBuf {
        self.data.join("documents.redb")
    }

    /// Rejects an empty store file, for example from a failed copy. The store would mistake it for a new one.
    pub(crate) fn check_store_file(&self) -> Result<(), String> {
        let file = self.store_file();
        // An interrupted first start leaves both files.
        let is_being_created = self.data.join("documents.redb.making").exists();
        if !is_being_created && file.metadata().is_ok_and(|file| file.is_file() && file.len() == 0) {
            let file = file.display();
            return Err(format!(
                "{file} has 0 bytes; delete it, and then restore a backup or start without documents"
            ));
        }
        Ok(())
    }

    pub(crate) fn revoked_file(&self) -> PathBuf {
        self.data.join("revoked.txt")
    }

    pub(crate) fn certs_dir(&self) -> PathBuf {
        self.certs.clone().unwrap_or_else(|| self.data.join("certs"))
    }

    /// Returns whether the host must generate its certificate at startup.
    pub(crate) fn lacks_certificate(&self) -> bool {
        self.certs.is_none()
            && self.secret_file.is_none()
            && !self.certs_dir().join(format!("{}.pem", self.name)).exists()
    }

    /// Creates the data directory if it is missing, with access for its owner only.
    pub(crate) fn make_data_dir(&self) -> Result<(), String> {
        let mut builder = std::fs::DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        let made = builder.recursive(true).create(&self.data);
        made.map_err(|error| format!("cannot create {}: {error}", self.data.display()))
    }

    pub(crate) fn identity(&self) -> Result<Identity, String> {
        if let Some(file) = &self.secret_file {
            return self.identity_from_secret(file);
        }
        let name = &self.name;
        let [ca, cert, key] = ["ca.pem", &format!("{name}.pem"), &format!("{name}.key")]
            .map(|file| self.certs_dir().join(file));
        let identity = certificates::load(name, &ca, &cert, &key)?;
        match &self.cluster {
            Some(cluster) if cluster != identity.cluster() => Err(format!(
                "the certificate is for the cluster {:?}, but --cluster is {cluster:?}",
                identity.cluster()
            )),
            _ => Ok(identity),
        }
    }

    fn identity_from_secret(&self, file: &Path) -> Result<Identity, String> {
        if self.certs.is_some() {
            return Err("--secret-file and --certs cannot be combined; use only one".to_owned());
        }
        if self.name == Self::default().name {
            return Err("--secret-file needs --name, with a different name for each host".to_owned());
        }
        secret_file::identity(file, self.cluster.as_deref().unwrap_or(DEFAULT_CLUSTER), &self.name)
    }

    /// Returns the builder of the host, without its address, its peers and its store.
    pub(crate) fn builder(&self, identity: Identity) -> Result<HostBuilder, String> {
        let mut config = self.config.clone();
        identity.cluster().clone_into(&mut config.cluster);
        let builder =
            Host::builder().identity(identity).config(config).net(self.net.clone()).on_current_runtime();
        let builder =
            builder.keep_all_as::<Json>().list_only(|json: &Json| json.kind().is_some()).decide_creations();
        let builder = if self.must_join { builder.must_join() } else { builder };
        Ok(builder
            .allow_from(&self.allowed)
            .revoked(&self.revoked)
            .revoked(revoked_in(&self.revoked_file())?))
    }

    /// Returns the address of each peer, and its name if the option has one.
    pub(crate) fn named_peers(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.peers.iter().map(|peer| {
            peer.split_once('@').map_or((peer.as_str(), None), |(name, address)| (address, Some(name)))
        })
    }

    /// Raises the limits that have their defaults, so that every request fits into a change, and every change into a frame.
    pub(crate) fn raise_defaults(&mut self) {
        /// A list of digits takes five times as many bytes in a change as in JSON.
        const GROWTH: usize = 8;
        let default = Self::default().config;
        let config = &mut self.config;
        let request = self.limits.request_bytes.saturating_mul(GROWTH).min(1 << 30);
        raise_default(&mut config.max_update_bytes, default.max_update_bytes, request);
        raise_default(
            &mut config.max_frame,
            default.max_frame,
            config.max_update_bytes.saturating_add(1 << 20),
        );
        raise_default(
            &mut config.max_chunk_bytes,
            default.max_chunk_bytes,
            config.max_update_bytes.saturating_mul(4),
        );
    }

    /// Returns the certificate for HTTPS, if there is one.
    pub(crate) fn tls(&self) -> Result<Option<Tls>, String> {
        match (&self.tls_cert, &self.tls_key) {
            (Some(cert), Some(key)) => Tls::load(cert, key).map(Some),
            (None, None) => Ok(None),
            _ => Err("HTTPS needs both --tls-cert FILE and --tls-key FILE".to_owned()),
        }
    }

    /// Returns the rules of the application. Without a file, they accept every change.
    pub(crate) fn rules(&self) -> Result<Rules, String> {
        self.rules.as_deref().map_or_else(|| Ok(Rules::default()), Rules::load)
    }

    /// Returns the placement. Without one, all hosts hold all documents.
    pub(crate) fn placement(&self) -> Result<Option<PlacementFile>, String> {
        if self.placement.is_some() && self.config.few_links {
            return Err("--placement needs connections between all hosts; leave out --few-links".to_owned());
        }
        self.placement.as_deref().map(PlacementFile::load).transpose()
    }

    pub(crate) fn yjs(&self) -> Result<YjsOptions, String> {
        if !cfg!(feature = "yjs") && !self.yjs.is_empty() {
            return Err("--yjs needs a build with the feature `yjs`".to_owned());
        }
        if self.yjs.is_empty() && (!self.yjs_keep_removed.is_empty() || self.max_yjs_bytes.is_some()) {
            return Err("--yjs-keep-removed and --max-yjs-bytes need --yjs".to_owned());
        }
        let half = self.config.max_update_bytes / 2;
        if self.max_yjs_bytes > Some(half) {
            return Err(format!(
                "--max-yjs-bytes must be at most {half}, half of --max-update-bytes; raise that on all hosts"
            ));
        }
        Ok(YjsOptions {
            names: Names::parse("--yjs", &self.yjs)?,
            keep_removed: Names::parse("--yjs-keep-removed", &self.yjs_keep_removed)?,
            max_bytes: self.max_yjs_bytes,
        })
    }

    /// Returns whether browser clients are validated. Rules and quotas apply only to validated changes.
    pub(crate) fn guests(&self) -> Result<Guests, String> {
        let options = [
            ("--rules", self.rules.is_some()),
            ("--guest-quota", self.guest_quota.is_some()),
            ("--max-user-bytes", self.user_limits.bytes.is_some()),
            ("--max-user-changes", self.user_limits.changes.is_some()),
        ];
        match (self.guests, options.into_iter().find(|(_, is_set)| *is_set)) {
            (Some(Guests::Open), Some((option, _))) => Err(format!(
                "{option} needs --guests checked, because --guests open does not validate changes from browsers"
            )),
            (Some(guests), _) => Ok(guests),
            (None, None) if !self.has_jwt() => Ok(Guests::Open),
            (None, _) => Ok(Guests::Checked),
        }
    }

    pub(crate) fn has_jwt(&self) -> bool {
        self.jwt != JwtOptions::default()
    }

    /// Returns the JWT verifier, if JWT authentication is configured.
    pub(crate) fn jwt(&self) -> Result<Option<Verifier>, String> {
        if !self.has_jwt() {
            return Ok(None);
        }
        Verifier::load(&self.jwt).map(Some)
    }

    /// Returns the limits for each user, with the usage of the last run.
    pub(crate) fn quotas(&self) -> Result<Quotas, String> {
        let quotas = Quotas::load(self.user_limits, &self.data.join("usage.json"))?;
        Ok(if self.documents.is_some() { quotas } else { quotas.default_documents(DEFAULT_USER_DOCUMENTS) })
    }

    /// Returns the users. Without tokens, only this machine may connect.
    pub(crate) fn users(&self) -> Result<Users, String> {
        let advice = "create tokens with `crdt-host token`, and start the host with --tokens FILE";
        match &self.tokens {
            Some(path) => Ok(Users::File { path: path.clone(), tokens: RwLock::new(Tokens::load(path)?) }),
            None if self.has_jwt() => Ok(Users::without_file()),
            None if self.user_limits != UserLimits::default() => {
                Err(format!("the options --max-user-* need users with tokens: {advice}"))
            }
            None if !self.http.ip().is_loopback() => {
                Err(format!("other machines can reach {}, so their users need tokens: {advice}", self.http))
            }
            None if self.origins.iter().any(|origin| origin == "*") => {
                Err(format!("--origin '*' opens the host to every web site, so users need tokens: {advice}"))
            }
            None => Ok(Users::Local(Arc::new(User::local()))),
        }
    }

    /// Rejects a `--pages` directory that would publish data, keys or tokens.
    pub(crate) fn check_pages(&self) -> Result<(), String> {
        let Some(pages) = &self.pages else { return Ok(()) };
        let folder = resolve_path(pages);
        let private =
            [Some(self.data.clone()), Some(self.certs_dir()), self.tokens.clone(), self.tls_key.clone()];
        let keys = self.jwt.keys.as_ref().map(PathBuf::from).filter(|file| has_secret(file));
        for path in private
            .into_iter()
            .chain([self.secret_file.clone(), self.jwt.secret_file.clone(), keys])
            .flatten()
        {
            let is_visible = |rest: &Path| rest.iter().all(|part| !part.as_encoded_bytes().starts_with(b"."));
            if resolve_path(&path).strip_prefix(&folder).is_ok_and(is_visible) {
                return Err(format!(
                    "--pages {} would publish {}; move the pages into a folder of their own. If others could reach \
                     such a host before, replace its certificates and tokens",
                    pages.display(),
                    path.display()
                ));
            }
        }
        Ok(())
    }
}

/// Returns whether a file is a JWKS with a shared secret or a private key.
fn has_secret(file: &Path) -> bool {
    let json = read_text(file).unwrap_or_default();
    let set: serde_json::Value = serde_json::from_str(&json).unwrap_or_default();
    set["keys"].as_array().into_iter().flatten().any(|key| key.get("k").is_some() || key.get("d").is_some())
}

/// Returns an absolute path with symlinks resolved. Its last components need not exist yet.
fn resolve_path(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let found = path
        .ancestors()
        .find_map(|start| Some(start.canonicalize().ok()?.join(path.strip_prefix(start).ok()?)));
    found.unwrap_or(path)
}

/// Raises a limit to `min`, unless it differs from its default.
fn raise_default(limit: &mut usize, default: usize, min: usize) {
    if *limit == default {
        *limit = min.max(default);
    }
}
