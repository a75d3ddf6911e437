//! Notifies the channels once when an alert about a database begins, and once when it ends.

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_workflow::{Engine, ExecutionId};
use serde::{Deserialize, Serialize};

use super::{AlertKind, AlertView, Oversight, describe};
use crate::events::notice::{Notice, Output};

/// Prefix of the state keys of alerts that the channels were notified of; `CLUSTER/KIND` follows.
pub(super) const NOTIFIED: &str = "alert/";

/// An alert that the channels were notified of, and that has not been resolved there.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Notified {
    cluster: String,
    kind: AlertKind,
    since: Timestamp,
}

impl Notified {
    /// The key by which a channel matches the end of an alert with its beginning.
    fn incident(&self) -> String {
        format!(
            "{}-{}-{}",
            self.cluster,
            self.kind.as_str(),
            self.since.strftime("%Y%m%dT%H%M%SZ")
        )
    }
}

fn notified_key(cluster: &str, kind: AlertKind) -> String {
    format!("{cluster}/{}", kind.as_str())
}

impl Oversight {
    /// Whether this or an earlier leader has notified the channels of an alert.
    pub(super) fn was_notified(&self, cluster: &str, kind: AlertKind) -> bool {
        self.notified.get(&notified_key(cluster, kind)).is_some()
    }

    /// Whether a problem is present and the channels have not been notified of it. `has_asked`
    /// says whether an execution has sent a question to the channels.
    pub(crate) fn must_notify(
        &self,
        engine: &Engine,
        has_asked: impl Fn(&ExecutionId) -> bool,
        cluster: &str,
        kind: AlertKind,
    ) -> bool {
        let is_present = self
            .databases
            .get(cluster)
            .is_some_and(|database| database.alerts.is_present(kind));
        if !is_present || self.was_notified(cluster, kind) {
            return false;
        }

        // The question of an open execution has already said that nobody can write.
        let is_covered_by_question = kind == AlertKind::NoWriter
            && engine
                .holder(cluster)
                .is_some_and(|holder| !holder.is_for_return && has_asked(holder.id));
        !is_covered_by_question
    }

    /// Returns the notice of an alert, and records that the channels were notified.
    pub(crate) fn notify_of(&mut self, alert: &AlertView) -> Notice {
        let notified = Notified {
            cluster: alert.cluster.clone(),
            kind: alert.kind,
            since: alert.since,
        };
        let notice = Notice::new(&notified.incident(), "raised", &alert.message(), false);

        let key = notified_key(&alert.cluster, alert.kind);
        self.notified.set(&key, Some(notified));
        notice.for_database(&alert.cluster).stored()
    }

    /// Notifies the channels of the alerts that have ended.
    pub(super) fn notify_of_resolved_alerts(&mut self, now: Now) -> Vec<Output> {
        let resolved: Vec<Notified> = self
            .notified
            .iter()
            .map(|(_, notified)| notified)
            .filter(|notified| self.is_resolved(notified, now.mono))
            .cloned()
            .collect();

        let mut outputs = Vec::new();
        for notified in resolved {
            let Notified { cluster, kind, .. } = &notified;
            let message = describe::resolved(self.databases.get(cluster), cluster, *kind);
            let notice = Notice::new(&notified.incident(), "resolved", &message, true);
            outputs.push(notice.for_database(cluster).stored().into());
            self.notified.set(&notified_key(cluster, *kind), None);
        }

        outputs
    }

    fn is_resolved(&self, notified: &Notified, now: Mono) -> bool {
        // This release cannot tell whether a kind of problem that it does not know has ended.
        if notified.kind == AlertKind::Other {
            return false;
        }

        self.databases
            .get(&notified.cluster)
            .is_none_or(|database| database.alerts.is_resolved(notified.kind, now))
    }
}
