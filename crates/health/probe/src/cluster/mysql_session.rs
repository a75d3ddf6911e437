//! Shared code for systems that speak the MySQL protocol.

use std::collections::BTreeMap;

use pointsman_cluster::LinearizableResult;
use pointsman_config::{HostPort, MysqlLogin};
use pointsman_io::mysql::{Login, MysqlFailure, Row, Session};
use pointsman_io::{Contact, FailureClass, Net, TrustFiles};

/// Opens a session at a member.
pub(super) async fn open(
    contact: &mut Contact,
    net: &Net,
    login: &MysqlLogin,
    address: &HostPort,
) -> Result<Session, MysqlFailure> {
    let tls = login.tls.as_ref().map(|access| TrustFiles {
        ca: access.ca.clone(),
        identity: access.identity.clone(),
    });
    let login = Login {
        address,
        user: &login.user,
        password: login.password.as_ref(),
        tls: tls.as_ref(),
    };
    Session::open(contact, net, &login).await
}

/// Maps rows of two columns, name and value. Names become lower case, because MySQL's spelling of
/// them varies.
pub(super) fn named(rows: Vec<Row>) -> BTreeMap<String, String> {
    let pair = |row: Row| {
        let mut columns = row.into_iter();
        Some((
            columns.next()??.to_ascii_lowercase(),
            columns.next()?.unwrap_or_default(),
        ))
    };
    rows.into_iter().filter_map(pair).collect()
}

/// Judges a failed query, after the login, that needs the other members to answer.
/// `no_quorum_codes` lists the error codes that mean a missing quorum.
pub(super) fn failed(error: &MysqlFailure, no_quorum_codes: &[u16]) -> LinearizableResult {
    match error.code {
        Some(code) if no_quorum_codes.contains(&code) => {
            LinearizableResult::NoQuorum(error.failure.description.clone())
        }
        // Only a member that accepted the query can leave it unanswered.
        None if error.failure.class == FailureClass::Silent => LinearizableResult::Hung,
        _ => LinearizableResult::Unmeasured(error.failure.description.clone()),
    }
}
