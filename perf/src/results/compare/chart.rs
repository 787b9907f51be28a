//! Draws a comparison's ratios as SVG bars. A bar points right if the value is above the first side's, and left if it is below. The axis is
//! logarithmic, so double and half have the same length.

use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

use super::comparison::{Comparison, Difference};
use super::verdict::Verdict;
use crate::output::page::charts::GRID;

/// The chart's width: narrow enough to be read on a phone.
const WIDTH: u32 = 440;
const ROW_HEIGHT: u32 = 20;
const AXIS_HEIGHT: u32 = 24;
/// The space left of the bars.
const NAME_WIDTH: i32 = 130;
/// The space right of the bars.
const VALUE_WIDTH: i32 = 60;
const FONT: (&str, u32) = ("sans-serif", 16);
/// Bars are clipped at this ratio. The label still shows the true value.
const RATIO_MAX: f64 = 16.0;

const BETTER: RGBColor = RGBColor(40, 160, 80);
const WORSE: RGBColor = RGBColor(210, 60, 60);

type DrawError<'a> = DrawingAreaErrorKind<<SVGBackend<'a> as DrawingBackend>::ErrorType>;

/// One line of the chart: a metric with its bar, or the heading of a step.
struct Bar {
    name: String,
    difference: Option<Difference>,
}

/// Draws one side's ratios to the first side. None if no metric is comparable.
pub fn ratios(comparison: &Comparison, side: usize) -> Option<String> {
    let mut bars = Vec::new();
    let mut step = None;
    for row in &comparison.rows {
        let difference = row.cells[side].as_ref().and_then(|cell| cell.against_first);
        if difference.is_none() {
            continue;
        }
        if step.replace(&row.phase) != Some(&row.phase) {
            bars.push(Bar {
                name: row.phase.clone(),
                difference: None,
            });
        }
        bars.push(Bar {
            name: row.metric.to_string(),
            difference,
        });
    }
    if bars.is_empty() {
        return None;
    }
    let mut svg = String::new();
    draw(&mut svg, &bars).expect("drawing on a string does not fail");
    Some(svg)
}

fn draw<'a>(svg: &'a mut String, bars: &[Bar]) -> Result<(), DrawError<'a>> {
    let height = bars.len() as u32 * ROW_HEIGHT + AXIS_HEIGHT;
    let root = SVGBackend::with_string(svg, (WIDTH, height)).into_drawing_area();
    let farthest = bars
        .iter()
        .filter_map(|bar| bar.difference)
        .map(|difference| difference.ratio.max(1.0 / difference.ratio))
        .fold(2.0, f64::max)
        .min(RATIO_MAX);
    let half = f64::from(WIDTH as i32 - NAME_WIDTH - VALUE_WIDTH) / 2.0;
    let x_of = |ratio: f64| {
        let clipped = ratio.clamp(1.0 / farthest, farthest);
        NAME_WIDTH + (half + half * clipped.ln() / farthest.ln()) as i32
    };
    let anchored = |h| {
        FONT.into_font()
            .into_text_style(&root)
            .pos(Pos::new(h, VPos::Center))
    };
    let (to_the_left, to_the_right, centred) = (
        anchored(HPos::Right),
        anchored(HPos::Left),
        anchored(HPos::Center),
    );
    for (number, bar) in bars.iter().enumerate() {
        let top = number as i32 * ROW_HEIGHT as i32;
        let middle = top + ROW_HEIGHT as i32 / 2;
        let Some(difference) = bar.difference else {
            root.draw_text(&bar.name, &to_the_right, (0, middle))?;
            continue;
        };
        let (one, other) = (x_of(1.0), x_of(difference.ratio));
        let corners = [
            (one.min(other), top + 3),
            (one.max(other), top + ROW_HEIGHT as i32 - 3),
        ];
        root.draw(&Rectangle::new(
            corners,
            colour(difference.verdict).filled(),
        ))?;
        root.draw_text(&bar.name, &to_the_left, (NAME_WIDTH - 8, middle))?;
        let value = difference.shown_ratio();
        root.draw_text(
            &value,
            &to_the_right,
            (WIDTH as i32 - VALUE_WIDTH + 8, middle),
        )?;
    }
    let bottom = height as i32 - AXIS_HEIGHT as i32;
    let ticks = [
        1.0 / farthest,
        1.0 / farthest.sqrt(),
        1.0,
        farthest.sqrt(),
        farthest,
    ];
    for tick in ticks {
        let x = x_of(tick);
        root.draw(&PathElement::new(vec![(x, 0), (x, bottom)], GRID))?;
        let label = format!("{}x", crate::results::report::number(tick));
        root.draw_text(&label, &centred, (x, bottom + AXIS_HEIGHT as i32 / 2))?;
    }
    root.present()
}

fn colour(verdict: Verdict) -> RGBColor {
    match verdict {
        Verdict::Better => BETTER,
        Verdict::Worse => WORSE,
        Verdict::WithinSpread | Verdict::SpreadUnknown | Verdict::NotSustainable => GRID,
    }
}
