//! Connects to the addresses of every region, as a client would after a failover.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use pointsman_config::HostPort;
use pointsman_decide::Setup;
use pointsman_doctor::Diagnosis;
use pointsman_doctor::addresses::{Connection, Paths};
use pointsman_io::{Close, Contact, FailureClass, Net};

use super::queries::Resolvers;

const WAIT: Duration = Duration::from_secs(3);
const AT_ONCE: usize = 200;

pub(super) async fn examine(setup: &Setup) -> Vec<Diagnosis> {
    let resolvers = Resolvers::of(&setup.config);
    let net = Net::new();
    let lookups = stream::iter(Paths::names(setup)).map(async |name| {
        let found = resolvers.addresses(&name).await;
        (name, found)
    });
    let names: BTreeMap<_, Result<BTreeSet<_>, String>> =
        lookups.buffer_unordered(AT_ONCE).collect().await;
    let paths = Paths::of(setup, &names);
    let attempts = stream::iter(paths.targets()).map(async |target| {
        let to = HostPort {
            host: target.ip().to_string(),
            port: target.port(),
        };
        match Contact::new(WAIT)
            .connect(&net, &to, Close::Gracefully)
            .await
        {
            Ok(_) => (target, Connection::Accepted),
            Err(failure) if failure.class == FailureClass::Unmeasured => {
                (target, Connection::NotTried)
            }
            Err(failure) => (target, Connection::Failed(failure.description)),
        }
    });
    paths.findings(&attempts.buffer_unordered(AT_ONCE).collect().await)
}
