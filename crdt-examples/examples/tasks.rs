//! A task list on two devices, through two releases. `docs/rust/guide.md` and its next pages quote this program.
//!
//! `cargo run -p crdt-examples --example tasks`

use std::fs;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use crdt_core::codec::{InitialError, Limits};
use crdt_core::{Crdt, Delta, Digest, Doc, Fork, IdGen, Journal, Replica, SetFrom, UndoLog, UniqueId, json};
use crdt_core::{EwFlag, Json, List, LwwMap, LwwRegister, OrMap, OrSet, PnCounter, Text};
use crdt_sync::store::RedbStore;
use crdt_sync::{Identity, Node, Replicated};
use serde::{Deserialize, Serialize};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Crdt, Serialize)]
struct Board {
    #[crdt(tag = 1)]
    tasks: OrMap<u32, Task>,
    #[crdt(tag = 2)]
    agenda: List<LwwRegister<String>>,
    #[crdt(tag = 3)]
    notes: Text, // merges by character
}

#[derive(Crdt, Serialize)]
struct Task {
    #[crdt(tag = 1)]
    title: LwwRegister<String>, // the last write wins
    #[crdt(tag = 2)]
    done: EwFlag, // enabling wins
    #[crdt(tag = 3)]
    minutes: PnCounter, // each `add` and `sub` counts
    #[crdt(tag = 4)]
    details: LwwRegister<String>,
    #[crdt(tag = 5, required)]
    author: LwwRegister<String>, // written once
    #[crdt(tag = 6)]
    euros: LwwRegister<u64>,
}

fn create(task: &TaskEditor<'_>, author: &str, title: &str) {
    task.author.set(author.into());
    task.title.set(title.into());
}

/// The laptop removes a task while the phone renames it. The required field lets the removal win.
fn first_edits() -> Doc<Board> {
    let mut ann = Replica::random();
    let mut laptop = Doc::<Board>::new();
    let mut bob = Replica::random();
    let mut phone = Doc::<Board>::new();
    let delta = laptop.update(&mut ann, |board| {
        create(&board.tasks.entry(&1), "Ann", "Roof");
        create(&board.tasks.entry(&2), "Ann", "Door");
    });
    phone.merge(delta);

    let _ = laptop.update(&mut ann, |board| board.tasks.remove(&2));
    let _ = phone.update(&mut bob, |board| board.tasks.entry(&2).title.set("Gate".into()));
    Doc::sync(&mut laptop, &mut phone);
    assert_eq!(phone.tasks.len(), 1);
    laptop
}

fn save(board: &Doc<Board>, path: &Path) -> Result {
    let new = path.with_extension("new");
    let mut file = fs::File::create(&new)?;
    file.write_all(&board.encode()?)?;
    file.sync_all()?;
    Ok(fs::rename(new, path)?)
}

fn load(path: &Path) -> Result<Doc<Board>> {
    Ok(Doc::decode(&fs::read(path)?, &Limits::default())?)
}

fn share_a_file(path: &Path) -> Result {
    save(&first_edits(), path)?;
    let mut laptop = load(path)?;
    let mut phone = load(path)?;
    let _ = laptop.update(&mut Replica::random(), |board| board.notes.push_str("Buy nails."));
    let _ = phone.update(&mut Replica::random(), |board| board.tasks.entry(&1).done.enable());
    save(&phone, path)?;

    laptop.merge_from(&load(path)?);
    assert!(laptop.notes == "Buy nails." && laptop.tasks[&1].done.is_enabled());
    save(&laptop, path)
}

async fn start<T: Replicated>(name: &str, secret: &str, folder: &Path) -> Result<Node<T>> {
    let builder = Node::builder()
        .listen("127.0.0.1:0".parse()?)
        .identity(Identity::from_secret("tasks", name, secret)?)
        .store(RedbStore::open(folder.join(name))?);
    Ok(builder.start().await?)
}

const LIMIT: Duration = Duration::from_secs(60);

