//! The records that regions give for a service: texts → wire form.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;
use std::sync::Arc;

use pointsman_base::{RegionId, SourceSpan};
use pointsman_wire::{Name, RecordType};
use pointsman_zone as zone;

use super::Binder;
use crate::model::Pool;
use crate::model::{Exposed, ExposedKind, Records, ZoneFile};
use crate::read::{Entries, Placed};
use crate::spec;

/// How many records of one type a region may give: they fit into 1232 octets with room to spare.
const RECORDS_MAX: usize = 32;
/// The longest text of a TXT record, in octets: all texts of a region have to fit into one message.
const TEXT_MAX: usize = 4096;
/// The longest character string, in octets (RFC 1035 §3.3).
const STRING_MAX: usize = 255;

impl Binder<'_> {
    pub(super) fn answers(
        &mut self,
        answers: &Entries<spec::Records>,
        pools: &BTreeMap<RegionId, Arc<Pool>>,
        names: &[Placed<Name>],
        zones: &[ZoneFile],
    ) -> BTreeMap<RegionId, Records> {
        let origins = origins(names, zones);
        let mut bound = BTreeMap::new();
        for (name, records) in answers.iter() {
            let Some(region) = self.region(name) else {
                continue;
            };

            let mut given = self.records(records, &name.place, &origins);
            pools
                .get(&region)
                .iter()
                .flat_map(|pool| &pool.members)
                .for_each(|member| given.add_address(member.address));
            if given.is_empty() && has_no_records(records) {
                self.diagnostics
                    .error(
                        &name.place,
                        format!("region `{}` gives no records", name.value),
                    )
                    .help(
                        "never empty: list at least one address under `a` or `aaaa`, or give an \
                         `alias` or a `cname`",
                    );
            }

            self.check_alias_conflicts(records);
            if let Some(cname) = &records.cname {
                if given.sets().len() > 1 {
                    self.diagnostics
                        .error(
                            &cname.place,
                            "a CNAME cannot be combined with other records (RFC 1034 §3.6.2)",
                        )
                        .help("remove the other records, or add them at the CNAME's target");
                }

                let target = given
                    .set(RecordType::CNAME)
                    .and_then(|targets| targets.first());
                if names
                    .iter()
                    .any(|name| target.is_some_and(|target| **target == *name.value.as_wire()))
                {
                    self.diagnostics
                        .error(&cname.place, "this CNAME points to the service itself");
                }
            }

            let has = |rtype| given.set(rtype).is_some();
            if let Some(https) = records.https.first()
                && ![RecordType::A, RecordType::AAAA, RecordType::CNAME]
                    .into_iter()
                    .any(has)
                && alias_place(records).is_none()
            {
                self.diagnostics
                    .warn(
                        &https.place,
                        format!(
                            "region `{}` gives HTTPS records and no address: A and AAAA queries \
                             get an empty answer",
                            name.value
                        ),
                    )
                    .help("add `a` or `aaaa`: not every client follows an HTTPS record");
            }

            bound.insert(region, given);
        }

        let leads = |records: &Records| records.set(RecordType::CNAME).is_some();
        if bound.values().any(leads)
            && let Some((name, _)) = answers.iter().find(|(_, records)| records.cname.is_none())
        {
            self.diagnostics
                .error(
                    &name.place,
                    format!(
                        "region `{}` gives no CNAME, and another one does",
                        name.value
                    ),
                )
                .help("let all regions give a CNAME, or none: caches keep a CNAME for every type");
        }

        bound
    }

    /// Checks that a region with an alias has no other source of addresses.
    fn check_alias_conflicts(&mut self, records: &spec::Records) {
        let Some((key, place)) = alias_place(records) else {
            return;
        };

        if records.cname.is_some() {
            self.diagnostics
                .error(place, format!("{key} cannot be combined with a `cname`"))
                .help(
                    "use `cname` to answer with the target's name, or remove it to answer with the \
                     target's addresses",
                );
        } else if !records.a.is_empty() || !records.aaaa.is_empty() {
            self.diagnostics
                .error(
                    place,
                    format!("{key} cannot be combined with the region's own addresses"),
                )
                .help("leave out `a` and `aaaa`: the addresses come from the target");
        } else if let (Some(_), Some(object)) = (&records.alias, &records.kubernetes) {
            self.diagnostics
                .error(
                    &object.place,
                    "an `alias` cannot be combined with a Kubernetes object",
                )
                .help("leave out one of them");
        }

        let Some(alias) = &records.alias else { return };
        if alias.value.labels().count() < 2 || alias.value.is_wildcard() {
            self.diagnostics
                .error(
                    &alias.place,
                    format!("{} is not the full name of a host", alias.value),
                )
                .help("write it in full, as in `alias: lb-1.eu.example.net`");
        }

        // Only warnings, because released versions start with both.
        let name = alias.value.to_string();
        if name
            .trim_end_matches('.')
            .parse::<std::net::IpAddr>()
            .is_ok()
        {
            self.diagnostics
                .warn(
                    &alias.place,
                    "this is an address, and no resolver will find addresses for it",
                )
                .help("write `a: [ADDRESS]`; `alias` takes the name of a host");
        } else if name.contains(['/', ':']) {
            self.diagnostics
                .warn(
                    &alias.place,
                    "this is a URL or has a port, and no resolver will find addresses for it",
                )
                .help("write the name of the host alone, as in `alias: lb-1.eu.example.net`");
        }
    }

    /// The alias target of each region that has one.
    pub(super) fn alias_targets(
        &mut self,
        answers: &Entries<spec::Records>,
    ) -> BTreeMap<RegionId, (Name, SourceSpan)> {
        let mut targets = BTreeMap::new();
        for (region, records) in answers.iter() {
            let Some(region) = self.regions.id(&region.value) else {
                continue;
            };
            if let Some(alias) = &records.alias {
                targets.insert(region, (alias.value.clone(), alias.place.clone()));
            } else if let Some(object) = &records.kubernetes
                && let Some(name) = self.exposed(object, region)
            {
                targets.insert(region, (name, object.place.clone()));
            }
        }

        targets
    }

    /// The name that stands for an object of a region's Kubernetes cluster among alias targets.
    fn exposed(&mut self, object: &Placed<spec::Exposed>, region: RegionId) -> Option<Name> {
        let (kind, text) = match &object.value {
            spec::Exposed::Gateway(text) => (ExposedKind::Gateway, text),
            spec::Exposed::Ingress(text) => (ExposedKind::Ingress, text),
            spec::Exposed::Service(text) => (ExposedKind::Service, text),
        };
        let shown = self.regions.name(region).to_string();
        let Some(cluster) = &self.regions[region].kubernetes else {
            self.diagnostics
                .error(
                    &object.place,
                    format!("region `{shown}` has no Kubernetes cluster to ask"),
                )
                .help(format!(
                    "say how to reach it: `regions: {{{shown}: {{kubernetes: {{kubeconfig: \
                     …}}}}}}`"
                ));
            return None;
        };

        let (namespace, name) = match text.split_once('/') {
            Some((namespace, name)) => (Some(namespace.to_owned()), name),
            None => (cluster.namespace.clone(), text.as_str()),
        };

        // Names are those of DNS (RFC 1123), and become part of a URL.
        let fits = |text: &str| {
            let one = |byte: u8| {
                byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte)
            };
            !text.is_empty() && text.bytes().all(one)
        };
        let object_name = namespace
            .filter(|namespace| fits(namespace) && fits(name))
            .and_then(|namespace| {
                // Names below `invalid` never exist in DNS (RFC 6761 §6.4), so this cannot collide
                // with a real name.
                let text = format!(
                    "{name}.{namespace}.{}.{shown}.kubernetes.invalid",
                    kind.as_str()
                );
                Some((Name::parse(&text).ok()?, namespace))
            });
        let Some((target, namespace)) = object_name else {
            self.diagnostics
                .error(
                    &object.place,
                    format!("`{text}` does not identify a {}", kind.as_str()),
                )
                .help(format!(
                    "write it with its namespace: `{{{}: shop/web}}`",
                    kind.as_str()
                ));
            return None;
        };

        self.exposed.insert(
            target.clone(),
            Exposed {
                kind,
                namespace,
                name: name.to_owned(),
                region,
            },
        );
        Some(target)
    }

    fn records(
        &mut self,
        records: &spec::Records,
        place: &SourceSpan,
        origins: &[Name],
    ) -> Records {
        let mut given = Records::default();
        self.values(&records.a, place, |text| {
            given_once(
                &mut given,
                RecordType::A,
                text,
                &address::<Ipv4Addr>(text, "IPv4")?.octets(),
            )
        });
        self.values(&records.aaaa, place, |text| {
            given_once(
                &mut given,
                RecordType::AAAA,
                text,
                &address::<Ipv6Addr>(text, "IPv6")?.octets(),
            )
        });
        for (rtype, texts) in [
            (RecordType::CNAME, records.cname.as_slice()),
            (RecordType::SRV, &records.srv),
            (RecordType::HTTPS, &records.https),
            (RecordType::SVCB, &records.svcb),
        ] {
            self.values(texts, place, |text| {
                given_once(&mut given, rtype, text, &rdata(rtype, text, origins)?)
            });
        }

        self.values(&records.txt, place, |text| {
            given_once(&mut given, RecordType::TXT, text, &strings(text)?)
        });
        given
    }

    fn values(
        &mut self,
        texts: &[Placed<String>],
        place: &SourceSpan,
        mut take: impl FnMut(&str) -> Result<(), String>,
    ) {
        for text in texts {
            if let Err(why) = take(&text.value) {
                self.diagnostics.error(&text.place, why);
            }
        }
        if texts.len() > RECORDS_MAX {
            self.diagnostics.error(
                place,
                format!("more than {RECORDS_MAX} records of one type do not fit an answer"),
            );
        }
    }
}

