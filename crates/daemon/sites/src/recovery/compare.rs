//! Compares the store with the sites' copies, and decides which content is kept.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Now, listed};
use pointsman_config::Config;
use pointsman_store_protocol::{COPY, Changes, StateKey};

use super::alarm::RECOVERY_INCIDENT;
use super::{Recovery, Verdict, verdict};
use crate::Sites;
use crate::change::{SitesChange, local_write};
use crate::content::Content;
use crate::copy_report::{CopyReport, summarize};

/// How long a running site may take to notice that the store is back.
const RECONNECT_WAIT: Duration = Duration::from_secs(5);

/// The result of comparing the store with this site's copy.
pub struct StoreReview {
    /// The store's content replaces the copy.
    pub replaces_copy: bool,
    /// If the store's content replaces the copy, the recovery ends: no site has a newer copy.
    pub is_over: bool,
    /// If the recovery does not end, the store has lost state, and the alarm must be raised.
    pub is_alarming: bool,
}

impl Sites {
    /// Sets the store's content aside until [`Self::judge_store`] has compared it with the copy.
    pub(crate) fn begin_comparison(&mut self, store: Content, now: Mono) {
        if let Some(recovery) = &mut self.recovery {
            recovery.store = store;
            return;
        }

        self.recovery = Some(Recovery {
            store,
            fill: None,
            since: now,
            alarm: None,
        });
    }

    /// Compares the store with this site's copy; `None` if the copy follows the store, and no site
    /// disputes that content. `has_just_joined`: the store's whole content has just been read.
    pub fn judge_store(
        &mut self,
        config: &Config,
        has_just_joined: bool,
        now: Now,
    ) -> Option<StoreReview> {
        // Outside a recovery the copy has the store's content, so it stands in for the store.
        if self.recovery.is_none() && self.is_disputed(config, &self.copy) {
            self.begin_comparison(self.copy.clone(), now.mono);
        }

        let recovery = self.recovery.as_ref()?;
        let copy_version = self.copy.version();
        let is_disputed = self.is_disputed(config, &recovery.store);
        let is_fill_abandoned = self
            .other_filling_site()
            .is_some_and(|site| !self.is_connected(&site));

        let mut review = StoreReview {
            replaces_copy: false,
            is_over: false,
            is_alarming: copy_version.is_some() || is_disputed || is_fill_abandoned,
        };
        match (recovery.store.version(), copy_version) {
            // The store is empty, or a fill is under way.
            (None, _) => {}
            // This site has never shared a store.
            (Some(_), None) => {
                review.replaces_copy = !is_disputed;
                review.is_over = !is_disputed;
            }
            // A copy was written back, and that decision also binds this site.
            (Some(store), Some(copy)) if store.supersedes(&copy) => {
                review.replaces_copy = true;
                review.is_over = !is_disputed;
            }
            // A dispute also disappears when the site with the newer copy disconnects. That must
            // not end the recovery, so here it ends only on joining.
            (Some(store), Some(copy)) => {
                review.replaces_copy = store.includes(&copy) && (has_just_joined || store != copy);
                review.is_over = has_just_joined && !is_disputed;
            }
        }
        Some(review)
    }

    /// Whether another site is recovering, and reports a copy that `store` does not supersede.
    fn is_disputed(&self, config: &Config, store: &Content) -> bool {
        for (site, report) in self.other_reports() {
            if let Some(copy) = &report.copy
                && let Some(copy_version) = &copy.version
                && config.sites.iter().any(|configured| configured == site)
            {
                let is_superseded = store
                    .version()
                    .is_some_and(|version| version.supersedes(copy_version));
                if !is_superseded {
                    return true;
                }
            }
        }
        false
    }

    /// Returns the changes that turn this site's copy into the store's content. Also returns a
    /// notification if the copy has writes that will be lost.
    pub fn discard_copy(&mut self, now: Now) -> Option<(Changes, Vec<SitesChange>)> {
        let store = &self.recovery.as_ref()?.store;

        let mut effects = Vec::new();
        if let Some(copy_version) = self.copy.version()
            && let Some(store_version) = store.version()
        {
            if !store_version.includes(&copy_version) {
                effects.extend(self.report_discarded_copy(now));
            }
        } else {
            // A copy that was converted from the embedded store exists only in memory. Store every
            // key on disk, including those that do not change.
            for (key, text) in store.iter() {
                let write = local_write(format!("{COPY}{key}"), Some(text));
                effects.push(SitesChange::Store(write));
            }
        }

        Some((self.copy.changes_to(store), effects))
    }

