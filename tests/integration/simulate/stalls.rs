//! The rule that nothing stalls silently: if a site sees a trigger's region lost and no execution
//! runs 10 s after the hold-down, its status gives the reason and a command, and the channel is
//! notified within a minute. A site may keep quiet while it hears from another one that the region
//! serves.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_workflow::State;

use super::rules::{Broken, SIGHT_LASTS};
use super::site::Site;

const RULE: &str = "nothing stalls silently";
const SHOWN_WITHIN: Duration = Duration::from_secs(10);
const NOTIFIED_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub struct Stalls {
    /// Since when a site has seen clients of `ledger` in a lost region with no execution running,
    /// by site and region, and whether its status has shown that.
    since: BTreeMap<(usize, String), (Mono, bool)>,
    /// When some site first saw a region lost.
    lost: BTreeMap<String, Mono>,
    /// When each site last saw a region serving.
    serving: BTreeMap<(usize, String), Mono>,
    /// When a site last kept quiet about a region for that reason.
    contradicted: BTreeMap<String, Mono>,
    /// When the channel was last notified about the workflow.
    notified: Option<Mono>,
    pub shown: usize,
}

impl Stalls {
    /// The site's process has exited, is paused or has another configuration.
    pub fn forget(&mut self, site: usize) {
        self.since.retain(|(of, _), _| *of != site);
    }

    pub fn notified(&mut self, notice: &str, now: Mono) {
        if notice.contains("move") {
            self.notified = Some(now);
        }
    }

    pub fn look(&mut self, nth: usize, site: &Site, mono: Mono) -> Result<(), Broken> {
        let Some(daemon) = site.daemon() else {
            return Ok(());
        };
        if site.paused.is_some() {
            return Ok(());
        }

        let config = &daemon.setup().config;
        let now = site.now(mono);
        let ledger = config.services.id("ledger").expect("every variant has it");
        for (region, _) in config.regions.iter() {
            let name = &**config.regions.name(region);
            let key = (nth, config.regions.name(region).to_string());
            let trigger = config.workflows[0]
                .when
                .iter()
                .find(|trigger| trigger.region == region);
            let is_lost = daemon.health_tracker().regions[region]
                .known_health()
                .is_some_and(|health| health.is_bad());
            if daemon.health_tracker().regions[region].health().serves() {
                self.serving.insert(key.clone(), mono);
            }

            let is_used = daemon
                .traffic()
                .choice(ledger)
                .is_some_and(|choice| choice.has(region));

            // An operator may send clients back after a failover.
            let is_handled = || {
                let newest = daemon
                    .executions(now, usize::MAX)
                    .into_iter()
                    .rfind(|view| view.workflow == "move");
                newest.is_some_and(|view| {
                    let has_succeeded = matches!(
                        view.state,
                        State::Succeeded | State::SucceededWithExceptions
                    );
                    !view.state.is_over() || (has_succeeded && view.deactivate == name)
                })
            };

            let Some(trigger) = trigger else {
                self.since.remove(&key);
                continue;
            };
            if !is_lost || !is_used || is_handled() {
                self.since.remove(&key);
                continue;
            }

            let (since, was_shown) = self.since.entry(key).or_insert((mono, false));
            let first = *self.lost.entry(name.to_owned()).or_insert(mono);
            let Some(late) = mono.since(*since).checked_sub(trigger.hold + SHOWN_WITHIN) else {
                continue;
            };

            let stall = daemon
                .triggers()
                .stalls(daemon.situation(), now)
                .into_iter()
                .find(|stall| stall.region == name);
            let mut others = self
                .serving
                .iter()
                .filter(|((site, of), _)| *site != nth && of == name);
            if stall.is_none()
                && daemon.storage().is_connected()
                && others.any(|(_, at)| mono.since(*at) <= SIGHT_LASTS)
            {
                self.contradicted.insert(name.to_owned(), mono);
            }

            let late = self
                .contradicted
                .get(name)
                .map_or(late, |at| late.min(mono.since(*at)));

            // A site looks for stalls once a second.
            if stall.is_none()
                && self
                    .contradicted
                    .get(name)
                    .is_some_and(|at| mono.since(*at) <= Duration::from_secs(2))
            {
                continue;
            }

            if !stall.is_some_and(|stall| {
                !stall.why.is_empty() && stall.command.starts_with("pointsman ")
            }) {
                return Err(Broken {
                    rule: RULE,
                    description: format!("{} does not show that {name} is not left", site.name),
                });
            }

            self.shown += usize::from(!std::mem::replace(was_shown, true));
            if late > NOTIFIED_WITHIN && self.notified < Some(first) {
                return Err(Broken {
                    rule: RULE,
                    description: format!("nobody is notified that {name} is not left"),
                });
            }
        }

        Ok(())
    }
}
