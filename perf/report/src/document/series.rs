//! The data series that charts show. Each series has a fixed colour, which is the same in every chart of every page.

use plotters::style::{Color, HSLColor, RGBColor};

// All colours are readable on light and on dark backgrounds.
const BLUE: RGBColor = RGBColor(31, 119, 214);
const ORANGE: RGBColor = RGBColor(230, 120, 20);
const GREEN: RGBColor = RGBColor(40, 160, 80);
const MAGENTA: RGBColor = RGBColor(200, 60, 150);
const VIOLET: RGBColor = RGBColor(130, 100, 220);
const GREY: RGBColor = RGBColor(140, 148, 158);
const TEAL: RGBColor = RGBColor(20, 175, 185);
const BROWN: RGBColor = RGBColor(150, 100, 70);
const RED: RGBColor = RGBColor(215, 50, 50);
const OLIVE: RGBColor = RGBColor(170, 165, 20);

/// The colours for clusters that are neither Corelog nor Kafka.
const CLUSTER_COLOURS: [RGBColor; 6] = [VIOLET, TEAL, MAGENTA, OLIVE, BROWN, ORANGE];

/// The range of hues for `Series::ordered`, from violet through green to yellow.
const HUE_FIRST: f64 = 0.78;
const HUE_LAST: f64 = 0.14;

#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    pub name: String,
    pub colour: RGBColor,
}

/// The data series that appear in several charts or pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Known {
    Offered,
    Acknowledged,
    Consumed,
    Replayed,
    ProduceP50,
    ProduceP99,
    ProduceP999,
    ProduceMax,
    EndToEndP99,
    Predicted,
    Measured,
    Utilization,
    BrokerLost,
    RackLost,
    Healed,
    BrokersNeeded,
    AssumedAtFull,
    AssumedAtHeadroom,
    Machines,
    Storage,
    Traffic,
}

impl From<Known> for Series {
    fn from(known: Known) -> Self {
        let (name, colour) = match known {
            Known::Offered => ("offered", GREY),
            Known::Acknowledged => ("acknowledged", BLUE),
            Known::Consumed => ("consumed", GREEN),
            Known::Replayed => ("replayed", OLIVE),
            Known::ProduceP50 => ("produce p50", TEAL),
            Known::ProduceP99 => ("produce p99", ORANGE),
            Known::ProduceP999 => ("produce p99.9", MAGENTA),
            Known::ProduceMax => ("produce max", BROWN),
            Known::EndToEndP99 => ("end-to-end p99", GREEN),
            Known::Predicted => ("predicted", GREY),
            Known::Measured => ("measured", BLUE),
            Known::Utilization => ("utilization", VIOLET),
            Known::BrokerLost => ("one broker lost", ORANGE),
            Known::RackLost => ("one rack lost", RED),
            Known::Healed => ("after healing", GREEN),
            Known::BrokersNeeded => ("brokers needed", BROWN),
            Known::AssumedAtFull => ("assumed, at 100 %", GREY),
            Known::AssumedAtHeadroom => ("assumed, with headroom", MAGENTA),
            Known::Machines => ("machines", BROWN),
            Known::Storage => ("storage", TEAL),
            Known::Traffic => ("traffic", OLIVE),
        };
        let name = name.to_owned();
        Self { name, colour }
    }
}

impl Series {
    /// Returns one series for each cluster name. The first Corelog cluster is blue and the first Kafka cluster grey, as in the README's chart.
    pub fn clusters<'a>(names: impl IntoIterator<Item = &'a str>) -> Vec<Self> {
        let mut products = vec![("corelog", BLUE), ("kafka", GREY)];
        let mut others = 0;
        let series = |name: &str| {
            // A name can be a path with both product names, such as `versus-kafka/corelog-1`. The last one decides the colour.
            let lowercase = name.to_lowercase();
            let named = ["corelog", "kafka"].into_iter();
            let named = named.filter_map(|product| Some((lowercase.rfind(product)?, product)));
            let free = named
                .max()
                .and_then(|(_, named)| products.iter().position(|(product, _)| *product == named));
            let colour = if let Some(index) = free {
                products.remove(index).1
            } else {
                others += 1;
                CLUSTER_COLOURS[(others - 1) % CLUSTER_COLOURS.len()]
            };
            let name = name.to_owned();
            Self { name, colour }
        };
        names.into_iter().map(series).collect()
    }

    /// One of `count` series that have an order and no fixed meaning, such as the rates of a run.
    pub fn ordered(name: String, index: usize, count: usize) -> Self {
        let position = index as f64 / count.saturating_sub(1).max(1) as f64;
        let hue = HUE_FIRST + (HUE_LAST - HUE_FIRST) * position;
        // Neighbours have similar hues, so they alternate between light and dark.
        let lightness = [0.6, 0.38][index % 2];
        let (red, green, blue) = HSLColor(hue, 0.55, lightness).rgb();
        let colour = RGBColor(red, green, blue);
        Self { name, colour }
    }

    /// Returns `series` with the same colour but a more specific name.
    pub fn named(series: impl Into<Self>, name: String) -> Self {
        Self {
            name,
            ..series.into()
        }
    }

    pub(super) fn css_colour(&self) -> String {
        let RGBColor(red, green, blue) = self.colour;
        format!("#{red:02X}{green:02X}{blue:02X}")
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn colours(names: &[&str]) -> Vec<RGBColor> {
        let series = Series::clusters(names.iter().copied()).into_iter();
        series.map(|series| series.colour).collect()
    }

    #[test]
    fn a_product_has_its_colour_in_any_order_and_no_two_clusters_share_one() {
        assert_eq!(colours(&["Corelog", "Kafka 4.1"]), [BLUE, GREY]);
        assert_eq!(
            colours(&["versus-kafka/kafka-1", "versus-kafka/corelog-1"]),
            [GREY, BLUE]
        );
        assert_eq!(
            colours(&["corelog-old", "corelog-new", "other"]),
            [BLUE, VIOLET, TEAL]
        );
    }
}
