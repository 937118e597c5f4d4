//! The expected values of the document. The model uses no version vector, because a bug could falsify that too.

/// A set of writes, with one bit for each number.
type WriteSet = u128;

/// The values that one node shows.
#[derive(PartialEq, Eq)]
pub(crate) struct View {
    /// The writes whose keys exist.
    pub(crate) writes: WriteSet,
    pub(crate) total: u64,
    pub(crate) text: String,
}

/// One update. It creates a key with its number, and adds 1 to the total.
pub(crate) struct Write {
    pub(crate) number: usize,
    /// An index in the text, and letters that no other write has.
    pub(crate) insertion: Option<(usize, String)>,
    /// The writes that the writer showed before.
    past: WriteSet,
    /// The text of the writer afterwards.
    text: Vec<char>,
}

#[derive(Default)]
pub(super) struct Model {
    writes: Vec<Write>,
}

impl Model {
    /// Records the next write of a node that shows `view`. Returns `None` if a [`WriteSet`] has no bit left.
    pub(super) fn next_write(&mut self, view: &View, edits_text: bool) -> Option<&Write> {
        let number = self.writes.len();
        if number == WriteSet::BITS as usize {
            return None;
        }
        let mut text: Vec<char> = view.text.chars().collect();
        let mut insertion = None;
        if edits_text {
            // Each pair splits an earlier one, so the positions grow deep. Only such updates travel in a frame *stem*.
            let middle = text.len() / 2;
            let letters: String = ('\u{100}'..).skip(2 * number).take(2).collect();
            text.splice(middle..middle, letters.chars());
            insertion = Some((middle, letters));
        }
        self.writes.push(Write { number, insertion, past: view.writes, text });
        self.writes.last()
    }

    /// Checks that each visible write is complete, and that its causal dependencies are visible.
    pub(super) fn check(&self, view: &View) -> Result<(), String> {
        let mut text_bytes = 0;
        for write in self.writes.iter().filter(|write| view.writes >> write.number & 1 == 1) {
            let missing = write.past & !view.writes;
            if missing != 0 {
                return Err(format!(
                    "write {} shows before write {}",
                    write.number,
                    missing.trailing_zeros()
                ));
            }
            text_bytes += write.insertion.as_ref().map_or(0, |(_, letters)| letters.len());
        }
        if view.total != u64::from(view.writes.count_ones()) {
            return Err(format!("the total is {} after {} writes", view.total, view.writes.count_ones()));
        }
        if view.text.len() != text_bytes {
            return Err(format!("the text has {} bytes, not {text_bytes}", view.text.len()));
        }
        Ok(())
    }

    /// Checks that a view has all writes, and that its text keeps the order of letters that each writer has seen.
    pub(super) fn check_final(&self, view: &View) -> Result<(), String> {
        for write in &self.writes {
            if view.writes >> write.number & 1 == 0 {
                return Err(format!("write {} is missing", write.number));
            }
            let mut rest = view.text.chars();
            if !write.text.iter().all(|letter| rest.any(|shown| shown == *letter)) {
                return Err(format!(
                    "the text lacks or reorders letters that write {} has seen",
                    write.number
                ));
            }
        }
        self.check(view)
    }
}
