//! MySQL Group Replication: one short session per member and round.
//!
//! Every member lists the group as it sees it. A member that is cut off still lists itself as
//! `ONLINE` and `PRIMARY`, is not read-only and answers reads; what reveals it is that it lists
//! half of the members or more as `UNREACHABLE`. A member's row about itself is believed only if it
//! reports a problem. Not used: a ping, `SELECT 1`, `@@super_read_only` as a sign of health, reads
//! of tables.
//!
//! The quorum probe is `START TRANSACTION` with the consistency level `BEFORE`: it sends a message
//! through the group and waits until it returns. Without a majority it waits until there is one
//! again, and neither a timeout nor `KILL` ends it (seen with 9.7: the session stays, `Killed`, in
//! the hook). So the probe first checks for an earlier one that still hangs; if there is one, that
//! is the result, and no second one is started.

use std::time::Duration;

use pointsman_cluster::{ComponentFacts, ComponentView, Facts, LinearizableResult};
use pointsman_config::{HostPort, MysqlGrOptions};
use pointsman_io::mysql::{MysqlFailure, Row};
use pointsman_io::{Contact, Failure, Net};

use super::mysql_session::{failed, open};

/// One row for each member that this one knows, combined with this member's own state.
const STATUS_QUERY: &str = "SELECT m.member_id, m.member_state, m.member_role, \
     IFNULL(s.view_id, ''), IFNULL(s.count_transactions_remote_in_applier_queue, 0), \
     @@global.server_uuid, @@global.super_read_only, @@global.gtid_executed, \
     IFNULL((SELECT variable_value FROM performance_schema.global_variables \
     WHERE variable_name = 'group_replication_group_name'), '') \
     FROM performance_schema.replication_group_members m \
     LEFT JOIN performance_schema.replication_group_member_stats s USING (member_id)";
/// Counts earlier probes that still hang, of this or another site; they are recognized by their
/// text. Every user may see their own sessions.
const HANGING: &str = "SELECT COUNT(*) FROM information_schema.processlist \
                       WHERE info = 'START TRANSACTION /* pointsman */' AND time >= 2";
const BEFORE: &str = "SET SESSION group_replication_consistency = 'BEFORE'";
const BEGIN: &str = "START TRANSACTION /* pointsman */";

/// ER_RUN_HOOK_ERROR, and "The server is not configured properly to be an active member": the
/// member left the group, or lost it while the transaction was waiting.
const NO_QUORUM_CODES: [u16; 2] = [3100, 3092];
/// ER_SERVER_OFFLINE_MODE: a member that has left the group goes offline (9.x by default).
const OFFLINE_MODE: u16 = 3032;

/// Reads the group as a member sees it.
pub(super) async fn status(
    net: &Net,
    options: &MysqlGrOptions,
    address: &HostPort,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let mut contact = Contact::new(timeout);
    let asked = async {
        let mut session = open(&mut contact, net, &options.login, address).await?;
        let rows = session.query(&contact, STATUS_QUERY).await?;
        session.finish(&contact, net);
        Ok(rows)
    };
    let rows = match asked.await {
        Ok(rows) => rows,
        Err(MysqlFailure {
            code: Some(OFFLINE_MODE),
            ..
        }) => {
            let state = "offline mode".to_owned();
            return Ok(Facts::Component(ComponentFacts {
                state,
                ..ComponentFacts::default()
            }));
        }
        Err(error) => return Err(error.failure),
    };

    facts(&rows).map(Facts::Component).ok_or_else(|| {
        Failure::malformed(format!(
            "{address} is not a member of Group Replication: it lists no members"
        ))
    })
}

/// Sends a message through the group and waits until it returns.
pub(super) async fn linearizable(
    net: &Net,
    options: &MysqlGrOptions,
    address: &HostPort,
) -> LinearizableResult {
    let mut contact = Contact::new(options.linearizable_timeout);
    let ready = async {
        let mut session = open(&mut contact, net, &options.login, address).await?;
        let hanging = session.query(&contact, HANGING).await?;
        session.query(&contact, BEFORE).await?;
        Ok::<_, MysqlFailure>((session, hanging))
    };
    let (mut session, hanging) = match ready.await {
        Ok(ready) => ready,
        Err(error) => return LinearizableResult::Unmeasured(error.failure.description),
    };
    if hanging
        .first()
        .and_then(|row| row.first()?.as_deref())
        .is_none_or(|count| count != "0")
    {
        return LinearizableResult::Hung;
    }

    match session.query(&contact, BEGIN).await {
        Ok(_) => LinearizableResult::Passed,
        Err(error) => failed(&error, &NO_QUORUM_CODES),
    }
}

/// One row of a member's list of the group.
struct Listed<'a> {
    id: &'a str,
    state: &'a str,
    role: &'a str,
    view: &'a str,
    queue: u64,
}

