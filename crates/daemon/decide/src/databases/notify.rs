//! Reports the alerts about databases to the channels.

use std::time::Duration;

use pointsman_base::{Now, Timestamp};
use pointsman_workflow::{Engine, ExecutionId};

use super::{AlertKind, Oversight, describe};
use crate::incidents::{Condition, Finding, Incidents, Message, Opening, Reporter, Source};

/// Reports the raised alerts of all databases.
pub(crate) struct DatabaseAlerts<'a> {
    pub oversight: &'a Oversight,
    pub engine: &'a Engine,
    /// The databases whose newest round has just been assessed. An older round may precede the end
    /// of a failover, and its alert would page for a database that works.
    pub assessed: &'a [String],
    /// Whether an execution has sent a question to the channels.
    pub has_asked: &'a dyn Fn(&ExecutionId) -> bool,
    pub explain: &'a ExplainAlert<'a>,
    pub now: Now,
}

/// Since when an alert of a database has lasted, and the message about it.
type ExplainAlert<'a> = dyn Fn(&str, AlertKind) -> Option<(Timestamp, String)> + 'a;

impl DatabaseAlerts<'_> {
    /// The question of an open execution has already said that nobody can write.
    fn is_covered_by_question(&self, cluster: &str, kind: AlertKind) -> bool {
        kind == AlertKind::NoWriter
            && self
                .engine
                .holder(cluster)
                .is_some_and(|holder| !holder.is_for_return && (self.has_asked)(holder.id))
    }
}

impl Reporter for DatabaseAlerts<'_> {
    type Detail = ();

    const SOURCE: Source = Source::Databases;

    fn findings(&self, _: &Incidents) -> Vec<Finding<()>> {
        let mut findings = Vec::new();
        for cluster in self.assessed {
            let Some(database) = self.oversight.database(cluster) else {
                continue;
            };

            for kind in database.alerts.current() {
                if !self.is_covered_by_question(cluster, kind) {
                    let condition = Condition::DatabaseAlert(cluster.clone(), kind);
                    findings.push(Finding::new(condition, Duration::ZERO, ()));
                }
            }
        }
        findings
    }

    fn is_undecided(&self, condition: &Condition) -> bool {
        let Condition::DatabaseAlert(cluster, kind) = condition else {
            return false;
        };

        self.oversight
            .database(cluster)
            .is_some_and(|database| !database.alerts.is_resolved(*kind, self.now.mono))
    }

    fn describe(&self, due: &[Finding<()>]) -> Option<Opening> {
        let Condition::DatabaseAlert(cluster, kind) = &due.first()?.condition else {
            return None;
        };

        let (since, text) = (self.explain)(cluster, *kind)?;
        Some(Opening {
            incident: Condition::incident_of_alert(cluster, *kind, since),
            since,
            message: Message::raised(text),
        })
    }

    fn describe_end(&self, ended: &[Condition]) -> Message {
        let mut text = String::new();
        for condition in ended {
            if let Condition::DatabaseAlert(cluster, kind) = condition {
                text += &describe::resolved(self.oversight.database(cluster), cluster, *kind);
            }
        }
        Message::resolved(text)
    }
}
