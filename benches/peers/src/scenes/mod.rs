//! Measures every row for one contender, and compares its final contents with the expected ones.

mod sizes;
mod times;

use std::fmt;

pub use sizes::sizes;
pub use times::times;

use crate::contender::Contender;
use crate::items::{Items, Shape};
use crate::rows::Row;

/// The amount of work.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// The number of keys of a state.
    pub keys: usize,
    /// The number of keys of the small and the large state in the row for the growth of a one-element merge.
    pub growth: (usize, usize),
    /// The number of keys that come and go while a thousand stay.
    pub churn: usize,
}

/// The numbers of one contender in one repetition.
pub type Sheet = Vec<(Row, f64)>;

/// The final contents of a contender differ from the written ones.
#[derive(Debug)]
pub struct Wrong {
    /// The row during which the difference was found.
    row: Row,
    found: usize,
    expected: usize,
}

impl fmt::Display for Wrong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { row, found, expected } = self;
        write!(f, "{}: the contents are wrong ({found} found, {expected} expected)", row.name())
    }
}

/// Makes a state with these elements. The copies of the keys are made here, too.
fn filled<C: Contender>(replica: u32, items: &Items) -> C {
    let mut state = C::new(replica);
    state.fill(items.take());
    state
}

fn check<C: Contender>(row: Row, state: &C, parts: &[&Items]) -> Result<(), Wrong> {
    let found = state.contents();
    let expected = Items::contents(parts);
    if found == expected {
        return Ok(());
    }
    Err(Wrong { row, found: found.len(), expected: expected.len() })
}

/// Returns the keys of a state, and as many keys that it does not have.
fn items(scale: Scale, shape: Shape) -> (Items, Items) {
    (Items::numbered(0, scale.keys, shape), Items::numbered(scale.keys, scale.keys, shape))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::columns::{self, Column};
    use crate::floor::FloorSet;
    use crate::items::Item;

    const SMALL: Scale = Scale { keys: 1_000, growth: (100, 1_000), churn: 2_000 };

    fn measures_every_row(columns: &[Column], shape: Shape) {
        for column in columns {
            let mut sheet = (column.sizes)(SMALL, shape).unwrap();
            sheet.extend((column.times)(SMALL, shape).unwrap());
            for row in Row::ALL {
                let samples: Vec<_> = sheet.iter().filter(|(at, _)| *at == row).collect();
                assert_eq!(samples.len(), 1, "{}, {row:?}", column.name);
            }
        }
    }

    #[test]
    fn every_contender_does_all_of_the_work_on_sets() {
        measures_every_row(&columns::sets(), Shape::Set);
    }

    #[test]
    fn every_contender_does_all_of_the_work_on_maps() {
        measures_every_row(&columns::maps(), Shape::Map);
    }

    #[test]
    fn every_contender_does_all_of_the_work_on_maps_of_sets() {
        measures_every_row(&columns::carts(), Shape::Carts);
    }

    #[test]
    fn a_contender_that_loses_an_element_is_found_out() {
        let items = Items::numbered(0, 10, Shape::Set);
        let mut state = filled::<FloorSet>(1, &items);
        assert!(check(Row::Insert, &state, &[&items]).is_ok());
        state.put(Item { key: "user:000010".to_owned(), value: String::new() });
        assert!(check(Row::Insert, &state, &[&items]).is_err());
        assert!(check(Row::Insert, &FloorSet::new(1), &[&items]).is_err());
    }
}
