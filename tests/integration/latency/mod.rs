//! Latency maps: from samples to the file, and from the file to the order that `fastest` gives each
//! client.
#![allow(clippy::unwrap_used, reason = "tests")]

mod building;
mod model;
mod policy;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use pointsman_base::{SourceText, Timestamp};
use pointsman_config::{Config, Environment};
use pointsman_geo::{GeoWorld, Latency};
use pointsman_latency::Map;

const BUILT: Timestamp = Timestamp::UNIX_EPOCH;
/// Names, latitudes and longitudes.
const REGIONS: [(&str, f64, f64); 5] = [
    ("eu", 50.1, 8.7),
    ("us", 39.0, -77.5),
    ("ap", 1.3, 103.8),
    ("sa", -23.5, -46.6),
    ("af", -33.9, 18.4),
];

fn address(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// The text of a map with these lines for groups.
fn map_text(groups: &str) -> String {
    format!(
        "pointsman-latency-map 1\nbuilt {BUILT}\n{groups}end {}\n",
        groups.lines().count()
    )
}

fn map(groups: &str) -> Map {
    Map::parse(map_text(groups).as_bytes()).unwrap()
}

fn with_map(world: GeoWorld, map: Map) -> GeoWorld {
    world.with_latency(Latency {
        file: "map".to_owned(),
        stamp: None,
        map: Some(Arc::new(map)),
        trouble: None,
    })
}

/// A configuration with one service, whose policy is `kind` over these regions.
fn config(kind: &str, regions: &[(&str, f64, f64)], more: &str) -> Result<Config, String> {
    let each = |text: fn(&(&str, f64, f64)) -> String| {
        regions.iter().map(text).collect::<Vec<_>>().join(", ")
    };
    let text = format!(
        "version: 1\nmode: answer\nsite: {{name: a}}\nlisten: {{dns: [], control: c}}\n\
         zones: [{{name: x.test, file: zone}}]\nregions: {{{}}}\n\
         services: {{s: {{names: [s.x.test], policy: {{{kind}: [{}]}}, answers: {{{}}}{more}}}}}\n",
        each(|(name, north, east)| format!(
            "{name}: {{location: {{latitude: {north}, longitude: {east}}}}}"
        )),
        each(|(name, ..)| (*name).to_owned()),
        each(|(name, ..)| format!("{name}: [192.0.2.1]")),
    );
    let around = Environment {
        directory: PathBuf::new(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let parsed = pointsman_config::parse(&SourceText::new("config", text), &around);
    parsed
        .map(|(config, _)| config)
        .map_err(|errors| errors.render(false))
}
