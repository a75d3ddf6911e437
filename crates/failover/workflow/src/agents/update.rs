//! The `update` agent: changes records of a zone that is served elsewhere.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use pointsman_base::{SecretRef, SourceSpan, SourceText};
use pointsman_config::read::{Entries, Placed, read};
use pointsman_config::schema::shape_of;
use pointsman_config::yaml::Node;
use pointsman_config::{Carried, TsigAlgorithm, parse_url};
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};

use super::definition::{Conflict, Definition, Directed, Operation, PlanContext, Recovery};
use super::reader::Reader;
use super::{Op, Spec};
use crate::unplannable::Unplannable;

pub(super) const AGENT: Definition = Definition {
    bind,
    shape: || shape_of::<Update>(|_, _| None),
    unquoted_keys: &[
        "endpoint",
        "hosted_zone",
        "profile",
        "records",
        "server",
        "zone",
    ],
    remote: Some(Carried::Update),
    may_clean_up: true,
};

/// The TTL of records that name none, in seconds.
const TTL: u32 = 60;
/// The default port of name servers.
const DNS_PORT: u16 = 53;
const ENDPOINT: &str = "https://route53.amazonaws.com";
const PROFILE: &str = "default";
const HOSTED_ZONE_BYTES_MAX: usize = 32;

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Update {
    server: Option<Placed<String>>,
    key: Option<Placed<String>>,
    route53: Option<Placed<Route53>>,
    zone: Placed<String>,
    #[serde(default)]
    records: Entries<Vec<Placed<String>>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Route53 {
    hosted_zone: Placed<String>,
    access_key_id: Option<SecretRef>,
    secret_access_key: Option<SecretRef>,
    session_token: Option<SecretRef>,
    credentials: Option<SecretRef>,
    profile: Option<Placed<String>>,
    endpoint: Option<Placed<String>>,
    #[serde(default)]
    weights: Entries<Entries<Entries<Placed<u32>>>>,
}

fn bind(reader: &mut Reader<'_>, node: &Node) -> Option<Spec> {
    let spec: Update = read(node, reader.diagnostics)?;
    let zone = Name::parse(&spec.zone.value);
    if let Err(why) = &zone {
        reader
            .diagnostics
            .error(&spec.zone.place, format!("`{}`: {why}", spec.zone.value));
    }

    let host = match (spec.route53, spec.server, spec.key) {
        (None, Some(server), Some(key)) => name_server(reader, &server, &key),
        (Some(route53), None, None) => zone
            .as_ref()
            .ok()
            .and_then(|zone| hosted_zone(reader, route53, zone)),
        (Some(route53), ..) => {
            reader
                .diagnostics
                .error(
                    &route53.place,
                    "`route53` cannot be used together with `server` or `key`",
                )
                .help("`server` and `key` are for a name server that takes dynamic updates");
            return None;
        }
        (None, server, _) => {
            let missing = if server.is_some() { "key" } else { "server" };
            reader
                .diagnostics
                .error(&node.place, format!("`{missing}` is missing"))
                .help("write `server` and `key`, or `route53`");
            return None;
        }
    };

    let zone = zone.ok()?;
    let host = host?;
    let weighs = matches!(&host, ZoneHost::Route53 { route53 } if !route53.weights.is_empty());
    if spec.records.is_empty() && !weighs {
        let or = if matches!(host, ZoneHost::Route53 { .. }) {
            ", and so is `weights`"
        } else {
            ""
        };
        reader
            .diagnostics
            .error(
                &node.place,
                format!("`records` is missing{or}: there is nothing to change"),
            )
            .help("write `records: {REGION: [\"www 60 A 192.0.2.10\"]}`");
        return None;
    }

    let records = records(reader, spec.records, &zone);
    let zone = zone.to_string();
    let region = "${activate}".to_owned();
    Some(Spec::Fixed(Op::Update(UpdateOp {
        host,
        zone,
        region,
        records,
        ttl: TTL,
    })))
}

fn name_server(
    reader: &mut Reader<'_>,
    server: &Placed<String>,
    key: &Placed<String>,
) -> Option<ZoneHost> {
    let text = &server.value;
    let address = text.parse::<SocketAddr>();
    let address = address.or_else(|_| {
        text.parse::<IpAddr>()
            .map(|address| (address, DNS_PORT).into())
    });
    if address.is_err() {
        reader
            .diagnostics
            .error(&server.place, format!("`{text}` is not an address"))
            .help(
                "write the address of the zone's primary server, like `192.0.2.53` or \
                 `192.0.2.53:5353`",
            );
    }

    let wanted = Name::parse(&key.value).ok();
    let known = reader
        .config
        .keys
        .iter()
        .find(|known| Some(&known.name) == wanted.as_ref());
    if known.is_none() {
        reader
            .diagnostics
            .error(&key.place, format!("there is no key `{}`", key.value))
            .help("declare it under `keys:` in the configuration");
    }

    let server = address.ok()?;
    let key = known?;
    let name = key.name.to_string();
    let secret = key.secret.clone();
    Some(ZoneHost::Server {
        server,
        key: UpdateKey {
            name,
            algorithm: key.algorithm,
            secret,
        },
    })
}

fn records(
    reader: &mut Reader<'_>,
    written: Entries<Vec<Placed<String>>>,
    zone: &Name,
) -> BTreeMap<String, Vec<String>> {
    let mut records = BTreeMap::new();
    for (region, lines) in written.0 {
        reader.region(&region);
        for line in &lines {
            let source = SourceText::new("record", format!("$TTL {TTL}\n{}\n", line.value));
            let mut no_files = |_: &Path| Err("a record includes no file".to_owned());
            if let Err(wrong) = pointsman_zone::parse_view(&source, zone, &mut no_files) {
                let why = wrong
                    .iter()
                    .next()
                    .map_or_else(String::new, |diagnostic| diagnostic.message.clone());
                reader
                    .diagnostics
                    .error(&line.place, format!("`{}`: {why}", line.value))
                    .help("write it as in a zone file: `www 60 A 192.0.2.10`");
            }
        }

        records.insert(
            region.value,
            lines.into_iter().map(|line| line.value).collect(),
        );
    }

    records
}

fn hosted_zone(reader: &mut Reader<'_>, written: Placed<Route53>, zone: &Name) -> Option<ZoneHost> {
    let Placed {
        value: written,
        place,
    } = written;
    let id = written.hosted_zone;
    let is_id = (1..=HOSTED_ZONE_BYTES_MAX).contains(&id.value.len())
        && id.value.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if !is_id {
        reader
            .diagnostics
            .error(
                &id.place,
                format!("`{}` is not the id of a hosted zone", id.value),
            )
            .help(
                "`aws route53 list-hosted-zones` shows it after `/hostedzone/`, like \
                 `Z0123456789ABCDEFGHIJ`",
            );
    }

    let endpoint = match &written.endpoint {
        Some(endpoint) => reader.value(endpoint, parse_url).map(|url| url.to_string()),
        None => Some(ENDPOINT.to_owned()),
    };
    let key = (
        written.access_key_id,
        written.secret_access_key,
        written.session_token,
    );
    let credentials = match (written.credentials, written.profile, key) {
        (None, None, (Some(id), Some(key), token)) => AwsCredentials::Key {
            access_key_id: reader.secret(id),
            secret_access_key: reader.secret(key),
            session_token: token.map(|token| reader.secret(token)),
        },
        (Some(file), profile, (None, None, None)) => AwsCredentials::File {
            credentials: reader.secret(file),
            profile: profile.map_or_else(|| PROFILE.to_owned(), |profile| profile.value),
        },
        _ => {
            reader
                .diagnostics
                .error(
                    &place,
                    "Route 53 needs either an access key or a file with credentials",
                )
                .help(
                    "write `access_key_id` and `secret_access_key`, or `credentials` with or \
                     without a `profile`",
                );
            return None;
        }
    };

    let mut weights = BTreeMap::new();
    for (region, names) in written.weights.0 {
        reader.region(&region);
        weights.insert(
            region.value,
            bind_weights(reader, names, zone, &region.place),
        );
    }

    let id = id.value;
    let endpoint = endpoint?;
    Some(ZoneHost::Route53 {
        route53: Box::new(HostedZone {
            id,
            endpoint,
            credentials,
            weights,
        }),
    })
}

fn bind_weights(
    reader: &mut Reader<'_>,
    names: Entries<Entries<Placed<u32>>>,
    zone: &Name,
    place: &SourceSpan,
) -> Weights {
    let mut weights = Weights::new();
    if names.is_empty() {
        reader
            .diagnostics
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
                        reader.diagnostics.error(&weight.place, why);
                    }
                    (identifier.value, fits.unwrap_or_default())
                });
                weights.insert(parsed.to_string(), sets.collect());
            }
            Ok(parsed) => {
                reader
                    .diagnostics
                    .error(&name.place, format!("{parsed} is not in {zone}"));
            }
            Err(why) => {
                reader
                    .diagnostics
                    .error(&name.place, format!("`{}`: {why}", name.value));
            }
        }
    }

    weights
}

