//! The two servers, each as a process of its own with a new folder.

use std::fs::{self, File};
use std::io::{Error, Result, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use tempfile::{NamedTempFile, TempDir};

use crate::client::{Client, Protocol};

/// The time in which a server must have loaded its data.
const START: Duration = Duration::from_secs(60);

pub(crate) struct Server {
    pub(crate) protocol: Protocol,
    pub(crate) address: SocketAddr,
    program: PathBuf,
    options: Vec<String>,
    process: Child,
    folder: TempDir,
}

impl Server {
    /// Starts a server with its data in a new folder below `parent`.
    pub(crate) async fn start(protocol: Protocol, program: &Path, parent: &Path) -> Result<Self> {
        let options = match protocol {
            Protocol::Http => vec!["--listen".to_owned(), "127.0.0.1:0".to_owned()],
            Protocol::Redis => Vec::new(),
        };
        Self::start_with(protocol, program, parent, options).await
    }

    /// Starts this many linked hosts.
    pub(crate) async fn cluster(program: &Path, parent: &Path, count: usize) -> Result<Vec<Self>> {
        let mut secret = NamedTempFile::new_in(parent)?;
        secret.write_all(&Command::new(program).arg("secret").output()?.stdout)?;
        let mut hosts = Vec::new();
        let mut peers = Vec::new();
        for number in 0..count {
            let address = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
            let mut options = vec![format!("--name=host-{number}"), format!("--listen={address}")];
            options.push(format!("--secret-file={}", secret.path().display()));
            options.extend(peers.clone());
            hosts.push(Self::start_with(Protocol::Http, program, parent, options).await?);
            peers.push(format!("--peer={address}"));
        }
        Ok(hosts)
    }

    async fn start_with(
        protocol: Protocol,
        program: &Path,
        parent: &Path,
        options: Vec<String>,
    ) -> Result<Self> {
        let folder = TempDir::with_prefix_in("servers-", parent)
            .map_err(|error| Error::other(format!("cannot write to {}: {error}", parent.display())))?;
        let address = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
        let process = spawn(protocol, program, &options, address, folder.path())?;
        let mut server = Self { protocol, address, program: program.to_owned(), options, process, folder };
        server.wait().await?;
        Ok(server)
    }

    pub(crate) async fn connect(&self) -> Result<Client> {
        Client::connect(self.protocol, self.address).await
    }

    /// Kills the process without a warning, and starts it again with the same folder.
    pub(crate) async fn crash(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        self.process = spawn(self.protocol, &self.program, &self.options, self.address, self.folder.path())?;
        self.wait().await
    }

    /// Returns the processor time of all threads in seconds.
    pub(crate) fn processor_time(&self) -> Result<f64> {
        const TICKS: f64 = 100.0;
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.process.id()))?;
        let fields = stat.rsplit_once(')').map_or("", |(_, fields)| fields).split_whitespace();
        Ok(fields.skip(11).take(2).filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / TICKS)
    }

    async fn wait(&mut self) -> Result<()> {
        let begun = Instant::now();
        while begun.elapsed() < START && self.process.try_wait()?.is_none() {
            if let Ok(mut client) = Client::connect(self.protocol, self.address).await
                && client.check_ready().await.is_ok()
            {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let log = fs::read_to_string(self.folder.path().join("log"))?;
        Err(Error::other(format!("{} did not start: {}", self.program.display(), log.trim())))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both fail only if the process has ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn spawn(
    protocol: Protocol,
    program: &Path,
    options: &[String],
    address: SocketAddr,
    folder: &Path,
) -> Result<Child> {
    let mut command = Command::new(program);
    match protocol {
        Protocol::Http => command
            .args(["--http", &address.to_string(), "--max-rate", "100000000"])
            .arg("--data")
            .arg(folder.join("data")),
        Protocol::Redis => command
            .args(["--bind", "127.0.0.1", "--port", &address.port().to_string()])
            .args(["--appendonly", "yes", "--appendfsync", "always", "--save", ""])
            .arg("--dir")
            .arg(folder),
    };
    let log = File::create(folder.join("log"))?;
    let spawned = command.args(options).stdout(log.try_clone()?).stderr(log).spawn();
    spawned.map_err(|error| Error::other(format!("cannot run {}: {error}", program.display())))
}
