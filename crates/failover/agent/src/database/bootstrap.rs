//! Bootstraps a Galera cluster that has lost its quorum.
//!
//! The remaining members are not primary: they refuse queries and writes. The agent makes one of
//! them form a new primary component, which the connected members join. That is safe only if no
//! other primary component exists or can come back, so every member must be observed as stopped or
//! as not primary. Commits that only a stopped member has are lost and cannot be counted, so every
//! bootstrap needs an approval.

use std::collections::BTreeMap;

use pointsman_base::listed;
use pointsman_config::HostPort;
use pointsman_io::mysql::{Login, MysqlFailure, Session};
use pointsman_io::{Contact, Deadline, FailureClass, Net, TrustFiles};
use pointsman_workflow::{Act, BootstrapOp, Call, Hazard, Outcome, ReadinessFinding, RetryAdvice};
use tokio::task::JoinSet;

use crate::{CallResult, not_applied, unknown};

const STATUS: &str = "SHOW GLOBAL STATUS WHERE Variable_name IN ('wsrep_cluster_status', \
                      'wsrep_cluster_state_uuid', 'wsrep_last_committed', 'wsrep_ready')";
const BOOTSTRAP: &str = "SET GLOBAL wsrep_provider_options = 'pc.bootstrap=YES'";
/// MariaDB 11's plugin `wsrep_provider` gives each option a variable of its own, and refuses the
/// statement above.
const BOOTSTRAP_WITH_PLUGIN: &str = "SET GLOBAL wsrep_provider_pc_bootstrap = ON";
const ER_WRONG_ARGUMENTS: u16 = 1210;

/// The state that a member reports.
#[derive(Clone, PartialEq, Eq, Debug)]
enum State {
    /// It belongs to a primary component.
    Primary,
    /// It is not primary, and accepts no writes. Holds the UUID of its cluster and its last
    /// transaction.
    Without { cluster: String, committed: u64 },
    /// Its machine answers, and no server runs there.
    Stopped,
    /// It cannot be queried, or its answer is inconclusive. Holds the reason.
    Unknown(String),
}

/// What can be done with the members.
#[derive(PartialEq, Eq, Debug)]
enum Next {
    /// The cluster has a quorum.
    Nothing,
    /// The member at the first position can bootstrap the cluster. The members at the other
    /// positions are stopped.
    Bootstrap(usize, Vec<usize>),
    /// The member at this position prevents a bootstrap, for this reason.
    Not(usize, String),
}

pub(crate) async fn perform(
    net: &Net,
    call: &Call,
    op: &BootstrapOp,
    deadline: Deadline,
) -> Outcome {
    run(net, call, op, deadline)
        .await
        .unwrap_or_else(|outcome| outcome)
}

async fn run(net: &Net, call: &Call, op: &BootstrapOp, deadline: Deadline) -> CallResult<Outcome> {
    let next = next(&inspect(net, op, deadline).await);
    let (first, stopped) = match (next, call.act) {
        (Next::Nothing, _) => return Ok(done(op, "has a quorum", None)),
        (_, Act::Observe) => {
            return Err(not_applied(
                format!("`{}` has no quorum", op.cluster),
                RetryAdvice::Backoff,
            ));
        }
        (Next::Not(member, why), Act::Apply) => {
            return Err(not_applied(
                format!("{} {why}", place(op, member)),
                RetryAdvice::Backoff,
            ));
        }
        (Next::Bootstrap(first, stopped), Act::Apply) => (first, stopped),
    };

    let question = question(op, first, &stopped);
    let stopped = stopped.iter().map(|member| place(op, *member)).collect();
    let hazard = Hazard::Bootstrap {
        member: place(op, first),
        stopped,
    };
    if !call.approval().covers(&hazard) {
        return Err(Outcome::Ask {
            question,
            hazards: vec![hazard],
            shut: None,
        });
    }

    let member = place(op, first);
    let mut contact = Contact::new(deadline.left());
    let refused =
        |error: MysqlFailure| not_applied(format!("{member}: {error}"), RetryAdvice::Backoff);
    let mut session = open(&mut contact, net, op, &op.members[first].1)
        .await
        .map_err(refused)?;
    pointsman_log::info!(member, cluster = op.cluster, "bootstrapping the cluster");
    let answer = match session.query(&contact, BOOTSTRAP).await {
        Err(error) if error.code == Some(ER_WRONG_ARGUMENTS) => {
            session.query(&contact, BOOTSTRAP_WITH_PLUGIN).await
        }
        answer => answer,
    };
    match answer {
        Ok(_) => {}
        // The server has refused it.
        Err(error) if error.code.is_some() => return Err(refused(error)),
        Err(error) => {
            return Err(unknown(format!(
                "{member} was asked to bootstrap the cluster: {error}"
            )));
        }
    }

    while self::next(&inspect(net, op, deadline).await) != Next::Nothing {
        if !super::task::pause(deadline).await {
            return Err(unknown(format!(
                "{member} was asked to bootstrap the cluster, and has no quorum yet"
            )));
        }
    }

    Ok(done(
        op,
        &format!("was bootstrapped from {member}"),
        Some(op.members[first].0.clone()),
    ))
}

