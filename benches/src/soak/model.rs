//! The expected values, as plain maps and sums without any CRDT.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::net::SocketAddr;

use crdt_sync::proto::{Engine, MemberState};

use super::app::{Action, App, Traffic, cart, feature_flag, registry, settings};
use crate::Failure;

const REQUESTS_PER_MINUTE: u128 = 10;

#[derive(Clone, Default)]
pub(super) struct Model {
    pub(super) requests: BTreeMap<(u64, String), u128>,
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
    /// Applies concurrent updates, in the order of their timestamps. Each one sees only the state before the round.
    pub(super) fn apply(&mut self, round: &[Traffic]) {
        let before = self.clone();
        let quantity_before = |item| before.cart.get(item).copied().unwrap_or(0);
        let mut reset_items = BTreeSet::new();
        for traffic in round {
            self.count_requests(traffic, before.requests.clone());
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
                Action::RemoveTheme if before.theme.is_some() => self.theme = None,
                Action::RemoveTheme => {}
                Action::LogIn { second } => self.last_login = self.last_login.max(Some(second)),
            }
        }
        for item in reset_items {
            *self.cart.entry(item).or_default() -= quantity_before(item);
        }
    }

    pub(super) fn check_values(&self, app: &App) -> Result<(), Failure> {
        let requests = app.requests.iter().map(|(key, count)| (key.clone(), count.value()));
        compare("requests", &requests.collect(), &self.requests)?;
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

    fn count_requests(&mut self, traffic: &Traffic, mut seen: BTreeMap<(u64, String), u128>) {
        for client in &traffic.clients {
            let key = (traffic.minute, client.clone());
            let attempts = seen.entry(key.clone()).or_default();
            *attempts += 1;
            if *attempts <= REQUESTS_PER_MINUTE {
                *self.requests.entry(key).or_default() += 1;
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
