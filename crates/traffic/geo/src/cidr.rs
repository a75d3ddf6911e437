//! Lists of networks: a text file of lines `prefix label`.
//!
//! ```text
//! # our offices
//! 192.0.2.0/24      berlin
//! 192.0.2.128/25    berlin-lab    # the longest prefix wins
//! 2001:db8::/32     berlin
//! ```

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use pointsman_base::{Diagnostics, FileStamp, Prefix, SourceSpan, SourceText};

use super::facts::NetworkFacts;
use super::runs::Runs;
use super::world::{Database, GeoLayer, Interned};

/// Longest label, in characters.
pub(crate) const LABEL_MAX: usize = 63;

/// Reads a list of networks.
///
/// # Errors
/// All diagnostics for the list. A network that is listed twice with the same label is only a
/// warning.
pub fn parse_networks(source: &Arc<SourceText>) -> Result<(GeoLayer, Diagnostics), Diagnostics> {
    let mut diagnostics = Diagnostics::default();
    let mut labels: BTreeMap<Prefix, (&str, SourceSpan)> = BTreeMap::new();
    for words in lines(source.text()) {
        let place = |word: &str| {
            let at = word.as_ptr() as usize - source.text().as_ptr() as usize;
            SourceSpan::new(source, at..at + word.len())
        };
        let (network, label) =
            match words[..] {
                [network, label] => (network, label),
                [network] => {
                    diagnostics
                        .error(&place(network), "a label is missing")
                        .help("a line is `192.0.2.0/24 label`");
                    continue;
                }
                _ => {
                    diagnostics
                    .error(&place(words[2]), "there is more than a network and a label")
                    .help("a line is `192.0.2.0/24 label`; a label has no spaces, a comment begins \
                         with #");
                    continue;
                }
            };

        let fits = |c: char| c.is_ascii_alphanumeric() || "-_./:".contains(c);
        if label.len() > LABEL_MAX || !label.chars().all(fits) {
            diagnostics
                .error(&place(label), format!("`{label}` is not a label"))
                .help(format!("up to {LABEL_MAX} ASCII letters, digits and -_./:"));
            continue;
        }

        let prefix: Prefix = match network.parse() {
            Ok(prefix) => prefix,
            Err(why) => {
                diagnostics.error(&place(network), format!("{why}"));
                continue;
            }
        };

        match labels.get(&prefix) {
            None => drop(labels.insert(prefix, (label, place(network)))),
            Some((other, first)) if *other == label => {
                diagnostics.warn(
                    &place(network),
                    format!("{prefix} is already listed at {first}"),
                );
            }
            Some((other, first)) => {
                diagnostics
                    .error(
                        &place(network),
                        format!("{prefix} is `{other}` at {first}, and cannot be `{label}` too"),
                    )
                    .help(
                        "a network can have only one label per list; use a second list for a \
                         second label",
                    );
            }
        }
    }

    if labels.is_empty() && !diagnostics.fatal() {
        diagnostics.warn(&SourceSpan::whole(source), "the list has no networks");
    }

    let layer = layer(source.name(), &labels);
    diagnostics.unless_fatal(Some(layer))
}

/// The words of each line, up to a comment; lines without any are left out.
fn lines(text: &str) -> impl Iterator<Item = Vec<&str>> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let words = text.lines().map(|line| {
        line.split('#')
            .next()
            .unwrap_or_default()
            .split_whitespace()
    });
    words
        .map(Iterator::collect)
        .filter(|words: &Vec<_>| !words.is_empty())
}

/// Builds the layer. [`Prefix`] sorts wide networks before the narrow ones inside them, as
/// [`Runs::nest`] needs them.
fn layer(file: &str, labels: &BTreeMap<Prefix, (&str, SourceSpan)>) -> GeoLayer {
    let mut known = Interned::default();
    known.number(NetworkFacts::default());
    let mut v4 = Vec::new();
    let mut v6 = Vec::new();
    for (prefix, (label, _)) in labels {
        let facts = known.number(NetworkFacts {
            networks: vec![(*label).into()],
            ..NetworkFacts::default()
        });
        match (prefix.first(), prefix.last()) {
            (IpAddr::V4(first), IpAddr::V4(last)) => {
                v4.push((first.to_bits(), last.to_bits(), facts));
            }
            (IpAddr::V6(first), IpAddr::V6(last)) => {
                v6.push((first.to_bits(), last.to_bits(), facts));
            }
            _ => unreachable!("both ends of a network are of one family"),
        }
    }

    GeoLayer {
        database: Database {
            file: file.to_owned(),
            kind: "networks".to_owned(),
            built: None,
            networks: labels.len(),
            stamp: FileStamp::default(),
        },
        facts: known.facts,
        v4: Runs::nest(v4.into_iter()),
        v6: Runs::nest(v6.into_iter()),
    }
}
