//! The results as a Markdown table and as JSON.

use crdt_engines_scenes::job::{Figures, Scene};
use crdt_engines_scenes::plan::{Row, Step};
use serde_json::{Value, json};

use crate::contender::Contender;

/// A step with the figures of each contender that took part.
pub(crate) struct Outcome<'a> {
    pub(crate) step: &'a Step,
    pub(crate) columns: Vec<(Contender, Figures)>,
}

pub(crate) fn table(outcomes: &[Outcome]) -> String {
    let names = Contender::ALL.map(Contender::name).join(" | ");
    let mut table = format!(
        "| | unit | {names} | our cost over the floor's | times better than the best rival | aim |\n"
    );
    table += &format!("|:---|:---|{}\n", "---:|".repeat(Contender::ALL.len() + 3));
    for outcome in outcomes {
        for row in &outcome.step.rows {
            let cells = Contender::ALL.map(|contender| outcome.cell(row, contender)).join(" | ");
            let floor =
                outcome.factor(row, Contender::Floor).map(|factor| short(factor.recip())).unwrap_or_default();
            let factor =
                outcome.rivals().filter_map(|(rival, _)| outcome.factor(row, *rival)).reduce(f64::min);
            let is_missed = factor.zip(row.aim).is_some_and(|(factor, aim)| factor < f64::from(aim));
            let bold = if is_missed { "**" } else { "" };
            let factor = factor.map(short).unwrap_or_default();
            let aim = row.aim.map(|aim| aim.to_string()).unwrap_or_default();
            let Row { title, unit, .. } = row;
            table += &format!("| {title} | {unit} | {cells} | {floor} | {bold}{factor}{bold} | {aim} |\n");
        }
    }
    table
}

pub(crate) fn json(outcomes: &[Outcome]) -> Value {
    outcomes.iter().flat_map(|outcome| outcome.step.rows.iter().map(|row| outcome.json_row(row))).collect()
}

impl Outcome<'_> {
    fn json_row(&self, row: &Row) -> Value {
        let bounded = self.rivals().filter(|(_, figures)| self.is_bound(figures));
        let bounded: Vec<&str> = bounded.map(|(rival, _)| rival.name()).collect();
        let rivals: serde_json::Map<String, Value> = self
            .rivals()
            .map(|(rival, figures)| (rival.name().to_owned(), figures[row.figure].into()))
            .collect();
        json!({
            "row": row.title,
            "unit": row.unit,
            "better": if row.more_is_better() { "more" } else { "less" },
            "ours": self.value(row, Contender::Ours),
            "rivals": rivals,
            "floor": self.value(row, Contender::Floor),
            "aim": row.aim,
            "lower_bounds": bounded,
        })
    }

    fn cell(&self, row: &Row, contender: Contender) -> String {
        let Some(figures) = self.figures(contender) else { return String::new() };
        let sign = if self.is_bound(figures) { "> " } else { "" };
        let keys = figures["keys"];
        let size =
            if keys < self.step.job.keys as f64 { format!(" ({keys:.0} keys)") } else { String::new() };
        format!("{sign}{}{size}", short(figures[row.figure]))
    }

    /// Returns whether the figures are totals for only a part of the work.
    fn is_bound(&self, figures: &Figures) -> bool {
        let job = self.step.job;
        let has_totals = matches!(job.scene, Scene::Difference { .. } | Scene::Join);
        has_totals && (figures.contains_key("unfinished") || figures["keys"] < job.keys as f64)
    }

    /// Returns the factor by which ours is better than this contender.
    fn factor(&self, row: &Row, contender: Contender) -> Option<f64> {
        let ours = self.value(row, Contender::Ours)?;
        let other = self.value(row, contender)?;
        Some(if row.more_is_better() { ours / other } else { other / ours })
    }

    fn rivals(&self) -> impl Iterator<Item = &(Contender, Figures)> {
        self.columns.iter().filter(|(contender, _)| contender.is_rival())
    }

    fn value(&self, row: &Row, contender: Contender) -> Option<f64> {
        self.figures(contender).map(|figures| figures[row.figure])
    }

    fn figures(&self, contender: Contender) -> Option<&Figures> {
        self.columns.iter().find(|(other, _)| *other == contender).map(|(_, figures)| figures)
    }
}

/// Returns the number with about three digits, or with all digits before the point.
fn short(value: f64) -> String {
    let decimals = [100.0, 10.0, 1.0].iter().filter(|&&bound| value < bound).count();
    format!("{value:.decimals$}")
}
