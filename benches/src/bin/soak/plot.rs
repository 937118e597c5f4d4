//! Draws the costs by age as SVG, in a grid of two columns.

/// The values of one day, in the order of [`PANELS`].
pub(crate) type Row = [usize; 4];

/// The title of each panel, and the size of its unit.
const PANELS: [(&str, usize); 4] = [
    ("entries of a long-lived counter", 1),
    ("entries of the document", 1),
    ("heap of a pod, kB", 1_000),
    ("traffic of a join, kB", 1_000),
];
const BLUE: &str = "#2a7ab0";
const ORANGE: &str = "#d9822b";
const WIDTH: usize = 390;
const HEIGHT: usize = 190;
const LEFT: usize = 55;
const RIGHT: usize = 335;
const TOP: usize = 35;
const BOTTOM: usize = 155;

pub(crate) fn svg(with_reuse: &[Row], without_reuse: &[Row]) -> String {
    let panels: String = (0..PANELS.len()).map(|index| panel(index, with_reuse, without_reuse)).collect();
    let width = 2 * WIDTH;
    let height = 2 * HEIGHT + 30;
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" font-size="13">
<rect width="100%" height="100%" fill="white"/>
{panels}<text x="{LEFT}" y="{height}" dy="-12" fill="{BLUE}">with reuse_replica_ids</text>
<text x="{LEFT}" y="{height}" dx="180" dy="-12" fill="{ORANGE}">without</text>
</svg>
"#
    )
}

fn panel(index: usize, with_reuse: &[Row], without_reuse: &[Row]) -> String {
    let (title, unit) = PANELS[index];
    let days = with_reuse.len();
    let max_value = with_reuse.iter().chain(without_reuse).map(|row| row[index]).fold(1, usize::max);
    let x = |day: usize| LEFT + day * (RIGHT - LEFT) / days;
    let y = |value: usize| BOTTOM - value * (BOTTOM - TOP) / max_value;
    let curve = |rows: &[Row], colour: &str| {
        let point = |(day, row): (usize, &Row)| format!("{},{}", x(day), y(row[index]));
        let points = Vec::from_iter((1..).zip(rows).map(point)).join(" ");
        let Some(last) = rows.last().map(|row| row[index]) else { return String::new() };
        format!(
            r#"<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2"/>
<text x="{}" y="{}" dx="6" dy="4" fill="{colour}">{}</text>"#,
            x(rows.len()),
            y(last),
            (last + unit / 2) / unit
        )
    };
    format!(
        r#"<g transform="translate({} {})">
<text x="{LEFT}" y="{TOP}" dy="-12" font-weight="bold">{title}</text>
<path d="M{LEFT} {TOP}V{BOTTOM}H{RIGHT}" fill="none" stroke="black"/>
{}
{}
<text x="{LEFT}" y="{BOTTOM}" dx="-6" dy="4" text-anchor="end">0</text>
<text x="{RIGHT}" y="{BOTTOM}" dy="18" text-anchor="end">{days} days</text>
</g>
"#,
        index % 2 * WIDTH,
        index / 2 * HEIGHT,
        curve(without_reuse, ORANGE),
        curve(with_reuse, BLUE)
    )
}
