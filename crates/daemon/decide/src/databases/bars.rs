//! Collects what the bars of a cluster are planned from.

use pointsman_base::Now;
use pointsman_promotion::{OpenPromotion, WriterHistory};
use pointsman_workflow::DatabaseRole;

use crate::databases::Oversight;
use crate::situation::Situation;

impl Oversight {
    /// What is recorded about the writer of a cluster.
    pub fn writer_history(
        &self,
        situation: Situation<'_>,
        cluster: &str,
        now: Now,
    ) -> WriterHistory {
        let history = &self.history;
        let current = history.last(situation.engine, cluster);
        let promotion = current.or_else(|| history.stored(cluster)).cloned();
        let superseded = current.is_none() && promotion.is_some();
        WriterHistory {
            promotion,
            superseded,
            open: situation.open_promotions(cluster, now).unwrap_or_default(),
        }
    }
}

impl Situation<'_> {
    fn open_promotions(&self, cluster: &str, now: Now) -> Option<Vec<OpenPromotion>> {
        let id = self.engine.holder(cluster)?.id;
        let plan = self.engine.plan(id)?;
        let view = self.engine.execution(&id.0, now)?;
        let completed = self
            .engine
            .last_promotion(cluster)
            .filter(|last| last.execution == *id);
        let open = plan.all_stages().filter_map(|stage| {
            let op = stage
                .op
                .database()
                .filter(|op| op.cluster == cluster && op.role == DatabaseRole::Writer)?;
            let attempted = view
                .stages
                .iter()
                .any(|it| it.name == stage.name && it.attempts > 0);
            let open = OpenPromotion {
                region: op.region.clone(),
                by: format!("{id}/{}", stage.name),
                attempted,
            };
            completed
                .is_none_or(|last| last.stage != stage.name)
                .then_some(open)
        });
        Some(open.collect())
    }
}
