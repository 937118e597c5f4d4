//! `ExpiringMap`: a session store on two nodes. Sessions expire, and a logout or a demotion survives a network partition.
//!
//! `cargo run -p crdt-examples --example sessions`

use std::error::Error;
use std::time::Duration;

use crdt_core::{Crdt, ExpiringMap, LwwRegister};
use crdt_sync::{Identity, Node};
use serde::{Deserialize, Serialize};

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

/// A session without any visit ends this long after the login.
const FIRST_TTL: Duration = Duration::from_secs(10 * 60);
/// Any other session ends this long after its last visit.
const TTL: Duration = Duration::from_secs(30 * 60);
const TIMEOUT: Duration = Duration::from_secs(60);

/// The sessions by id. A real service draws a random id for each login, and never reuses one.
type Store = ExpiringMap<u128, Session>;

#[derive(Crdt)]
struct Session {
    #[crdt(tag = 1, required)]
    user: LwwRegister<String>,
    #[crdt(tag = 2)]
    role: LwwRegister<Role>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Role {
    Admin,
    Reader,
}

struct Sessions(Node<Store>);

impl Sessions {
    async fn start(name: &str, secret: &str) -> Result<Self> {
        let identity = Identity::from_secret("sessions", name, secret)?;
        Ok(Self(Node::builder().listen("127.0.0.1:0".parse()?).identity(identity).start().await?))
    }

    fn log_in(&self, id: u128, user: &str, role: Role) -> Result {
        self.0.update(|all| {
            let session = all.insert(id, FIRST_TTL);
            session.user.set(user.to_owned());
            session.role.set(role);
        })?;
        Ok(())
    }

    /// Returns the role of a live session, and extends it. The extension writes only the deadline.
    fn visit(&self, id: u128) -> Result<Option<Role>> {
        Ok(self.0.update(|all| all.touch(&id, TTL)?.role.get())?.value)
    }

    /// Works even if the session has expired here, while another node extends it.
    fn demote(&self, id: u128) -> Result {
        self.0.update(|all| all.edit(&id).role.set(Role::Reader))?;
        Ok(())
    }

    /// Works even if the login has not reached this node.
    fn log_out(&self, id: u128) -> Result {
        self.0.update(|all| all.remove(&id))?;
        Ok(())
    }

    /// Ends the user's sessions that have reached this node.
    fn log_out_everywhere(&self, user: &str) -> Result {
        self.0.update(|all| all.retain(|_, session| session.user.get().as_deref() != Some(user)))?;
        Ok(())
    }

    /// Returns the sessions that are still live after this time without a visit.
    fn live_after(&self, idle: Duration) -> Result<Vec<(u128, Role)>> {
        let time = self.0.now().after(idle);
        Ok(self.0.read(|all| {
            let live = all.at(time).sorted().into_iter();
            live.filter_map(|(id, session)| Some((*id, *session.role.get()?))).collect()
        })?)
    }
}

/// Waits until each node has the writes of the other.
async fn converge(one: &Sessions, two: &Sessions) -> Result {
    one.0.wait_for(&two.0.token()?, TIMEOUT).await?;
    Ok(two.0.wait_for(&one.0.token()?, TIMEOUT).await?)
}

#[tokio::main]
pub(crate) async fn main() -> Result {
    let secret = Identity::new_secret();
    let oslo = Sessions::start("oslo", &secret).await?;
    let lima = Sessions::start("lima", &secret).await?;
    lima.0.add_peer(oslo.0.local_addr())?;

    let [ann, bob, eve_phone, eve_desk, joe, kim] = [1, 2, 3, 4, 5, 6];
    for (id, user) in [(ann, "ann"), (bob, "bob"), (eve_phone, "eve"), (eve_desk, "eve"), (joe, "joe")] {
        oslo.log_in(id, user, Role::Admin)?;
    }
    converge(&oslo, &lima).await?;

    // During a partition, Oslo takes rights away. Lima does not know that, and extends the same sessions afterwards.
    lima.0.cut(None);
    oslo.demote(ann)?;
    oslo.log_out(bob)?;
    oslo.log_out_everywhere("eve")?;
    for id in [ann, bob, eve_phone, eve_desk] {
        assert_eq!(lima.visit(id)?, Some(Role::Admin));
    }
    // Kim's logout reaches Oslo before her login does.
    lima.log_in(kim, "kim", Role::Admin)?;
    oslo.log_out(kim)?;
    lima.0.heal();
    converge(&oslo, &lima).await?;

    for store in [&oslo, &lima] {
        assert_eq!(store.visit(bob)?, None, "a visit does not undo a logout");
        assert_eq!(store.live_after(Duration::ZERO)?, [(ann, Role::Reader), (joe, Role::Admin)]);
        assert_eq!(store.live_after(FIRST_TTL)?, [(ann, Role::Reader)], "only Ann has visited");
        assert_eq!(store.live_after(TTL)?, [], "her session expires too");
    }
    println!("the demotion and all logouts survived the partition");
    lima.0.shutdown().await;
    oslo.0.shutdown().await;
    Ok(())
}
