//! Writes the bars of a cluster again, after etcd may have lost them.

use std::collections::BTreeMap;

use pointsman_io::etcd::messages::{Compare, Expected, Transaction};
use pointsman_io::etcd::{Client, below as beginning_with};
use pointsman_log::info;
use pointsman_promotion::BarPlan;
use pointsman_store_protocol::Leader;
use pointsman_store_protocol::guards::{of_cluster, of_region};

use super::passage::{Guards, Shared};
use super::{BARRED, Bar, all, delete, key, put};

/// The bars of one cluster, as the leader site has read them.
#[derive(Debug)]
pub struct Bars<'a> {
    shared: &'a Shared,
    client: Client,
    cluster: &'a str,
    /// The condition that the key `leader` is unchanged. A site that has lost leadership may not
    /// know the last promotion.
    leads: Compare,
    by_region: BTreeMap<String, Bar>,
}

impl Guards {
    /// Reads the bars of a cluster in order to rebuild them.
    ///
    /// # Errors
    /// etcd does not answer, or `site` does not lead.
    pub async fn bars<'a>(&'a self, cluster: &'a str, site: &str) -> Result<Bars<'a>, String> {
        let shared = self.shared().ok_or("the sites share no store")?;
        let client = Client::connect(&shared.store).await?;
        let leader = format!("{}leader", shared.store.prefix);
        let found = client.all(key(leader.clone())).await?;
        let is_own =
            |value: &[u8]| serde_json::from_slice::<Leader>(value).is_ok_and(|it| it.site == site);
        let lead = found
            .pairs
            .iter()
            .find(|pair| is_own(&pair.value))
            .ok_or("this site does not lead")?;
        let leads = Compare::new(&leader, Expected::Revision(lead.revision));
        let prefix = of_cluster(&shared.store.prefix, cluster);
        let found = client.all(beginning_with(&prefix)).await?;
        let by_region = found.pairs.iter().filter_map(|pair| {
            let (key, text) = pair.texts()?;
            let (region, _) = key
                .strip_prefix(&prefix)?
                .split_once('/')
                .filter(|(_, rest)| *rest == BARRED)?;
            Some((region.to_owned(), Bar::read(text, pair.revision)))
        });
        Ok(Bars {
            shared,
            client,
            cluster,
            leads,
            by_region: by_region.collect(),
        })
    }
}

impl Bars<'_> {
    /// Adds the bars that are missing and removes one that is out of date, all or nothing. From now
    /// on a missing lease proves nothing until a full lease has passed.
    ///
    /// # Errors
    /// etcd does not take the write, or the bars or the leader have changed since they were read.
    pub async fn rebuild(self, plan: Option<&BarPlan>) -> Result<(), String> {
        let Self {
            shared,
            client,
            cluster,
            leads,
            by_region,
        } = self;
        shared.doubt_leases();
        let Some(plan) = plan else { return Ok(()) };
        let key_of = |region: &str| {
            format!(
                "{}{BARRED}",
                of_region(&shared.store.prefix, cluster, region)
            )
        };
        let added: Vec<_> = plan
            .barred
            .iter()
            .filter(|region| !by_region.contains_key(*region))
            .collect();
        let lifted = by_region
            .get(&plan.writer)
            .filter(|bar| plan.lifts(&bar.by));
        if added.is_empty() && lifted.is_none() {
            return Ok(());
        }

        let puts = added
            .iter()
            .map(|region| put(key_of(region), Bar::rebuilt_text(&plan.by), 0));
        let changes = all(puts.chain(lifted.map(|_| delete(key(key_of(&plan.writer))))));
        let unchanged = added
            .iter()
            .map(|region| Compare::new(&key_of(region), Expected::Version(0)));
        let still_lifted =
            lifted.map(|bar| Compare::new(&key_of(&plan.writer), Expected::Revision(bar.revision)));
        let when = unchanged.chain(still_lifted).chain([leads]).collect();
        if !client
            .transact(Transaction { when, ..changes })
            .await?
            .succeeded
        {
            return Err("the bars or the leader have changed meanwhile".to_owned());
        }

        info!(
            event = "guard.bars_rebuilt",
            cluster,
            writer = plan.writer,
            barred = ?added,
            lifted = lifted.is_some(),
            "the bars of `{cluster}` were rebuilt: {} has the writer since {}",
            plan.writer,
            plan.by
        );
        Ok(())
    }
}
