//! The `spec` of an `update` stage.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use pointsman_base::{SourceSpan, SourceText};
use pointsman_config::parse_url;
use pointsman_config::read::{Entries, Placed, read};
use pointsman_config::yaml::Node;
use pointsman_wire::Name;

use super::super::shape;
use super::Reader;
use crate::{AwsCredentials, HostedZone, Op, Spec, UpdateKey, UpdateOp, Weights, ZoneHost};

/// The TTL of records that name none, in seconds.
const TTL: u32 = 60;
/// The default port of name servers.
const DNS_PORT: u16 = 53;
const ENDPOINT: &str = "https://route53.amazonaws.com";
const PROFILE: &str = "default";
const HOSTED_ZONE_BYTES_MAX: usize = 32;

impl Reader<'_> {
    pub(super) fn update(&mut self, node: &Node) -> Option<Spec> {
        let spec: shape::Update = read(node, self.diagnostics)?;
        let zone = Name::parse(&spec.zone.value);
        if let Err(why) = &zone {
            self.diagnostics.error(&spec.zone.place, format!("`{}`: {why}", spec.zone.value));
        }
        let host = match (spec.route53, spec.server, spec.key) {
            (None, Some(server), Some(key)) => self.server(&server, &key),
            (Some(route53), None, None) => {
                zone.as_ref().ok().and_then(|zone| self.hosted_zone(route53, zone))
            }
            (Some(route53), ..) => {
                self.diagnostics
                    .error(&route53.place, "`route53` cannot be used together with `server` or `key`")
                    .help("`server` and `key` are for a name server that takes dynamic updates");
                return None;
            }
            (None, server, _) => {
                let missing = if server.is_some() { "key" } else { "server" };
                self.diagnostics
                    .error(&node.place, format!("`{missing}` is missing"))
                    .help("write `server` and `key`, or `route53`");
                return None;
            }
        };
        let (zone, host) = (zone.ok()?, host?);
        let weighs = matches!(&host, ZoneHost::Route53 { route53 } if !route53.weights.is_empty());
        if spec.records.is_empty() && !weighs {
            let or = if matches!(host, ZoneHost::Route53 { .. }) { ", and so is `weights`" } else { "" };
            self.diagnostics
                .error(&node.place, format!("`records` is missing{or}: there is nothing to change"))
                .help("write `records: {REGION: [\"www 60 A 192.0.2.10\"]}`");
            return None;
        }
        let records = self.records(spec.records, &zone);
        let (zone, region) = (zone.to_string(), "${activate}".to_owned());
        Some(Spec::Fixed(Op::Update(UpdateOp { host, zone, region, records, ttl: TTL })))
    }

    fn server(&mut self, server: &Placed<String>, key: &Placed<String>) -> Option<ZoneHost> {
        let text = &server.value;
        let address = text.parse::<SocketAddr>();
        let address = address.or_else(|_| text.parse::<IpAddr>().map(|address| (address, DNS_PORT).into()));
        if address.is_err() {
            self.diagnostics.error(&server.place, format!("`{text}` is not an address")).help(
                "write the address of the zone's primary server, like `192.0.2.53` or `192.0.2.53:5353`",
            );
        }
        let wanted = Name::parse(&key.value).ok();
        let known = self.config.keys.iter().find(|known| Some(&known.name) == wanted.as_ref());
        if known.is_none() {
            self.diagnostics
                .error(&key.place, format!("there is no key `{}`", key.value))
                .help("declare it under `keys:` in the configuration");
        }
        let (server, key) = (address.ok()?, known?);
        let (name, secret) = (key.name.to_string(), key.secret.clone());
        Some(ZoneHost::Server { server, key: UpdateKey { name, algorithm: key.algorithm, secret } })
    }

    fn records(
        &mut self,
        written: Entries<Vec<Placed<String>>>,
        zone: &Name,
    ) -> BTreeMap<String, Vec<String>> {
        let mut records = BTreeMap::new();
        for (region, lines) in written.0 {
            self.region(&region);
            for line in &lines {
                let source = SourceText::new("record", format!("$TTL {TTL}\n{}\n", line.value));
                let mut no_files = |_: &Path| Err("a record includes no file".to_owned());
                if let Err(wrong) = pointsman_zone::parse_view(&source, zone, &mut no_files) {
                    let why =
                        wrong.iter().next().map_or_else(String::new, |diagnostic| diagnostic.message.clone());
                    self.diagnostics
                        .error(&line.place, format!("`{}`: {why}", line.value))
                        .help("write it as in a zone file: `www 60 A 192.0.2.10`");
                }
            }
            records.insert(region.value, lines.into_iter().map(|line| line.value).collect());
        }
        records
    }

    fn hosted_zone(&mut self, written: Placed<shape::Route53>, zone: &Name) -> Option<ZoneHost> {
        let Placed { value: written, place } = written;
        let id = written.hosted_zone;
        let is_id = (1..=HOSTED_ZONE_BYTES_MAX).contains(&id.value.len())
            && id.value.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if !is_id {
            self.diagnostics.error(&id.place, format!("`{}` is not the id of a hosted zone", id.value)).help(
                "`aws route53 list-hosted-zones` shows it after `/hostedzone/`, like `Z0123456789ABCDEFGHIJ`",
            );
        }
        let endpoint = match &written.endpoint {
            Some(endpoint) => self.value(endpoint, parse_url).map(|url| url.to_string()),
            None => Some(ENDPOINT.to_owned()),
        };
        let key = (written.access_key_id, written.secret_access_key, written.session_token);
        let credentials = match (written.credentials, written.profile, key) {
            (None, None, (Some(id), Some(key), token)) => AwsCredentials::Key {
                access_key_id: self.secret(id),
                secret_access_key: self.secret(key),
                session_token: token.map(|token| self.secret(token)),
            },
            (Some(file), profile, (None, None, None)) => AwsCredentials::File {
                credentials: self.secret(file),
                profile: profile.map_or_else(|| PROFILE.to_owned(), |profile| profile.value),
            },
            _ => {
                self.diagnostics
                    .error(&place, "Route 53 needs either an access key or a file with credentials")
                    .help("write `access_key_id` and `secret_access_key`, or `credentials` with or without a `profile`");
                return None;
            }
        };
        let mut weights = BTreeMap::new();
        for (region, names) in written.weights.0 {
            self.region(&region);
            weights.insert(region.value, self.weights(names, zone, &region.place));
        }
        let (id, endpoint) = (id.value, endpoint?);
        Some(ZoneHost::Route53 { route53: Box::new(HostedZone { id, endpoint, credentials, weights }) })
    }

    fn weights(&mut self, names: Entries<Entries<Placed<u32>>>, zone: &Name, place: &SourceSpan) -> Weights {
        let mut weights = Weights::new();
        if names.is_empty() {
            self.diagnostics
                .error(place, "no name gets weights here")
                .help("write `{www: {IDENTIFIER: 100}}`");
        }
        for (name, sets) in names.0 {
            let absolute = match name.value.as_str() {
                "@" => zone.to_string(),
                text if text.ends_with('.') => text.to_owned(),
                text => format!("{text}.{zone}"),
            };
            match Name::parse(&absolute) {
                Ok(parsed) if parsed.is_at_or_under(zone) => {
                    let sets = sets.0.into_iter().map(|(identifier, weight)| {
                        let fits = u8::try_from(weight.value);
                        if fits.is_err() {
                            let why = format!("{} is not a weight between 0 and 255", weight.value);
                            self.diagnostics.error(&weight.place, why);
                        }
                        (identifier.value, fits.unwrap_or_default())
                    });
                    weights.insert(parsed.to_string(), sets.collect());
                }
                Ok(parsed) => {
                    self.diagnostics.error(&name.place, format!("{parsed} is not in {zone}"));
                }
                Err(why) => {
                    self.diagnostics.error(&name.place, format!("`{}`: {why}", name.value));
                }
            }
        }
        weights
    }
}
