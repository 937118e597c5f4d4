//! The results as a Markdown table and as JSON.

use serde_json::{Value, json};

use crate::contender::Contender;
use crate::plan::{Row, Step};
use crate::scenes::{Figures, Scene};

/// A step with the figures of each contender, in the order of [`Contender::ALL`].
pub(crate) type Outcome<'a> = (&'a Step, Vec<Figures>);

pub(crate) fn table(outcomes: &[Outcome]) -> String {
    let names = Contender::ALL.map(Contender::name).join(" | ");
    let mut table = format!("| | unit | {names} | times better than the best rival | aim |\n");
    table += "|:---|:---|---:|---:|---:|---:|---:|\n";
    for (step, figures) in outcomes {
        for row in &step.rows {
            let cells: Vec<String> = figures.iter().map(|figures| cell(step, row, figures)).collect();
            let factor = factor(row, figures);
            let bold = if row.aim.is_some_and(|aim| factor < f64::from(aim)) { "**" } else { "" };
            let aim = row.aim.map(|aim| aim.to_string()).unwrap_or_default();
            let Row { title, unit, .. } = row;
            table += &format!(
                "| {title} | {unit} | {} | {bold}{}{bold} | {aim} |\n",
                cells.join(" | "),
                short(factor)
            );
        }
    }
    table
}

pub(crate) fn json(outcomes: &[Outcome]) -> Value {
    outcomes
        .iter()
        .flat_map(|(step, figures)| step.rows.iter().map(|row| json_row(step, row, figures)))
        .collect()
}

fn json_row(step: &Step, row: &Row, figures: &[Figures]) -> Value {
    let bounded = Contender::ALL.iter().zip(figures).filter(|(_, figures)| is_bound(step, figures));
    let bounded: Vec<&str> = bounded.map(|(rival, _)| rival.name()).collect();
    let rivals = Contender::ALL.iter().zip(figures).skip(1);
    json!({
        "row": row.title,
        "unit": row.unit,
        "better": if row.more_is_better() { "more" } else { "less" },
        "ours": figures[0][row.figure],
        "rivals": rivals.map(|(rival, figures)| (rival.name(), figures[row.figure])).collect::<Value>(),
        "aim": row.aim,
        "lower_bounds": bounded,
    })
}

fn cell(step: &Step, row: &Row, figures: &Figures) -> String {
    let sign = if is_bound(step, figures) { "> " } else { "" };
    let keys = figures["keys"];
    let size = if keys < step.job.keys as f64 { format!(" ({keys:.0} keys)") } else { String::new() };
    format!("{sign}{}{size}", short(figures[row.figure]))
}

/// Returns whether the figures are totals for only a part of the work.
fn is_bound(step: &Step, figures: &Figures) -> bool {
    let has_totals = matches!(step.job.scene, Scene::Difference { .. } | Scene::Join);
    has_totals && (figures.contains_key("unfinished") || figures["keys"] < step.job.keys as f64)
}

fn factor(row: &Row, figures: &[Figures]) -> f64 {
    let ours = figures[0][row.figure];
    let over = |rival: f64| if row.more_is_better() { ours / rival } else { rival / ours };
    figures[1..].iter().map(|rival| over(rival[row.figure])).fold(f64::INFINITY, f64::min)
}

/// Returns the number with about three digits, or with all digits before the point.
fn short(value: f64) -> String {
    let decimals = [100.0, 10.0, 1.0].iter().filter(|&&bound| value < bound).count();
    format!("{value:.decimals$}")
}
