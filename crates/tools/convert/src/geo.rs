//! The maps of `geoip`, which assign datacenters to clients by location.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::path::{Path, PathBuf};

use pointsman_base::{Diagnostics, Prefix};

use super::error::{Read, invalid};
use super::files::Files;
use super::vscf::{self, Kind, Value, VscfMap};
use super::yaml::{list, scalar};

/// Longest label of a network in Pointsman's lists.
const LABEL_MAX: usize = 63;
/// gdnsd compares the codes of areas without regard to case. Longer keys are names of cities, or
/// `default`.
fn code(key: &str) -> String {
    if key.len() <= 3 {
        key.to_ascii_uppercase()
    } else {
        key.to_owned()
    }
}

/// Countries with only one level of subdivisions in MaxMind's databases. Pointsman uses only the
/// top level.
const FLAT: [&str; 8] = ["US", "CA", "AU", "BR", "MX", "DE", "CH", "JP"];
/// How many datacenters `auto` tries by default.
const AUTO_LIMIT: u32 = 3;
const KEYS: [&str; 7] = [
    "geoip2_db",
    "datacenters",
    "ignore_ecs",
    "nets",
    "map",
    "auto_dc_coords",
    "auto_dc_limit",
];

/// A map, as rules of a `geo` policy.
pub struct GeoMap {
    pub name: String,
    /// Each rule's condition in YAML, with the datacenters for the clients that match it.
    pub rules: Vec<(String, Order)>,
    pub default: Order,
    /// Latitude and longitude of datacenters.
    pub coordinates: BTreeMap<String, (String, String)>,
    pub ignores_ecs: bool,
    pub database: Option<PathBuf>,
    /// A list of networks with their labels, as Pointsman reads it; empty without `nets`.
    pub networks: String,
    pub notes: Diagnostics,
}

/// The datacenters that a client may be sent to.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Order {
    /// The first that is up.
    List(Vec<String>),
    /// The nearest that is up.
    Nearest(Vec<String>),
}

/// Reads all maps. `home` is the directory of their files.
pub fn maps(files: &dyn Files, home: &Path, plugins: &VscfMap) -> Read<Vec<GeoMap>> {
    let Some(geoip) = plugins.get("geoip") else {
        return Ok(Vec::new());
    };
    let maps = geoip.map()?.get("maps").map(Value::map).transpose()?;
    let maps = maps.into_iter().flat_map(|maps| &maps.entries);
    maps.map(|entry| Reader::read(files, home, &entry.key, &entry.value))
        .collect()
}

