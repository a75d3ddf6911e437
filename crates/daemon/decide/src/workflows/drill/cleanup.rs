//! Removes the dials and cooldowns that a drill has left behind.

use pointsman_base::{Now, Token};
use pointsman_config::SwitchedBy;
use pointsman_policy::Dial;
use pointsman_workflow::{Drill, ExecutionId, ExecutionView, Moved, State};

use crate::Event;
use crate::traffic::editor::TrafficEditor;

impl TrafficEditor<'_> {
    /// Ends the cooldown after a whole drill, so that workflows may start automatically in either
    /// direction.
    pub(crate) fn end_drill_cooldowns(&mut self, ended: &[ExecutionView], now: Now) {
        for view in ended {
            if has_moved_drill_back(view)
                && let Some(region) = self.setup.config.regions.id(&view.deactivate)
            {
                self.end_cooldown(region, now.wall);
            }
        }
    }

    /// Returns services to their policies after a partial drill has ended early, or a whole drill
    /// has moved back.
    pub(crate) fn release_drills(&mut self, ended: &[ExecutionView], now: Now) {
        for view in ended {
            let ends_drill = view.workflow.ends_with(Drill::SUFFIX) || has_moved_drill_back(view);
            if !ends_drill {
                continue;
            }

            for moved in &view.moves {
                if let Moved::Service(service) = &moved.what {
                    self.release_drill_dial(&view.id, service, now);
                }
            }
        }
    }

    /// Releases the dial of a service that follows health, if the drill's execution has set it.
    fn release_drill_dial(&mut self, drill: &ExecutionId, service: &str, now: Now) {
        let config = &*self.setup.config;
        let Some(id) = config.services.id(service) else {
            return;
        };
        let Some(dial) = self.traffic.dial(id) else {
            return;
        };

        // A stage signs its dial as `EXECUTION/STAGE`.
        let is_set_by_drill = dial.by.starts_with(&format!("{drill}/"));
        if !is_set_by_drill || config.services[id].switched_by != SwitchedBy::Health {
            return;
        }

        let by = Some(dial.by.clone());
        let released = Dial {
            token: Token {
                epoch: self.storage.epoch(),
                index: self.storage.head() + 1,
            },
            ..dial.released()
        };
        if self
            .traffic
            .set_dial(config, id, released, now.wall)
            .is_err()
        {
            return;
        }

        self.store_service(id);
        self.events.push(Event::DialReleased {
            service: service.to_owned(),
            by,
            reason: "the drill is over".to_owned(),
        });
    }
}

fn has_moved_drill_back(view: &ExecutionView) -> bool {
    view.state == State::Succeeded && matches!(view.drill, Some(Drill::Back { .. }))
}