/// Gives a zone that is served elsewhere the records of one region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UpdateOp {
    /// The server or service that hosts the zone.
    #[serde(flatten)]
    pub host: ZoneHost,
    /// The zone.
    pub zone: String,
    /// The region whose records the zone gets.
    pub region: String,
    /// The records of each region, as lines of a master file. They replace all records of the same
    /// name and type.
    pub records: BTreeMap<String, Vec<String>>,
    /// The TTL of lines that name none, in seconds.
    pub ttl: u32,
}

impl UpdateOp {
    /// Whether records or weights are defined for the target region.
    fn knows_region(&self) -> bool {
        let has_weights = matches!(&self.host, ZoneHost::Route53 { route53 } if route53.weights.contains_key(&self.region));
        has_weights || self.records.contains_key(&self.region)
    }
}

/// The server or service that hosts a zone.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum ZoneHost {
    /// A name server that takes dynamic updates (RFC 2136).
    Server {
        /// The zone's primary server.
        server: SocketAddr,
        /// The key that signs the update.
        key: UpdateKey,
    },
    /// Amazon Route 53.
    Route53 {
        /// The zone there.
        route53: Box<HostedZone>,
    },
}

/// A TSIG key, whose secret is read when it is used.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UpdateKey {
    /// Its name.
    pub name: String,
    /// The algorithm that it signs with.
    pub algorithm: TsigAlgorithm,
    /// Where the secret is kept.
    pub secret: SecretRef,
}

