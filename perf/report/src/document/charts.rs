//! Draws charts as SVG. The colours work on light and dark backgrounds, and the text uses the page's text colour.

use std::ops::Range;

use plotters::coord::ranged1d::{AsRangedCoord, Ranged, ValueFormatter};
use plotters::prelude::*;

use super::series::Series;

/// The chart's width and height: narrow enough that its text can still be read on a phone.
const SIZE: (u32, u32) = (480, 300);
const FONT: (&str, u32) = ("sans-serif", 16);
pub(super) const GRID: RGBColor = RGBColor(128, 128, 128);
const SHADE: RGBColor = RGBColor(220, 40, 60);

pub struct Line {
    pub series: Series,
    pub points: Vec<(f64, f64)>,
}

impl Line {
    pub fn new(series: impl Into<Series>, points: impl IntoIterator<Item = (f64, f64)>) -> Self {
        let points = points.into_iter();
        Self {
            series: series.into(),
            points: points
                .filter(|(x, y)| x.is_finite() && y.is_finite())
                .collect(),
        }
    }
}

/// Whether each point of a line gets a dot. A single point always does, because its line would be invisible.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dots {
    All,
    None,
}

pub struct Axes<'a> {
    pub x: &'a str,
    pub y: &'a str,
    /// The x ranges that get a shaded background.
    pub shaded: &'a [Range<f64>],
}

/// Draws lines on linear axes that begin at zero. None if there are no points.
pub fn lines(caption: &str, axes: Axes<'_>, lines: &[Line]) -> Option<Chart> {
    let (x_max, y_max) = maxima(lines);
    let svg = |svg: &mut String| {
        let x_label = |x: &f64| number(*x);
        draw(
            svg,
            &axes,
            0.0..x_max.max(1.0),
            0.0..y_max * 1.05,
            lines,
            &x_label,
            Dots::None,
        )
    };
    drawn(caption, lines, svg)
}

/// Draws points of (MB/s, ms). `x` labels the throughput axis. The latency axis is logarithmic, because latency grows a hundredfold near saturation.
pub fn latency_against_throughput(caption: &str, x: &str, lines: &[Line]) -> Option<Chart> {
    let axes = Axes {
        x,
        y: "ms",
        shaded: &[],
    };
    let (x_max, _) = maxima(lines);
    let svg = |svg: &mut String| {
        let x_label = |x: &f64| number(*x);
        let y = by_decades(lines).log_scale();
        draw(svg, &axes, 0.0..x_max * 1.05, y, lines, &x_label, Dots::All)
    };
    drawn(caption, lines, svg)
}

/// Draws latency by percentile as HdrHistogram does: the x axis counts the percentile's nines. Points are (quantile, ms).
pub fn percentiles(caption: &str, lines: &[Line]) -> Option<Chart> {
    let by_nines: Vec<Line> = lines
        .iter()
        .map(|line| Line {
            series: line.series.clone(),
            points: line
                .points
                .iter()
                .map(|&(quantile, ms)| (nines(quantile), ms))
                .collect(),
        })
        .collect();
    let (x_max, _) = maxima(&by_nines);
    let svg = |svg: &mut String| {
        let x_label = |nines: &f64| format!("{}", 100.0 - 100.0 / 10f64.powf(*nines));
        let axes = Axes {
            x: "percentile",
            y: "ms",
            shaded: &[],
        };
        let y = by_decades(&by_nines).log_scale();
        draw(
            svg,
            &axes,
            0.0..x_max.ceil(),
            y,
            &by_nines,
            &x_label,
            Dots::None,
        )
    };
    drawn(caption, lines, svg)
}

/// Counts a quantile's nines: 0.9 has one, and 0.999 has three.
fn nines(quantile: f64) -> f64 {
    -(1.0 - quantile).max(1e-9).log10()
}

/// The range of a logarithmic y axis, which cannot include zero.
fn by_decades(lines: &[Line]) -> Range<f64> {
    let (_, y_max) = maxima(lines);
    let points = lines.iter().flat_map(|line| &line.points);
    let y_min = points.map(|(_, y)| *y).fold(y_max, f64::min).max(0.001);
    // Round the range out to powers of ten, because a shorter range could contain no axis label.
    let decade = |exponent: f64| 10f64.powf(exponent);
    decade(y_min.log10().floor())..decade(y_max.log10().floor() + 1.0)
}

