//! Decides from a comparison of hashes when to send a peer a whole table.

/// The comparisons of one table on one link.
///
/// A node sends its table once, and then each change. After that, different hashes mostly mean that a change is on its
/// way. In a large cluster this is true at most times, so it is no reason to send the table again.
#[derive(Debug, Default)]
pub(in crate::proto) struct Comparison {
    /// The hashes of this node and of the peer at the last comparison.
    last: Option<(u64, u64)>,
}

impl Comparison {
    pub(in crate::proto) fn has_begun(&self) -> bool {
        self.last.is_some()
    }

    /// Returns whether to send the whole table: the hashes differ at the first comparison, or twice in the same way.
    pub(in crate::proto) fn needs_all(&mut self, ours: u64, theirs: u64) -> bool {
        let last = self.last.replace((ours, theirs));
        ours != theirs && last.is_none_or(|last| last == (ours, theirs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_sent_at_first_and_when_a_difference_stays() {
        let mut comparison = Comparison::default();
        let hashes = [(1, 2), (3, 4), (5, 5), (5, 5), (6, 5), (6, 5)];
        let sent = hashes.map(|(ours, theirs)| comparison.needs_all(ours, theirs));
        assert_eq!(sent, [true, false, false, false, false, true]);
    }
}
