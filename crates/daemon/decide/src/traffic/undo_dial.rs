//! Undoes dials. A plan records the earlier dials of its services, and a failed execution restores
//! them.

use std::collections::BTreeMap;

use pointsman_base::{Expiry, Now, ServiceId, listed};
use pointsman_config::SwitchedBy;
use pointsman_failover::unfit;
use pointsman_policy::Dial;
use pointsman_workflow::{Act, Call, DialOp, Dialled, Outcome, RetryAdvice, UndoneDial};

use crate::Event;
use crate::events::text::describe_shares;
use crate::situation::Situation;
use crate::traffic::dial_stage::applied;
use crate::traffic::editor::TrafficEditor;

impl Situation<'_> {
    /// How a service is dialled now.
    pub(crate) fn dialled_at_present(&self, service: &str) -> Option<Dialled> {
        let config = &self.setup.config;
        let id = config.services.id(service)?;
        let out = self
            .traffic
            .out_of(id)
            .map(|region| config.regions.name(region).to_string())
            .collect();
        let left = self.traffic.memory(config, id).left;
        if let Some(dial) = self.traffic.dial(id).filter(|dial| !dial.shares.is_empty()) {
            let expires = dial.expires.map(|expires| expires.at);
            return Some(Dialled {
                shares: dial.shares.clone(),
                expires,
                out,
                left,
            });
        }

        // Without a dial, a service that only workflows switch is where its policy began.
        let regions = self
            .traffic
            .choice(id)
            .map(|choice| choice.regions())
            .unwrap_or_default();
        let shares = match (config.services[id].switched_by, regions.as_slice()) {
            (SwitchedBy::Workflow, [region]) => {
                BTreeMap::from([(config.regions.name(*region).to_string(), 100)])
            }
            _ => BTreeMap::new(),
        };
        Some(Dialled {
            shares,
            expires: None,
            out,
            left,
        })
    }
}

impl TrafficEditor<'_> {
    /// Restores the dials that services had before a stage of the same execution changed them. A
    /// dial that was set by someone else since is kept.
    pub(crate) fn undo_dial(
        &mut self,
        call: &Call,
        op: &DialOp,
        undone: &UndoneDial,
        now: Now,
    ) -> Outcome {
        let key = call.idempotency_key();
        let dialled_by = format!("{}/{}", call.execution, undone.stage);
        let config = &*self.setup.config;
        let dials = op.services().filter_map(|service| {
            let id = config.services.id(service)?;
            let dial = self.traffic.dial(id).filter(|dial| dial.by == dialled_by)?;
            Some((service, id, dial.clone()))
        });
        let ours: Vec<(&str, ServiceId, Dial)> = dials.collect();
        let services: Vec<&str> = op.services().collect();
        if ours.is_empty() {
            return applied(format!(
                "nothing to undo for {}: the dial is unchanged, or was replaced since",
                listed(&services)
            ));
        }

        if call.act == Act::Observe {
            let reason = format!("the dial of {} is not restored yet", listed(&services));
            return Outcome::not_applied(reason, RetryAdvice::Backoff);
        }

        let before = |service: &str| undone.before.get(service).cloned().unwrap_or_default();

        // All are checked before the first one is changed.
        let against = ours
            .iter()
            .find_map(|(service, id, _)| self.against_return(*id, &before(service)));
        if !call.approved
            && let Some(why) = against
        {
            let question = format!(
                "{why}. Send the clients of {} back all the same?",
                listed(&services)
            );
            return Outcome::Ask {
                question,
                hazards: Vec::new(),
                shut: None,
            };
        }

        let mut details = Vec::new();
        for (service, id, dial) in ours {
            let Dialled {
                shares,
                expires,
                out,
                left,
            } = before(service);
            details.push(if shares.is_empty() {
                format!("the policy of {service} decides again")
            } else {
                format!(
                    "{service} is dialled as before: {}",
                    describe_shares(&shares)
                )
            });
            let by = key.clone();
            let reason = format!("`{}` was undone", undone.stage);
            self.events.push(if shares.is_empty() {
                Event::DialReleased {
                    service: service.to_owned(),
                    by: Some(by),
                    reason,
                }
            } else {
                Event::Dialled {
                    service: service.to_owned(),
                    shares: shares.clone(),
                    by,
                    reason,
                }
            });
            let expires = expires.map(Expiry::from);
            let dial = Dial {
                shares,
                expires,
                token: call.token,
                by: key.clone(),
                ..dial
            };
            if let Err(newer) = self.traffic.set_dial(config, id, dial, now.wall) {
                return Outcome::Stale {
                    reason: format!("{service} was dialled meanwhile by {}", newer.by),
                };
            }

            // The dial has ended the region's wait for failback, and dialling back would begin a
            // cooldown. Both are undone.
            let out = out.iter().filter_map(|name| config.regions.id(name));
            self.traffic.restore(id, out, left);
            self.keep_service(id);
        }

        applied(details.join("; "))
    }

    /// Why clients of a service cannot return to where they were.
    fn against_return(&self, id: ServiceId, before: &Dialled) -> Option<String> {
        let config = &self.setup.config;
        if config.services[id].switched_by == SwitchedBy::Health {
            return None;
        }

        before
            .shares
            .iter()
            .filter(|(_, share)| **share > 0)
            .find_map(|(name, _)| {
                let region = config.regions.id(name)?;
                Some(
                    unfit(
                        config.regions.name(region),
                        &self.agreement().fitness_for(id, region)?,
                    )?
                    .to_string(),
                )
            })
    }
}
