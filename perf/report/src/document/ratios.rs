//! Draws a comparison's ratios as SVG bars. A bar points right if the value is above the first side's, and left if it is below. The axis is
//! logarithmic, so double and half have the same length.

use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

use super::charts::{Chart, GRID};
use crate::notation::number;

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

/// One line of the chart: a metric with its bar, or a heading.
pub struct RatioBar {
    pub name: String,
    pub ratio: Option<Ratio>,
}

#[derive(Clone)]
pub struct Ratio {
    pub value: f64,
    pub shown: String,
    /// None if the difference is inconclusive.
    pub is_better: Option<bool>,
}

/// None without bars.
pub fn ratios(caption: &str, bars: &[RatioBar]) -> Option<Chart> {
    bars.first()?;
    let mut svg = String::new();
    draw(&mut svg, bars).expect("drawing on a string does not fail");
    Some(Chart::new(caption, svg, []))
}

fn draw<'a>(svg: &'a mut String, bars: &[RatioBar]) -> Result<(), DrawError<'a>> {
    let height = bars.len() as u32 * ROW_HEIGHT + AXIS_HEIGHT;
    let root = SVGBackend::with_string(svg, (WIDTH, height)).into_drawing_area();
    let farthest = bars
        .iter()
        .filter_map(|bar| bar.ratio.as_ref())
        .map(|ratio| ratio.value.max(1.0 / ratio.value))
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
        let Some(ratio) = &bar.ratio else {
            root.draw_text(&bar.name, &to_the_right, (0, middle))?;
            continue;
        };
        let (one, other) = (x_of(1.0), x_of(ratio.value));
        let corners = [
            (one.min(other), top + 3),
            (one.max(other), top + ROW_HEIGHT as i32 - 3),
        ];
        root.draw(&Rectangle::new(corners, colour(ratio.is_better).filled()))?;
        root.draw_text(&bar.name, &to_the_left, (NAME_WIDTH - 8, middle))?;

        root.draw_text(
            &ratio.shown,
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
        let label = format!("{}x", number(tick));
        root.draw_text(&label, &centred, (x, bottom + AXIS_HEIGHT as i32 / 2))?;
    }
    root.present()
}

fn colour(is_better: Option<bool>) -> RGBColor {
    match is_better {
        Some(true) => BETTER,
        Some(false) => WORSE,
        None => GRID,
    }
}
