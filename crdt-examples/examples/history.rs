//! A journal of a document, with the author and the time of each change. The program keeps it beside the
//! document.
//!
//! `cargo run -p crdt-examples --example history`

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crdt_core::{Crdt, Dot, LwwMap, ReplicaId};
use crdt_sync::{Event, Node, Notice, Subscription, certs::Ca};

#[derive(Crdt)]
struct Wiki {
    pages: LwwMap<String, String>,
    /// The user behind each replica id. A node has a new id after each start.
    writers: LwwMap<ReplicaId, String>,
}

/// One change of a page.
struct Record {
    update: Dot,
    /// By the clock of the writer, in milliseconds since 1970.
    at_ms: u64,
    page: String,
    /// The new text, or `None` for a removal.
    text: Option<String>,
}

impl Record {
    /// Returns the name of the writer and the new text.
    fn line(&self, wiki: &Wiki) -> String {
        let writer = wiki.writers.get(&self.update.replica).map_or("somebody", String::as_str);
        format!("{writer}: {}", self.text.as_deref().unwrap_or("(removed)"))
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
                for (_, entry) in delta.entries() {
                    if let WikiEntry::Pages((page, written)) = entry {
                        let page = page.clone();
                        let text = written.value.clone();
                        let at_ms = written.stamp.millis();
                        self.records.push(Record { update, at_ms, page, text });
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

    /// The history of a page, each change with its writer.
    fn of_page(&self, wiki: &Wiki, page: &str) -> Vec<String> {
        let mut records: Vec<&Record> = self.records.iter().filter(|record| record.page == page).collect();
        records.sort_by_key(|record| (record.at_ms, record.update));
        records.iter().map(|record| record.line(wiki)).collect()
    }
}

/// Changes a page as a user, whose name belongs to the replica id of this start.
fn write(node: &Node<Wiki>, user: &str, page: &str, text: &str) -> Result<(), Box<dyn Error>> {
    let written = node.update(|wiki| wiki.pages.insert(page.to_owned(), text.to_owned()))?;
    let me = written.update.ok_or("a new text is a change")?.replica;
    if node.read(|wiki| !wiki.writers.contains_key(&me))? {
        node.update(|wiki| wiki.writers.insert(me, user.to_owned()))?;
    }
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
    write(&lima, "bob", "coffee", "Grind it.")?;
    let last = lima.token()?;
    while !journal.records.iter().any(|record| record.page == "coffee") {
        assert!(journal.follow(&oslo, &mut events).await?);
    }
    oslo.wait_for(&last, Duration::from_secs(60)).await?;

    let history = oslo.read(|wiki| journal.of_page(wiki, "tea"))?;
    assert_eq!(history, ["ann: Boil water.", "bob: Boil water. Wait."]);
    assert_eq!(journal.gaps, 0);
    for line in &history {
        println!("{line}");
    }
    Ok(())
}
