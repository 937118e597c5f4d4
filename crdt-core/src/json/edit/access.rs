//! Conversions between a node and serde types, and iteration over its children.

use core::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::dot::Dot;
use crate::json::{Error, Json, JsonEditor, Kind, Value};

impl Json {
    /// Returns the value as any type that serde can read.
    ///
    /// ```
    /// use crdt_core::{Doc, Json, Replica};
    ///
    /// #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    /// struct Profile {
    ///     name: String,
    ///     age: Option<u8>,
    /// }
    ///
    /// let (mut me, mut doc) = (Replica::random(), Doc::<Json>::default());
    /// let ann = Profile { name: "Ann".to_owned(), age: None };
    /// let _ = doc.try_update(&mut me, |doc| doc.set_from(&ann))?;
    /// assert_eq!(doc.to_serde::<Profile>()?, ann);
    /// # Ok::<(), crdt_core::json::Error>(())
    /// ```
    ///
    /// # Errors
    /// If the value does not fit the type. The error includes the path.
    #[doc(alias("deserialize", "from_value", "hydrate"))]
    pub fn to_serde<T: DeserializeOwned>(&self) -> Result<T, Error> {
        self.value().to_serde()
    }

    /// Returns the items of a list in their order, and nothing for other kinds.
    pub fn iter(&self) -> impl Iterator<Item = &Self> + '_ {
        self.as_kind(Kind::List).into_iter().flat_map(Self::items).map(|(_, json)| json)
    }

    /// Returns the keys of a map with their values, in the order of the keys. Returns nothing for other kinds.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &Self)> + '_ {
        self.as_kind(Kind::Map).into_iter().flat_map(Self::fields)
    }

    /// Returns the [id](crate::List::id) of the list item at an index. It stays the same when the item moves.
    #[must_use]
    pub fn id(&self, index: usize) -> Option<Dot> {
        self.as_kind(Kind::List)?.id_at(index)
    }

    /// Returns the ids of the items of a list in their order, and nothing for other kinds.
    pub fn ids(&self) -> impl Iterator<Item = Dot> + '_ {
        self.as_kind(Kind::List).into_iter().flat_map(Self::items).map(|(id, _)| id)
    }

    /// Returns the index of the item with this [id](Json::id), if this is a list that has it.
    #[must_use]
    pub fn index_of(&self, item: Dot) -> Option<usize> {
        self.as_kind(Kind::List)?.position_of(item)
    }
}

/// Prints the visible value as JSON.
impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value().fmt(f)
    }
}

impl JsonEditor<'_> {
    /// Works like [`set`](JsonEditor::set) with any value that serde can write: see [`Json::to_serde`].
    ///
    /// # Errors
    /// As [`set`](JsonEditor::set) and [`Value::from_serde`].
    #[doc(alias("serialize", "to_value", "reconcile"))]
    pub fn set_from<T: Serialize + ?Sized>(&self, value: &T) -> Result<(), Error> {
        self.set(Value::from_serde(value)?)
    }

    /// Returns the value as any type that serde can read, with the changes so far.
    ///
    /// # Errors
    /// If the value does not fit the type. The error includes the path.
    pub fn to_serde<T: DeserializeOwned>(&self) -> Result<T, Error> {
        self.value().to_serde()
    }

    /// Iterates over the editors of the items of a list. You can edit the list during the loop.
    pub fn iter(&self) -> impl Iterator<Item = Self> + '_ {
        let items = (self.kind() == Some(Kind::List)).then(|| self.list.open().ids());
        items.into_iter().flatten().filter_map(|item| self.item(self.index_of(item)?).ok())
    }

    /// Returns the [id](Json::id) of the list item at an index.
    #[must_use]
    pub fn id(&self, index: usize) -> Option<Dot> {
        if self.kind() == Some(Kind::List) { self.list.open().id(index) } else { None }
    }

    /// Returns the index of the item with this [id](Json::id), if this is a list that has it.
    #[must_use]
    pub fn index_of(&self, item: Dot) -> Option<usize> {
        if self.kind() == Some(Kind::List) { self.list.open().index_of(item) } else { None }
    }
}
