//! Access to the children of a small or full node, regardless of its visible kind.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::string::String;
use core::cell::OnceCell;

use super::child::Child;
use super::parts::Json as Parts;
use super::small::{Field, Item, Small};
use crate::dot::Dot;
use crate::json::Json;
use crate::list::List;
use crate::map::OrMap;
use crate::view::Crdt;

fn pair<'a>((key, child): (&'a String, &'a Child)) -> (&'a str, &'a Json) {
    (key, &child.json)
}

impl Field {
    fn pair(&self) -> (&str, &Json) {
        (self.key.as_str(), &self.json)
    }

    fn is_visible(&self) -> bool {
        !Crdt::is_empty(&self.json)
    }
}

impl Json {
    /// Returns the parts of the node. A small node is expanded into a copy.
    pub(in crate::json) fn expanded(&self) -> Option<Cow<'_, Parts>> {
        let copy = self.small().map(|small| Cow::Owned(small.clone().into_parts(None)));
        copy.or_else(|| self.parts().map(Cow::Borrowed))
    }

    /// Like `expanded`, but stores the copy in `cache`.
    pub(in crate::json) fn expanded_cached<'a>(
        &'a self,
        cache: &'a OnceCell<Box<Parts>>,
    ) -> Option<&'a Parts> {
        let Some(small) = self.small() else { return self.parts() };
        Some(cache.get_or_init(|| Box::new(small.clone().into_parts(None))))
    }

    fn full_map(&self) -> Option<&OrMap<String, Child>> {
        self.parts()?.map.get()
    }

    fn full_list(&self) -> Option<&List<Child>> {
        self.parts()?.list.get()
    }

    fn small_fields(&self) -> impl Iterator<Item = &Field> {
        self.small().map_or(&[][..], Small::fields).iter()
    }

    fn small_items(&self) -> impl Iterator<Item = (Dot, &Item)> {
        let items = self.small().map_or(&[][..], Small::items).iter();
        items.filter_map(|item| Some((self.small()?.header.id(item), item)))
    }

    pub(in crate::json) fn has_fields(&self) -> bool {
        self.full_map().map_or_else(|| self.small_fields().any(Field::is_visible), |map| !map.is_empty())
    }

    pub(in crate::json) fn field_count(&self) -> usize {
        self.full_map()
            .map_or_else(|| self.small_fields().filter(|field| field.is_visible()).count(), OrMap::len)
    }

    /// Returns the value of a key, if it is visible.
    pub(in crate::json) fn field(&self, key: &str) -> Option<&Self> {
        match self.small() {
            Some(small) => small.field(key).filter(|json| !Crdt::is_empty(*json)),
            None => Some(&self.full_map()?.get(key)?.json),
        }
    }

    /// Returns the value of a key, even if it is hidden.
    pub(in crate::json) fn stored_field(&self, key: &str) -> Option<&Self> {
        match self.small() {
            Some(small) => small.field(key),
            None => Some(&self.full_map()?.stored(key)?.json),
        }
    }

    /// Returns the visible keys and their values, sorted by key.
    pub(in crate::json) fn fields(&self) -> impl Iterator<Item = (&str, &Self)> {
        let full = self.full_map().map(OrMap::sorted).unwrap_or_default().into_iter().map(pair);
        full.chain(self.small_fields().filter(|field| field.is_visible()).map(Field::pair))
    }

    /// Visits the visible keys and the leftovers, in any order. The flag is `true` for visible keys.
    pub(in crate::json) fn each_field<'a>(&'a self, each: &mut dyn FnMut(&'a str, &'a Self, bool)) {
        if let Some(map) = self.full_map() {
            for (key, child) in map.iter() {
                each(key, &child.json, true);
            }
            for (key, child) in map.leftovers() {
                each(key, &child.json, false);
            }
        }
        for field in self.small_fields().filter(|field| field.is_visible() || field.json.is_leftover()) {
            each(field.key.as_str(), &field.json, field.is_visible());
        }
    }

    pub(in crate::json) fn item_count(&self) -> usize {
        self.full_list()
            .map_or_else(|| self.small_items().filter(|(_, item)| item.is_visible()).count(), List::len)
    }

    /// Returns the visible items in list order.
    pub(in crate::json) fn items(&self) -> impl Iterator<Item = (Dot, &Self)> {
        let mut full = self.full_list().map(List::pairs);
        let mut small = self.small_items().filter(|(_, item)| item.is_visible());
        core::iter::from_fn(move || match &mut full {
            Some(full) => full.next().map(|(id, child)| (id, &child.json)),
            None => small.next().map(|(id, item)| (id, &item.json)),
        })
    }

    pub(in crate::json) fn item_at(&self, index: usize) -> Option<&Self> {
        match self.full_list() {
            Some(list) => Some(&list.get(index)?.json),
            None => Some(self.items().nth(index)?.1),
        }
    }

    pub(in crate::json) fn id_at(&self, index: usize) -> Option<Dot> {
        self.full_list().map_or_else(|| Some(self.items().nth(index)?.0), |list| list.id(index))
    }

    pub(in crate::json) fn position_of(&self, item: Dot) -> Option<usize> {
        self.full_list()
            .map_or_else(|| self.items().position(|(id, _)| id == item), |list| list.index_of(item))
    }

    /// Returns the value of an item, even if it is hidden.
    pub(in crate::json) fn stored_item(&self, id: Dot) -> Option<&Self> {
        match self.small() {
            Some(small) => Some(&small.item(id)?.json),
            None => Some(&self.full_list()?.stored(id)?.json),
        }
    }

    /// Returns whether an item's insertion entry is live. The item is then visible even without content.
    pub(in crate::json) fn is_inserted(&self, id: Dot) -> bool {
        self.small().and_then(|small| small.item(id)).is_some_and(Item::is_inserted)
            || self.full_list().is_some_and(|list| list.is_inserted(id))
    }

    /// Returns the edits of removed items, in any order.
    pub(in crate::json) fn leftover_items(&self) -> impl Iterator<Item = (Dot, &Self)> {
        let full =
            self.full_list().into_iter().flat_map(List::leftovers).map(|(id, child)| (id, &child.json));
        let small = self.small_items().filter(|(_, item)| !item.is_visible() && item.json.is_leftover());
        full.chain(small.map(|(id, item)| (id, &item.json)))
    }
}
