//! A canary in Redis: SET, WAIT and GET of a key that belongs to the site.
//!
//! A master that is cut off accepts a SET indefinitely and returns the value (see
//! `redis_sentinel`), so that alone proves nothing. WAIT returns how many replicas have the write,
//! which such a master cannot obtain. It does not make the write durable: Redis has no majority.

use std::time::Duration;

use pointsman_cluster::{CanaryFacts, Facts};
use pointsman_config::{HostPort, RedisCanary};
use pointsman_io::redis::{Login, Reply, ask};
use pointsman_io::{Clock, Contact, Failure, FailureClass, Net, TrustFiles};

use super::result::{check_freshness, outcome};

/// Errors of a Redis that answers but cannot accept a write: too few replicas
/// (`min-replicas-to-write`), it cannot save to disk, its cluster is down, its master is down, it
/// is still loading, it has no memory, or a script blocks it (Redis, `server.c`, "shared objects").
const FAILURES: [&str; 7] = [
    "NOREPLICAS",
    "MISCONF",
    "CLUSTERDOWN",
    "MASTERDOWN",
    "LOADING",
    "OOM",
    "BUSY",
];
/// Most redirections that are followed: one to the slot's owner, one more while the slot migrates,
/// and a spare one.
const REDIRECTIONS_MAX: usize = 3;

/// Writes the value and reads it back.
pub(in crate::cluster) async fn status(
    net: &Net,
    canary: &RedisCanary,
    address: &HostPort,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let contact = &mut Contact::new(timeout);
    let done = write_and_read(net, canary, address, contact).await;
    outcome(contact, done)
}

async fn write_and_read(
    net: &Net,
    canary: &RedisCanary,
    address: &HostPort,
    contact: &mut Contact,
) -> Result<CanaryFacts, Failure> {
    let tls = canary.tls.as_ref().map(|access| TrustFiles {
        ca: access.ca.clone(),
        identity: access.identity.clone(),
    });
    let user = canary.login.user.as_deref();
    let password = canary.login.password.as_ref();
    let now = Clock.now().wall.as_millisecond();
    let value = now.to_string();
    let replicas = canary.replicas.to_string();

    // After this time WAIT returns the replicas that it has counted so far; 0 would wait forever.
    let server_timeout = (contact.budget().as_millis() / 2).max(1).to_string();
    let set = ["SET", &canary.key, &value];
    let wait = ["WAIT", &replicas, &server_timeout];
    let get = ["GET", &canary.key];
    let mut node = address.clone();
    let mut is_asking = false;
    for hop in 0..=REDIRECTIONS_MAX {
        // `ASKING` applies to the next command only.
        let asking = is_asking.then_some(&["ASKING"][..]);
        let commands = [
            asking,
            Some(&set[..]),
            (canary.replicas > 0).then_some(&wait[..]),
            asking,
            Some(&get[..]),
        ];
        let login = Login {
            address: &node,
            user,
            password,
            tls: tls.as_ref(),
        };
        let mut replies = match ask(
            contact,
            net,
            &login,
            &Vec::from_iter(commands.into_iter().flatten()),
        )
        .await
        {
            Err(failure) if hop > 0 && failure.class == FailureClass::Refused => {
                return Ok(CanaryFacts::Failed(format!(
                    "{address} redirects the write, and {}",
                    failure.description
                )));
            }
            replies => replies?,
        };

        if is_asking {
            replies.remove(replies.len() - 2);
            replies.remove(0);
        }

        match replies.iter().find_map(|reply| redirection(reply, &node)) {
            Some(next) => (node, is_asking) = next,
            None => {
                return judge(
                    &node.to_string(),
                    canary.replicas,
                    now,
                    &replies,
                    contact.budget() / 2,
                );
            }
        }
    }

    Ok(CanaryFacts::Failed(format!(
        "{address} redirects the write more than {REDIRECTIONS_MAX} times"
    )))
}

/// The node of a Redis Cluster that a reply refers to, and whether it is `ASK` rather than `MOVED`.
fn redirection(reply: &Reply, from: &HostPort) -> Option<(HostPort, bool)> {
    let Reply::Error(description) = reply else {
        return None;
    };
    let [kind @ ("MOVED" | "ASK"), _slot, node] = description.split(' ').collect::<Vec<_>>()[..]
    else {
        return None;
    };

    // An IPv6 address has no brackets here, and an empty host is the same host.
    let (host, port) = node.rsplit_once(':')?;
    let host = if host.is_empty() { &from.host } else { host };
    Some((
        HostPort {
            host: host.to_owned(),
            port: port.parse().ok()?,
        },
        kind == "ASK",
    ))
}

