//! Horizontal bar charts. Their lengths are percentages of the page's width, so their text keeps its size on a phone.

use maud::{Html, html};

use super::charts::Chart;
use super::series::{Known, Series};

const LABEL_HEIGHT_PX: usize = 22;
const BAR_HEIGHT_PX: usize = 17;
const GAP_PX: usize = 6;

/// The width of the longest bar. The rest of the chart's width is for the value that is printed after the bar.
const BAR_WIDTH_PERCENT_MAX: f64 = 66.0;

/// Utilization bars are clipped at 200 %, because a longer bar would add no information. The value printed after the bar is not clipped.
const UTILIZATION_SHOWN_MAX: f64 = 2.0;

pub struct Bar {
    /// The sections of a stacked bar, drawn end to end.
    parts: Vec<(Series, f64)>,
    /// The value with its unit.
    shown: String,
}

impl Bar {
    pub fn new(series: impl Into<Series>, value: f64, shown: String) -> Self {
        Self::stacked(vec![(series.into(), value)], shown)
    }

    pub fn stacked(mut parts: Vec<(Series, f64)>, shown: String) -> Self {
        parts.retain(|(_, value)| value.is_finite() && *value >= 0.0);
        Self { parts, shown }
    }

    /// A bar that is labelled with a percentage. A `share` of 1 is 100 %.
    pub fn share(series: impl Into<Series>, share: f64) -> Self {
        let shown = format!("{:.0} %", share * 100.0);
        Self::new(series, share.min(UTILIZATION_SHOWN_MAX), shown)
    }

    fn length(&self) -> f64 {
        self.parts.iter().map(|(_, value)| value).sum()
    }
}

/// Bars under one label.
pub struct Group {
    pub label: String,
    pub bars: Vec<Bar>,
}

#[derive(Clone, Copy)]
pub enum Scale {
    /// All groups have the same unit, so their bars share one scale.
    Shared,
    /// Each group has its own unit, and its longest bar has the full width.
    PerGroup,
    /// Values are shares of a capacity, which is drawn behind each bar. `target` is a share to stay below.
    Utilization { target: Option<f64> },
}

/// One quantity that a model predicted and a run measured.
pub struct Prediction {
    pub label: String,
    pub predicted: f64,
    pub measured: f64,
}

/// Draws a predicted and a measured bar for each quantity. `show` formats a value with its unit.
pub fn predicted_against_measured(
    caption: &str,
    predictions: &[Prediction],
    show: impl Fn(f64) -> String,
) -> Option<Chart> {
    let group = |row: &Prediction| Group {
        label: row.label.clone(),
        bars: vec![
            Bar::new(Known::Predicted, row.predicted, show(row.predicted)),
            Bar::new(Known::Measured, row.measured, show(row.measured)),
        ],
    };
    let groups: Vec<Group> = predictions.iter().map(group).collect();
    bars(caption, &groups, Scale::Shared)
}

/// Draws a bar chart in which every bar starts at zero. None if there are no bars.
pub fn bars(caption: &str, groups: &[Group], scale: Scale) -> Option<Chart> {
    let groups: Vec<&Group> = groups
        .iter()
        .filter(|group| !group.bars.is_empty())
        .collect();
    if groups.is_empty() {
        return None;
    }
    let longest = |group: &&Group| {
        group
            .bars
            .iter()
            .map(Bar::length)
            .fold(f64::MIN_POSITIVE, f64::max)
    };
    let longest_of_all = groups.iter().map(longest).fold(0.0, f64::max);
    let (mut rows, mut key, mut top_px) = (Vec::new(), Vec::new(), 0);
    for group in &groups {
        let full = match scale {
            Scale::Shared => longest_of_all,
            Scale::PerGroup => longest(group),
            Scale::Utilization { .. } => longest_of_all.max(1.0),
        };
        rows.push(html! { text y=(top_px + LABEL_HEIGHT_PX - 6) { (group.label) } });
        top_px += LABEL_HEIGHT_PX;
        for bar in &group.bars {
            rows.push(draw(bar, top_px, full, scale));
            top_px += BAR_HEIGHT_PX;
            for (series, _) in &bar.parts {
                if !key.contains(&series) {
                    key.push(series);
                }
            }
        }
        top_px += GAP_PX;
    }
    let svg = html! {
        svg class="bars" width="100%" height=(top_px) role="img" aria-label=(caption) { @for row in rows { (row) } }
    };
    // A chart with a single series needs no legend, because the caption names the series.
    if key.len() == 1 {
        key.clear();
    }
    Some(Chart::new(caption, svg.into_string(), key))
}

fn draw(bar: &Bar, top_px: usize, full: f64, scale: Scale) -> Html {
    let x = |value: f64| format!("{:.2}%", value / full * BAR_WIDTH_PERCENT_MAX);
    let height_px = BAR_HEIGHT_PX - 2;
    let starts = bar.parts.iter().scan(0.0, |end, (_, value)| {
        Some(std::mem::replace(end, *end + value))
    });
    let (capacity, target) = match scale {
        Scale::Utilization { target } => (Some(1.0), target),
        Scale::Shared | Scale::PerGroup => (None, None),
    };
    let end = bar.length().max(capacity.unwrap_or(0.0));
    html! {
        @if let Some(capacity) = capacity { rect class="capacity" y=(top_px) width=(x(capacity)) height=(height_px) {} }
        @for ((series, value), start) in bar.parts.iter().zip(starts) {
            rect x=(x(start)) y=(top_px) width=(x(*value)) height=(height_px) fill=(series.css_colour()) {}
        }
        @for (class, mark) in [("target", target), ("full", capacity)] {
            @if let Some(mark) = mark { line class=(class) x1=(x(mark)) x2=(x(mark)) y1=(top_px) y2=(top_px + BAR_HEIGHT_PX) {} }
        }
        text class="value" x=(x(end)) dx="6" y=(top_px + height_px - 3) { (bar.shown) }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn predictions_share_one_scale_and_each_series_is_in_the_key_once() {
        let row = |predicted, measured| Prediction {
            label: "a < b".to_owned(),
            predicted,
            measured,
        };
        let rows = [row(100.0, 50.0), row(25.0, f64::NAN)];
        let chart = predicted_against_measured("c", &rows, |value| format!("{value} MB/s"));
        let Chart {
            svg: chart, key, ..
        } = chart.unwrap();
        for part in [
            "width=\"66.00%\"",
            "width=\"33.00%\"",
            "width=\"16.50%\"",
            "a &lt; b",
            "50 MB/s",
        ] {
            assert!(chart.contains(part), "{part}: {chart}");
        }
        assert!(!chart.contains("NaN%"));
        assert_eq!(key.len(), 2);
    }

    #[test]
    fn utilization_is_drawn_against_the_capacity() {
        let chart = |share| {
            let bars = vec![Bar::share(Known::Utilization, share)];
            let groups = [Group {
                label: "disk".to_owned(),
                bars,
            }];
            super::bars("c", &groups, Scale::Utilization { target: None })
                .unwrap()
                .svg
        };
        assert!(chart(0.25).contains("width=\"16.50%\""));
        assert!(chart(9.0).contains("width=\"33.00%\"") && chart(9.0).contains("900 %"));
        assert!(bars("c", &[], Scale::Shared).is_none());
    }
}
