//! The results as Markdown tables.

use crate::COLUMNS;
use crate::trial::{Figures, Operation, Skipped};
use crate::workload::Kind;

const TIME_UNITS: [&str; 4] = ["ns", "µs", "ms", "s"];
const SIZE_UNITS: [&str; 4] = ["B", "kB", "MB", "GB"];

/// The results of one type and size, in the order of `COLUMNS`.
pub struct Results {
    pub kind: Kind,
    pub size: usize,
    pub columns: [Result<Figures, Skipped>; COLUMNS.len()],
}

/// A row of the first table, and a column of the second.
#[derive(Clone, Copy)]
enum Metric {
    Time(Operation),
    Heap,
}

impl Metric {
    fn all() -> Vec<Self> {
        let mut operations = Operation::ALL;
        operations.sort_unstable();
        operations.into_iter().map(Self::Time).chain([Self::Heap]).collect()
    }

    fn name(self) -> &'static str {
        match self {
            Self::Time(operation) => operation.name(),
            Self::Heap => "heap",
        }
    }

    fn of(self, column: &Result<Figures, Skipped>) -> Option<f64> {
        let figures = column.as_ref().ok()?;
        match self {
            Self::Time(operation) => figures.nanos.get(&operation).copied(),
            Self::Heap => Some(figures.heap_bytes),
        }
    }

    fn cell(self, column: &Result<Figures, Skipped>) -> String {
        match (self.of(column), self, column) {
            (Some(nanos), Self::Time(_), _) => scaled(nanos, TIME_UNITS),
            (Some(bytes), Self::Heap, _) => scaled(bytes, SIZE_UNITS),
            (None, _, Err(Skipped::TooSlow)) => "slow".to_owned(),
            (None, ..) => String::new(),
        }
    }
}

/// Prints the comparison of a `Doc` with the other crates, one section for each type, and then the table of a `Node`.
pub fn print(results: &[Results]) {
    println!("## Documents");
    for sizes in results.chunk_by(|one, other| one.kind == other.kind) {
        let [names @ .., _node] = COLUMNS.map(|(name, _)| name);
        let entries = if sizes[0].kind.is_counter() { "writers" } else { "entries" };
        println!(
            "\n### {}\n\n| {entries} | operation | {} | advantage |",
            sizes[0].kind.name(),
            names.join(" | ")
        );
        println!("| ---: | :--- |{}", " ---: |".repeat(names.len() + 1));
        sizes.iter().for_each(print_comparison);
    }
    let names: Vec<_> = Metric::all().into_iter().map(Metric::name).collect();
    println!("\n## Nodes\n\n| type | entries or writers | {} |", names.join(" | "));
    println!("| :--- |{}", " ---: |".repeat(names.len() + 1));
    for Results { kind, size, columns: [.., node] } in results {
        let cells: Vec<_> = Metric::all().into_iter().map(|metric| metric.cell(node)).collect();
        println!("| {} | {} | {} |", kind.name(), grouped(*size), cells.join(" | "));
    }
}

fn print_comparison(results: &Results) {
    let [shown @ .., _node] = &results.columns;
    let [_std, peers @ .., doc] = shown;
    for metric in Metric::all() {
        let cells = shown.each_ref().map(|column| metric.cell(column));
        if shown.iter().all(|column| metric.of(column).is_none()) {
            continue;
        }
        let best = peers.iter().filter_map(|peer| metric.of(peer)).reduce(f64::min);
        let advantage = match best.zip(metric.of(doc)).map(|(best, ours)| best / ours) {
            Some(loss) if loss < 1.0 => format!("**{} ×**", digits(loss)),
            Some(gain) => format!("{} ×", digits(gain)),
            None => String::new(),
        };
        println!("| {} | {} | {} | {advantage} |", grouped(results.size), metric.name(), cells.join(" | "));
    }
}

/// Formats a number in the largest of the units, which differ by a factor of 1,000.
fn scaled(number: f64, units: [&str; 4]) -> String {
    let step = (1..units.len()).rfind(|&step| number >= 1e3_f64.powi(step as i32)).unwrap_or(0);
    format!("{} {}", digits(number / 1e3_f64.powi(step as i32)), units[step])
}

/// Formats a positive number with at least two significant digits.
fn digits(number: f64) -> String {
    let decimals = (1.0 - number.log10().floor()).clamp(0.0, 6.0) as usize;
    if decimals == 0 { grouped(number.round() as usize) } else { format!("{number:.decimals$}") }
}

fn grouped(number: usize) -> String {
    if number < 1_000 {
        number.to_string()
    } else {
        format!("{},{:03}", grouped(number / 1_000), number % 1_000)
    }
}
