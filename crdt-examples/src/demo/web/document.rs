//! The replicated document, with one field of each basic type, and the edits that a visitor can make.

use std::collections::BTreeMap;

use crdt_core::{Crdt, GCounter, LwwMap, LwwRegister, OrSet, PnCounter};
use crdt_sync::{Node, NodeError, Written};
use serde::{Deserialize, Serialize};

const MAX_AMOUNT: u32 = 1000;
const MAX_CHARS: usize = 40;

#[derive(Crdt)]
pub(super) struct Shop {
    #[crdt(tag = 1)]
    views: GCounter,
    #[crdt(tag = 2)]
    credits: PnCounter,
    #[crdt(tag = 3)]
    status: LwwRegister<String>,
    #[crdt(tag = 4)]
    tags: OrSet<String>,
    #[crdt(tag = 5)]
    settings: LwwMap<String, String>,
}

#[derive(Clone, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Edit {
    AddViews(u32),
    AddCredits(u32),
    SubtractCredits(u32),
    SetStatus(String),
    InsertTag(String),
    RemoveTag(String),
    SetSetting(String, String),
}

impl Edit {
    /// Checks the limits of a visitor's input.
    pub(super) fn check(&self) -> Result<(), String> {
        match self {
            Self::AddViews(amount) | Self::AddCredits(amount) | Self::SubtractCredits(amount) => {
                check_amount(*amount)
            }
            Self::SetStatus(text) | Self::InsertTag(text) | Self::RemoveTag(text) => check_text(text),
            Self::SetSetting(key, value) => check_text(key).and(check_text(value)),
        }
    }

    /// Writes to one node, which sends the delta to its peers.
    pub(super) fn apply(self, node: &Node<Shop>) -> Result<Written<()>, NodeError> {
        node.update(|shop| match self {
            Self::AddViews(amount) => shop.views.add(amount.into()),
            Self::AddCredits(amount) => shop.credits.add(amount.into()),
            Self::SubtractCredits(amount) => shop.credits.sub(amount.into()),
            Self::SetStatus(status) => shop.status.set(status),
            Self::InsertTag(tag) => shop.tags.insert(tag),
            Self::RemoveTag(tag) => _ = shop.tags.remove(&tag),
            Self::SetSetting(key, value) => shop.settings.insert(key, value),
        })
    }
}

/// The values that a reader of the document sees.
#[derive(PartialEq, Serialize)]
pub(super) struct Values {
    views: u128,
    credits: i128,
    status: Option<String>,
    tags: Vec<String>,
    settings: BTreeMap<String, String>,
}

impl Values {
    pub(super) fn read(node: &Node<Shop>) -> Result<Self, NodeError> {
        node.read(|shop| Self {
            views: shop.views.value(),
            credits: shop.credits.value(),
            status: shop.status.get().cloned(),
            tags: shop.tags.sorted().into_iter().cloned().collect(),
            settings: shop.settings.iter().map(|(key, value)| (key.clone(), value.clone())).collect(),
        })
    }
}

fn check_amount(amount: u32) -> Result<(), String> {
    if (1..=MAX_AMOUNT).contains(&amount) {
        return Ok(());
    }
    Err(format!("an amount must be from 1 to {MAX_AMOUNT}"))
}

fn check_text(text: &str) -> Result<(), String> {
    if text.trim().is_empty() || text.chars().count() > MAX_CHARS {
        return Err(format!("a text must have 1 to {MAX_CHARS} characters, and not only spaces"));
    }
    Ok(())
}
