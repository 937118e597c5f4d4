//! A journal of a document, with the author and the time of each change. The program keeps it beside the
//! document.
//!
//! `cargo run -p crdt-examples --example history`

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crdt_core::{Crdt, Dot, LwwMap, LwwRegister};
use crdt_sync::{Event, Node, Notice, Subscription, certs::Ca};

#[derive(Crdt)]
struct Wiki {
    pages: LwwMap<String, String>,
    /// Each update names its author here. A replica id cannot, because nodes pass their ids on.
    last_author: LwwRegister<String>,
}

/// One change of a page.
struct Record {
    update: Dot,
    /// By the clock of the writer, in milliseconds since 1970.
    at_ms: u64,
    author: String,
    page: String,
    /// The new text, or `None` for a removal.
    text: Option<String>,
}

impl Record {
    /// Returns the author and the new text.
    fn line(&self) -> String {
        format!("{}: {}", self.author, self.text.as_deref().unwrap_or("(removed)"))
    }
}

/// The records in the order of their arrival. A program that must keep them writes them to a database.
#[derive(Default)]
struct Journal {
    records: Vec<Record>,
    /// How many events were lost, or came without their changes.
    gaps: u64,
}

impl Journal {
    /// Records the next event. Returns false if the node has ended.
    async fn follow(
        &mut self,
        node: &Node<Wiki>,
        events: &mut Subscription<Wiki>,
    ) -> Result<bool, Box<dyn Error>> {
        match events.next().await {
            Some(Notice::Event(Event::Applied { update, .. })) => {
                let Some(delta) = node.delta_of(update)? else {
                    self.gaps += 1;
                    return Ok(true);
                };
                let author = delta.entries().iter().find_map(|(_, entry)| match entry {
                    WikiEntry::LastAuthor(written) => Some(written.value.as_str()),
                    _ => None,
                });
                for (_, entry) in delta.entries() {
                    if let WikiEntry::Pages((page, written)) = entry {
                        let page = page.clone();
                        let text = written.value.clone();
                        let at_ms = written.stamp.millis();
                        let author = author.unwrap_or("somebody").to_owned();
                        self.records.push(Record { update, at_ms, author, page, text });
                    }
                }
            }
            // A state transfer brings no single updates. A connected node gets one too, if it lags.
            Some(Notice::Event(Event::WalkMerged { .. })) => self.gaps += 1,
            Some(Notice::Lagged { missed, .. }) => self.gaps += missed,
            Some(_) => {}
            None => return Ok(false),
        }
        Ok(true)
    }

    /// The history of a page, each change with its author.
    fn of_page(&self, page: &str) -> Vec<String> {
        let mut records: Vec<&Record> = self.records.iter().filter(|record| record.page == page).collect();
        records.sort_by_key(|record| (record.at_ms, record.update));
        records.iter().map(|record| record.line()).collect()
    }
}

/// Changes a page as a user.
fn write(node: &Node<Wiki>, user: &str, page: &str, text: &str) -> Result<(), Box<dyn Error>> {
    node.update(|wiki| {
        wiki.pages.insert(page.to_owned(), text.to_owned());
        wiki.last_author.set(user.to_owned());
    })?;
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let ca = Ca::generate("wiki")?;
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let oslo = Node::<Wiki>::builder().listen(any).identity(ca.issue("oslo")?).start().await?;
    let lima = Node::<Wiki>::builder()
        .listen(any)
        .identity(ca.issue("lima")?)
        .peers([oslo.local_addr()])
        .start()
        .await?;
    let mut journal = Journal::default();
    let mut events = oslo.subscribe();

    write(&oslo, "ann", "tea", "Boil water.")?;
    lima.wait_for(&oslo.token()?, Duration::from_secs(60)).await?;
    write(&lima, "bob", "tea", "Boil water. Wait.")?;
    write(&lima, "eve", "tea", "Boil water. Wait. Drink.")?;
    write(&lima, "bob", "coffee", "Grind it.")?;
    while !journal.records.iter().any(|record| record.page == "coffee") {
        assert!(journal.follow(&oslo, &mut events).await?);
    }

    let history = journal.of_page("tea");
    assert_eq!(history, ["ann: Boil water.", "bob: Boil water. Wait.", "eve: Boil water. Wait. Drink."]);
    assert_eq!(journal.gaps, 0);
    for line in &history {
        println!("{line}");
    }
    Ok(())
}