fn done(op: &BootstrapOp, how: &str, region: Option<String>) -> Outcome {
    let outputs: BTreeMap<String, String> = region
        .map(|region| ("region".to_owned(), region))
        .into_iter()
        .collect();
    Outcome::Applied {
        detail: format!("`{}` {how}", op.cluster),
        outputs,
        owed: None,
        also_owed: Vec::new(),
    }
}

fn place(op: &BootstrapOp, member: usize) -> String {
    let (region, address) = &op.members[member];
    format!("{region} ({address})")
}

fn question(op: &BootstrapOp, first: usize, stopped: &[usize]) -> String {
    let names: Vec<String> = stopped.iter().map(|member| place(op, *member)).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let lost = match names.as_slice() {
        [] => "All others have the same transactions or fewer.".to_owned(),
        names => format!(
            "It has the most transactions of all that run. Not running: {}; what only those have \
             committed is lost (`mariadbd --wsrep-recover` there shows how far they are).",
            listed(names)
        ),
    };

    format!(
        "`{}` has no quorum. Bootstrap it at {}? {lost}",
        op.cluster,
        place(op, first)
    )
}

/// The problems that would stop a future bootstrap, such as a failing login.
pub(crate) async fn ready(
    net: &Net,
    op: &BootstrapOp,
    deadline: Deadline,
) -> Vec<ReadinessFinding> {
    let states = inspect(net, op, deadline).await;
    let troubles = states
        .iter()
        .enumerate()
        .filter_map(|(member, state)| match state {
            State::Unknown(why) => Some(ReadinessFinding::stops(format!(
                "{} cannot be inspected: {why}",
                place(op, member)
            ))),
            _ => None,
        });
    troubles.collect()
}

/// Decides what to do about the cluster.
fn next(members: &[State]) -> Next {
    if members.contains(&State::Primary) {
        return Next::Nothing;
    }

    let mut best: Option<(usize, &str, u64)> = None;
    let mut stopped = Vec::new();
    for (at, state) in members.iter().enumerate() {
        match state {
            State::Primary => return Next::Nothing,
            State::Stopped => stopped.push(at),
            State::Unknown(why) => {
                let why = format!(
                    "cannot be asked, and may belong to a part of the cluster that is still \
                     running ({why}): stop its server; if it is gone for good, take it out of the \
                     configuration"
                );
                return Next::Not(at, why);
            }
            State::Without { cluster, committed } => match best {
                Some((_, other, _)) if other != cluster => {
                    return Next::Not(
                        at,
                        "belongs to another cluster than the other members".to_owned(),
                    );
                }
                Some((_, _, most)) if most >= *committed => {}
                _ => best = Some((at, cluster, *committed)),
            },
        }
    }

    match best {
        Some((first, ..)) => Next::Bootstrap(first, stopped),
        None => Next::Not(
            0,
            "does not run, and neither does any other member: start the one with the highest \
             position (`mariadbd --wsrep-recover`) by `galera_new_cluster`"
                .to_owned(),
        ),
    }
}

