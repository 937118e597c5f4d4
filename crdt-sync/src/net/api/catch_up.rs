//! The wait for the updates of all members.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use super::host::Host;
use crate::net::env::Boxed;
use crate::net::hub::Hub;
use crate::net::tasks::deletions::Round;
use crate::net::tasks::wait::within;
use crate::proto::Machine;

const POLL: Duration = Duration::from_millis(5);

impl Host {
    /// Waits until this host has all changes of a document that the other members had at the time of the call. This includes
    /// its creation and its deletion. Returns `false` if the limit passes first, for example because a member has no link.
    ///
    /// It takes about two round trips. It needs hosts that [keep all documents](crate::HostBuilder::keep_all), version 0.1.2 or
    /// later on each, and a link to each. With a [placement](crate::HostBuilder::placement), only the holders need a link.
    #[doc(alias("barrier", "sync", "strong read"))]
    pub async fn catch_up(&self, name: &str, limit: Duration) -> bool {
        within(limit, catch_up(self.hub(), name)).await.is_some()
    }
}

#[inline(never)]
fn catch_up<'a>(hub: &'a Hub, name: &'a str) -> Boxed<'a, ()> {
    Box::pin(async move {
        let mut members = hub.read(Machine::others);
        // A linked host without the name can still be handing it over.
        members.retain(|member| hub.placed.holds(member, name) || hub.is_linked(Some(member), None));
        let have_answered = |answered: &[String]| members.iter().all(|member| answered.contains(member));
        // A member with changes has opened a substream before it answers.
        Round::until(hub, have_answered).await;
        let mut asked = BTreeMap::new();
        while hub
            .find(name)
            .is_some_and(|document| !document.input(hub, |engine, _| engine.catch_up(&mut asked)))
        {
            sleep(POLL).await;
        }
    })
}
