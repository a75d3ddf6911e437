//! Canaries: small values that are written to a system and read back, to prove that it takes
//! writes.

use std::path::PathBuf;

use pointsman_base::SecretRef;
use url::Url;

use super::{Access, EtcdOptions, MysqlLogin, RedisLogin};
use crate::model::ExecCheck;

/// How a canary is written and read back.
#[derive(Clone, PartialEq, Debug)]
pub enum Canary {
    /// Over HTTP, to any server that stores what it is sent and returns it on a GET.
    Http(CanaryOptions),
    /// DynamoDB.
    Dynamodb(DynamodbOptions),
    /// By a program of the operator's own; `{member}` in its arguments stands for the member's
    /// name.
    Exec(ExecCheck),
    /// Over PostgreSQL's protocol, whatever system speaks it.
    Postgres(PostgresCanary),
    /// Over MySQL's protocol, whatever system speaks it.
    Mysql(MysqlCanary),
    /// Redis.
    Redis(RedisCanary),
    /// etcd.
    Etcd(EtcdCanary),
    /// Spanner.
    Spanner(SpannerCanary),
}

impl Canary {
    /// The key that names it in the configuration.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Http(_) => "canary",
            Self::Dynamodb(_) => "dynamodb",
            Self::Exec(_) => "canary_exec",
            Self::Postgres(_) => "canary_postgres",
            Self::Mysql(_) => "canary_mysql",
            Self::Redis(_) => "canary_redis",
            Self::Etcd(_) => "canary_etcd",
            Self::Spanner(_) => "spanner",
        }
    }
}

/// How to write and read back over HTTP.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CanaryOptions {
    /// CA certificates to trust, and the credential.
    pub access: Access,
    /// The method of the write.
    pub method: CanaryMethod,
    /// Body of the write, with `{value}` for the text that the read must return.
    pub body: String,
    /// Query string of the read; that of the member's URL by default.
    pub read_query: Option<String>,
}

/// HTTP method of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CanaryMethod {
    /// PUT.
    #[default]
    Put,
    /// POST.
    Post,
}

/// How to write and read back in DynamoDB.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DynamodbOptions {
    /// CA certificates to trust.
    pub access: Access,
    /// The AWS region that requests are signed for, where the endpoint's name does not contain one.
    pub region: String,
    /// The table's name.
    pub table: String,
    /// Name of the table's partition key, a string.
    pub key: String,
    /// This site's name, which is part of the key: each site writes items of its own.
    pub site: String,
    /// Id of the access key.
    pub key_id: SecretRef,
    /// The secret access key.
    pub secret: SecretRef,
    /// The session token of temporary credentials.
    pub session_token: Option<SecretRef>,
}

impl DynamodbOptions {
    /// The AWS region that requests to this host are signed for.
    pub fn region<'a>(&'a self, host: &'a str) -> &'a str {
        Self::region_of(host).unwrap_or(&self.region)
    }

    /// The AWS region in the name of one of AWS's endpoints: `dynamodb.eu-west-1.amazonaws.com`,
    /// those for FIPS, for an account, for both address families, and of a private network.
    pub fn region_of(host: &str) -> Option<&str> {
        let mut labels = host.split('.');
        labels.find(|label| matches!(*label, "dynamodb" | "dynamodb-fips" | "ddb"))?;
        let region = labels.next()?;
        labels
            .any(|label| matches!(label, "amazonaws" | "amazonwebservices" | "aws"))
            .then_some(region)
    }
}

/// The row that this site writes and reads.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Row {
    /// The table, with or without its schema: only names that need no quotes.
    pub table: String,
    /// The row's key: the name of this site.
    pub site: String,
}

/// How to write and read back over PostgreSQL's protocol.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct PostgresCanary {
    /// The password. The user is part of each member's connection string.
    pub password: Option<SecretRef>,
    /// Certificate authorities to trust, as a PEM file.
    pub ca: Option<PathBuf>,
    /// The client certificate and its key, as PEM files.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// The row that is written.
    pub row: Row,
}

/// How to write and read back over MySQL's protocol.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct MysqlCanary {
    /// How to log in.
    pub login: MysqlLogin,
    /// The row that is written; its table may come with the database.
    pub row: Row,
}

/// How to write and read back in Redis.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct RedisCanary {
    /// How to log in.
    pub login: RedisLogin,
    /// TLS, with the server's name verified; `None`: clear text.
    pub tls: Option<Access>,
    /// The key that is written, this site's own.
    pub key: String,
    /// Replicas that must have the write. With 0, a master that is cut off from the others passes.
    pub replicas: u32,
}

/// How to write and read back in etcd.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct EtcdCanary {
    /// How to connect and log in.
    pub options: EtcdOptions,
    /// The key that is written, this site's own.
    pub key: String,
}

/// How to write and read back in Spanner.
#[derive(Clone, PartialEq, Debug)]
pub struct SpannerCanary {
    /// Certificate authorities to trust.
    pub access: Access,
    /// The full name of the database: `projects/…/instances/…/databases/…`
    pub database: String,
    /// The row that is written.
    pub row: Row,
    /// The account that requests use.
    pub identity: SpannerIdentity,
}

/// The account that requests to Spanner use.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SpannerIdentity {
    /// A service account, by its key file in JSON.
    Account(SecretRef),
    /// The account of this machine, which the metadata server at this URL knows.
    Machine(Url),
    /// None: an emulator does not ask for one.
    Nobody,
}
