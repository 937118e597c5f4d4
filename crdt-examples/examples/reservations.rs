//! Seats that are held for some minutes. A hold ends with a payment or by itself, and no seat is sold twice.
//!
//! `cargo run -p crdt-examples --example reservations`

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crdt_core::{BoundedCounter, Crdt, InsufficientRights, LwwRegister, OrMap};
use crdt_sync::{Host, Node, NodeError, TryError, certs::Ca};
use serde::{Deserialize, Serialize};

/// A hold lasts this long, in milliseconds.
const LASTS: u64 = 10 * 60_000;
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Crdt)]
struct Show {
    /// The seats that are neither sold nor held.
    free: BoundedCounter,
    /// By order number.
    holds: OrMap<String, LwwRegister<Hold>>,
}

/// Only the host that made a hold ends it. So no two hosts return the same seats.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Hold {
    by: String,
    seats: u64,
    ends: u64,
}

/// Takes the seats and notes the hold in one update. It fails if this host cannot get enough seats.
fn hold(show: &Node<Show>, order: &str, seats: u64, now: u64) -> Result<(), TryError<InsufficientRights>> {
    let hold = Hold { by: show.name().to_owned(), seats, ends: now + LASTS };
    let written = show.try_update(|show| {
        show.free.sub(seats)?;
        show.holds.entry(order).set(hold);
        Ok(())
    });
    written.map(drop)
}

/// Sells the held seats. Returns `false` if the hold has ended, or if another host made it.
fn pay(show: &Node<Show>, order: &str, now: u64) -> Result<bool, NodeError> {
    let name = show.name();
    let is_held = show.read(|show| {
        let hold = show.holds.get(order).and_then(|hold| hold.get());
        hold.is_some_and(|hold| hold.by == name && now < hold.ends)
    })?;
    if is_held {
        show.update(|show| show.holds.remove(order))?;
    }
    Ok(is_held)
}

/// Returns the seats of all holds of this host that have ended. Call it every minute, and after a start.
fn sweep(show: &Node<Show>, now: u64) -> Result<u64, NodeError> {
    let name = show.name();
    let ended = show.read(|show| {
        let holds = show.holds.iter().filter_map(|(order, hold)| Some((order.clone(), hold.get()?.clone())));
        holds.filter(|(_, hold)| hold.by == name && now >= hold.ends).collect::<Vec<_>>()
    })?;
    let seats = ended.iter().map(|(_, hold)| hold.seats).sum();
    if !ended.is_empty() {
        show.update(|show| {
            show.free.add(seats);
            for (order, _) in &ended {
                show.holds.remove(order);
            }
        })?;
    }
    Ok(seats)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let ca = Ca::generate("tickets")?;
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let web = Host::builder().listen(any).identity(ca.issue("web")?).start().await?;
    let desk =
        Host::builder().listen(any).identity(ca.issue("desk")?).peers([web.local_addr()]).start().await?;
    let web = web.open::<Show>("shows/hamlet").await?;
    let desk = desk.open::<Show>("shows/hamlet").await?;
    desk.wait_for(&web.update(|show| show.free.add(4))?.token, PATIENCE).await?;

    let noon = 1_800_000_000_000;
    hold(&web, "order 1", 2, noon)?;
    hold(&web, "order 2", 2, noon)?;
    assert!(hold(&desk, "order 3", 1, noon).is_err(), "all seats are held");
    assert!(pay(&web, "order 1", noon + 1)?);
    assert!(!pay(&web, "order 2", noon + LASTS)?, "too late");
    assert_eq!(sweep(&web, noon + LASTS)?, 2);

    // The seats are free again, and the desk gets them on request.
    let sold = async {
        while hold(&desk, "order 3", 2, noon + LASTS).is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, sold).await?;
    assert!(pay(&desk, "order 3", noon + LASTS + 1)?);
    assert_eq!(desk.read(|show| show.free.value())?, 0);
    println!("4 seats, 2 orders, and one hold that ended");
    Ok(())
}