struct Reader {
    datacenters: Vec<String>,
    /// The datacenters with coordinates, if the map selects by distance.
    located: Option<Vec<String>>,
    /// The rules so far: the kind of condition, the datacenters, and the values that match.
    areas: Vec<(&'static str, Order, Vec<String>)>,
    notes: Diagnostics,
}

impl Reader {
    fn read(files: &dyn Files, home: &Path, name: &str, value: &Value) -> Read<GeoMap> {
        let map = value.map()?;
        map.only(&KEYS, "this map")?;
        let Some(datacenters) = map.get("datacenters") else {
            return invalid(&value.place, "this map has no `datacenters`", "list them");
        };

        let datacenters: Vec<String> = datacenters
            .strings()?
            .into_iter()
            .map(str::to_owned)
            .collect();
        let mut coordinates = BTreeMap::new();
        for entry in map
            .get("auto_dc_coords")
            .map(Value::map)
            .transpose()?
            .into_iter()
            .flat_map(|map| &map.entries)
        {
            let [latitude, longitude] = entry.value.strings()?[..] else {
                return invalid(
                    &entry.value.place,
                    "expected a latitude and a longitude",
                    "write `[ 50.1, 8.7 ]`",
                );
            };
            coordinates.insert(
                entry.key.clone(),
                (latitude.to_owned(), longitude.to_owned()),
            );
        }

        let located = datacenters
            .iter()
            .filter(|name| coordinates.contains_key(*name))
            .cloned();
        let located = map
            .get("auto_dc_coords")
            .map(|_| located.collect::<Vec<_>>());
        let database = match map.get("geoip2_db") {
            None => None,
            Some(file) => {
                let path = home.join(file.text()?);
                if !files.exists(&path) {
                    let message = format!("there is no {}", path.display());
                    return invalid(
                        &file.place,
                        message,
                        "put the database there, or correct its path",
                    );
                }

                Some(path)
            }
        };

        for key in ["map", "auto_dc_coords"] {
            if let (Some(value), None) = (map.get(key), &database) {
                return invalid(
                    &value.place,
                    format!("`{key}` needs a `geoip2_db`"),
                    "set `geoip2_db` to a MaxMind database",
                );
            }
        }

        let mut reader = Self {
            datacenters,
            located,
            areas: Vec::new(),
            notes: Diagnostics::default(),
        };
        let limit = map.number("auto_dc_limit", 0..=u32::MAX, AUTO_LIMIT)?;
        if let Some(located) = reader
            .located
            .as_ref()
            .filter(|located| limit > 0 && located.len() > limit as usize)
        {
            let message = format!(
                "`auto_dc_limit`: gdnsd tries the nearest {limit} datacenters, Pointsman all {}",
                located.len()
            );
            reader.notes.warn(&value.place, message).help(
                "no action is needed, unless clients must not be sent to the more distant \
                 datacenters",
            );
        }

        let mut default = match &reader.located {
            Some(located) => Order::Nearest(located.clone()),
            None => Order::List(reader.datacenters.clone()),
        };
        if let Some(areas) = map.get("map") {
            for entry in &areas.map()?.entries {
                match (code(&entry.key).as_str(), &entry.value.kind) {
                    ("default", _) => default = reader.order(&entry.value)?.unwrap_or(default),
                    (continent, Kind::Map(countries)) => reader.countries(continent, countries)?,
                    (continent, _) => reader.area("continents", continent, &entry.value)?,
                }
            }
        }

        let networks = reader.networks(files, home, name, map.get("nets"))?;
        let rules = reader.areas.into_iter().map(|(kind, order, areas)| {
            (
                format!("{kind}: {}", list(areas.iter().map(|area| scalar(area)))),
                order,
            )
        });
        Ok(GeoMap {
            name: name.to_owned(),
            rules: rules.collect(),
            default,
            coordinates,
            ignores_ecs: map.flag("ignore_ecs", false)?,
            database,
            networks,
            notes: reader.notes,
        })
    }

    /// A list of datacenters, or `auto`. `None`, with a note, if it is empty.
    fn order(&mut self, value: &Value) -> Read<Option<Order>> {
        let names = value.strings()?;
        if let (["auto"], Some(located)) = (&names[..], &self.located) {
            return Ok(Some(Order::Nearest(located.clone())));
        }

        if let Some(unknown) = names
            .iter()
            .find(|name| !self.datacenters.iter().any(|known| known == *name))
        {
            let near =
                pointsman_base::nearest(unknown, self.datacenters.iter().map(String::as_str));
            let help = near.map_or("add it to `datacenters`".to_owned(), |near| {
                format!("did you mean `{near}`?")
            });
            return invalid(
                &value.place,
                format!("this map has no datacenter `{unknown}`"),
                help,
            );
        }

        if names.is_empty() {
            self.notes
                .warn(
                    &value.place,
                    "gdnsd gives these clients no address; Pointsman gives them the answer of the \
                     enclosing area",
                )
                .help("a Pointsman policy has an answer for every client");
            return Ok(None);
        }

        Ok(Some(Order::List(
            names.into_iter().map(str::to_owned).collect(),
        )))
    }

    /// Adds an area to the rule with the same datacenters, or creates that rule.
    fn area(&mut self, kind: &'static str, code: &str, value: &Value) -> Read<()> {
        let Some(order) = self.order(value)? else {
            return Ok(());
        };

        match self
            .areas
            .iter_mut()
            .find(|(other, same, _)| *other == kind && *same == order)
        {
            Some((.., codes)) => codes.push(code.to_owned()),
            None => self.areas.push((kind, order, vec![code.to_owned()])),
        }

        Ok(())
    }

    fn countries(&mut self, continent: &str, countries: &VscfMap) -> Read<()> {
        for entry in &countries.entries {
            match (code(&entry.key).as_str(), &entry.value.kind) {
                ("default", _) => self.area("continents", continent, &entry.value)?,
                (country, Kind::Map(parts)) => self.parts(country, parts)?,
                (country, _) => self.area("countries", country, &entry.value)?,
            }
        }
        Ok(())
    }

