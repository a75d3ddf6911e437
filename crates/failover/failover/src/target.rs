//! Whether a region can take over. These rules bind triggers and operators alike.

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
    let is_known = !eligibility.unmeasured && eligibility.known.is_some();
    let serves = eligibility.fully_fit() || (eligibility.fit() && is_known);
    (eligibility.held || !serves).then_some(UnfitRegion {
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
        write!(f, "{} is not fit to take over: ", self.region)?;
        let health = self
            .eligibility
            .known
            .map_or("not measured yet", |health| health.as_str());
        match self.eligibility {
            Eligibility {
                quarantined: true, ..
            } => f.write_str("quarantined"),
            Eligibility { drained: true, .. } => f.write_str("drained"),
            Eligibility { held: true, .. } => f.write_str("held out by an operator"),
            Eligibility {
                unmeasured: true, ..
            } => write!(f, "unknown, last known {health}"),
            Eligibility {
                readiness: EndpointReadiness::Unready,
                ..
            } => {
                write!(f, "{health}, without ready endpoints")
            }
            _ => f.write_str(health),
        }
    }
}

/// A service of the scope, at both ends of a move.
#[derive(Clone, Debug)]
pub struct ServiceHealth<'a> {
    /// Its name.
    pub name: &'a str,
    /// Whether it serves its clients in the source region.
    pub works_in_source: bool,
    /// Why its own checks fail in the target region, if the move would not repair that.
    pub failure_in_target: Option<Why>,
}

/// The service because of which a move would not make things better: it works now and would fail,
/// or no service would work. So one broken service does not keep the others in a lost region.
pub fn service_against_move<'a>(services: &'a [ServiceHealth<'a>]) -> Option<(&'a str, &'a Why)> {
    let helps_none = services
        .iter()
        .all(|service| service.failure_in_target.is_some());
    let mut decisive = services
        .iter()
        .filter(|service| helps_none || service.works_in_source);
    decisive.find_map(|service| Some((service.name, service.failure_in_target.as_ref()?)))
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
