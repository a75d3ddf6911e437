//! The map as a text file.
//!
//! ```text
//! pointsman-latency-map 1
//! built 2026-03-01T04:00:00Z
//! country DE 1200 eu-west=21 us-east=98
//! network 192.0.2.0/24 64 us-east=35 eu-west=80
//! end 2
//! ```
//!
//! The last line counts the groups, so that a file that has lost lines is refused.

use std::fmt;
use std::sync::Arc;

use pointsman_base::{Timestamp, legible, plain_text, shortened};

use super::group::ClientGroup;
use super::map::{Draft, Map, Time};

const HEADER: &str = "pointsman-latency-map";
const VERSION: &str = "1";
/// Names are found by a linear search, which a file with endless names would make slow.
const REGIONS_MAX: usize = 1024;

/// Why a file is not a usable map.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MapError {
    /// It does not begin like a map.
    #[error("the file is not a latency map: its first line must be `{HEADER} {VERSION}`")]
    NotAMap,
    /// Another release has written it.
    #[error(
        "the map has format {0}, but this release reads format {VERSION}: build it with this \
         release"
    )]
    Version(String),
    /// The last line is missing.
    #[error("the map is truncated: its last line must be `end` with the number of groups")]
    Truncated,
    /// The last line has another number of groups.
    #[error("the map has {found} groups, but its last line says {stated}")]
    Count {
        /// The number in the last line.
        stated: usize,
        /// The number of lines with groups.
        found: usize,
    },
    /// A line, counted from 1, is invalid.
    #[error("line {0}: {1}")]
    Line(usize, String),
    /// A group has two lines.
    #[error("`{0}` is listed twice")]
    Twice(ClientGroup),
}

impl Map {
    /// Reads the content of a file.
    ///
    /// # Errors
    /// The first error. No part of an invalid file is used.
    pub fn parse(octets: &[u8]) -> Result<Self, MapError> {
        let octets = plain_text(octets);
        let rest = octets
            .strip_prefix(HEADER.as_bytes())
            .ok_or(MapError::NotAMap)?;
        let text = std::str::from_utf8(rest).map_err(|why| {
            let line = rest[..why.valid_up_to()]
                .split(|octet| *octet == b'\n')
                .count();
            MapError::Line(line, "the line is not UTF-8".to_owned())
        })?;
        let mut lines = text.trim_end().lines().map(str::trim_end);
        let version = lines.next().ok_or(MapError::Truncated)?.trim();
        if version != VERSION {
            return Err(MapError::Version(quoted(version)));
        }

        let stated = lines
            .next_back()
            .and_then(|line| line.strip_prefix("end ")?.parse().ok());
        let stated: usize = stated.ok_or(MapError::Truncated)?;
        let built: Timestamp = lines
            .next()
            .and_then(|line| line.strip_prefix("built ")?.parse().ok())
            .ok_or_else(|| {
                MapError::Line(
                    2,
                    "expected a line like `built 2026-03-01T04:00:00Z`".to_owned(),
                )
            })?;
        let mut draft = Draft::default();
        let mut regions = Vec::new();
        let mut times = Vec::new();
        for (number, line) in (3..).zip(lines) {
            let (group, samples) = read_line(line, &mut regions, &mut times)
                .map_err(|why| MapError::Line(number, why))?;
            draft.push(group, samples, &times);
        }

        if draft.len() != stated {
            return Err(MapError::Count {
                stated,
                found: draft.len(),
            });
        }

        draft.finish(built, regions).map_err(MapError::Twice)
    }
}

/// Returns the group and its number of samples, and replaces `times` with its times.
fn read_line(
    line: &str,
    regions: &mut Vec<Arc<str>>,
    times: &mut Vec<Time>,
) -> Result<(ClientGroup, u32), String> {
    let invalid = || {
        format!(
            "expected a line like `network 192.0.2.0/24 30 eu-west=21 us-east=98`, found {}",
            quoted(line)
        )
    };
    let mut words = line.split_ascii_whitespace();
    let group = words
        .next()
        .zip(words.next())
        .and_then(|(kind, name)| ClientGroup::parse(kind, name));
    let samples = words.next().and_then(|word| word.parse().ok());
    let head = group.zip(samples).ok_or_else(invalid)?;
    times.clear();
    for word in words {
        let time = word
            .split_once('=')
            .and_then(|(name, time)| Some((name, time.parse().ok()?)));
        let (name, time) = time.ok_or_else(invalid)?;
        let region = match regions.iter().position(|known| **known == *name) {
            Some(region) => region,
            None if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_graphic()) => {
                return Err(invalid());
            }
            None if regions.len() == REGIONS_MAX => {
                return Err(format!("the map has more than {REGIONS_MAX} regions"));
            }
            None => {
                regions.push(name.into());
                regions.len() - 1
            }
        } as u16;
        if times.iter().any(|(other, _)| *other == region) {
            return Err(format!("region {} is named twice", quoted(name)));
        }

        times.push((region, time));
    }

    if times.is_empty() {
        Err(invalid())
    } else {
        Ok(head)
    }
}

fn quoted(text: &str) -> String {
    format!("`{}`", legible(&shortened(text)))
}

/// The content of the file.
impl fmt::Display for Map {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER} {VERSION}\nbuilt {}", self.built())?;
        for entry in self.entries() {
            write!(f, "{} {}", entry.group, entry.samples)?;
            entry
                .times()
                .try_for_each(|(region, time)| write!(f, " {region}={time}"))?;
            writeln!(f)?;
        }

        writeln!(f, "end {}", self.entries().len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_is_read_as_editors_save_it() {
        let text = "pointsman-latency-map 1\nbuilt 2026-03-01T04:00:00Z\n\
                    network 192.0.2.0/24 30 eu-west=21 us-east=98\nend 1\n";
        for saved in [
            text.replace('\n', " \t\n"),
            text.replace('\n', "\r"),
            format!("\u{feff}{}\r\n", text.replace('\n', "\r\n")),
        ] {
            assert_eq!(Map::parse(saved.as_bytes()).unwrap().to_string(), text);
        }
    }
}
