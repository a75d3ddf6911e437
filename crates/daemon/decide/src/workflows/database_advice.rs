//! Describes each alert about a database, together with the command that fixes its problem.
//!
//! The command passes the same guards as an operator's order, so the daemon accepts it in the
//! current state.

mod move_writer;
mod next_writer;
mod remedy;

use pointsman_base::Now;
use pointsman_order::{OrderKind, command};

use crate::Event;
use crate::databases::alerts::{AlertChange, AlertParts};
use crate::databases::{AlertKind, AlertView, describe};
use crate::events::database::DatabaseEvent;
use crate::workflows::planner::Planner;

/// What an operator can do.
struct Remedy {
    /// A sentence that leads up to the order.
    advice: String,
    order: Option<Box<OrderKind>>,
}

impl Remedy {
    fn with_order(advice: impl Into<String>, order: OrderKind) -> Self {
        Self {
            advice: advice.into(),
            order: Some(Box::new(order)),
        }
    }

    /// A remedy for which Pointsman has no command.
    fn advice_only(advice: impl Into<String>) -> Self {
        Self {
            advice: advice.into(),
            order: None,
        }
    }
}

impl Planner<'_> {
    /// All alerts about databases that are raised.
    pub fn database_alerts(&self, now: Now) -> Vec<AlertView> {
        let mut alerts = Vec::new();
        for cluster in self.oversight.watched_databases() {
            for kind in AlertKind::ALL {
                alerts.extend(self.database_alert(cluster, kind, now));
            }
        }

        alerts
    }

    /// One alert with its remedy; `None` unless the alert is raised and its problem lasts.
    pub(crate) fn database_alert(
        &self,
        cluster: &str,
        kind: AlertKind,
        now: Now,
    ) -> Option<AlertView> {
        let database = self.oversight.database(cluster)?;
        let (problem, since) = database.alerts.raised(kind)?;

        // The alert ends a moment later, and its text is no longer true.
        if !database.alerts.is_present(kind) {
            return None;
        }

        let last_promotion = self.situation.last_promotion(cluster);
        let impact = describe::impact(database, problem);
        let cause = describe::cause(database, problem, last_promotion);
        let disagreement = describe::disagreement(database, &self.situation.setup.config.site.name);
        let Remedy { advice, order } = self.remedy(database, problem, now);

        let order = order.map(|order| *order);
        Some(AlertView {
            cluster: cluster.to_owned(),
            kind,
            since,
            what: format!("{impact}: {cause}. {disagreement}{advice}"),
            command: order
                .as_ref()
                .map(|order| command(order, kind.as_str(), now.wall)),
            order,
            parts: AlertParts {
                impact,
                cause: format!("{cause}. {disagreement}").trim_end().to_owned(),
                advice,
            },
        })
    }

    /// Describes a changed alert, with its remedy.
    pub(crate) fn alert_event(&self, cluster: &str, change: AlertChange, now: Now) -> Event {
        let event = |kind, description| Event::Database {
            cluster: cluster.to_owned(),
            what: kind,
            description,
        };

        match change {
            AlertChange::Raised(kind) => {
                let alert = self.database_alert(cluster, kind, now);
                let description = alert.map(|alert| alert.message()).unwrap_or_default();
                event(DatabaseEvent::Alert(kind), description)
            }
            AlertChange::Resolved(kind) => {
                let database = self.oversight.database(cluster);
                let description = describe::resolved(database, cluster, kind);
                event(DatabaseEvent::Resolved(kind), description)
            }
        }
    }
}