    /// Reads the subdivisions of a country: ISO 3166-2 codes, or city names, which Pointsman does
    /// not support.
    fn parts(&mut self, country: &str, parts: &VscfMap) -> Read<()> {
        for entry in &parts.entries {
            let key = &*code(&entry.key);
            let is_code = key.len() <= 3
                && key
                    .bytes()
                    .all(|octet| octet.is_ascii_uppercase() || octet.is_ascii_digit());
            let (code, value) = match &entry.value.kind {
                _ if key == "default" => (country.to_owned(), Some(&entry.value)),
                Kind::Map(deeper) if is_code => {
                    for inner in deeper.entries.iter().filter(|inner| inner.key != "default") {
                        self.warn_of_unsupported_area(&inner.key, &inner.place);
                    }
                    (format!("{country}-{key}"), deeper.get("default"))
                }
                _ if is_code => (format!("{country}-{key}"), Some(&entry.value)),
                _ => {
                    self.warn_of_unsupported_area(key, &entry.place);
                    continue;
                }
            };

            if key != "default" && is_code && !FLAT.contains(&country) {
                let message = format!(
                    "`{code}` matches only if the database has it as a top-level subdivision of \
                     `{country}`"
                );
                self.notes
                    .warn(&entry.place, message)
                    .help("`pointsman geo ADDRESS` shows a client's subdivision");
            }

            if let Some(value) = value {
                self.area("countries", &code, value)?;
            }
        }
        Ok(())
    }

    fn warn_of_unsupported_area(&mut self, name: &str, place: &pointsman_base::SourceSpan) {
        let message = format!(
            "`{name}` is not a country or a top-level subdivision: its clients get the answer of \
             the enclosing area"
        );
        self.notes
            .warn(place, message)
            .help("list its networks under `geo: networks`, and add a rule for their label");
    }

    /// Reads `nets`, a hash or a file with one. Returns Pointsman's list, and adds a rule for each
    /// of its labels.
    fn networks(
        &mut self,
        files: &dyn Files,
        home: &Path,
        name: &str,
        nets: Option<&Value>,
    ) -> Read<String> {
        let Some(nets) = nets else {
            return Ok(String::new());
        };

        let from_file;
        let map =
            match &nets.kind {
                Kind::Text(file) => {
                    let path = home.join(file);
                    if !files.exists(&path) {
                        let message = format!("there is no {}", path.display());
                        return invalid(
                            &nets.place,
                            message,
                            "put the file there, or correct its path",
                        );
                    }

                    self.notes
                    .warn(
                        &nets.place,
                        "the networks of this file were copied: later changes to the file have no \
                         effect",
                    )
                    .help("make the program that generates the file write `NETWORK LABEL` lines to \
                         the copy, which Pointsman watches");
                    from_file = vscf::read(files, &path)?;
                    &from_file
                }
                _ => nets.map()?,
            };

        let mut labels: HashMap<Order, String> = HashMap::new();
        let mut networks: BTreeMap<Prefix, String> = BTreeMap::new();
        for entry in &map.entries {
            let Some(prefix) = network(&entry.key) else {
                let message = format!("`{}` is not a network", entry.key);
                return invalid(
                    &entry.place,
                    message,
                    "write it like 192.0.2.0/24, with all host bits zero",
                );
            };

            let Some(order) = self.order(&entry.value)? else {
                continue;
            };

            let number = labels.len() + 1;
            let label = labels.entry(order.clone()).or_insert_with(|| {
                let (Order::List(names) | Order::Nearest(names)) = &order;
                let label = format!("{name}/{}", names.join("/"));
                let fits = |octet: u8| octet.is_ascii_alphanumeric() || b"-_./:".contains(&octet);
                let label = if label.len() <= LABEL_MAX && label.bytes().all(fits) {
                    label
                } else {
                    format!(
                        "{}/{number}",
                        super::yaml::name(name).chars().take(48).collect::<String>()
                    )
                };

                self.areas
                    .push(("networks", order.clone(), vec![label.clone()]));
                label
            });
            networks.insert(prefix, label.clone());
        }

        Ok(networks
            .iter()
            .map(|(prefix, label)| format!("{prefix} {label}\n"))
            .collect())
    }
}

/// A network. IPv4 networks may be written as IPv6 ones below `::/96`.
fn network(text: &str) -> Option<Prefix> {
    let (address, length) = text.split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    let length: u8 = length.parse().ok()?;
    match address {
        IpAddr::V6(six)
            if length >= 96 && six.segments()[..6] == Ipv6Addr::UNSPECIFIED.segments()[..6] =>
        {
            let [.., a, b, c, d] = six.octets();
            Prefix::exact([a, b, c, d].into(), length - 96).ok()
        }
        _ => Prefix::exact(address, length).ok(),
    }
}
