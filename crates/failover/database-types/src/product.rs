//! The kind of servers that a `database` stage acts on, and who manages them.

use pointsman_config::{
    CloudService, DatabaseKind, DatabaseOptions, DatabaseProvider, MysqlUser, PatroniRest,
    RedisSentinels,
};
use serde::{Deserialize, Serialize};

/// The kind of servers in a database, with the settings that only this kind has.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "StoredProduct", into = "StoredProduct")]
pub enum DatabaseProduct {
    /// PostgreSQL, whose roles only Pointsman and operators change.
    #[default]
    Postgres,
    /// PostgreSQL under Patroni.
    Patroni(Box<PatroniRest>),
    /// PostgreSQL under a Kubernetes operator. Each region has one node.
    Provider(Box<DatabaseProvider>),
    /// PostgreSQL as a cloud service.
    Cloud(Box<CloudService>),
    /// MySQL or MariaDB.
    Mysql(Box<MysqlOp>),
    /// Redis or Valkey, with its Sentinels if it has any. An empty user is the default user.
    Redis(Option<Box<RedisSentinels>>),
}

/// The settings of a `database` stage that only MySQL and MariaDB need.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct MysqlOp {
    /// The user with which an old writer replicates from the new writer, and the reference to its
    /// password.
    pub replication: Option<MysqlUser>,
}

impl DatabaseProduct {
    /// The product of a configured database. The configuration allows at most one of `patroni`,
    /// `cloudnative_pg` and `promote_with`.
    pub(crate) fn of(database: DatabaseOptions<'_>) -> Self {
        match database {
            DatabaseOptions::Postgres(settings) => {
                if let Some(rest) = &settings.patroni {
                    Self::Patroni(Box::new(rest.clone()))
                } else if let Some(provider) = &settings.provider {
                    Self::Provider(Box::new(provider.clone()))
                } else if let Some(cloud) = &settings.cloud {
                    Self::Cloud(cloud.clone())
                } else {
                    Self::Postgres
                }
            }
            DatabaseOptions::Mysql(settings) => Self::Mysql(Box::new(MysqlOp {
                replication: settings.replication.clone(),
            })),
            DatabaseOptions::Redis(settings) => Self::Redis(settings.sentinels.clone()),
        }
    }

    /// The product, whoever manages its servers.
    pub fn kind(&self) -> DatabaseKind {
        match self {
            Self::Postgres | Self::Patroni(_) | Self::Provider(_) | Self::Cloud(_) => {
                DatabaseKind::Postgres
            }
            Self::Mysql(_) => DatabaseKind::Mysql,
            Self::Redis(_) => DatabaseKind::Redis,
        }
    }
}

/// The form that journals and calls to agents have in all releases: one key for each product.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredProduct {
    #[serde(skip_serializing_if = "Option::is_none")]
    patroni: Option<Box<PatroniRest>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    provider: Option<Box<DatabaseProvider>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cloud: Option<Box<CloudService>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mysql: Option<Box<MysqlOp>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    redis: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    sentinels: Option<Box<RedisSentinels>>,
}

impl From<StoredProduct> for DatabaseProduct {
    fn from(stored: StoredProduct) -> Self {
        // Every field is named, so that a new key cannot be read as PostgreSQL by mistake.
        let StoredProduct {
            patroni,
            provider,
            cloud,
            mysql,
            redis,
            sentinels,
        } = stored;

        if let Some(mysql) = mysql {
            Self::Mysql(mysql)
        } else if redis {
            Self::Redis(sentinels)
        } else if let Some(rest) = patroni {
            Self::Patroni(rest)
        } else if let Some(provider) = provider {
            Self::Provider(provider)
        } else if let Some(cloud) = cloud {
            Self::Cloud(cloud)
        } else {
            Self::Postgres
        }
    }
}

impl From<DatabaseProduct> for StoredProduct {
    fn from(product: DatabaseProduct) -> Self {
        let mut stored = Self::default();
        match product {
            DatabaseProduct::Postgres => {}
            DatabaseProduct::Patroni(rest) => stored.patroni = Some(rest),
            DatabaseProduct::Provider(provider) => stored.provider = Some(provider),
            DatabaseProduct::Cloud(cloud) => stored.cloud = Some(cloud),
            DatabaseProduct::Mysql(mysql) => stored.mysql = Some(mysql),
            DatabaseProduct::Redis(sentinels) => {
                stored.redis = true;
                stored.sentinels = sentinels;
            }
        }

        stored
    }
}
