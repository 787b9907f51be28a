//! Line charts of the history, as inline SVG. The labels are HTML, so they keep their size at any width.

use std::fmt::Write;

use maud::{Html, html};

use super::units;
use crate::console::history::Point;

/// The label of a line and its value at a point. `None` leaves a gap.
pub type Line = (&'static str, fn(&Point) -> Option<f32>);

const WIDTH: f32 = 1000.0;
const HEIGHT: f32 = 200.0;

/// The time axis is the shortest of these spans that holds all points.
const SPANS_SECONDS: [f32; 5] = [60.0, 300.0, 900.0, 1800.0, 3600.0];

/// Draws one or two lines.
pub fn chart(title: &str, points: &[Point], lines: &[Line], format: fn(f64) -> String) -> Html {
    let values = lines
        .iter()
        .flat_map(|(_, read)| points.iter().filter_map(read));
    let highest = values.fold(0.0, f32::max);
    let top = axis_top(highest);
    let uptime = |point: Option<&Point>| point.map_or(0.0, |point| point.uptime_seconds);
    let (first, last) = (uptime(points.first()), uptime(points.last()));
    let span = SPANS_SECONDS
        .into_iter()
        .find(|span| *span >= last - first)
        .unwrap_or(last - first);
    let position = |point: &Point, value: f32| {
        (
            WIDTH * (1.0 - (last - point.uptime_seconds) / span),
            HEIGHT * (1.0 - value / top),
        )
    };
    html! {
        figure.chart {
            figcaption {
                strong { (title) }
                @for (index, (label, read)) in lines.iter().enumerate() {
                    span class={ "legend line" (index) } {
                        (label) " " b { (units::known(points.last().and_then(read).map(f64::from), format)) }
                    }
                }
            }
            div.y {
                @for part in [1.0, 0.5, 0.0] {
                    span { @if highest > 0.0 || part == 0.0 { (format(f64::from(top * part))) } }
                }
            }
            svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" role="img" aria-label=(title) {
                path.grid d={ "M0 0H" (WIDTH) "M0 " (HEIGHT / 2.0) "H" (WIDTH) "M0 " (HEIGHT) "H" (WIDTH) } {}
                @for (index, (_, read)) in lines.iter().enumerate() {
                    path class={ "line" (index) } d=(path(points.iter().map(|point| Some(position(point, read(point)?))))) {}
                }
            }
            div.x { span { (units::duration(f64::from(span))) " ago" } span { "now" } }
        }
    }
}

/// The smallest round number that is at least `highest`.
fn axis_top(highest: f32) -> f32 {
    if highest <= 0.0 {
        return 1.0;
    }
    let decade = 10_f32.powf(highest.log10().floor());
    let mut tops = [1.0, 2.0, 4.0, 6.0, 8.0]
        .into_iter()
        .map(|factor| factor * decade);
    tops.find(|top| *top >= highest).unwrap_or(10.0 * decade)
}

/// Builds SVG path data, with a gap at each `None`. Each connected section starts with a zero-length line, so that a single point shows as a dot.
fn path(positions: impl Iterator<Item = Option<(f32, f32)>>) -> String {
    let (mut path, mut is_drawing) = (String::new(), false);
    for position in positions {
        match position {
            Some((x, y)) if is_drawing => write!(path, "L{x:.0} {y:.0}"),
            Some((x, y)) => write!(path, "M{x:.0} {y:.0}h0"),
            None => Ok(()),
        }
        .expect("writing to a String does not fail");
        is_drawing = position.is_some();
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_value_interrupts_the_line() {
        let positions = [Some((0.0, 1.0)), Some((2.0, 3.0)), None, Some((6.0, 7.0))];
        assert_eq!(path(positions.into_iter()), "M0 1h0L2 3M6 7h0");
    }

    #[test]
    fn the_axis_ends_at_a_round_number_even_without_values() {
        assert_eq!(
            [0.0, 1.0, 35.0, 81.0].map(axis_top),
            [1.0, 1.0, 40.0, 100.0]
        );
    }
}