/// Ends a simulated partition, and waits until each node has the other's writes.
async fn meet(laptop: &Node<impl Replicated>, phone: &Node<impl Replicated>) -> Result {
    phone.heal();
    laptop.wait_for(&phone.token()?, LIMIT).await?;
    phone.wait_for(&laptop.token()?, LIMIT).await?;
    Ok(())
}

async fn work_offline(laptop: &Node<Board>, phone: &Node<Board>) -> Result {
    phone.cut(None);
    laptop.update(|board| board.tasks.entry(&1).minutes.add(140))?;
    let written = phone.update(|board| board.tasks.entry(&1).minutes.sub(40))?;
    phone.durable(&written.token, LIMIT).await?; // survives a crash from here on

    meet(laptop, phone).await?;
    assert_eq!(laptop.read(|board| board.tasks[&1].minutes.value())?, 100);
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    let folder = std::env::temp_dir().join(format!("tasks-{}", std::process::id()));
    fs::create_dir(&folder)?;
    share_a_file(&folder.join("board"))?;

    let secret = Identity::new_secret();
    let laptop = start::<Board>("laptop", &secret, &folder).await?;
    let phone = start::<Board>("phone", &secret, &folder).await?;
    phone.add_peer(laptop.local_addr())?;
    laptop.import(load(&folder.join("board"))?.to_delta())?;
    meet(&laptop, &phone).await?;
    work_offline(&laptop, &phone).await?;

    save_a_form(&laptop, &phone).await?;
    remove_a_row(&laptop, &phone).await?;
    rename_a_row()?;
    choose_a_variant()?;
    type_together(&laptop, &phone).await?;
    undo(&laptop, &phone).await?;
    restore_a_version(&laptop, &phone).await?;
    link_over_tcp(&laptop, &phone).await?;
    send_messages()?;
    upgrade(laptop, phone, &secret, &folder).await?;
    remove_an_old_label();
    simulate()?;
    println!("All devices agree.");
    Ok(fs::remove_dir_all(folder)?)
}

#[derive(Serialize, Deserialize)]
struct TaskForm {
    title: String,
    minutes: i64,
}

async fn save_a_form(laptop: &Node<Board>, phone: &Node<Board>) -> Result {
    let mut draft = laptop.read(Fork::of)?;
    let mut form: TaskForm = json::to_serde(&draft.tasks[&1])?;

    phone.update(|board| board.tasks.entry(&1).minutes.add(1))?;
    meet(laptop, phone).await?;

    form.title = "Fix the roof".into();
    draft.try_update(|board| board.tasks.entry(&1).set_from(&form))?;
    laptop.commit(draft)?;
    let saved: TaskForm = laptop.read(|board| json::to_serde(&board.tasks[&1]))??;
    assert_eq!((saved.title.as_str(), saved.minutes), ("Fix the roof", 101));
    Ok(())
}

/// A list index is valid only for the state that the user saw, so it is applied to a fork.
async fn remove_a_row(laptop: &Node<Board>, phone: &Node<Board>) -> Result {
    laptop.try_update(|board| board.agenda.set_from(&["a", "b", "c", "d"]))?;
    meet(laptop, phone).await?;
    let mut screen = laptop.read(Fork::of)?;

    phone.update(|board| board.agenda.remove(0))?;
    meet(laptop, phone).await?;

    screen.update(|board| board.agenda.remove(1));
    laptop.commit(screen)?;
    let rows: Vec<String> = laptop.read(|board| json::to_serde(&board.agenda))??;
    assert_eq!(rows, ["c", "d"]);
    Ok(())
}

#[derive(Crdt, Serialize)]
struct Purchase {
    #[crdt(tag = 1, required)]
    id: LwwRegister<UniqueId>,
    #[crdt(tag = 2)]
    name: LwwRegister<String>,
    #[crdt(tag = 3)]
    amount: PnCounter,
}

#[derive(Serialize, Deserialize)]
struct Row {
    id: UniqueId,
    name: String,
}

