//! Texts of the crates that take long to build.

use automerge::transaction::Transactable;
use automerge::{ActorId, AutoCommit, ObjId, ObjType, ROOT, ReadDoc};
use diamond_types::list::ListCRDT;
use diamond_types::list::encoding::{ENCODE_FULL, ENCODE_PATCH, EncodeOptions};
use loro::{ExportMode, LoroDoc, LoroText};
use yrs::updates::decoder::Decode;
use yrs::{Doc, GetString, ReadTxn, StateVector, Text, TextRef, Transact, TransactionMut, Update};

use super::trace::Edit;
use super::{Author, Column, run};

/// The columns. `yrs` and `automerge` take seconds for a text.
pub fn columns() -> [Column; 4] {
    [
        ("diamond-types", run::<DiamondTypes>, usize::MAX),
        ("yrs", run::<Yrs>, 1),
        ("loro", run::<Loro>, usize::MAX),
        ("automerge", run::<Automerge>, 1),
    ]
}

struct DiamondTypes(ListCRDT);

impl Author for DiamondTypes {
    fn new(writer: usize) -> Self {
        let mut list = ListCRDT::new();
        list.get_or_create_agent_id(&format!("user-{writer}"));
        Self(list)
    }

    fn edit(&mut self, edit: &Edit) {
        if edit.removed > 0 {
            self.0.delete_without_content(0, edit.at..edit.at + edit.removed);
        }
        if !edit.text.is_empty() {
            self.0.insert(0, edit.at, &edit.text);
        }
    }

    fn publish(&mut self, edit: &Edit) -> Vec<u8> {
        let before = self.0.branch.local_version();
        self.edit(edit);
        self.0.oplog.encode_from(ENCODE_PATCH, &before)
    }

    fn receive(&mut self, bytes: &[u8]) {
        self.0.merge_data_and_ff(bytes).expect("the bytes are its own");
    }

    /// The crate has no updates with several edits.
    fn edit_all(&mut self, edits: &[Edit]) {
        for edit in edits {
            self.edit(edit);
        }
    }

    fn encode(&mut self) -> Vec<u8> {
        self.0.oplog.encode(EncodeOptions { compress_content: false, ..ENCODE_FULL })
    }

    fn decode(bytes: &[u8]) -> Self {
        Self(ListCRDT::load_from(bytes).expect("the bytes are its own"))
    }

    fn text(&self) -> String {
        self.0.branch.content().to_string()
    }
}

struct Yrs(Doc, TextRef);

impl Yrs {
    fn apply(&self, transaction: &mut TransactionMut<'_>, edit: &Edit) {
        if edit.removed > 0 {
            self.1.remove_range(transaction, edit.at as u32, edit.removed as u32);
        }
        if !edit.text.is_empty() {
            self.1.insert(transaction, edit.at as u32, &edit.text);
        }
    }
}

impl Author for Yrs {
    fn new(writer: usize) -> Self {
        // Random ids have 32 bits.
        let doc = Doc::with_client_id(0x8000_0000 + writer as u64);
        let text = doc.get_or_insert_text("text");
        Self(doc, text)
    }

    fn edit(&mut self, edit: &Edit) {
        self.apply(&mut self.0.transact_mut(), edit);
    }

    fn publish(&mut self, edit: &Edit) -> Vec<u8> {
        let mut transaction = self.0.transact_mut();
        self.apply(&mut transaction, edit);
        transaction.encode_update_v1()
    }

    fn receive(&mut self, bytes: &[u8]) {
        let update = Update::decode_v1(bytes).expect("the bytes are its own");
        self.0.transact_mut().apply_update(update).expect("the update is its own");
    }

    fn edit_all(&mut self, edits: &[Edit]) {
        let mut transaction = self.0.transact_mut();
        for edit in edits {
            self.apply(&mut transaction, edit);
        }
    }

    fn encode(&mut self) -> Vec<u8> {
        self.0.transact().encode_state_as_update_v1(&StateVector::default())
    }

    fn decode(bytes: &[u8]) -> Self {
        let mut decoded = Self::new(0);
        decoded.receive(bytes);
        decoded
    }

    fn text(&self) -> String {
        self.1.get_string(&self.0.transact())
    }
}

struct Loro(LoroDoc, LoroText);

impl Loro {
    fn apply(&self, edit: &Edit) {
        self.1.delete(edit.at, edit.removed).expect("the range is in the text");
        self.1.insert(edit.at, &edit.text).expect("the index is in the text");
    }
}

impl Author for Loro {
    fn new(writer: usize) -> Self {
        let doc = LoroDoc::new();
        doc.set_peer_id(writer as u64).expect("a new document");
        let text = doc.get_text("text");
        Self(doc, text)
    }

    fn edit(&mut self, edit: &Edit) {
        self.apply(edit);
        self.0.commit();
    }

    fn publish(&mut self, edit: &Edit) -> Vec<u8> {
        let before = self.0.oplog_vv();
        self.edit(edit);
        self.0.export(ExportMode::updates(&before)).expect("there is enough memory")
    }

    fn receive(&mut self, bytes: &[u8]) {
        self.0.import(bytes).expect("the bytes are its own");
    }

    fn edit_all(&mut self, edits: &[Edit]) {
        for edit in edits {
            self.apply(edit);
        }
        self.0.commit();
    }

    fn encode(&mut self) -> Vec<u8> {
        self.0.export(ExportMode::Snapshot).expect("there is enough memory")
    }

    /// Reads the text too, because the crate decodes it at the first read.
    fn decode(bytes: &[u8]) -> Self {
        let decoded = Self::new(0);
        decoded.0.import(bytes).expect("the bytes are its own");
        std::hint::black_box(decoded.1.to_string());
        decoded
    }

    fn text(&self) -> String {
        self.1.to_string()
    }
}

struct Automerge(AutoCommit, ObjId);

impl Automerge {
    fn apply(&mut self, edit: &Edit) {
        let removed = edit.removed as isize;
        self.0.splice_text(&self.1, edit.at, removed, &edit.text).expect("the range is in the text");
    }
}

impl Author for Automerge {
    fn new(writer: usize) -> Self {
        // All replicas begin with the same change, so that they share the text.
        let mut doc = AutoCommit::new().with_actor(ActorId::from([0; 16]));
        let text = doc.put_object(ROOT, "text", ObjType::Text).expect("the root is a map");
        doc.commit();
        doc.set_actor(ActorId::from((writer as u128 + 1).to_be_bytes()));
        Self(doc, text)
    }

    fn edit(&mut self, edit: &Edit) {
        self.apply(edit);
        self.0.commit();
    }

    fn publish(&mut self, edit: &Edit) -> Vec<u8> {
        self.edit(edit);
        self.0.get_last_local_change().map_or_else(Vec::new, |change| change.raw_bytes().to_vec())
    }

    fn receive(&mut self, bytes: &[u8]) {
        self.0.load_incremental(bytes).expect("the bytes are its own");
    }

    fn edit_all(&mut self, edits: &[Edit]) {
        for edit in edits {
            self.apply(edit);
        }
        self.0.commit();
    }

    fn encode(&mut self) -> Vec<u8> {
        self.0.save()
    }

    fn decode(bytes: &[u8]) -> Self {
        let doc = AutoCommit::load(bytes).expect("the bytes are its own");
        let text = doc.get(ROOT, "text").expect("the root is a map").expect("it has the text").1;
        Self(doc, text)
    }

    fn text(&self) -> String {
        self.0.text(&self.1).expect("it is a text")
    }
}
