//! Tables of figures.

use crdt_benches::report::{Figure, table};

#[test]
fn the_table_says_whether_an_aim_is_met() {
    let figures = [
        Figure::new("a", 2.0, "s").at_most(2.5),
        Figure::new("b", 123_456.0, "/s").at_least(300_000.0),
        Figure::new("c", 0.0, "MB"),
    ];
    let table = table(&figures);
    let rows: Vec<&str> = table.lines().skip(2).collect();
    assert_eq!(
        rows,
        [
            "| a | 2.00 | s | ≤ 2.50 | yes |",
            "| b | 123456 | /s | ≥ 300000 | **no** |",
            "| c | 0 | MB |  |  |"
        ]
    );
}

#[test]
fn a_figure_comes_back_from_its_json() {
    let figure = Figure::new("a", 2.0, "s").at_most(2.5);
    let json = serde_json::to_string(&figure).expect("plain data");
    let back: Figure = serde_json::from_str(&json).expect("what was just written");
    assert_eq!((back.what, back.value, back.aim), (figure.what, figure.value, figure.aim));
}