/// A hosted zone of Route 53.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HostedZone {
    /// Its id, like `Z0123456789ABCDEFGHIJ`.
    pub id: String,
    /// The URL of the API.
    pub endpoint: String,
    /// The credentials for the API.
    pub credentials: AwsCredentials,
    /// By region: the weights that record sets get there, by name and `SetIdentifier`.
    pub weights: BTreeMap<String, Weights>,
}

/// Weights of record sets, by their absolute name and their `SetIdentifier`.
pub type Weights = BTreeMap<String, BTreeMap<String, u8>>;

/// Credentials of AWS, which are read when they are used.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum AwsCredentials {
    /// An access key.
    Key {
        /// Where its id is kept.
        access_key_id: SecretRef,
        /// Where the key itself is kept.
        secret_access_key: SecretRef,
        /// Where the session token of a temporary key is kept.
        session_token: Option<SecretRef>,
    },
    /// A file as AWS's own tools write it (`~/.aws/credentials`).
    File {
        /// Where it is kept.
        credentials: SecretRef,
        /// The section of the file to use.
        profile: String,
    },
}

impl Operation for UpdateOp {
    fn agent(&self) -> &'static str {
        "update"
    }

    fn describe(&self) -> String {
        let records = self.records.get(&self.region).map_or(0, Vec::len);
        format!(
            "gives {} the records of {} ({records})",
            self.zone, self.region
        )
    }

    fn each_text(&mut self, visit: &mut dyn FnMut(&mut String)) {
        visit(&mut self.region);
    }

    fn check_filled(&self) -> Result<(), Unplannable> {
        if self.knows_region() {
            return Ok(());
        }
        let message = format!("there are no records for region `{}`", self.region);
        Err(Unplannable::new(message).help("list them under `records`"))
    }

    fn recovery(&self) -> Recovery {
        // The zone's fence record shows whether the update was applied, and rejects late calls.
        Recovery::LookThenRedo
    }

    fn refuses_old_tokens(&self) -> bool {
        true
    }

    fn is_harmless(&self) -> bool {
        false
    }

    fn resource(&self) -> Option<&str> {
        Some(&self.zone)
    }

    fn undone(&self, _stage: &str, from: &str) -> Option<Op> {
        let before = Self {
            region: from.to_owned(),
            ..self.clone()
        };
        before.knows_region().then_some(Op::Update(before))
    }

    fn directed(&self) -> Option<&dyn Directed> {
        Some(self)
    }
}