fn maxima(lines: &[Line]) -> (f64, f64) {
    lines
        .iter()
        .flat_map(|line| &line.points)
        .fold((1e-3, 1e-3), |(x_max, y_max): (f64, f64), (x, y)| {
            (x_max.max(*x), y_max.max(*y))
        })
}

fn drawn(caption: &str, lines: &[Line], draw: impl Fn(&mut String)) -> Option<Chart> {
    if lines.iter().all(|line| line.points.is_empty()) {
        return None;
    }
    let mut svg = String::new();
    draw(&mut svg);
    let drawn = lines.iter().filter(|line| !line.points.is_empty());
    Some(Chart::new(caption, svg, drawn.map(|line| &line.series)))
}

/// A drawing with its caption and its legend.
pub struct Chart {
    pub(super) caption: String,
    pub(super) svg: String,
    pub(super) key: Vec<Series>,
}

impl Chart {
    pub(super) fn new<'a>(
        caption: &str,
        svg: String,
        key: impl IntoIterator<Item = &'a Series>,
    ) -> Self {
        Self {
            caption: caption.to_owned(),
            svg,
            key: key.into_iter().cloned().collect(),
        }
    }
}

fn draw<Y>(
    svg: &mut String,
    axes: &Axes<'_>,
    x: Range<f64>,
    y: Y,
    lines: &[Line],
    x_label: &dyn Fn(&f64) -> String,
    dots: Dots,
) where
    Y: AsRangedCoord<Value = f64>,
    Y::CoordDescType: Ranged<ValueType = f64> + ValueFormatter<f64>,
{
    let x_end = x.end;
    let draw = || {
        let root = SVGBackend::with_string(svg, SIZE).into_drawing_area();
        let mut chart = ChartBuilder::on(&root)
            .margin(8)
            .margin_right(30)
            .x_label_area_size(40)
            .y_label_area_size(62)
            .build_cartesian_2d(x, y)?;
        let y_range = chart.y_range();
        let shades = axes.shaded.iter().map(|shade| {
            let corners = [
                (shade.start.min(x_end), y_range.start),
                (shade.end.min(x_end), y_range.end),
            ];
            Rectangle::new(corners, SHADE.mix(0.18).filled())
        });
        chart.draw_series(shades)?;
        chart
            .configure_mesh()
            .x_desc(axes.x)
            .y_desc(axes.y)
            .x_max_light_lines(0)
            .y_max_light_lines(0)
            .x_labels(7)
            .y_labels(6)
            .x_label_formatter(x_label)
            .y_label_formatter(&|y| number(*y))
            .axis_style(GRID)
            .bold_line_style(GRID.mix(0.35))
            .label_style(FONT)
            .axis_desc_style(FONT)
            .draw()?;
        for line in lines {
            let colour = line.series.colour;
            let series = LineSeries::new(line.points.iter().copied(), colour.stroke_width(2));
            chart.draw_series(series)?;
            if dots == Dots::All || line.points.len() == 1 {
                let dot = |point: &(f64, f64)| Circle::new(*point, 3, colour.filled());
                chart.draw_series(line.points.iter().map(dot))?;
            }
        }
        root.present()
    };
    draw().expect("drawing into a string does not fail");
}

/// Formats an axis label with at most three decimals and no trailing zeros.
fn number(value: f64) -> String {
    let text = format!("{value:.3}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn the_percentile_axis_goes_by_nines() {
        let rounded = |quantile| (nines(quantile) * 1000.0).round() / 1000.0;
        assert_eq!([0.0, 0.9, 0.99, 0.999].map(rounded), [0.0, 1.0, 2.0, 3.0]);
    }

    #[test]
    fn a_chart_without_points_is_left_out() {
        let axes = Axes {
            x: "s",
            y: "MB/s",
            shaded: &[],
        };
        let empty = Line::new(super::super::series::Known::Acknowledged, []);
        assert!(lines("throughput", axes, &[empty]).is_none());
    }
}
