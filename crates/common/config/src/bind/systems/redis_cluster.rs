//! Redis Cluster and Valkey Cluster.

use std::time::Duration;

use pointsman_base::SourceSpan;

use super::Binder;
use crate::model::{ClusterKind, RedisClusterOptions};
use crate::read::Placed;
use crate::spec;

/// A replica takes over a second or two after its master was declared failed, and later if it lags.
const TIME_TO_TRUTH: Duration = Duration::from_secs(10);

impl Binder<'_> {
    pub(in super::super) fn redis_cluster(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::RedisCluster,
        place: SourceSpan,
    ) {
        let options = RedisClusterOptions {
            login: self.redis_login(spec::RedisLogin {
                user: own.user,
                password: own.password,
            }),
            tls: own.tls.map(|tls| self.access(Some(tls))),
            parts_lost_max: own.parts_lost_max.unwrap_or_default(),
        };
        self.declare(
            name,
            ClusterKind::RedisCluster(options),
            TIME_TO_TRUTH,
            frame,
            place,
            Self::host,
        );
    }
}
