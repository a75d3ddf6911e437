//! Which findings belong to one incident.

use pointsman_base::Timestamp;

use super::trace;
use crate::findings::{
    DatabaseTrouble, Findings, LostSite, RegionFinding, RejoinProgress, ServerDuty, ServerSymptom,
    TroubleKind, TroubledServer,
};

/// The primary in `eu` is silent, and a site is lost. The region's own checks still pass.
fn silent_primary_and_site_in(region: &str) -> Findings {
    let eu = RegionFinding {
        name: "eu".into(),
        loss: None,
        is_impaired: false,
        blamed_databases: Vec::new(),
        lacks_only_primary: false,
        disagreement: None,
    };
    let trouble = DatabaseTrouble {
        database: "db".into(),
        kind: TroubleKind::NoPrimary,
        since: Some(Timestamp::UNIX_EPOCH),
        server: TroubledServer {
            address: "db1:5432".into(),
            host: "db1".into(),
            region: "eu".into(),
            duty: ServerDuty::Primary,
            symptom: ServerSymptom::Silent,
        },
        other_servers: Vec::new(),
        services: vec!["shop".into()],
        primary_region: Some("eu".into()),
        is_protected: false,
        is_managed: false,
        is_barred: false,
        guard_veto: None,
        survivor: None,
        is_unfenced: false,
        is_being_replaced: false,
        rejoin: RejoinProgress::Automatic,
    };
    let site = LostSite {
        name: "fra1".into(),
        region: Some(region.into()),
        since: Timestamp::UNIX_EPOCH,
        is_witness: false,
        prevents_failover: false,
    };

    Findings {
        regions: vec![eu],
        databases: vec![trouble],
        lost_sites: vec![site],
        ..Findings::default()
    }
}

#[test]
fn a_site_beside_a_silent_server_joins_its_incident() {
    let incidents = trace(&silent_primary_and_site_in("eu"));

    assert_eq!(incidents.len(), 1);
    assert_eq!(incidents[0].view.databases, ["db"]);
    assert_eq!(incidents[0].view.sites, ["fra1"]);
}

#[test]
fn a_site_in_another_region_has_its_own_incident() {
    assert_eq!(trace(&silent_primary_and_site_in("us")).len(), 2);
}
