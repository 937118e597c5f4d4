//! The figures over the number of nodes, as SVG. Both axes are logarithmic.

use std::collections::BTreeSet;
use std::fmt::{self, Write};

use crate::figures::{Contender, Figure, Job, Part, Run};

const PANELS: [Figure; 6] = [
    Figure::WriteBytes,
    Figure::AddedBytes,
    Figure::MedianDelay,
    Figure::IdleBytes,
    Figure::IdleProcessor,
    Figure::Heap,
];
const COLUMNS: usize = 3;
/// The size of the area between the axes.
const WIDTH: f64 = 260.0;
const HEIGHT: f64 = 180.0;
const GREY: &str = "#555";

pub(crate) fn svg(runs: &[Run], replacements: usize) -> Result<String, fmt::Error> {
    let mut svg = String::new();
    let style = r#"width="1050" height="570" font-family="sans-serif" font-size="13""#;
    writeln!(svg, r#"<svg xmlns="http://www.w3.org/2000/svg" {style}>"#)?;
    writeln!(svg, r#"<rect width="100%" height="100%" fill="white"/>"#)?;
    let legend = [
        (80.0, Part::Fresh, colour(Contender::Ours), Contender::Ours.name()),
        (190.0, Part::Fresh, colour(Contender::Chitchat), Contender::Chitchat.name()),
        (300.0, Part::Replaced, GREY, &format!("after {replacements} replacements")),
        (520.0, Part::Simulated, GREY, "simulated: only frames and engines, 10 to 60 ms for each hop"),
    ];
    for (x, part, colour, words) in legend {
        marker(&mut svg, (x, 20.0), part, colour)?;
        text(&mut svg, (x + 12.0, 24.0), "start", words)?;
    }
    for (at, figure) in PANELS.into_iter().enumerate() {
        writeln!(
            svg,
            r#"<g transform="translate({} {})">"#,
            75 + at % COLUMNS * 345,
            80 + at / COLUMNS * 260
        )?;
        panel(&mut svg, runs, figure)?;
        writeln!(svg, "</g>")?;
    }
    Ok(svg + "</svg>\n")
}

fn panel(svg: &mut String, runs: &[Run], figure: Figure) -> fmt::Result {
    text(svg, (0.0, -14.0), "start", figure.label())?;
    let point = |run: &Run| Some((run.job, run.figures.as_ref()?.get(&figure)?.log10()));
    // A difference of two readings can be negative.
    let mut points: Vec<(Job, f64)> = runs
        .iter()
        .filter(|run| run.job.part != Part::Busy)
        .filter_map(point)
        .filter(|(_, log)| log.is_finite())
        .collect();
    if points.is_empty() {
        return Ok(());
    }
    points.sort_by_key(|(job, _)| job.nodes);
    let sizes: BTreeSet<usize> = runs.iter().map(|run| run.job.nodes).collect();
    let (left, right) = bounds(sizes.iter().map(|nodes| (*nodes as f64).log10()));
    let x = |nodes: usize| ((nodes as f64).log10() - left + 0.1) / (right - left + 0.2) * WIDTH;
    let (least, most) = bounds(points.iter().map(|(_, log)| *log));
    let bottom = least.floor();
    let top = most.floor() + 1.0;
    let y = |log: f64| (top - log) / (top - bottom) * HEIGHT;
    for power in bottom as i32..=top as i32 {
        let y = y(power.into());
        writeln!(svg, r##"<path d="M0 {y:.1}h{WIDTH}" stroke="#ddd"/>"##)?;
        text(svg, (-6.0, y + 4.0), "end", &10_f64.powi(power).to_string())?;
    }
    for nodes in sizes {
        text(svg, (x(nodes), HEIGHT + 18.0), "middle", &nodes.to_string())?;
    }
    text(svg, (WIDTH / 2.0, HEIGHT + 35.0), "middle", "nodes")?;
    for &contender in Part::Fresh.contenders() {
        let line = points.iter().filter(|(job, _)| job.part == Part::Fresh && job.contender == contender);
        let line: Vec<_> = line.map(|(job, log)| format!("{:.1},{:.1}", x(job.nodes), y(*log))).collect();
        writeln!(
            svg,
            r#"<polyline points="{}" fill="none" stroke="{}"/>"#,
            line.join(" "),
            colour(contender)
        )?;
    }
    for (job, log) in points {
        marker(svg, (x(job.nodes), y(log)), job.part, colour(job.contender))?;
    }
    Ok(())
}

fn bounds(values: impl Iterator<Item = f64>) -> (f64, f64) {
    values.fold((f64::MAX, f64::MIN), |(least, most), value| (least.min(value), most.max(value)))
}

fn colour(contender: Contender) -> &'static str {
    match contender {
        Contender::Ours => "#2a7ab0",
        Contender::Chitchat => "#d9822b",
    }
}

fn marker(svg: &mut String, (x, y): (f64, f64), part: Part, colour: &str) -> fmt::Result {
    let (shape, fill) = match part {
        Part::Fresh | Part::Busy => (r#"circle r="3""#, colour),
        Part::Replaced => (r#"rect x="-5" y="-5" width="10" height="10""#, "none"),
        Part::Simulated => (r#"polygon points="0,-6 6,4 -6,4""#, "none"),
    };
    writeln!(
        svg,
        r#"<{shape} transform="translate({x:.1} {y:.1})" fill="{fill}" stroke="{colour}" stroke-width="2"/>"#
    )
}

fn text(svg: &mut String, (x, y): (f64, f64), anchor: &str, words: &str) -> fmt::Result {
    writeln!(svg, r#"<text x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{words}</text>"#)
}
