//! Whether a region can take over. These rules apply both to triggers and to operators.

use std::fmt;

use pointsman_policy::{Eligibility, EndpointReadiness};
use pointsman_region::Why;

/// A region to which nothing may be moved.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct UnfitRegion<'a> {
    region: &'a str,
    eligibility: Eligibility,
}

/// Why nothing may be moved to a region; `None` if it is known to serve now, even if it is
/// degraded.
pub fn unfit<'a>(region: &'a str, eligibility: &Eligibility) -> Option<UnfitRegion<'a>> {
    let has_current_health = !eligibility.unmeasured && eligibility.known.is_some();
    let serves = eligibility.fully_fit() || (eligibility.fit() && has_current_health);
    if serves && !eligibility.held {
        return None;
    }

    Some(UnfitRegion {
        region,
        eligibility: *eligibility,
    })
}

impl UnfitRegion<'_> {
    /// Whether the region would be fit if its checks passed.
    pub fn is_by_health(&self) -> bool {
        let Eligibility {
            quarantined,
            drained,
            held,
            ..
        } = self.eligibility;
        !(quarantined || drained || held)
    }
}

impl fmt::Display for UnfitRegion<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let eligibility = &self.eligibility;
        let health = eligibility
            .known
            .map_or("not measured yet", |health| health.as_str());

        write!(f, "{} is not fit to take over: ", self.region)?;
        if eligibility.quarantined {
            f.write_str("quarantined")
        } else if eligibility.drained {
            f.write_str("drained")
        } else if eligibility.held {
            f.write_str("held out by an operator")
        } else if eligibility.unmeasured {
            write!(f, "unknown, last known {health}")
        } else if eligibility.readiness == EndpointReadiness::Unready {
            write!(f, "{health}, without ready endpoints")
        } else {
            f.write_str(health)
        }
    }
}

/// The health of one service of the scope, in the source and in the target of a move.
#[derive(Clone, Debug)]
pub struct ServiceHealth<'a> {
    /// The service's name.
    pub name: &'a str,
    /// Whether the service serves its clients in the source region.
    pub works_in_source: bool,
    /// Why the service's own checks fail in the target region, if the move would not repair that.
    pub failure_in_target: Option<Why>,
}

/// The name of a service that speaks against a move, and its failure in the target region.
///
/// A move is pointless if all services would fail in the target, and harmful if a service that
/// works now would fail there. A service that fails in both regions does not otherwise count, so
/// that one broken service does not keep the others in a lost region.
pub fn service_against_move<'a>(services: &'a [ServiceHealth<'a>]) -> Option<(&'a str, &'a Why)> {
    let all_fail_in_target = services
        .iter()
        .all(|service| service.failure_in_target.is_some());

    for service in services {
        if let Some(failure) = &service.failure_in_target
            && (all_fail_in_target || service.works_in_source)
        {
            return Some((service.name, failure));
        }
    }

    None
}

#[cfg(test)]
mod tests {
    use pointsman_base::Health;

    use super::*;

    #[test]
    fn the_target_must_be_known_to_serve() {
        let good = Eligibility::HEALTHY;
        let why =
            |eligibility: Eligibility| unfit("us-east", &eligibility).map(|it| it.to_string());
        assert_eq!(why(good), None);
        assert_eq!(
            why(Eligibility {
                known: Some(Health::Degraded),
                ..good
            }),
            None,
            "if no healthy one is left"
        );
        assert_eq!(
            why(Eligibility {
                known: Some(Health::NoQuorum),
                forced: true,
                ..good
            }),
            None,
            "a person vouches"
        );
        let not =
            |description: &str| Some(format!("us-east is not fit to take over: {description}"));
        assert_eq!(
            why(Eligibility {
                known: Some(Health::NoQuorum),
                ..good
            }),
            not("no_quorum")
        );
        assert_eq!(
            why(Eligibility {
                known: None,
                ..good
            }),
            not("not measured yet")
        );
        assert_eq!(
            why(Eligibility {
                unmeasured: true,
                ..good
            }),
            not("unknown, last known healthy")
        );
        assert_eq!(
            why(Eligibility {
                drained: true,
                ..good
            }),
            not("drained")
        );
        assert_eq!(
            why(Eligibility { held: true, ..good }),
            not("held out by an operator")
        );
        assert_eq!(
            why(Eligibility {
                quarantined: true,
                forced: true,
                ..good
            }),
            not("quarantined")
        );
    }

    #[test]
    fn a_move_must_help_one_service_and_harm_none() {
        let service = |name, works_in_source, works_in_target: bool| ServiceHealth {
            name,
            works_in_source,
            failure_in_target: (!works_in_target).then(Why::default),
        };
        let all = [
            service("broken", false, false),
            service("helped", false, true),
            service("harmed", true, false),
        ];
        let against = |count: usize| service_against_move(&all[..count]).map(|(name, _)| name);
        assert_eq!(
            [0, 1, 2, 3].map(against),
            [None, Some("broken"), None, Some("harmed")]
        );
    }
}