/// A row with an `id` keeps the item's other fields when it is renamed.
fn rename_a_row() -> Result {
    let mut ids = IdGen::new(Replica::random());
    let mut draft = Fork::of(&Doc::<List<Purchase>>::new());
    draft.try_update(|list| list.push().set_from(&Row { id: ids.id(), name: "Nails".into() }))?;
    draft.update(|list| list.entry(0).amount.add(50));

    let mut rows: Vec<Row> = json::to_serde(&**draft)?;
    rows[0].name = "Screws".into();
    draft.try_update(|list| list.set_from(&rows))?;
    assert_eq!(draft[0].amount.value(), 50);
    Ok(())
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Reminder {
    Days { before: u32 },
    Hours { before: u32 },
}

fn choose_a_variant() -> Result {
    let kinds: json::Kinds = serde_json::from_str(r#"{"/reminder": "whole"}"#)?;
    let choose = |settings: &mut Doc<Json>, reminder: &Reminder| {
        let value = serde_json::json!({ "reminder": reminder });
        settings.try_update(&mut Replica::random(), |settings| settings.with_kinds(&kinds).set_from(&value))
    };
    let mut laptop = Doc::<Json>::new();
    let mut phone = Doc::<Json>::new();
    phone.merge(choose(&mut laptop, &Reminder::Days { before: 1 })?.1);

    let choices = [Reminder::Days { before: 7 }, Reminder::Hours { before: 1 }];
    let _ = choose(&mut laptop, &choices[0])?;
    laptop.merge(choose(&mut phone, &choices[1])?.1);
    let merged: Reminder = laptop.pointer("/reminder").ok_or("no reminder")?.to_serde()?;
    assert!(choices.contains(&merged)); // never seven hours
    Ok(())
}

struct Widget {
    buffer: Vec<char>,
    copy: Doc<Board>,
    me: Replica,
}

impl Widget {
    fn insert(&mut self, node: &Node<Board>, at: usize, typed: &str) -> Result {
        self.buffer.splice(at..at, typed.chars());
        node.import(self.copy.update(&mut self.me, |board| board.notes.insert(at, typed)))?;
        Ok(())
    }

    /// Call it at the start, and after each report of a watch.
    fn refresh(&mut self, node: &Node<Board>) -> Result {
        let news = node.read(|board| board.difference(&self.copy))?;
        let mut journal = Journal::default();
        journal.merge(&mut self.copy, news);
        let splices = journal.changes(&self.copy).text(&self.copy.notes, |_, entry| match entry {
            BoardEntry::Notes(entry) => Some(entry),
            _ => None,
        });
        for splice in splices {
            self.buffer.splice(splice.at..splice.at + splice.removed, splice.inserted.chars());
        }
        Ok(())
    }
}

async fn type_together(laptop: &Node<Board>, phone: &Node<Board>) -> Result {
    let mut widget = Widget { buffer: Vec::new(), copy: Doc::new(), me: Replica::random() };
    widget.refresh(laptop)?; // "Buy nails."

    phone.update(|board| board.notes.replace(0..3, "Order"))?;
    meet(laptop, phone).await?;

    widget.insert(laptop, 4, "long ")?;
    widget.refresh(laptop)?;
    assert_eq!(String::from_iter(widget.buffer), "Order long nails.");
    Ok(())
}

async fn undo(laptop: &Node<Board>, phone: &Node<Board>) -> Result {
    let mut log = UndoLog::new();
    phone.cut(None);
    laptop.update_undoable(&mut log, |board| board.tasks.entry(&1).minutes.add(500))?;
    phone.update(|board| board.tasks.entry(&1).minutes.add(9))?;
    meet(laptop, phone).await?;

    laptop.undo(&mut log)?;
    assert_eq!(laptop.read(|board| board.tasks[&1].minutes.value())?, 110);
    Ok(())
}

async fn restore_a_version(laptop: &Node<Board>, phone: &Node<Board>) -> Result {
    let saved = laptop.read(Doc::encode)??;
    laptop.update(|board| board.tasks.entry(&1).title.set("Sell the house".into()))?;

    // View the version, and compare it with the present.
    let old = Doc::<Board>::decode(&saved, &Limits::TRUSTED)?;
    let mut present = laptop.read(Fork::of)?;
    let mut journal = Journal::default();
    journal.note(&old, &present.difference(&old));
    let changed = journal.changes(&present).keys(|_, entry| match entry {
        BoardEntry::Tasks((id, _)) => Some(*id),
        _ => None,
    });
    assert_eq!(changed, [1]);

    // Restore it. An edit that the user has not seen stays.
    phone.update(|board| create(&board.tasks.entry(&3), "Bob", "Paint"))?;
    meet(laptop, phone).await?;
    present.try_update(|board| board.set_from(&*old))?;
    laptop.commit(present)?;
    let task: TaskForm = laptop.read(|board| json::to_serde(&board.tasks[&1]))??;
    assert!(task.title == "Fix the roof" && laptop.read(|board| board.tasks.contains_key(&3))?);
    Ok(())
}

/// The second release. In a real program, the structs would keep their names.
#[derive(Crdt, Serialize)]
struct BoardV2 {
    #[crdt(tag = 1)]
    tasks: OrMap<u32, TaskV2>,
    // Never use the tags 2 and 3 again.
}

#[derive(Crdt, Serialize)]
struct TaskV2 {
    #[crdt(tag = 1)]
    title: LwwRegister<String>,
    // Never use the tag 2 again.
    #[crdt(tag = 3)]
    old_minutes: PnCounter,
    #[crdt(tag = 4)]
    old_details: LwwRegister<String>,
    #[crdt(tag = 5, required)]
    author: LwwRegister<String>,
    #[crdt(tag = 6)]
    old_euros: LwwRegister<u64>,
    #[crdt(tag = 7)]
    cents: LwwRegister<u64>,
    #[crdt(tag = 8)]
    seconds: PnCounter,
    #[crdt(tag = 9)]
    details: Text,
    #[crdt(tag = 10)]
    has_text: EwFlag, // tells a cleared text from one that was never copied
}

impl TaskV2 {
    fn cents(&self) -> Option<u64> {
        if self.cents.stamp() >= self.old_euros.stamp() {
            return self.cents.get().copied();
        }
        self.old_euros.get().map(|euros| euros * 100)
    }

    fn seconds(&self) -> i128 {
        self.old_minutes.value() * 60 + self.seconds.value()
    }

    fn details(&self) -> String {
        if self.has_text.is_enabled() {
            return self.details.to_string();
        }
        self.old_details.get().cloned().unwrap_or_default()
    }
}

fn copy_details(id: u32, old: &BoardV2, new: &BoardV2Editor<'_>) {
    if let Some(task) = old.tasks.get(&id).filter(|task| !task.has_text.is_enabled()) {
        new.tasks.entry(&id).details.push_str(&task.details());
        new.tasks.entry(&id).has_text.enable();
    }
}

fn migrate(node: &Node<BoardV2>, id: u32) -> Result {
    node.migrate(&format!("details/{id}"), |old, new| {
        copy_details(id, old, &new);
        Ok::<_, InitialError>(())
    })?;
    Ok(())
}

/// A name runs only once. But a task loses its text if the old release removes and restores it.
fn ensure_text(task: &TaskV2Editor<'_>) {
    if !task.has_text.is_enabled() {
        task.details.set(&task.old_details.get().unwrap_or_default());
        task.has_text.enable();
    }
}

fn add_details(node: &Node<BoardV2>, id: u32, typed: &str) -> Result {
    migrate(node, id)?;
    node.update(|board| {
        ensure_text(&board.tasks.entry(&id));
        board.tasks.entry(&id).details.push_str(typed);
    })?;
    Ok(())
}

fn tasks_with_text(board: &BoardV2) -> Vec<u32> {
    board.tasks.iter().filter(|(_, task)| task.has_text.is_enabled()).map(|(id, _)| *id).collect()
}

/// Registers the names of earlier migrations. Call it after each startup.
fn resume_migrations(node: &Node<BoardV2>) -> Result {
    node.read(|board| tasks_with_text(board))?.into_iter().try_for_each(|id| migrate(node, id))
}

async fn upgrade(laptop: Node<Board>, phone: Node<Board>, secret: &str, folder: &Path) -> Result {
    laptop.update(|board| board.tasks.entry(&1).details.set("Ten tiles.".into()))?;
    laptop.update(|board| board.tasks.entry(&3).done.enable())?;
    meet(&laptop, &phone).await?;
    let version = laptop.read(Doc::encode)??;

    // The laptop upgrades first. The old phone follows its removal of a task with seconds.
    laptop.shutdown().await;
    let laptop = start::<BoardV2>("laptop", secret, folder).await?;
    resume_migrations(&laptop)?;
    phone.add_peer(laptop.local_addr())?;
    laptop.update(|board| board.tasks.entry(&3).seconds.add(1))?;
    let mut log = UndoLog::new();
    laptop.update_undoable(&mut log, |board| board.tasks.remove(&3))?;
    assert!(!log.undoes_all()); // warn the user: the task would return without `done`
    meet(&laptop, &phone).await?;
    assert_eq!(phone.read(|board| board.tasks.len())?, 1);

    // Both releases write to a new task.
    phone.update(|board| {
        let task = board.tasks.entry(&4);
        create(&task, "Bob", "Fence");
        task.euros.set(7);
        task.minutes.add(2);
    })?;
    meet(&laptop, &phone).await?;
    laptop.update(|board| board.tasks.entry(&4).seconds.add(30))?;
    assert_eq!(laptop.read(|board| (board.tasks[&4].cents(), board.tasks[&4].seconds()))?, (Some(700), 150));

    // The phone upgrades too. Both devices edit the details offline.
    laptop.cut(None);
    phone.shutdown().await;
    let phone = start::<BoardV2>("phone", secret, folder).await?;
    resume_migrations(&phone)?;
    add_details(&laptop, 1, " Red.")?;
    add_details(&phone, 1, " Flat.")?;

    laptop.heal();
    laptop.add_peer(phone.local_addr())?;
    meet(&laptop, &phone).await?;
    let details = laptop.read(|board| board.tasks[&1].details())?;
    assert!(details == "Ten tiles. Red. Flat." || details == "Ten tiles. Flat. Red.");

    restore(&laptop, &version)?;
    assert_eq!(laptop.read(|board| board.tasks[&1].details())?, "Ten tiles.");
    tokio::join!(laptop.shutdown(), phone.shutdown());
    Ok(())
}

/// A set becomes a map from label to colour. A removal by the old release affects only the old field.
#[derive(Crdt)]
struct Labels {
    #[crdt(tag = 1)]
    old_names: OrSet<String>,
    #[crdt(tag = 2)]
    colours: LwwMap<String, u32>,
}

impl Labels {
    fn colour(&self, name: &str) -> Option<u32> {
        self.colours.get(name).copied().or(self.old_names.contains(name).then_some(0))
    }
}

fn remove_label(labels: &LabelsEditor<'_>, name: &str) {
    labels.old_names.remove(name);
    labels.colours.remove(name);
}

fn remove_an_old_label() {
    let mut laptop = Doc::<Labels>::new();
    let mut phone = Doc::<Labels>::new();
    phone.merge(laptop.update(&mut Replica::random(), |labels| labels.old_names.insert("home".into())));
    let _ = laptop.update(&mut Replica::random(), |labels| remove_label(&labels, "home"));
    let _ = phone.update(&mut Replica::random(), |labels| labels.colours.insert("work".into(), 7));
    Doc::sync(&mut laptop, &mut phone);
    assert_eq!((phone.colour("home"), phone.colour("work")), (None, Some(7)));
}

/// Restores a version from before the migration, which has neither texts nor cents.
fn restore(node: &Node<BoardV2>, version: &[u8]) -> Result {
    let mut old = Doc::<BoardV2>::decode(version, &Limits::TRUSTED)?;
    let mut present = node.read(Fork::of)?;
    let _ = old.update(&mut Replica::random(), |board| {
        for task in tasks_with_text(&present).iter().filter_map(|id| board.tasks.get(id)) {
            ensure_text(&task);
        }
    });
    present.try_update(|board| board.set_from(&*old))?;
    for (id, task) in old.tasks.iter() {
        if let Some(cents) = task.cents().filter(|cents| present.tasks[id].cents() != Some(*cents)) {
            present.update(|board| board.tasks.entry(id).cents.set(cents));
        }
    }
    node.commit(present)?;
    Ok(())
}

fn simulate() -> Result {
    use crdt_sync::sim::{Plan, SimConfig, SimRng, explore, rand::RngExt};

    fn write(board: BoardEditor<'_>, random: &mut SimRng) {
        let id = random.random_range(0..3);
        if !board.tasks.contains_key(&id) {
            create(&board.tasks.entry(&id), "Ann", "New");
        } else if random.random_bool(0.5) {
            board.tasks.entry(&id).minutes.add(5);
        } else {
            board.tasks.remove(&id);
        }
    }
    let has_titles = |board: &Board| match board.tasks.iter().find(|(_, task)| task.title.get().is_none()) {
        Some((id, _)) => Err(format!("task {id} has no title")),
        None => Ok(()),
    };
    explore::<Board, _>(&SimConfig::hostile(3), &Plan::default(), 0..5, write, has_titles)?;
    Ok(())
}

async fn link_over_tcp(laptop: &Node<Board>, phone: &Node<Board>) -> Result {
    use tokio::net::{TcpListener, TcpStream};

    phone.cut(None); // no QUIC
    let here = laptop.update(|board| board.tasks.entry(&3).minutes.add(2))?;
    let there = phone.update(|board| board.tasks.entry(&3).minutes.add(3))?;

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let server = laptop.clone();
    let client = phone.clone();
    let accepting = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(pipe) = server.attach("phone") else { return };
            tokio::spawn(pipe.run(stream));
        }
    });
    let dialling = tokio::spawn(async move {
        loop {
            if let Ok(stream) = TcpStream::connect(address).await {
                let Ok(pipe) = client.attach("laptop") else { return };
                if let Err(error) = pipe.run(stream).await {
                    eprintln!("the link has ended: {error}");
                }
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });

    laptop.wait_for(&there.token, LIMIT).await?;
    phone.wait_for(&here.token, LIMIT).await?;
    assert_eq!(phone.read(|board| board.tasks[&3].minutes.value())?, 5);
    accepting.abort();
    dialling.abort();
    Ok(())
}

fn send_messages() -> Result {
    let limits = Limits::default();
    let mut ann = Replica::random();
    let mut laptop = Doc::<Board>::new();
    let mut bob = Replica::random();
    let mut phone = Doc::<Board>::new();
    let message = laptop.update(&mut ann, |board| create(&board.tasks.entry(&1), "Ann", "Roof")).encode()?;
    let _lost = phone.update(&mut bob, |board| create(&board.tasks.entry(&2), "Bob", "Door"));
    phone.merge(Delta::decode(&message, &limits)?);

    let question = laptop.digest().encode();
    let answer = phone.delta_since(&Digest::decode(&question, &limits)?).encode()?;
    laptop.merge(Delta::decode(&answer, &limits)?);
    assert_eq!((laptop.tasks.len(), phone.tasks.len()), (2, 2));
    Ok(())
}

#[test]
fn each_step_of_the_guide_gives_the_right_values() -> Result {
    main()
}

/// A line `// …` in a block stands for omitted code.
#[test]
fn the_guide_quotes_this_program() -> Result {
    let program: Vec<&str> = include_str!("tasks.rs").lines().map(str::trim).collect();
    for page in ["guide", "editing", "schema-evolution", "simulation", "transports"] {
        let text = fs::read_to_string(format!("{}/../docs/rust/{page}.md", env!("CARGO_MANIFEST_DIR")))?;
        assert!(text.contains("```rust\n"), "{page}.md has no code");
        for block in text.split("```").filter_map(|part| part.strip_prefix("rust\n")) {
            let lines: Vec<&str> = block.lines().map(str::trim).collect();
            for quotation in lines.split(|line| *line == "// …") {
                let is_found = program.windows(quotation.len()).any(|window| window == quotation);
                assert!(is_found, "{page}.md has lines that this program lacks:\n{}", quotation.join("\n"));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "tasks/removals.rs"]
mod removals;
#[cfg(test)]
#[path = "tasks/upgrades.rs"]
mod upgrades;
