//! What an `update` stage does.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use pointsman_base::SecretRef;
use pointsman_config::TsigAlgorithm;
use serde::{Deserialize, Serialize};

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
    /// The records of each region, as lines of a master file. They replace all records of the same name and type.
    pub records: BTreeMap<String, Vec<String>>,
    /// The TTL of lines that name none, in seconds.
    pub ttl: u32,
}

impl UpdateOp {
    /// Whether records or weights are defined for the target region.
    pub(crate) fn knows_region(&self) -> bool {
        let has_weights =
            matches!(&self.host, ZoneHost::Route53 { route53 } if route53.weights.contains_key(&self.region));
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
        assert_eq!(op.host, ZoneHost::Server { server: "192.0.2.53:53".parse().unwrap(), key });
        // The form that is written is unchanged too, so older releases can read it.
        let value = |text: &str| serde_json::from_str::<BTreeMap<String, serde_json::Value>>(text).unwrap();
        assert_eq!(value(&serde_json::to_string(&op).unwrap()), value(JOURNALED));
    }

    #[test]
    fn a_hosted_zone_is_read_as_it_was_written() {
        let secret = |name: &str| SecretRef::Env(name.to_owned());
        let (access_key_id, secret_access_key) = (secret("ID"), secret("KEY"));
        let key = AwsCredentials::Key { access_key_id, secret_access_key, session_token: None };
        let file = AwsCredentials::File { credentials: secret("FILE"), profile: "default".to_owned() };
        for credentials in [key, file] {
            let weights = [("www.example.org.".to_owned(), [("eu".to_owned(), 0)].into())].into();
            let route53 = HostedZone {
                id: "Z1".to_owned(),
                endpoint: "https://route53.amazonaws.com".to_owned(),
                credentials,
                weights: [("us".to_owned(), weights)].into(),
            };
            let op = UpdateOp {
                host: ZoneHost::Route53 { route53: Box::new(route53) },
                zone: "example.org.".to_owned(),
                region: "us".to_owned(),
                records: BTreeMap::new(),
                ttl: 60,
            };
            let text = serde_json::to_string(&op).unwrap();
            assert_eq!(serde_json::from_str::<UpdateOp>(&text).unwrap(), op, "{text}");
        }
    }
}