/// The description and location of a region's alias target, if it has one.
fn alias_place(records: &spec::Records) -> Option<(&'static str, &SourceSpan)> {
    let alias = records
        .alias
        .as_ref()
        .map(|alias| ("an `alias`", &alias.place));
    alias.or_else(|| {
        records
            .kubernetes
            .as_ref()
            .map(|object| ("a Kubernetes object", &object.place))
    })
}

fn has_no_records(records: &spec::Records) -> bool {
    let spec::Records {
        a,
        aaaa,
        alias,
        kubernetes,
        cname,
        pool,
        srv,
        https,
        svcb,
        txt,
    } = records;
    alias.is_none()
        && kubernetes.is_none()
        && cname.is_none()
        && pool.is_none()
        && [a, aaaa, srv, https, svcb, txt]
            .into_iter()
            .all(Vec::is_empty)
}

fn given_once(
    given: &mut Records,
    rtype: RecordType,
    text: &str,
    rdata: &[u8],
) -> Result<(), String> {
    if given.add(rtype, rdata) {
        Ok(())
    } else {
        Err(format!("{text} is listed twice"))
    }
}

fn address<A: FromStr>(text: &str, family: &str) -> Result<A, String> {
    text.parse()
        .map_err(|_| format!("`{text}` is not an {family} address"))
}

