//! Measures the cost of replica ids after a month in which a pod restarted every ten seconds.

use crdt_benches::load::Failure;
use crdt_benches::report::Figure;
use crdt_benches::restarts;

pub(crate) fn run(quick: bool) -> Result<Vec<Figure>, Failure> {
    let cost = restarts::run(if quick { 3 } else { 30 })?;
    let each = |bytes: usize| bytes as f64 / cost.ids as f64;
    Ok(vec![
        Figure::new(format!("{} ids: one in a document", cost.ids), each(cost.document), "B").at_most(24.0),
        Figure::new("the same in a stored state", each(cost.stored), "B").at_most(24.0),
        Figure::new("a new link after one more start", cost.link as f64 / 1e3, "kB"),
        Figure::new("a start from a stored state", cost.start.as_secs_f64(), "s"),
        Figure::new("a write and a check of its token", cost.write.as_secs_f64() * 1e6, "µs"),
    ])
}
