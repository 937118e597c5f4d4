//! A session store on two nodes. Sessions end by themselves, and none comes back from a node that was away.
//!
//! `cargo run -p crdt-examples --example sessions`

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use crdt_core::{Crdt, EwFlag, OrMap, RankedRegister, Until};
use crdt_sync::{Node, NodeError, certs::Ca};

/// A session ends so long after the last visit, in milliseconds.
const LASTS: u64 = 30 * 60_000;
/// Ended sessions stay for a day. A node that was away for longer can keep a closed session open, for at most `LASTS`.
const KEPT: u64 = 24 * 60 * 60_000;

type Store = OrMap<String, Session>;

#[derive(Crdt)]
struct Session {
    /// The user, until the session ends. Of two visits at the same time, the one with the later end counts.
    user: RankedRegister<Until<String>>,
    /// Set by a logout, which wins over a visit at the same time.
    closed: EwFlag,
}

/// All times are in milliseconds since 1970.
struct Sessions(Node<Store>);

impl Sessions {
    fn open(&self, id: &str, user: &str, now: u64) -> Result<(), NodeError> {
        let session = Until::new(now + LASTS, user.to_owned());
        self.0.update(|all| all.entry(id).user.set(session)).map(drop)
    }

    /// Returns the user of a session that is open, and extends it.
    fn visit(&self, id: &str, now: u64) -> Result<Option<String>, NodeError> {
        let user = self.user(id, now)?;
        if let Some(user) = &user {
            self.open(id, user, now)?;
        }
        Ok(user)
    }

    fn user(&self, id: &str, now: u64) -> Result<Option<String>, NodeError> {
        self.0.read(|all| {
            let open = all.get(id).filter(|session| !session.closed.is_enabled());
            open.and_then(|session| session.user.at(now)).cloned()
        })
    }

    fn close(&self, id: &str) -> Result<(), NodeError> {
        self.0.update(|all| all.entry(id).closed.enable()).map(drop)
    }

    /// Removes sessions that ended long ago. A removal affects only writes that this node has seen.
    fn sweep(&self, now: u64) -> Result<usize, NodeError> {
        let cutoff = now.saturating_sub(KEPT);
        let expired: Vec<String> = self.0.read(|all| {
            let ended = all.iter().filter(|(_, session)| session.user.has_ended(cutoff));
            ended.map(|(id, _)| id.clone()).collect()
        })?;
        if !expired.is_empty() {
            self.0.update(|all| {
                for id in &expired {
                    all.remove(id);
                }
            })?;
        }
        Ok(expired.len())
    }
}

/// Waits until both nodes show the same.
async fn meet(one: &Sessions, two: &Sessions) -> Result<(), Box<dyn Error>> {
    let limit = Duration::from_secs(60);
    one.0.wait_for(&two.0.token()?, limit).await?;
    Ok(two.0.wait_for(&one.0.token()?, limit).await?)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let ca = Ca::generate("sessions")?;
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let oslo = Node::<Store>::builder().listen(any).identity(ca.issue("oslo")?).start().await?;
    let lima = Node::<Store>::builder()
        .listen(any)
        .identity(ca.issue("lima")?)
        .peers([oslo.local_addr()])
        .start()
        .await?;
    let oslo = Sessions(oslo);
    let lima = Sessions(lima);

    let noon = 1_800_000_000_000;
    oslo.open("ann's phone", "ann", noon)?;
    oslo.open("bob's desk", "bob", noon)?;
    meet(&oslo, &lima).await?;
    assert_eq!(lima.visit("ann's phone", noon + LASTS / 2)?.as_deref(), Some("ann"));

    // Lima is away. It still serves Bob after his logout in Oslo.
    lima.0.cut(None);
    assert_eq!(lima.visit("bob's desk", noon + 1)?.as_deref(), Some("bob"));
    oslo.close("bob's desk")?;
    lima.0.heal();
    meet(&oslo, &lima).await?;
    for store in [&oslo, &lima] {
        assert_eq!(store.user("bob's desk", noon + 2)?, None, "he logged out");
        assert_eq!(store.user("ann's phone", noon + LASTS)?.as_deref(), Some("ann"), "her visit counts");
        assert_eq!(store.user("ann's phone", noon + 2 * LASTS)?, None, "it has ended");
    }

    // Oslo removes ended sessions. Lima is away and still has them.
    lima.0.cut(None);
    assert_eq!(oslo.sweep(noon + KEPT + 2 * LASTS)?, 2);
    lima.0.heal();
    meet(&oslo, &lima).await?;
    assert!(oslo.0.read(|all| all.is_empty())? && lima.0.read(|all| all.is_empty())?);
    println!("no session came back");
    Ok(())
}
