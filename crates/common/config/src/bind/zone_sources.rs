//! Where the records of a zone come from: a file, or the list of its name servers.

use std::net::IpAddr;

use pointsman_base::SourceSpan;
use pointsman_wire::Name;

use super::Binder;
use crate::model::{SerialPolicy, ZoneServer, ZoneSource};
use crate::read::{Entries, Placed, read};
use crate::spec;
use crate::yaml::{Node, Value};

impl Binder<'_> {
    /// The source of a zone, and where the configuration names it.
    pub(super) fn zone_source(&mut self, zone: &spec::Zone) -> (ZoneSource, SourceSpan) {
        match (&zone.file, &zone.name_servers) {
            (Some(file), servers) => {
                if let Some(servers) = servers {
                    self.diagnostics
                        .error(&servers.place, "a zone with a `file` has no `name_servers`")
                        .help("write the NS records in the file, or remove `file`");
                }
                (ZoneSource::File(self.path(&file.value)), file.place.clone())
            }
            (None, Some(servers)) => {
                if zone.follow {
                    self.diagnostics
                        .error(&servers.place, "this zone has no file to follow")
                        .help("remove its `follow`");
                }
                let bound = self.zone_servers(&zone.name, servers);
                (ZoneSource::NameServers(bound), servers.place.clone())
            }
            (None, None) => {
                let apex = &zone.name;
                self.diagnostics
                    .error(
                        &apex.place,
                        format!("the zone {} needs a `file` or `name_servers`", apex.value),
                    )
                    .help(example(apex));
                (ZoneSource::NameServers(Vec::new()), apex.place.clone())
            }
        }
    }

    /// Secondary servers fetch a zone only after its serial has risen, and a zone without a file
    /// has no serial that an operator could raise.
    pub(super) fn serial_policy(&mut self, zone: &spec::Zone) -> Placed<SerialPolicy> {
        let needs_counter = zone.file.is_none() && !zone.transfer.allow.is_empty();
        let is_signed = zone.dnssec.is_some();

        if needs_counter && is_signed {
            self.diagnostics
                .error(
                    &zone.name.place,
                    "a signed zone can be transferred only if it has a `file` with its serial",
                )
                .help("write its SOA and NS records in a zone file");
        }

        let is_counted = needs_counter && !is_signed;
        let Some(serial) = &zone.serial else {
            return Placed {
                value: if is_counted {
                    SerialPolicy::Increment
                } else {
                    SerialPolicy::Keep
                },
                place: zone.name.place.clone(),
            };
        };

        if is_counted && serial.value == SerialPolicy::Keep {
            self.diagnostics
                .error(
                    &serial.place,
                    "this zone has no file, so secondary servers would never get a new serial",
                )
                .help("remove `serial`");
        }
        serial.clone()
    }

    fn zone_servers(&mut self, apex: &Name, servers: &Placed<Entries<Node>>) -> Vec<ZoneServer> {
        if servers.is_empty() {
            self.diagnostics
                .error(&servers.place, "a zone needs at least one name server")
                .help(example(apex));
        }

        let mut bound: Vec<ZoneServer> = Vec::new();
        for (name, addresses) in servers.iter() {
            let Some(server) = self.zone_server(apex, name, addresses) else {
                continue;
            };

            if bound.iter().any(|other| other.name == server.name) {
                let message = format!("the name server {} is listed twice", server.name);
                self.diagnostics.error(&name.place, message);
            }
            bound.push(server);
        }
        bound
    }

    fn zone_server(
        &mut self,
        apex: &Name,
        text: &Placed<String>,
        node: &Node,
    ) -> Option<ZoneServer> {
        let name = Name::parse(text).ok().filter(|name| {
            name.labels().count() > 1 && !name.is_wildcard() && text.parse::<IpAddr>().is_err()
        });
        let Some(name) = name else {
            self.diagnostics
                .error(
                    &text.place,
                    format!("`{}` is not the full name of a server", text.value),
                )
                .help(example(apex));
            return None;
        };

        let addresses = self.server_addresses(node)?;
        let is_inside = name.is_at_or_under(apex);
        if is_inside && addresses.is_empty() {
            self.diagnostics
                .error(
                    &text.place,
                    format!("{name} is inside the zone, so it needs an address"),
                )
                .help(example(apex));
        } else if !is_inside && !addresses.is_empty() {
            self.diagnostics
                .error(
                    &node.place,
                    format!("{name} is outside the zone, so its addresses are in another zone"),
                )
                .help("write `[]` here");
        }

        Some(ZoneServer { name, addresses })
    }

    /// Reads no address, one, or a list.
    fn server_addresses(&mut self, node: &Node) -> Option<Vec<IpAddr>> {
        let texts: Vec<Placed<String>> = match node.value {
            Value::Null => Vec::new(),
            Value::List(_) => read(node, self.diagnostics)?,
            _ => vec![read(node, self.diagnostics)?],
        };

        let mut addresses = Vec::new();
        for text in texts {
            let address = text.parse::<IpAddr>().ok();
            let Some(address) = address.filter(|it| !it.is_unspecified()) else {
                self.diagnostics
                    .error(
                        &text.place,
                        format!("`{}` is not the IP address of a server", text.value),
                    )
                    .help("write the address that resolvers reach, without a port or brackets");
                return None;
            };
            addresses.push(address);
        }

        addresses.sort_unstable();
        addresses.dedup();
        Some(addresses)
    }
}

fn example(apex: &Name) -> String {
    let apex = apex.to_string();
    format!(
        "write it like `name_servers: {{ns1.{}: 192.0.2.53}}`",
        apex.trim_end_matches('.')
    )
}
