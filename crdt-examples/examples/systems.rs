//! One cluster of several systems. Its nodes write the five basic types and a `Json`, first apart and then linked. Each node
//! must show the expected values, and the same fingerprint. Then each system opens the store and the backup of the others.
//!
//! `cargo run -p crdt-examples --example systems` starts three nodes of this system. The arguments can name a command for each
//! node, with absolute paths and with `--` between them: `/linux/systems -- wine /windows/systems.exe`.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::io::{BufReader, stdin, stdout};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

use crdt_core::{Crdt, GCounter, Json, LwwMap, LwwRegister, OrSet, PnCounter, json};
use crdt_examples::faults::writer::AS_MEMBER;
use crdt_examples::process::{Process, read_message, write_message};
use crdt_sync::store::RedbStore;
use crdt_sync::{Identity, Node, Token};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

type Failed = Box<dyn Error>;

const PATIENCE: Duration = Duration::from_secs(60);
/// The variable that passes the secret of the cluster to each process.
const SECRET: &str = "SYSTEMS_SECRET";
/// No word of a 32-bit system holds this number.
const LARGE: u64 = 1 << 40;

#[derive(Crdt)]
struct Sample {
    views: GCounter,
    balance: PnCounter,
    owner: LwwRegister<String>,
    orders: OrSet<u64>,
    prices: LwwMap<String, f64>,
    json: Json,
}