fn facts(rows: &[Row]) -> Option<ComponentFacts> {
    let text = |row: &'_ Row, column: usize| row.get(column).cloned().flatten();
    let first = rows.first()?;
    let own = text(first, 5)?;
    let read_only = text(first, 6)? != "0";
    let executed = text(first, 7)?;
    let cluster = text(first, 8)?;
    let listed: Vec<Listed<'_>> = rows
        .iter()
        .map(|row| {
            let cell = |column: usize| row.get(column)?.as_deref();
            Some(Listed {
                id: cell(0)?,
                state: cell(1)?,
                role: cell(2)?,
                view: cell(3)?,
                queue: cell(4)?.parse().ok()?,
            })
        })
        .collect::<Option<_>>()?;

    let me = listed.iter().find(|member| member.id == own);
    let unreachable = listed
        .iter()
        .filter(|member| member.state == "UNREACHABLE")
        .count();
    let (state, view) = match me {
        None => ("not in the group", None),
        // Outside the group a member lists only itself, as OFFLINE or ERROR.
        Some(me) if !matches!(me.state, "ONLINE" | "RECOVERING") => (me.state, None),
        Some(_) if 2 * unreachable >= listed.len() => ("most members UNREACHABLE", None),
        Some(me) => (me.state, view(me.view, listed.len())),
    };

    let online = me.is_some_and(|me| me.state == "ONLINE");
    let primaries: Vec<&Listed<'_>> = listed
        .iter()
        .filter(|member| member.role == "PRIMARY")
        .collect();
    Some(ComponentFacts {
        cluster,
        ready: view.is_some() && online,
        synced: online,
        view,
        state: state.to_owned(),
        // In multi-primary mode all members are primaries.
        primary: match primaries.as_slice() {
            [one] => Some(one.id.to_owned()),
            _ => None,
        },
        read_only,
        stalled: false,
        committed: transactions(&executed),
        queue: me.map_or(0, |me| me.queue),
        member: own,
    })
}

/// Parses a view id such as `17952474363871255:5`: the incarnation of the group, and how many
/// membership changes it has seen.
fn view(id: &str, size: usize) -> Option<ComponentView> {
    let (name, number) = id.rsplit_once(':')?;
    Some(ComponentView {
        number: number.parse().ok()?,
        name: name.to_owned(),
        size,
    })
}

/// Counts the transactions in a GTID set such as `uuid:1-5:7,uuid:tag:1-2`.
fn transactions(set: &str) -> u64 {
    let of_interval = |interval: &str| match interval.split_once('-') {
        Some((first, last)) => {
            let first: u64 = first.parse().ok()?;
            let last: u64 = last.parse().ok()?;
            Some(last.checked_sub(first)?.saturating_add(1))
        }
        None => interval.parse::<u64>().ok().map(|_| 1),
    };

    let parts = set
        .split(',')
        .flat_map(|source| source.trim().split(':').skip(1));
    parts.filter_map(of_interval).fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = "3552c86e-e580-11f1-b7ab-02fc00000001";
    const SECOND: &str = "37f74fd1-e580-11f1-a470-02fc00000001";
    const THIRD: &str = "39d8cf28-e580-11f1-a23d-02fc00000001";

    /// The facts from member `OWN`, given the id, state and role of each member that it lists.
    fn says(view: &str, members: &[(&str, &str, &str)]) -> ComponentFacts {
        let rows: Vec<Row> = members
            .iter()
            .map(|(id, state, role)| {
                let cells = [
                    *id,
                    *state,
                    *role,
                    view,
                    "0",
                    OWN,
                    "0",
                    "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa:1-13",
                    "aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa",
                ];
                cells.iter().map(|cell| Some((*cell).to_owned())).collect()
            })
            .collect();
        facts(&rows).unwrap()
    }

    #[test]
    fn the_own_row_of_a_member_that_is_cut_off_lies() {
        // Captured from MySQL 9.7: an isolated old primary that reports itself as writable.
        let facts = says(
            "17952474363871255:5",
            &[
                (OWN, "ONLINE", "PRIMARY"),
                (SECOND, "UNREACHABLE", "SECONDARY"),
                (THIRD, "UNREACHABLE", "SECONDARY"),
            ],
        );
        assert_eq!((facts.view, facts.ready), (None, false));
        assert_eq!(
            (facts.state.as_str(), facts.read_only),
            ("most members UNREACHABLE", false)
        );

        // One unreachable member of three is acceptable; two of four are not, because half is no
        // majority.
        let facts = says(
            "17952474363871255:5",
            &[
                (OWN, "ONLINE", "PRIMARY"),
                (SECOND, "ONLINE", "SECONDARY"),
                (THIRD, "UNREACHABLE", "SECONDARY"),
            ],
        );
        let view = facts.view.unwrap();
        assert_eq!(
            (view.number, view.name.as_str(), view.size),
            (5, "17952474363871255", 3)
        );
        assert_eq!(
            (facts.primary.as_deref(), facts.ready, facts.committed),
            (Some(OWN), true, 13)
        );
        let facts = says(
            "1:5",
            &[
                (OWN, "ONLINE", "PRIMARY"),
                (SECOND, "ONLINE", "SECONDARY"),
                (THIRD, "UNREACHABLE", "SECONDARY"),
                ("4", "UNREACHABLE", "SECONDARY"),
            ],
        );
        assert_eq!(facts.view, None);
    }

    #[test]
    fn after_a_partition_has_healed_it_goes_through_error_and_recovering() {
        let facts = says("", &[(OWN, "ERROR", "")]);
        assert_eq!(
            (facts.view, facts.ready, facts.state.as_str()),
            (None, false, "ERROR")
        );
        let facts = says(
            "17952474363871255:7",
            &[
                (OWN, "RECOVERING", "SECONDARY"),
                (SECOND, "ONLINE", "PRIMARY"),
                (THIRD, "ONLINE", "SECONDARY"),
            ],
        );
        assert!(facts.view.is_some() && !facts.ready && !facts.synced);
        assert_eq!(facts.primary.as_deref(), Some(SECOND));

        // A restarted member that has not rejoined yet, while mysqld already answers.
        let facts = says("", &[(OWN, "OFFLINE", "")]);
        assert_eq!(facts.view, None);
    }

    #[test]
    fn counts_transactions() {
        assert_eq!(transactions(""), 0);
        assert_eq!(transactions("a-b:1-13"), 13);
        assert_eq!(transactions("a-b:1-5:7,\nc-d:3:9-10"), 9);
        assert_eq!(transactions("a-b:tag:1-2:other:4"), 3);
        assert_eq!(transactions("a-b:5-1"), 0);
    }
}