    fn report_discarded_copy(&self, now: Now) -> [SitesChange; 2] {
        let description = format!(
            "Site {} has discarded its copy of the shared state, because an operator chose \
             another one. Repeat any order or update that is now missing. The copy had: {}",
            self.name,
            summarize(&self.copy, now)
        );
        let notice = SitesChange::Notice {
            incident: format!("{RECOVERY_INCIDENT}-{}", self.name),
            state: "discarded",
            message: description.clone(),
            is_settled: false,
        };
        [notice, SitesChange::CopyDiscarded(description)]
    }

    /// What this site reports about its copy; `None` if there is no alarm.
    pub(crate) fn local_copy_report(&self) -> Option<&CopyReport> {
        Some(&self.alarm()?.report)
    }

    /// The copies that the configured sites have reported, this site's included.
    pub(crate) fn reported_copies<'a>(
        &'a self,
        config: &'a Config,
    ) -> BTreeMap<&'a str, &'a CopyReport> {
        let mut copies = BTreeMap::new();
        for site in &config.sites {
            let copy = if *site == self.name {
                self.local_copy_report()
            } else {
                self.report_of(site).and_then(|report| report.copy.as_ref())
            };
            if let Some(copy) = copy {
                copies.insert(site.as_str(), copy);
            }
        }
        copies
    }

    /// Whose copy is written back, according to the current reports.
    pub(super) fn recovery_verdict<'a>(&'a self, config: &'a Config) -> Verdict<'a> {
        let recovery = self.recovery.as_ref();
        let store_version = recovery.and_then(|recovery| recovery.store.version());
        let copies = self.reported_copies(config);
        verdict(&config.sites, &copies, store_version.as_ref())
    }

    /// Whether this site is the one that must write its copy to the store.
    pub(crate) fn should_fill(&self, config: &Config, now: Mono) -> bool {
        let Some(recovery) = &self.recovery else {
            return false;
        };
        if self.is_recovering() {
            return self.recovery_verdict(config) == Verdict::From(&self.name);
        }

        // The store looks new. But if etcd was unreachable and has come back empty, this site may
        // only be the first to reconnect. Give the sites that have a copy time to report it.
        let all_connected = config.sites.iter().all(|site| self.is_connected(site));
        let awaits_other_sites =
            self.was_disconnected && !all_connected && now.since(recovery.since) < RECONNECT_WAIT;
        !awaits_other_sites && self.other_filling_site().is_none()
    }

    /// The other site that has begun to write its copy to the store.
    fn other_filling_site(&self) -> Option<String> {
        let site: String = self.recovery.as_ref()?.store.get(StateKey::Filling)?;
        (site != self.name).then_some(site)
    }

    /// Whether this site has no copy yet, and must wait until another site has written one.
    pub(crate) fn awaits_first_copy(&self) -> bool {
        (self.is_recovering() || self.other_filling_site().is_some()) && self.head().is_none()
    }

    /// Whether another site has orders from a history that this site's copy is not part of.
    pub(crate) fn has_foreign_copy(&self, config: &Config) -> bool {
        let Some(local_version) = self.copy.version() else {
            return false;
        };

        self.reported_copies(config)
            .into_values()
            .filter(|copy| !copy.is_unused)
            .filter_map(|copy| copy.version.as_ref())
            .any(|version| local_version.is_foreign_to(version))
    }

    /// Describes a site's copy for `status`: whose changes it lacks, and what it has. Operators
    /// need the comparison, because a higher epoch alone does not make a copy newer.
    pub(crate) fn describe_copy(&self, config: &Config, site: &str) -> Option<String> {
        let copies = self.reported_copies(config);
        let copy = copies.get(site)?;

        let mut not_included = Vec::new();
        for (other_site, other_copy) in &copies {
            if let Some(version) = &other_copy.version
                && !copy.includes(version)
            {
                not_included.push(*other_site);
            }
        }

        Some(if not_included.is_empty() {
            format!("includes all reported copies; {}", copy.summary)
        } else {
            format!(
                "lacks changes of {}; {}",
                listed(&not_included),
                copy.summary
            )
        })
    }
}