/// An order to a process. Each has one answer.
#[derive(Serialize, Deserialize)]
enum Order {
    /// Start a node without peers from this file. The answer is its address and its system.
    Open { node: u64, file: String },
    /// Make the first writes. The answer is a token.
    Create { node: u64 },
    /// Dial this peer.
    Link(SocketAddr),
    /// Change the data of another node. The answer is a token.
    Change { node: u64, other: u64 },
    /// Wait until the store has these updates. The answer is a [`View`].
    Show(Vec<Token>),
    /// Write a backup to this file.
    BackUp(String),
    /// Shut the node down.
    Close,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct View {
    values: Value,
    fingerprint: String,
}

fn main() -> Result<(), Failed> {
    let mut args: Vec<String> = env::args().skip(1).collect();
    if args == [AS_MEMBER] {
        return tokio::runtime::Runtime::new()?.block_on(serve());
    }
    if args.is_empty() {
        let own = env::current_exe()?.display().to_string();
        args = [&own, "--", &own, "--", &own].map(str::to_owned).into();
    }
    let dir = env::temp_dir().join(format!("systems-{}", std::process::id()));
    fs::create_dir_all(&dir)?;
    let secret = Identity::new_secret();
    let mut processes = Vec::new();
    for command in args.split(|arg| arg == "--") {
        processes.push(spawn_member(command, &secret, &dir)?);
    }
    let view = write_together(&mut processes)?;
    exchange_files(&mut processes, &dir, &view)?;
    drop(processes);
    Ok(fs::remove_dir_all(dir)?)
}

/// Starts the process of one node in `dir`. `command` is a program with its arguments.
fn spawn_member(command: &[String], secret: &str, dir: &Path) -> Result<Process, Failed> {
    let (program, args) = command.split_first().ok_or("a command is empty")?;
    Ok(Process::spawn(Command::new(program).args(args).arg(AS_MEMBER).env(SECRET, secret).current_dir(dir))?)
}

/// Returns the state on which all nodes agree, and leaves the store and the backup of each.
fn write_together(processes: &mut [Process]) -> Result<View, Failed> {
    let count = processes.len() as u64;
    let mut addresses = Vec::new();
    let mut tokens = Vec::new();
    for (node, process) in (0..).zip(&mut *processes) {
        let (address, system): (SocketAddr, String) =
            ask(process, &Order::Open { node, file: format!("{node}.redb") })?;
        println!("node {node} runs on {system}");
        addresses.push(address);
        // The clock decides between concurrent values, so each node writes in a later millisecond.
        thread::sleep(Duration::from_millis(20));
        tokens.push(ask(process, &Order::Create { node })?);
    }
    for (node, process) in processes.iter_mut().enumerate() {
        for peer in &addresses[..node] {
            ask::<bool>(process, &Order::Link(*peer))?;
        }
    }
    for (node, process) in (0..).zip(&mut *processes) {
        ask::<View>(process, &Order::Show(tokens.clone()))?;
        tokens.push(ask(process, &Order::Change { node, other: (node + 1) % count })?);
    }
    let mut views = Vec::new();
    for (node, process) in processes.iter_mut().enumerate() {
        let view: View = ask(process, &Order::Show(tokens.clone()))?;
        println!("node {node} has the fingerprint {}", view.fingerprint);
        assert_eq!(view.values, expected(count), "node {node}");
        views.push(view);
        ask::<()>(process, &Order::BackUp(format!("{node}.backup")))?;
    }
    assert!(views.iter().all(|view| *view == views[0]), "the fingerprints differ");
    for process in processes {
        ask::<bool>(process, &Order::Close)?;
    }
    Ok(views.swap_remove(0))
}

/// A start changes its file, so each process gets a copy. Its node has no peer that could supply missing data.
fn exchange_files(processes: &mut [Process], dir: &Path, view: &View) -> Result<(), Failed> {
    let count = processes.len() as u64;
    for (node, process) in (0..).zip(processes) {
        let others = (0..count).filter(|other| *other != node);
        for original in others.flat_map(|other| [format!("{other}.redb"), format!("{other}.backup")]) {
            let file = format!("{node}-{original}");
            fs::copy(dir.join(&original), dir.join(&file))?;
            ask::<Value>(process, &Order::Open { node, file })?;
            assert_eq!(ask::<View>(process, &Order::Show(Vec::new()))?, *view, "node {node} with {original}");
            ask::<bool>(process, &Order::Close)?;
            println!("node {node} shows the same state from {original}");
        }
    }
    Ok(())
}

fn ask<T: DeserializeOwned>(process: &mut Process, order: &Order) -> Result<T, Failed> {
    process.send(order)?;
    // A wait of the node ends first, and prints its reason.
    Ok(process.receive(2 * PATIENCE)?)
}

/// The oracle: the result of [`create`] and [`change`] on this many nodes, without any replicated type.
fn expected(count: u64) -> Value {
    let nodes = || 0..count;
    let last = count - 1;
    let mut prices: BTreeMap<_, _> =
        nodes().map(|node| (format!("price {node}"), node as f64 + 0.25)).collect();
    prices.insert("shared".to_owned(), last as f64 - 0.5);
    json!({
        "views": nodes().map(|node| LARGE + node + 1).sum::<u64>(),
        "balance": nodes().map(|node| node as i64 - LARGE as i64).sum::<i64>(),
        "owner": format!("São Paulo {last}"),
        "orders": nodes().map(|node| u64::MAX - node).collect::<BTreeSet<_>>(),
        "prices": prices,
        "json": {
            "visits": count * LARGE,
            "last": last,
            "nodes": nodes().map(|node| (node.to_string(), json!({ "kept": -0.5 }))).collect::<Value>(),
            "list": nodes().collect::<Vec<_>>(),
            "note": nodes().map(|node| format!("東京🗼{node}\r\n")).collect::<String>(),
        },
    })
}

/// These writes are concurrent with those of all other nodes.
fn create(sample: &SampleEditor<'_>, node: u64) -> Result<(), json::Error> {
    sample.views.add(LARGE + node);
    sample.balance.add(node);
    sample.owner.set(format!("São Paulo {node}"));
    sample.orders.insert(u64::MAX - node);
    sample.orders.insert(node);
    sample.prices.insert("shared".to_owned(), node as f64 - 0.5);
    sample.prices.insert(format!("price {node}"), 1.0);
    sample.json.entry("visits")?.add(LARGE as i64)?;
    sample.json.entry("last")?.set(node)?;
    sample.json.at(&format!("/nodes/{node}"))?.set([("kept", -0.5), ("removed", 1.5)])
}

/// These writes follow all first writes, and the changes of the nodes with lower numbers.
fn change(sample: &SampleEditor<'_>, node: u64, other: u64) -> Result<(), json::Error> {
    sample.views.add(1);
    sample.balance.sub(LARGE);
    sample.orders.remove(&other);
    // This map gets no removal. The nodes would free its tombstone at some later time, which changes the fingerprint.
    sample.prices.insert(format!("price {other}"), other as f64 + 0.25);
    sample.json.remove_at(&format!("/nodes/{other}/removed"))?;
    sample.json.entry("note")?.text()?.push_str(&format!("東京🗼{node}\r\n"));
    sample.json.entry("list")?.push()?.set(node)
}

/// Carries out orders until they end.
async fn serve() -> Result<(), Failed> {
    let mut running = None;
    let mut input = BufReader::new(stdin());
    while let Some(order) = read_message(&mut input)? {
        execute(&mut running, order).await?;
    }
    Ok(())
}

async fn execute(running: &mut Option<Node<Sample>>, order: Order) -> Result<(), Failed> {
    let own = running.as_ref().ok_or("no node runs");
    match order {
        Order::Open { node, file } => {
            let identity = Identity::from_secret("systems", &format!("node-{node}"), &env::var(SECRET)?)?;
            let builder = Node::builder().listen((Ipv4Addr::LOCALHOST, 0).into()).identity(identity);
            let own = running.insert(builder.store(RedbStore::open(file)?).start().await?);
            answer(&(own.local_addr(), format!("{} {}", env::consts::OS, env::consts::ARCH)))
        }
        Order::Create { node } => answer(&own?.try_update(|sample| create(&sample, node))?.token),
        Order::Link(peer) => answer(&own?.host().add_peer(peer)?),
        Order::Change { node, other } => {
            answer(&own?.try_update(|sample| change(&sample, node, other))?.token)
        }
        Order::Show(tokens) => answer(&show(own?, &tokens).await?),
        Order::BackUp(file) => answer(&own?.back_up(file).await?),
        Order::Close => answer(&own?.shutdown().await),
    }
}

fn answer(message: &impl Serialize) -> Result<(), Failed> {
    Ok(write_message(&mut stdout(), message)?)
}

async fn show(node: &Node<Sample>, tokens: &[Token]) -> Result<View, Failed> {
    for token in tokens {
        node.wait_for(token, PATIENCE).await?;
        node.durable(token, PATIENCE).await?;
    }
    let values = node.read(|sample| {
        json!({
            "views": sample.views.value(),
            "balance": sample.balance.value(),
            "owner": sample.owner.get(),
            "orders": sample.orders.sorted(),
            "prices": sample.prices.iter().collect::<BTreeMap<_, _>>(),
            "json": sample.json,
        })
    })?;
    Ok(View { values, fingerprint: format!("{:032x}", node.fingerprint()?) })
}
