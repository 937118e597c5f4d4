//! The format of the baseline, and the comparison with it.

const MAX_REGRESSION_PERCENT: u64 = 20;

/// The scenario, size and metric, with commas between them, and the value.
pub(crate) type Row = (String, u64);

pub(crate) fn to_csv(rows: &[Row]) -> String {
    rows.iter().map(|(name, value)| format!("{name}, {value}\n")).collect()
}

pub(crate) fn from_csv(csv: &str) -> Result<Vec<Row>, String> {
    let parse = |line: &str| {
        let (name, value) = line.rsplit_once(", ")?;
        Some((name.to_owned(), value.parse().ok()?))
    };
    csv.lines()
        .map(|line| parse(line).ok_or_else(|| format!("invalid row in the baseline: {line}")))
        .collect()
}

/// Returns the table, and the number of rows that have a regression or exist on only one side.
pub(crate) fn compare(baseline: &[Row], current: &[Row]) -> (String, usize) {
    let find = |rows: &[Row], name: &str| rows.iter().find(|row| row.0 == name).map(|row| row.1);
    let cell = |value: Option<u64>| value.map_or("-".to_owned(), |value| value.to_string());
    let dropped = baseline.iter().filter(|(name, _)| find(current, name).is_none());
    let mut table = format!("{:66} {:>11} {:>11}  change\n", "scenario, size, metric", "baseline", "current");
    let mut failures = 0;
    for (name, _) in current.iter().chain(dropped) {
        let old = find(baseline, name);
        let new = find(current, name);
        let (verdict, fails) = match old.zip(new) {
            None => ("MISSING".to_owned(), true),
            Some((old, new)) if 100 * new > (100 + MAX_REGRESSION_PERCENT) * old => {
                (change(old, new) + " REGRESSION", true)
            }
            Some((old, new)) => (change(old, new), false),
        };
        failures += usize::from(fails);
        table += &format!("{name:66} {:>11} {:>11} {verdict}\n", cell(old), cell(new));
    }
    (table, failures)
}

fn change(old: u64, new: u64) -> String {
    format!("{:+5.0} %", 100.0 * (new as f64 - old as f64) / old.max(1) as f64)
}
