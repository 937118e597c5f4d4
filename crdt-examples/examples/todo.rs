//! A to-do list that three people edit. It is stored in files, sent through channels, and printed with its
//! conflicts.
//!
//! `cargo run -p crdt-examples --example todo`

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};

use crdt_core::codec::Limits;
use crdt_core::{Crdt, Delta, Doc, EwFlag, IdGen, LwwRegister, MvRegister, OrMap, OrSet, Replica, UniqueId};
use serde::Serialize;

type Failed = Box<dyn Error>;

/// Sends messages to one person.
type Door = Sender<Vec<u8>>;

/// The tasks by unique id.
type Todos = OrMap<UniqueId, Todo>;

#[derive(Crdt, Serialize)]
struct Todo {
    /// If two people change the title at the same time, both titles are shown until a person chooses.
    #[crdt(tag = 1)]
    title: MvRegister<String>,
    #[crdt(tag = 2)]
    done: EwFlag,
    #[crdt(tag = 3)]
    tags: OrSet<String>,
    /// The position in the list. There is always room between two others.
    #[crdt(tag = 4)]
    place: LwwRegister<f64>,
}

impl Todo {
    /// Returns the key for sorting. A task without a place comes last.
    fn position(&self) -> f64 {
        self.place.get().copied().unwrap_or(f64::MAX)
    }
}

struct Person {
    me: Replica,
    ids: IdGen,
    todos: Doc<Todos>,
    file: PathBuf,
    /// Any transport works. Deltas may be lost, repeated or late.
    inbox: Receiver<Vec<u8>>,
    others: Vec<Door>,
}

impl Person {
    /// Loads the file, and continues as a new writer.
    fn open(file: PathBuf, inbox: Receiver<Vec<u8>>) -> Result<Self, Failed> {
        let todos =
            if file.exists() { Doc::decode(&fs::read(&file)?, &Limits::TRUSTED)? } else { Doc::default() };
        let ids = IdGen::new(Replica::random());
        Ok(Self { me: Replica::random(), ids, todos, file, inbox, others: Vec::new() })
    }

    fn edit<R>(&mut self, edit: impl FnOnce(<Todos as Crdt>::Editor<'_>) -> R) -> Result<(), Failed> {
        let bytes = self.todos.update(&mut self.me, edit).encode()?;
        self.save()?;
        // A person who has left gets nothing, and asks for the missing changes later: see `Doc::delta_since`.
        for other in &self.others {
            let _ = other.send(bytes.clone());
        }
        Ok(())
    }

    fn add(&mut self, title: &str, place: f64) -> Result<UniqueId, Failed> {
        let id = self.ids.id();
        self.edit(|todos| {
            let todo = todos.entry(&id);
            todo.title.set(title.to_owned());
            todo.place.set(place);
        })?;
        Ok(id)
    }

    /// Merges changes of the others. They are untrusted, so the default limits apply.
    fn receive(&mut self) -> Result<(), Failed> {
        for bytes in self.inbox.try_iter() {
            self.todos.merge(Delta::decode(&bytes, &Limits::default())?);
        }
        self.save()
    }

    fn save(&self) -> Result<(), Failed> {
        Ok(fs::write(&self.file, self.todos.encode()?)?)
    }

    fn lines(&self) -> Vec<String> {
        let mut todos: Vec<(&UniqueId, &Todo)> = self.todos.iter().collect();
        todos.sort_by(|(a, one), (b, other)| one.position().total_cmp(&other.position()).then(a.cmp(b)));
        todos.iter().map(|(_, todo)| line(todo)).collect()
    }
}

fn line(todo: &Todo) -> String {
    let mark = if todo.done.is_enabled() { 'x' } else { ' ' };
    let titles: Vec<&str> = todo.title.values().into_iter().map(String::as_str).collect();
    let tags: String = todo.tags.sorted().iter().map(|tag| format!(" #{tag}")).collect();
    format!("[{mark}] {}{tags}", titles.join(" <or> "))
}

/// Three people who receive each other's changes.
fn three(dir: &Path) -> Result<[Person; 3], Failed> {
    let (ana, to_ana) = inbox(dir, "ana")?;
    let (bob, to_bob) = inbox(dir, "bob")?;
    let (cy, to_cy) = inbox(dir, "cy")?;
    let mut people = [ana, bob, cy];
    let doors = [to_ana, to_bob, to_cy];
    for (at, person) in people.iter_mut().enumerate() {
        let others = doors.iter().enumerate().filter(|(door, _)| *door != at);
        person.others = others.map(|(_, door)| door.clone()).collect();
    }
    Ok(people)
}

fn inbox(dir: &Path, name: &str) -> Result<(Person, Door), Failed> {
    let (door, inbox) = channel();
    Ok((Person::open(dir.join(name), inbox)?, door))
}

fn main() -> Result<(), Failed> {
    let dir = std::env::temp_dir().join(format!("todo-{}", std::process::id()));
    fs::create_dir_all(&dir)?;
    let [mut ana, mut bob, mut cy] = three(&dir)?;
    let milk = ana.add("milk", 1.0)?;
    let bread = ana.add("bread", 2.0)?;
    bob.receive()?;
    cy.receive()?;

    // Concurrent changes: two titles for one task, a tag and a mark on another, and a new task between two
    // others.
    ana.edit(|todos| todos.entry(&milk).title.set("oat milk".to_owned()))?;
    bob.edit(|todos| todos.entry(&milk).title.set("whole milk".to_owned()))?;
    bob.edit(|todos| todos.entry(&bread).tags.insert("bakery".to_owned()))?;
    cy.edit(|todos| todos.entry(&bread).done.enable())?;
    cy.add("eggs", 1.5)?;
    for person in [&mut ana, &mut bob, &mut cy] {
        person.receive()?;
    }
    let lines = ana.lines();
    assert!(lines == bob.lines() && lines == cy.lines());
    assert!(lines[0].contains(" <or> ") && lines[0].contains("oat milk") && lines[0].contains("whole milk"));
    assert_eq!(lines[1..], ["[ ] eggs", "[x] bread #bakery"]);
    for line in &lines {
        println!("{line}");
    }

    // Finds all conflicts in the document, for a person to resolve.
    let conflicts = ana.todos.find_conflicts();
    assert_eq!(conflicts.len(), 1);
    if let (_, TodoEntry::Title(shown)) = &conflicts[0].shown.1 {
        println!("two titles: {shown:?} and {} more", conflicts[0].others.len());
    }
    ana.edit(|todos| todos.entry(&milk).title.resolve(|titles| titles[0].clone()))?;
    bob.receive()?;
    assert!(bob.todos.find_conflicts().is_empty());

    // A restart: the data comes from the file, and the replica id is new.
    drop(bob);
    let (bob, _) = inbox(&dir, "bob")?;
    assert_eq!(bob.lines()[1..], lines[1..]);
    // A web page gets the value, not the document.
    println!("{}", serde_json::to_string(&*ana.todos)?);
    fs::remove_dir_all(dir)?;
    Ok(())
}
