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
const DEFAULT_TTL: u32 = 60;
/// The default port of name servers.
const DNS_PORT: u16 = 53;
const DEFAULT_ENDPOINT: &str = "https://route53.amazonaws.com";
const DEFAULT_PROFILE: &str = "default";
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
    let zone = bind_name(reader, &spec.zone.value, &spec.zone);
    let host = bind_host(reader, &spec, node, zone.as_ref())?;
    let zone = zone?;

    let has_weights = host.weights().is_some_and(|weights| !weights.is_empty());
    if spec.records.is_empty() && !has_weights {
        let nor_weights = match host {
            ZoneHost::Route53 { .. } => ", and so is `weights`",
            ZoneHost::Server { .. } => "",
        };
        reader
            .diagnostics
            .error(
                &node.place,
                format!("`records` is missing{nor_weights}: there is nothing to change"),
            )
            .help("write `records: {REGION: [\"www 60 A 192.0.2.10\"]}`");
        return None;
    }

    let records = bind_records(reader, spec.records, &zone);
    Some(Spec::Fixed(Op::Update(UpdateOp {
        host,
        zone: zone.to_string(),
        region: "${activate}".to_owned(),
        records,
        ttl: DEFAULT_TTL,
    })))
}

/// Parses a domain name. An error quotes the name as it is `written` in the file.
fn bind_name(reader: &mut Reader<'_>, absolute: &str, written: &Placed<String>) -> Option<Name> {
    match Name::parse(absolute) {
        Ok(name) => Some(name),
        Err(why) => {
            reader
                .diagnostics
                .error(&written.place, format!("`{}`: {why}", written.value));
            None
        }
    }
}

/// Reads either `server` and `key`, or `route53`. `zone` is `None` if the zone's name is invalid.
fn bind_host(
    reader: &mut Reader<'_>,
    spec: &Update,
    node: &Node,
    zone: Option<&Name>,
) -> Option<ZoneHost> {
    match (&spec.route53, &spec.server, &spec.key) {
        (None, Some(server), Some(key)) => {
            let server = bind_server(reader, server);
            let key = bind_key(reader, key);
            Some(ZoneHost::Server {
                server: server?,
                key: key?,
            })
        }
        (Some(route53), None, None) => {
            let route53 = Box::new(bind_hosted_zone(reader, route53, zone?)?);
            Some(ZoneHost::Route53 { route53 })
        }
        (Some(route53), ..) => {
            reader
                .diagnostics
                .error(
                    &route53.place,
                    "`route53` cannot be used together with `server` or `key`",
                )
                .help("`server` and `key` are for a name server that takes dynamic updates");
            None
        }
        (None, server, _) => {
            let missing = if server.is_some() { "key" } else { "server" };
            reader
                .diagnostics
                .error(&node.place, format!("`{missing}` is missing"))
                .help("write `server` and `key`, or `route53`");
            None
        }
    }
}

/// Parses an IP address with an optional port.
fn bind_server(reader: &mut Reader<'_>, server: &Placed<String>) -> Option<SocketAddr> {
    let text = &server.value;
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Some(address);
    }
    if let Ok(address) = text.parse::<IpAddr>() {
        return Some(SocketAddr::new(address, DNS_PORT));
    }

    reader
        .diagnostics
        .error(&server.place, format!("`{text}` is not an address"))
        .help(
            "write the address of the zone's primary server, like `192.0.2.53` or \
             `192.0.2.53:5353`",
        );
    None
}

/// Looks up a TSIG key in the configuration.
fn bind_key(reader: &mut Reader<'_>, written: &Placed<String>) -> Option<UpdateKey> {
    if let Ok(name) = Name::parse(&written.value)
        && let Some(key) = reader.config.keys.iter().find(|key| key.name == name)
    {
        return Some(UpdateKey {
            name: key.name.to_string(),
            algorithm: key.algorithm,
            secret: key.secret.clone(),
        });
    }

    reader
        .diagnostics
        .error(
            &written.place,
            format!("there is no key `{}`", written.value),
        )
        .help("declare it under `keys:` in the configuration");
    None
}

/// Validates the records of each region.
fn bind_records(
    reader: &mut Reader<'_>,
    written: Entries<Vec<Placed<String>>>,
    zone: &Name,
) -> BTreeMap<String, Vec<String>> {
    let mut records = BTreeMap::new();
    for (region, lines) in written.0 {
        // The lookup only reports an unknown region. The operation stores the name as written.
        reader.region(&region);
        for line in &lines {
            check_record(reader, line, zone);
        }

        records.insert(
            region.value,
            lines.into_iter().map(|line| line.value).collect(),
        );
    }

    records
}

/// Checks that a line is valid in a file of this zone.
fn check_record(reader: &mut Reader<'_>, line: &Placed<String>, zone: &Name) {
    let source = SourceText::new("record", format!("$TTL {DEFAULT_TTL}\n{}\n", line.value));
    let mut refuse_includes = |_: &Path| Err("a record includes no file".to_owned());
    let Err(errors) = pointsman_zone::parse_view(&source, zone, &mut refuse_includes) else {
        return;
    };

    let why = errors
        .iter()
        .next()
        .map_or("", |error| error.message.as_str());
    reader
        .diagnostics
        .error(&line.place, format!("`{}`: {why}", line.value))
        .help("write it as in a zone file: `www 60 A 192.0.2.10`");
}

