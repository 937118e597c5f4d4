//! The expected values, as plain maps and sums without any CRDT.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::net::SocketAddr;

use crdt_core::clock::Stamp;
use crdt_sync::proto::{Engine, MemberState};

use super::app::{Action, App, Traffic, cart, feature_flag, registry, settings};
use crate::Failure;

const REQUESTS_PER_MINUTE: u128 = 10;
const COUNTER_TTL_MS: u64 = 120_000;

#[derive(Clone, Default)]
struct Counter {
    count: u128,
    deadline_ms: u64,
}

#[derive(Clone, Default)]
pub(super) struct Model {
    requests: BTreeMap<(u64, String), Counter>,
    /// The addresses of the running pods.
    pub(super) routes: BTreeSet<SocketAddr>,
    cart: BTreeMap<&'static str, i128>,
    percent: u64,
    theme: Option<&'static str>,
    last_login: Option<u64>,
    views: u128,
    balance: i128,
}

impl Model {
    /// Applies concurrent updates, in the order of their wall times. Each one sees only the state before the round.
    pub(super) fn apply(&mut self, round: &[(u64, Traffic)]) {
        self.requests.retain(|_, counter| round.iter().any(|(wall_ms, _)| *wall_ms < counter.deadline_ms));
        let before = self.clone();
        let quantity_before = |item| before.cart.get(item).copied().unwrap_or(0);
        let mut reset_items = BTreeSet::new();
        for (wall_ms, traffic) in round {
            self.count_requests(traffic, *wall_ms, before.requests.clone());
            self.views += traffic.clients.len() as u128;
            self.balance += i128::from(traffic.payment);
            match traffic.action {
                Action::Add(item) => {
                    if quantity_before(item) < 0 {
                        reset_items.insert(item);
                    }
                    *self.cart.entry(item).or_default() += 1;
                }
                Action::Decrement(item) => *self.cart.entry(item).or_default() -= 1,
                Action::RemoveLine(item) => _ = reset_items.insert(item),
                Action::RollOut { percent } => self.percent = percent,
                Action::SetTheme(theme) => self.theme = Some(theme),
                Action::RemoveTheme => self.theme = None,
                Action::LogIn { second } => self.last_login = self.last_login.max(Some(second)),
            }
        }
        for item in reset_items {
            *self.cart.entry(item).or_default() -= quantity_before(item);
        }
    }

    pub(super) fn check_values(&self, app: &App, wall_ms: u64) -> Result<(), Failure> {
        let shown = app.requests.at(Stamp::from_millis(wall_ms)).iter();
        let shown: BTreeMap<_, _> = shown.map(|(key, count)| (key, count.value())).collect();
        let live = self.requests.iter().filter(|(_, counter)| wall_ms < counter.deadline_ms);
        compare("requests", shown, live.map(|(key, counter)| (key, counter.count)).collect())?;
        let lines = self.cart.clone().into_iter().filter(|(_, quantity)| *quantity > 0);
        compare("cart", cart::lines(&app.cart), lines.collect())?;
        let users = (0..100).filter(|user| feature_flag::is_on(&app.flags, "checkout", *user, false));
        compare("rollout", users.count() as u64, self.percent)?;
        compare("theme", settings::theme(&app.account), self.theme.unwrap_or("light"))?;
        compare("last login", app.account.last_login.get().copied(), self.last_login)?;
        compare("views", app.views.value(), self.views)?;
        compare("balance", app.balance.value(), self.balance)
    }

    pub(super) fn check_routes(&self, pod: &Engine<App>) -> Result<(), Failure> {
        let mut members = pod.members();
        members.retain(|member| member.state == MemberState::Here);
        let is_reachable =
            |name: &str| name == pod.config().name || members.iter().any(|member| member.name == name);
        let routes = registry::routes(&pod.doc().registry, "web", is_reachable);
        compare("routes", &routes.into_iter().collect(), &self.routes)
    }

    fn count_requests(
        &mut self,
        traffic: &Traffic,
        wall_ms: u64,
        mut seen: BTreeMap<(u64, String), Counter>,
    ) {
        for client in &traffic.clients {
            let key = (traffic.minute, client.clone());
            let counter = self.requests.entry(key.clone()).or_default();
            let attempts = &mut seen.entry(key).or_default().count;
            if *attempts == 0 {
                counter.deadline_ms = wall_ms + COUNTER_TTL_MS;
            }
            *attempts += 1;
            if *attempts <= REQUESTS_PER_MINUTE {
                counter.count += 1;
            }
        }
    }
}

fn compare<T: PartialEq + Debug>(name: &str, shown: T, expected: T) -> Result<(), Failure> {
    if shown == expected {
        return Ok(());
    }
    Err(format!("wrong {name}: a pod shows {shown:?}, but the model has {expected:?}").into())
}
