//! A board application with a server. Each device holds only the boards of its user, and works offline. The server
//! keeps all boards without knowing their type.
//!
//! `cargo run -p crdt-examples --example boards`

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crdt_core::{Crdt, LwwRegister, OrMap, OrSet};
use crdt_sync::certs::Ca;
use crdt_sync::{Access, Host, HostBuilder, Node};

const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Crdt)]
struct Board {
    title: LwwRegister<String>,
    /// The cards of each column.
    columns: OrMap<String, OrSet<String>>,
}

/// The boards of one user, by document name.
#[derive(Crdt)]
struct User {
    boards: OrSet<String>,
}

/// The document `boards/anna+ben/garden` belongs to Anna and Ben, and `users/anna` to Anna. The name of a device begins
/// with its user: `anna.phone`. All hosts have this rule, because devices link to each other too.
fn access(peer: &str, document: &str) -> Access {
    let user = peer.split('.').next().unwrap_or_default();
    let is_owner = match document.split('/').collect::<Vec<_>>()[..] {
        ["boards", owners, _] => owners.split('+').any(|owner| owner == user),
        ["users", owner] => owner == user,
        _ => false,
    };
    if is_owner || peer == "server" { Access::Write } else { Access::None }
}

fn builder(ca: &Ca, name: &str) -> Result<HostBuilder, Box<dyn Error>> {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    Ok(Host::builder().listen(any).identity(ca.issue(name)?).access(access))
}

/// A device of one user.
struct Device {
    host: Host,
    user: Node<User>,
}

impl Device {
    async fn start(ca: &Ca, name: &str, server: SocketAddr) -> Result<Self, Box<dyn Error>> {
        let host = builder(ca, name)?.peers([server]).start().await?;
        let user_name = name.split('.').next().unwrap_or_default();
        let user = host.open(&format!("users/{user_name}")).await?;
        Ok(Self { host, user })
    }

    /// Opens a board, and remembers it for the other devices of the user.
    async fn open(&self, board: &str) -> Result<Node<Board>, Box<dyn Error>> {
        self.user.update(|user| user.boards.insert(board.to_owned()))?;
        Ok(self.host.open(board).await?)
    }

    /// Opens all boards of the user.
    async fn open_all(&self) -> Result<Vec<Node<Board>>, Box<dyn Error>> {
        let mut boards = Vec::new();
        for name in self.user.read(|user| user.boards.iter().cloned().collect::<Vec<_>>())? {
            boards.push(self.host.open(&name).await?);
        }
        Ok(boards)
    }
}

fn add(board: &Node<Board>, column: &str, card: &str) -> Result<crdt_sync::Token, Box<dyn Error>> {
    Ok(board.update(|board| board.columns.entry(column).insert(card.to_owned()))?.token)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let ca = Ca::generate("boards")?;
    let server = builder(&ca, "server")?.keep_all().start().await?;

    // Anna writes on her phone, and Ben on his laptop.
    let phone = Device::start(&ca, "anna.phone", server.local_addr()).await?;
    let laptop = Device::start(&ca, "ben.laptop", server.local_addr()).await?;
    let diary = phone.open("boards/anna/diary").await?;
    let garden = phone.open("boards/anna+ben/garden").await?;
    let ben = laptop.open("boards/anna+ben/garden").await?;
    garden.update(|board| board.title.set("Garden".to_owned()))?;
    add(&diary, "today", "a secret")?;
    ben.wait_for(&add(&garden, "to do", "water the roses")?, PATIENCE).await?;
    garden.wait_for(&add(&ben, "done", "buy seeds")?, PATIENCE).await?;
    let columns = garden.read(|board| board.columns.len())?;
    assert_eq!(columns, 2);

    // The server has the diary too. Ben does not get it, even if he knows its name.
    diary.replicated(&diary.token()?, 1, PATIENCE).await?;
    let curious = laptop.host.open::<Board>("boards/anna/diary").await?;
    assert!(!curious.asked(Duration::from_millis(300)).await?, "nobody shares it with Ben");
    assert_eq!(curious.read(|board| board.columns.len())?, 0);

    // A new device of Anna gets her boards and no others, while her phone is away.
    phone.user.replicated(&phone.user.token()?, 1, PATIENCE).await?;
    drop((phone, diary, garden));
    let tablet = Device::start(&ca, "anna.tablet", server.local_addr()).await?;
    assert!(tablet.user.asked(PATIENCE).await?);
    let boards = tablet.open_all().await?;
    for board in &boards {
        assert!(board.asked(PATIENCE).await?);
        println!("{}: {} columns", board.document(), board.read(|board| board.columns.len())?);
    }
    assert_eq!(boards.len(), 2);
    println!("the server holds {} documents, and the tablet {}", server.documents().len(), boards.len() + 1);
    Ok(())
}