fn bind_hosted_zone(
    reader: &mut Reader<'_>,
    written: &Placed<Route53>,
    zone: &Name,
) -> Option<HostedZone> {
    check_hosted_zone_id(reader, &written.hosted_zone);
    let endpoint = match &written.endpoint {
        Some(endpoint) => reader
            .parse_value(endpoint, parse_url)
            .map(|url| url.to_string()),
        None => Some(DEFAULT_ENDPOINT.to_owned()),
    };
    let credentials = bind_credentials(reader, written)?;

    let mut weights = BTreeMap::new();
    for (region, names) in written.weights.iter() {
        // The lookup only reports an unknown region. The operation stores the name as written.
        reader.region(region);
        weights.insert(
            region.value.clone(),
            bind_weights(reader, names, zone, &region.place),
        );
    }

    Some(HostedZone {
        id: written.hosted_zone.value.clone(),
        endpoint: endpoint?,
        credentials,
        weights,
    })
}

fn check_hosted_zone_id(reader: &mut Reader<'_>, id: &Placed<String>) {
    let is_valid = (1..=HOSTED_ZONE_BYTES_MAX).contains(&id.value.len())
        && id.value.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if !is_valid {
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
}

/// Reads either an access key or a file with credentials. Their keys cannot be mixed.
fn bind_credentials(reader: &mut Reader<'_>, written: &Placed<Route53>) -> Option<AwsCredentials> {
    match &written.value {
        Route53 {
            access_key_id: Some(id),
            secret_access_key: Some(key),
            session_token,
            credentials: None,
            profile: None,
            ..
        } => Some(AwsCredentials::Key {
            access_key_id: reader.secret(id.clone()),
            secret_access_key: reader.secret(key.clone()),
            session_token: session_token.clone().map(|token| reader.secret(token)),
        }),
        Route53 {
            access_key_id: None,
            secret_access_key: None,
            session_token: None,
            credentials: Some(file),
            profile,
            ..
        } => Some(AwsCredentials::File {
            credentials: reader.secret(file.clone()),
            profile: match profile {
                Some(profile) => profile.value.clone(),
                None => DEFAULT_PROFILE.to_owned(),
            },
        }),
        _ => {
            reader
                .diagnostics
                .error(
                    &written.place,
                    "Route 53 needs either an access key or a file with credentials",
                )
                .help(
                    "write `access_key_id` and `secret_access_key`, or `credentials` with or \
                     without a `profile`",
                );
            None
        }
    }
}

/// Reads the weights of one region, which is written at `place`.
fn bind_weights(
    reader: &mut Reader<'_>,
    names: &Entries<Entries<Placed<u32>>>,
    zone: &Name,
    place: &SourceSpan,
) -> Weights {
    if names.is_empty() {
        reader
            .diagnostics
            .error(place, "no name gets weights here")
            .help("write `{www: {IDENTIFIER: 100}}`");
    }

    let mut weights = Weights::new();
    for (written_name, record_sets) in names.iter() {
        let Some(name) = bind_name_in_zone(reader, written_name, zone) else {
            continue;
        };

        let by_identifier = record_sets
            .iter()
            .map(|(identifier, weight)| (identifier.value.clone(), bind_weight(reader, weight)))
            .collect();
        weights.insert(name.to_string(), by_identifier);
    }

    weights
}

/// Parses a name as a zone file does: `@` is the apex, and a name without a final dot is relative.
fn bind_name_in_zone(
    reader: &mut Reader<'_>,
    written: &Placed<String>,
    zone: &Name,
) -> Option<Name> {
    let absolute = match written.value.as_str() {
        "@" => zone.to_string(),
        text if text.ends_with('.') => text.to_owned(),
        text => format!("{text}.{zone}"),
    };

    let name = bind_name(reader, &absolute, written)?;
    if !name.is_at_or_under(zone) {
        reader
            .diagnostics
            .error(&written.place, format!("{name} is not in {zone}"));
        return None;
    }

    Some(name)
}

fn bind_weight(reader: &mut Reader<'_>, written: &Placed<u32>) -> u8 {
    let Ok(weight) = u8::try_from(written.value) else {
        let message = format!("{} is not a weight between 0 and 255", written.value);
        reader.diagnostics.error(&written.place, message);
        return 0;
    };

    weight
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
    fn has_data_for_region(&self) -> bool {
        let has_weights = self
            .host
            .weights()
            .is_some_and(|weights| weights.contains_key(&self.region));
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

impl ZoneHost {
    /// The weights by region; `None` for a name server, which has no weights.
    fn weights(&self) -> Option<&BTreeMap<String, Weights>> {
        match self {
            Self::Server { .. } => None,
            Self::Route53 { route53 } => Some(&route53.weights),
        }
    }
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

    fn visit_texts(&mut self, visit: &mut dyn FnMut(&mut String)) {
        visit(&mut self.region);
    }

    fn check_filled(&self) -> Result<(), Unplannable> {
        if self.has_data_for_region() {
            return Ok(());
        }

        let message = format!("there are no records for region `{}`", self.region);
        Err(Unplannable::new(message).help("list them under `records`"))
    }

    fn recovery(&self) -> Recovery {
        // The zone's fence record shows whether the update was applied, and rejects late calls.
        Recovery::CheckThenRedo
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

    fn built_in_rollback(&self, _stage: &str, from: &str) -> Option<Op> {
        // The zone gets the records of the source region back, if the file lists them.
        let rollback = Self {
            region: from.to_owned(),
            ..self.clone()
        };
        rollback
            .has_data_for_region()
            .then_some(Op::Update(rollback))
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
