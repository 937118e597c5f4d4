//! The comparison of the program `costs` with its baseline.

#[path = "../costs/table.rs"]
mod table;

fn failures(baseline: &str, current: &str) -> usize {
    let rows = |csv| table::from_csv(csv).expect("the rows are valid");
    table::compare(&rows(baseline), &rows(current)).1
}

#[test]
fn only_an_increase_above_20_percent_is_a_regression() {
    for (old, new, expected) in [(1_000, 1, 0), (1_000, 1_200, 0), (1_000, 1_201, 1), (0, 0, 0), (0, 1, 1)] {
        assert_eq!(failures(&format!("a, {old}"), &format!("a, {new}")), expected, "{old} to {new}");
    }
}

#[test]
fn a_row_that_either_side_lacks_fails() {
    assert_eq!(failures("a, 1\nb, 9", "b, 9\na, 1"), 0);
    assert_eq!(failures("a, 1\nb, 9", "a, 1"), 1);
    assert_eq!(failures("a, 1", "a, 1\nb, 9"), 1);
}

#[test]
fn a_baseline_round_trips_and_a_damaged_row_is_an_error() {
    let rows = vec![("overload, 4 nodes, frames".to_owned(), 7)];
    assert_eq!(table::from_csv(&table::to_csv(&rows)), Ok(rows));
    assert!(table::from_csv("overload, 4 nodes, frames").is_err());
}
