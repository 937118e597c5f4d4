//! A note that two people edit at the same time, each in a text file of their own, with any editor.
//!
//! `cargo run -p crdt-examples --example note`

use std::error::Error;
use std::fs;
use std::path::PathBuf;

use crdt_core::codec::Limits;
use crdt_core::{Anchor, Delta, Doc, Replica, Side, Text};

type Failed = Box<dyn Error>;

struct Person {
    me: Replica,
    note: Doc<Text>,
    file: PathBuf,
    /// The place where this person types.
    caret: Anchor,
}

impl Person {
    fn open(name: &str) -> Result<Self, Failed> {
        let file = std::env::temp_dir().join(format!("note-{}-{name}.txt", std::process::id()));
        let note = Doc::<Text>::default();
        let caret = note.anchor(0, Side::After);
        fs::write(&file, "")?;
        Ok(Self { me: Replica::random(), note, file, caret })
    }

    /// Turns the user's changes of the file into an edit of the note. Returns the bytes for the other person.
    fn read_file(&mut self) -> Result<Option<Vec<u8>>, Failed> {
        let typed: Vec<char> = fs::read_to_string(&self.file)?.chars().collect();
        let old: Vec<char> = self.note.to_string().chars().collect();
        if old == typed {
            return Ok(None);
        }
        let start = old.iter().zip(&typed).take_while(|(old, new)| old == new).count();
        let rest = old[start..].iter().rev().zip(typed[start..].iter().rev());
        let end = rest.take_while(|(old, new)| old == new).count();
        let new: String = typed[start..typed.len() - end].iter().collect();
        // The indices fit, because each merge writes the file again. Otherwise this edit would need a `Fork`.
        let delta = self.note.update(&mut self.me, |note| {
            note.replace(start..old.len() - end, &new);
            self.caret = note.anchor(start + new.chars().count(), Side::After);
        });
        self.write_file()?;
        Ok(Some(delta.encode()?))
    }

    /// Merges an edit of the other person. Call `read_file` first, so that no typed text is lost.
    fn receive(&mut self, bytes: &[u8]) -> Result<(), Failed> {
        self.note.merge(Delta::decode(bytes, &Limits::default())?);
        self.write_file()
    }

    fn write_file(&self) -> Result<(), Failed> {
        Ok(fs::write(&self.file, self.note.to_string())?)
    }

    /// The note with a mark where this person types.
    fn with_caret(&self) -> String {
        let caret = self.note.index_of(&self.caret);
        format!("{}|{}", self.note.slice(..caret), self.note.slice(caret..))
    }
}

/// Changes a word of the file, as an editor would.
fn type_into(person: &Person, old: &str, new: &str) -> Result<(), Failed> {
    let text = fs::read_to_string(&person.file)?;
    Ok(fs::write(&person.file, if text.is_empty() { new.to_owned() } else { text.replacen(old, new, 1) })?)
}

fn main() -> Result<(), Failed> {
    let mut ann = Person::open("ann")?;
    let mut bob = Person::open("bob")?;
    type_into(&ann, "", "Take the cat.\n")?;
    let first = ann.read_file()?.ok_or("Ann has typed")?;
    bob.receive(&first)?;

    // Both change the same sentence before they receive the other's edit.
    type_into(&ann, "cat", "dog")?;
    type_into(&bob, "cat.", "cat and food. 🐾")?;
    let from_ann = ann.read_file()?.ok_or("Ann has typed")?;
    let from_bob = bob.read_file()?.ok_or("Bob has typed")?;
    // Bob continues to type while Ann's edit is on its way.
    type_into(&bob, "Take", "Please take")?;
    let more = bob.read_file()?.ok_or("Bob has typed")?;
    ann.receive(&more)?;
    ann.receive(&from_bob)?;
    bob.receive(&from_ann)?;

    let text = fs::read_to_string(&ann.file)?;
    assert_eq!(text, "Please take the dog and food. 🐾\n");
    assert_eq!(text, fs::read_to_string(&bob.file)?);
    assert_eq!(ann.with_caret(), "Please take the dog| and food. 🐾\n");
    assert_eq!(bob.with_caret(), "Please t|ake the dog and food. 🐾\n");
    print!("Ann: {}Bob: {}", ann.with_caret(), bob.with_caret());
    fs::remove_file(&ann.file)?;
    Ok(fs::remove_file(&bob.file)?)
}
