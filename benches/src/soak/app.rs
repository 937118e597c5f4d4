//! One document with five recipes of `crdt-examples` and two long-lived counters.

#![expect(dead_code, reason = "engines in virtual time replace the nodes and the `main` of each example")]

#[path = "../../../crdt-examples/examples/cart.rs"]
pub(super) mod cart;
#[path = "../../../crdt-examples/examples/feature_flag.rs"]
pub(super) mod feature_flag;
#[path = "../../../crdt-examples/examples/rate_limit.rs"]
pub(super) mod rate_limit;
#[path = "../../../crdt-examples/examples/registry.rs"]
pub(super) mod registry;
#[path = "../../../crdt-examples/examples/settings.rs"]
pub(super) mod settings;

use crdt_core::{Crdt, GCounter, PnCounter};
use rand::RngExt;
use rand::rngs::ChaCha8Rng;

use self::feature_flag::Rollout;

#[derive(Crdt)]
pub(super) struct App {
    pub(super) requests: rate_limit::Requests,
    pub(super) cart: cart::Cart,
    pub(super) flags: feature_flag::Flags,
    pub(super) account: settings::Account,
    pub(super) registry: registry::Registry,
    pub(super) views: GCounter,
    pub(super) balance: PnCounter,
}

/// The requests that one pod serves in one update.
pub(super) struct Traffic {
    pub(super) minute: u64,
    /// The client of each request.
    pub(super) clients: Vec<String>,
    pub(super) payment: i64,
    pub(super) action: Action,
}

#[derive(Clone, Copy)]
pub(super) enum Action {
    Add(&'static str),
    Decrement(&'static str),
    RemoveLine(&'static str),
    RollOut { percent: u64 },
    SetTheme(&'static str),
    RemoveTheme,
    LogIn { second: u64 },
}

impl Traffic {
    /// Draws requests from this many clients, and enough from one more client to reach the limit.
    pub(super) fn random(rng: &mut ChaCha8Rng, minute: u64, clients: usize) -> Self {
        let item = ["book", "pen"][rng.random_range(0..2)];
        let action = match rng.random_range(0..10) {
            0 | 1 => Action::Add(item),
            2..=4 => Action::Decrement(item),
            5 => Action::RemoveLine(item),
            6 => Action::RollOut { percent: rng.random_range(0..=100) },
            7 => Action::SetTheme(["dark", "sepia"][rng.random_range(0..2)]),
            8 => Action::RemoveTheme,
            _ => Action::LogIn { second: 60 * minute + rng.random_range(0..60) },
        };
        let mut names = vec!["crawler".to_owned(); rng.random_range(1..15)];
        names.extend((0..clients / 4).map(|_| format!("client-{}", rng.random_range(0..clients))));
        Self { minute, clients: names, payment: rng.random_range(-100..=100), action }
    }

    pub(super) fn serve(&self, app: &AppEditor<'_>) {
        for client in &self.clients {
            rate_limit::admit(&app.requests, self.minute, client);
        }
        app.views.add(self.clients.len() as u64);
        app.balance.add_signed(self.payment);
        match self.action {
            Action::Add(item) => cart::add(&app.cart, item, 1),
            Action::Decrement(item) => app.cart.entry(item).sub(1),
            Action::RemoveLine(item) => _ = app.cart.remove(item),
            Action::RollOut { percent } => {
                app.flags.entry("checkout").set(Rollout { percent, for_staff: false })
            }
            Action::SetTheme(theme) => settings::set(&app.account, "theme", theme),
            Action::RemoveTheme => _ = app.account.settings.remove("theme"),
            Action::LogIn { second } => _ = app.account.last_login.raise(second),
        }
    }
}