async fn inspect(net: &Net, op: &BootstrapOp, deadline: Deadline) -> Vec<State> {
    let mut inspections = JoinSet::new();
    for (at, (_, address)) in op.members.iter().enumerate() {
        let net = net.clone();
        let op = op.clone();
        let address = address.clone();
        inspections.spawn(async move { (at, state(&net, &op, &address, deadline).await) });
    }

    let mut states = vec![State::Unknown("it was not inspected".to_owned()); op.members.len()];
    for (at, state) in inspections.join_all().await {
        states[at] = state;
    }

    states
}

async fn state(net: &Net, op: &BootstrapOp, address: &HostPort, deadline: Deadline) -> State {
    let mut contact = Contact::new(deadline.within(super::task::STATEMENT_TIME_MAX / 2).left());
    let status = async {
        let mut session = open(&mut contact, net, op, address).await?;
        let status = session.query(&contact, STATUS).await?;

        // A member takes seconds to notice that the others are gone. This sends a message through
        // the group.
        let mut group_write = Ok(());
        for question in [
            "SET SESSION wsrep_sync_wait = 1",
            "START TRANSACTION",
            "ROLLBACK",
        ] {
            if group_write.is_ok() {
                group_write = session.query(&contact, question).await.map(drop);
            }
        }

        Ok::<_, MysqlFailure>((status, group_write))
    };

    match status.await {
        Ok((rows, group_write)) => {
            let pairs = rows.into_iter().filter_map(|row| {
                let mut columns = row.into_iter();
                Some((columns.next()??.to_ascii_lowercase(), columns.next()??))
            });
            match (read(&pairs.collect()), group_write) {
                (State::Primary, Err(why)) => {
                    State::Unknown(format!("it has yet to notice that others are gone: {why}"))
                }
                (state, _) => state,
            }
        }
        // A machine that refuses the connection has no server on this port.
        Err(error) if error.failure.class == FailureClass::Refused => State::Stopped,
        Err(error) => State::Unknown(error.to_string()),
    }
}

fn read(status: &BTreeMap<String, String>) -> State {
    let text = |name: &str| status.get(name).map(String::as_str);
    match text("wsrep_cluster_status") {
        Some("Primary") => State::Primary,
        Some(_) if text("wsrep_ready") == Some("ON") => {
            State::Unknown("it still accepts queries".to_owned())
        }
        Some(_) => State::Without {
            cluster: text("wsrep_cluster_state_uuid")
                .unwrap_or_default()
                .to_owned(),
            committed: text("wsrep_last_committed")
                .and_then(|number| number.parse().ok())
                .unwrap_or_default(),
        },
        None => State::Unknown("it is not a Galera member".to_owned()),
    }
}

async fn open(
    contact: &mut Contact,
    net: &Net,
    op: &BootstrapOp,
    address: &HostPort,
) -> Result<Session, MysqlFailure> {
    let tls = op.tls.as_ref().map(|access| TrustFiles {
        ca: access.ca.clone(),
        identity: access.identity.clone(),
    });
    let login = Login {
        address,
        user: &op.user,
        password: op.password.as_ref(),
        tls: tls.as_ref(),
    };
    Session::open(contact, net, &login).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without(committed: u64) -> State {
        State::Without {
            cluster: "c1".to_owned(),
            committed,
        }
    }

    #[test]
    fn chooses_the_most_advanced_member_if_no_primary_can_exist() {
        let unknown = || State::Unknown("no answer".to_owned());
        assert_eq!(
            next(&[without(5), State::Primary, unknown()]),
            Next::Nothing
        );
        assert_eq!(
            next(&[without(5), without(7), without(7)]),
            Next::Bootstrap(1, vec![])
        );
        assert_eq!(
            next(&[State::Stopped, without(7), State::Stopped]),
            Next::Bootstrap(1, vec![0, 2])
        );
        assert!(
            matches!(next(&[without(5), unknown()]), Next::Not(1, why) if why.contains("stop its server"))
        );
        assert!(matches!(
            next(&[State::Stopped, State::Stopped]),
            Next::Not(0, _)
        ));
        let other = State::Without {
            cluster: "c2".to_owned(),
            committed: 9,
        };
        assert!(matches!(next(&[without(5), other]), Next::Not(1, _)));
    }
}