/// The zones that the names of a service lie in. Names in its records are relative to the zone, as
/// in a zone file.
fn origins(names: &[Placed<Name>], zones: &[ZoneFile]) -> Vec<Name> {
    let mut origins: Vec<Name> = Vec::new();
    for name in names {
        let environment = zones
            .iter()
            .filter(|zone| name.value.is_at_or_under(&zone.name));
        let zone = environment.max_by_key(|zone| zone.name.as_wire().len());
        origins.extend(
            zone.map(|zone| zone.name.clone())
                .filter(|zone| !origins.contains(zone)),
        );
    }

    origins
}

/// Reads record data that is written as in a zone file.
fn rdata(rtype: RecordType, text: &str, origins: &[Name]) -> Result<Vec<u8>, String> {
    let root = [0];
    let mut origins = origins.iter().map(Name::as_wire);
    let rdata = zone::parse_rdata(rtype, text, origins.next().unwrap_or(&root))?;
    for other in origins {
        if zone::parse_rdata(rtype, text, other)? != rdata {
            return Err(format!(
                "a name in `{text}` is relative, and the service's names are in several zones: end \
                 it with a dot"
            ));
        }
    }

    Ok(rdata)
}

/// Encodes literal text as TXT record data, split into character strings.
fn strings(text: &str) -> Result<Vec<u8>, String> {
    if text.len() > TEXT_MAX {
        return Err(format!(
            "a text of {} octets: at most {TEXT_MAX} fit an answer",
            text.len()
        ));
    }

    let mut rdata = Vec::with_capacity(text.len() + 1 + text.len() / STRING_MAX);
    if text.is_empty() {
        rdata.push(0);
    }

    for string in text.as_bytes().chunks(STRING_MAX) {
        rdata.push(string.len() as u8);
        rdata.extend_from_slice(string);
    }

    Ok(rdata)
}
