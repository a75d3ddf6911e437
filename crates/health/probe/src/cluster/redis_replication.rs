//! Redis and Valkey with one primary and its replicas: one new session per member and round.
//!
//! A primary is named by its replication ID, which its replicas share. That shows whom a replica
//! follows, whatever address it uses, and tells a restarted primary from the one before it.

use std::time::Duration;

use pointsman_cluster::{DatabaseFacts, Facts};
use pointsman_config::{HostPort, RedisOptions};
use pointsman_io::redis::{Login, ServerRole, ServerState, Session, Source};
use pointsman_io::{Contact, Failure, Net, TrustFiles};

/// Reads a server's own state.
pub(super) async fn status(
    net: &Net,
    options: &RedisOptions,
    address: &HostPort,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let tls = (options.tls.as_ref()).map(|access| TrustFiles {
        ca: access.ca.clone(),
        identity: access.identity.clone(),
    });
    let (user, password) = match &options.monitor {
        Some(monitor) => (Some(monitor.user.as_str()), monitor.password.as_ref()),
        None => (
            options.login.user.as_deref(),
            options.login.password.as_ref(),
        ),
    };
    let mut contact = Contact::new(timeout);
    let mut session = Session::open(
        &mut contact,
        net,
        &Login {
            address,
            user,
            password,
            tls: tls.as_ref(),
        },
    )
    .await?;
    let state = session.state(&contact).await?;
    session.finish(&contact, net);
    Ok(Facts::Database(facts(state)))
}

fn facts(state: ServerState) -> DatabaseFacts {
    let standby = state.role == ServerRole::Replica;
    let end = &state.offsets.current;
    let trouble = if standby {
        state.source.as_ref().and_then(Source::trouble)
    } else {
        None
    };
    DatabaseFacts {
        name: if state.source.is_some() {
            state.run_id.clone()
        } else {
            end.id.clone()
        },
        standby,
        fenced: state.role == ServerRole::Fenced,
        read_only: state.lacks_replicas,
        no_failover: state.no_failover,
        timeline: state.promotions(),
        received: end.offset,
        replayed: end.offset,
        streaming: standby && trouble.is_none(),
        source: standby.then(|| end.id.clone()),
        trouble,
        host: state.run_id,
        ..DatabaseFacts::default()
    }
}