fn judge(
    place: &str,
    wanted: u32,
    now: i64,
    replies: &[Reply],
    tolerance: Duration,
) -> Result<CanaryFacts, Failure> {
    for reply in replies {
        if let Reply::Error(description) = reply {
            let message = format!("{place} says: {description}");
            let kind = description.split(' ').next().unwrap_or_default();
            return match kind {
                "READONLY" => Ok(CanaryFacts::ReadOnly(message)),
                kind if FAILURES.contains(&kind) => Ok(CanaryFacts::Failed(message)),
                _ => Err(Failure::malformed(message)),
            };
        }
    }

    let invalid_response = || Failure::malformed(format!("{place} does not answer like Redis"));
    let (Some(Reply::Text(set)), Some(get)) = (replies.first(), replies.last()) else {
        return Err(invalid_response());
    };
    if set != "OK" {
        return Err(invalid_response());
    }

    if wanted > 0 {
        let Some(Reply::Number(have)) = replies.get(1) else {
            return Err(invalid_response());
        };
        if *have < i64::from(wanted) {
            let description = format!(
                "{place} accepts a write, but only {have} of {wanted} replicas have it in time"
            );
            return Ok(CanaryFacts::Failed(description));
        }
    }

    let read = match get {
        Reply::Text(text) => text.parse().ok(),
        _ => None,
    };
    Ok(check_freshness(place, now, read, tolerance))
}

#[cfg(test)]
mod tests {
    use pointsman_io::FailureClass;

    use super::*;

    #[test]
    fn a_write_that_no_replica_has_is_none() {
        let text = |text: &str| Reply::Text(text.to_owned());
        let second = Duration::from_secs(1);
        let judged = |wanted, replies: &[Reply]| {
            judge("r", wanted, 5_000, replies, second).map_err(|failure| failure.class)
        };
        let well = [text("OK"), Reply::Number(2), text("5000")];
        assert_eq!(judged(1, &well), Ok(CanaryFacts::Passed));
        assert_eq!(judged(2, &well), Ok(CanaryFacts::Passed));
        let short = "r accepts a write, but only 2 of 3 replicas have it in time".to_owned();
        assert_eq!(judged(3, &well), Ok(CanaryFacts::Failed(short)));
        assert_eq!(
            judged(0, &[text("OK"), text("5000")]),
            Ok(CanaryFacts::Passed)
        );
        assert!(matches!(
            judged(0, &[text("OK"), text("1000")]),
            Ok(CanaryFacts::Failed(_))
        ));
        assert!(matches!(
            judged(0, &[text("OK"), Reply::Nil]),
            Ok(CanaryFacts::Failed(_))
        ));
        assert_eq!(
            judged(1, &[text("OK"), text("5000")]),
            Err(FailureClass::Malformed)
        );
        assert_eq!(
            judged(0, &[text("QUEUED"), text("5000")]),
            Err(FailureClass::Malformed)
        );
        assert_eq!(judged(0, &[]), Err(FailureClass::Malformed));
    }

    #[test]
    fn errors_tell_read_only_from_lost_from_unknown() {
        let judged = |description: &str| {
            let replies = [
                Reply::Error(description.to_owned()),
                Reply::Number(0),
                Reply::Nil,
            ];
            judge("r", 1, 5_000, &replies, Duration::from_secs(1)).map_err(|failure| failure.class)
        };

        let description = "READONLY You can't write against a read only replica.";
        assert_eq!(
            judged(description),
            Ok(CanaryFacts::ReadOnly(format!("r says: {description}")))
        );
        for description in [
            "NOREPLICAS Not enough good replicas to write.",
            "CLUSTERDOWN The cluster is down",
        ] {
            assert_eq!(
                judged(description),
                Ok(CanaryFacts::Failed(format!("r says: {description}")))
            );
        }

        assert_eq!(
            judged("MOVED 3999 127.0.0.1:6381"),
            Err(FailureClass::Malformed)
        );
        assert_eq!(judged("ERR unknown command"), Err(FailureClass::Malformed));
    }
}
