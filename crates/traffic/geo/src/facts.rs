//! What is known of the clients in one network.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use pointsman_config::Location;
use pointsman_latency::Place;

/// Two letters or digits: a continent as MaxMind writes it (`AF` `AN` `AS` `EU` `NA` `OC` `SA`),
/// or a country by ISO 3166-1.
pub type Code = [u8; 2];

/// The second part of an ISO 3166-2 code, one to three letters or digits, padded with zeros: the
/// `CA` of `US-CA`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Subdivision([u8; 3]);

/// What is known about the clients in one network. A field is `None` or empty if no database has a
/// value.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct NetworkFacts {
    /// The continent.
    pub continent: Option<Code>,
    /// The country.
    pub country: Option<Code>,
    /// The widest subdivision of the country.
    pub subdivision: Option<Subdivision>,
    /// The autonomous system that announces the network.
    pub asn: Option<u32>,
    /// Approximate location; always finite and in range.
    pub location: Option<Location>,
    /// Labels from lists of networks, at most one of each list, in the order of the lists.
    pub networks: Vec<Arc<str>>,
    /// The names of the regions that the latency map has for these clients, in its order.
    pub by_latency: Option<Arc<[Arc<str>]>>,
}

impl Subdivision {
    /// A code of one to three letters or digits; `None` for any other text.
    pub fn new(text: &str) -> Option<Self> {
        let bytes = text.as_bytes();
        let fits = (1..=3).contains(&bytes.len()) && bytes.iter().all(u8::is_ascii_alphanumeric);
        fits.then(|| {
            let mut code = [0; 3];
            code[..bytes.len()].copy_from_slice(bytes);
            code.make_ascii_uppercase();
            Self(code)
        })
    }

    /// The code without its padding.
    pub fn as_str(&self) -> &str {
        let len = self.0.iter().position(|byte| *byte == 0).unwrap_or(3);
        std::str::from_utf8(&self.0[..len]).expect("letters and digits of ASCII")
    }
}

impl fmt::Display for Subdivision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl NetworkFacts {
    /// Combines these facts with `more`, which wins where both have a value.
    #[must_use]
    pub fn and(&self, more: &NetworkFacts) -> NetworkFacts {
        NetworkFacts {
            continent: more.continent.or(self.continent),
            country: more.country.or(self.country),
            // A subdivision is valid only together with its country.
            subdivision: match more.country {
                Some(_) if more.country != self.country => more.subdivision,
                _ => more.subdivision.or(self.subdivision),
            },
            asn: more.asn.or(self.asn),
            location: more.location.or(self.location),
            networks: self
                .networks
                .iter()
                .chain(&more.networks)
                .cloned()
                .collect(),
            by_latency: more
                .by_latency
                .as_ref()
                .or(self.by_latency.as_ref())
                .cloned(),
        }
    }

    /// What a latency map groups clients by.
    pub fn place(&self) -> Place {
        Place {
            country: self.country,
            asn: self.asn,
        }
    }

    /// Whether nothing is known.
    pub fn is_empty(&self) -> bool {
        *self == NetworkFacts::default()
    }

    /// Whether a list gave this label.
    pub fn has_label(&self, label: &str) -> bool {
        self.networks.iter().any(|mine| **mine == *label)
    }
}

/// A code of two letters or digits, in upper case.
pub(super) fn code(text: &str) -> Option<Code> {
    let code: Code = text.as_bytes().try_into().ok()?;
    code.iter()
        .all(u8::is_ascii_alphanumeric)
        .then(|| code.map(|byte| byte.to_ascii_uppercase()))
}

/// A location, if the numbers are valid coordinates.
pub(super) fn location(latitude: f64, longitude: f64) -> Option<Location> {
    // Adding 0.0 turns -0.0 into 0.0.
    let latitude = latitude + 0.0;
    let longitude = longitude + 0.0;
    let fits = (-90.0..=90.0).contains(&latitude) && (-180.0..=180.0).contains(&longitude);
    fits.then_some(Location {
        latitude,
        longitude,
    })
}

// `Eq` holds because a location has no NaN and no negative zero, so equal numbers have equal bits.
impl Eq for NetworkFacts {}

impl Hash for NetworkFacts {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let location = self
            .location
            .map(|at| (at.latitude.to_bits(), at.longitude.to_bits()));
        (
            self.continent,
            self.country,
            self.subdivision,
            self.asn,
            location,
            &self.networks,
        )
            .hash(state);
        self.by_latency.hash(state);
    }
}

impl fmt::Display for NetworkFacts {
    /// `EU DE DE-BE AS3320 52.52,13.40 office`; `nothing` if nothing is known.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |code: Code| code.map(char::from).iter().collect::<String>();
        let country = self.country.map(show);
        let description = [
            self.continent.map(show),
            country.clone(),
            self.subdivision
                .map(|part| format!("{}-{part}", country.as_deref().unwrap_or("?"))),
            self.asn.map(|asn| format!("AS{asn}")),
            self.location
                .map(|at| format!("{:.2},{:.2}", at.latitude, at.longitude)),
        ];
        let mut description: Vec<String> = description.into_iter().flatten().collect();
        description.extend(self.networks.iter().map(|label| label.to_string()));
        f.write_str(if description.is_empty() {
            "nothing"
        } else {
            ""
        })?;
        f.write_str(&description.join(" "))
    }
}
