//! A board with ordered cards on two nodes. Both move and edit the same card at the same time.
//!
//! `cargo run -p crdt-examples --example board`

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crdt_core::{Crdt, Dot, List, ListEditor, LwwRegister, OrSet, Text};
use crdt_sync::{Node, certs::Ca};
use serde::Serialize;

const PATIENCE: Duration = Duration::from_secs(60);

/// All cards are in one list, so that a card can move to another column with all that it holds.
type Board = List<Card>;

#[derive(Crdt, Serialize)]
struct Card {
    column: LwwRegister<String>,
    title: Text,
    tags: OrSet<String>,
}

/// The cards of each column, in their order.
fn shown(board: &Board) -> String {
    ["todo", "doing", "done"].map(|name| shown_column(board, name)).join(" | ")
}

fn shown_column(board: &Board, name: &str) -> String {
    let cards = board.iter().filter(|card| card.column.get().is_some_and(|column| column == name));
    let titles: Vec<String> = cards.map(|card| card.title.to_string()).collect();
    format!("{name}: {}", titles.join(", "))
}

fn add(board: &ListEditor<'_, Card>, column: &str, title: &str) -> Option<Dot> {
    let card = board.push();
    card.column.set(column.to_owned());
    card.title.push_str(title);
    board.id(board.len() - 1)
}

/// Puts a card before another one, into its column. Ids stay right while others move cards, and indices do not.
fn put_before(board: &ListEditor<'_, Card>, card: Dot, next: Dot) -> Option<()> {
    let from = board.index_of(card)?;
    let next = board.index_of(next)?;
    let column = board.entry(next).column.get()?;
    board.entry(from).column.set(column);
    board.move_to(from, if from < next { next - 1 } else { next });
    Some(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let ca = Ca::generate("board")?;
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let oslo = Node::<Board>::builder().listen(any).identity(ca.issue("oslo")?).start().await?;
    let lima = Node::<Board>::builder()
        .listen(any)
        .identity(ca.issue("lima")?)
        .peers([oslo.local_addr()])
        .start()
        .await?;

    let start = oslo.update(|board| {
        for title in ["paint", "buy paint", "clean up"] {
            add(&board, "todo", title);
        }
        add(&board, "doing", "choose a colour")
    })?;
    let colour = start.value.ok_or("the card is in")?;
    lima.wait_for(&start.token, PATIENCE).await?;
    let paint = oslo.read(|board| board.id(0))?.ok_or("it is in")?;
    let buy = oslo.read(|board| board.id(1))?.ok_or("it is in")?;

    // The edits reach the other nodes at any time and in any order.
    let one = oslo.update(|board| {
        put_before(&board, buy, colour)?;
        board.entry(board.index_of(buy)?).tags.insert("shop".to_owned());
        Some(())
    })?;
    let two = lima.update(|board| {
        put_before(&board, buy, paint)?;
        let title = board.entry(board.index_of(buy)?).title;
        title.replace(4..9, "blue paint");
        Some(())
    })?;
    assert!(one.value.is_some() && two.value.is_some());
    oslo.wait_for(&two.token, PATIENCE).await?;
    lima.wait_for(&one.token, PATIENCE).await?;

    let boards = [oslo.read(|board| shown(board))?, lima.read(|board| shown(board))?];
    assert_eq!(boards[0], boards[1]);
    assert_eq!(boards[0].matches("buy blue paint").count(), 1, "a card that two move is there once");
    println!("{}", boards[0]);
    let tags =
        lima.read(|board| board.index_of(buy).and_then(|at| Some(board.get(at)?.tags.contains("shop"))))?;
    assert_eq!(tags, Some(true), "it keeps what both wrote");
    println!("{}", oslo.read(|board| serde_json::to_string(&**board))??);
    Ok(())
}