impl Directed for UpdateOp {
    fn moves(&self, _target: &str) -> bool {
        true
    }

    fn uses(&self) -> Vec<&str> {
        Vec::new()
    }

    fn conflict(&self, _plan: &PlanContext<'_>) -> Option<Conflict> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The form in which journals have always stored a server with a key.
    const JOURNALED: &str = r#"{"server":"192.0.2.53:53","zone":"example.org.","key":{"name":"acme.example.org.","algorithm":"hmac-sha256","secret":{"file":"/etc/key"}},"region":"us","records":{"us":["www 60 A 192.0.2.1"]},"ttl":60}"#;

    #[test]
    fn a_server_is_journaled_as_before() {
        let op: UpdateOp = serde_json::from_str(JOURNALED).unwrap();
        let key = UpdateKey {
            name: "acme.example.org.".to_owned(),
            algorithm: TsigAlgorithm::Sha256,
            secret: SecretRef::File("/etc/key".into()),
        };
        assert_eq!(
            op.host,
            ZoneHost::Server {
                server: "192.0.2.53:53".parse().unwrap(),
                key
            }
        );

        // The form that is written is unchanged too, so older releases can read it.
        let value =
            |text: &str| serde_json::from_str::<BTreeMap<String, serde_json::Value>>(text).unwrap();
        assert_eq!(
            value(&serde_json::to_string(&op).unwrap()),
            value(JOURNALED)
        );
    }

    #[test]
    fn a_hosted_zone_is_read_as_it_was_written() {
        let secret = |name: &str| SecretRef::Env(name.to_owned());
        let access_key_id = secret("ID");
        let secret_access_key = secret("KEY");
        let key = AwsCredentials::Key {
            access_key_id,
            secret_access_key,
            session_token: None,
        };
        let file = AwsCredentials::File {
            credentials: secret("FILE"),
            profile: "default".to_owned(),
        };
        for credentials in [key, file] {
            let weights = [("www.example.org.".to_owned(), [("eu".to_owned(), 0)].into())].into();
            let route53 = HostedZone {
                id: "Z1".to_owned(),
                endpoint: "https://route53.amazonaws.com".to_owned(),
                credentials,
                weights: [("us".to_owned(), weights)].into(),
            };
            let op = UpdateOp {
                host: ZoneHost::Route53 {
                    route53: Box::new(route53),
                },
                zone: "example.org.".to_owned(),
                region: "us".to_owned(),
                records: BTreeMap::new(),
                ttl: 60,
            };
            let text = serde_json::to_string(&op).unwrap();
            assert_eq!(
                serde_json::from_str::<UpdateOp>(&text).unwrap(),
                op,
                "{text}"
            );
        }
    }
}
