//! Every condition that can be paged has an incident, which `status` shows with the same first line.

use std::collections::HashSet;
use std::mem::discriminant;

use pointsman_decide::OrderKind;
use pointsman_incident::condition::Condition;
use pointsman_incident::findings::{
    CheckSymptom, CheckTrouble, DatabaseAlert, DatabaseTrouble, FailoverRisk, Findings, GuardVeto,
    NextStep, Obstacle, PromotionDelay, RegionFinding, RegionLoss, RejoinProgress, ServerDuty,
    ServerSymptom, ServiceFailure, SilentNameServer, SpaceShortage, SuggestedOrder, TriggerKind,
    TriggerOutlook, TroubleKind, TroubledServer, WorkflowFinding,
};
use pointsman_incident::{AlertKind, trace};
use pointsman_report::problems::grouped;
use pointsman_testbed::installation::Layout::OneSite;
use pointsman_testbed::installation::{Conditions, Installation, NYC};
use pointsman_workflow::{AssumedLoss, ExecutionId, Rehearsal, Survival};

fn text(text: &str) -> String {
    text.to_owned()
}

fn order() -> SuggestedOrder {
    OrderKind::move_database("db", "eu").into()
}

/// The least findings with which a condition holds. A new condition must be added here, and below.
fn findings_for(condition: &Condition) -> Findings {
    let mut findings = Findings::default();
    let why = text("it is broken");
    let health = TriggerKind::Health {
        health: why.clone(),
    };
    let blocked = NextStep::Blocked {
        why: why.clone(),
        order: None,
        last_resort: None,
    };

    match condition {
        Condition::DatabaseAlert(database, kind) => findings.alerts.push(DatabaseAlert {
            follows_standby: false,
            database: database.clone(),
            kind: *kind,
            since: findings.now,
            impact: text("Writes fail"),
            cause: why,
            advice: text("Repair it."),
            order: None,
        }),
        Condition::Unready(workflow) => {
            let lost = AssumedLoss {
                region: text("eu"),
                writer_of: None,
            };
            findings.risks.push(FailoverRisk {
                workflow: workflow.clone(),
                services: vec![text("shop")],
                databases: Vec::new(),
                rehearsal: Rehearsal::new(lost, Survival::Fails, why),
            });
        }
        Condition::BlockedTrigger(..) => add_trigger(&mut findings, health, blocked),
        Condition::BlockedReturn { .. } => {
            add_trigger(&mut findings, TriggerKind::Return(text("db")), blocked);
        }
        Condition::Stall(..) => {
            add_trigger(
                &mut findings,
                health,
                NextStep::Stalled {
                    why,
                    order: order(),
                },
            );
        }
        Condition::Outage(..) | Condition::ServiceDown(_) => {
            add_failure(&mut findings, true, true);
            add_trigger(&mut findings, health, NextStep::None);
        }
        Condition::Failover(..) | Condition::RegionLost(_) => {
            add_failure(&mut findings, true, false);
            add_trigger(&mut findings, health, NextStep::None);
        }
        Condition::StoppedByGuard(_) => {
            add_failure(&mut findings, true, true);
            findings.databases.push(stopped_by_guard());
        }
        Condition::ServiceLost(..) => add_failure(&mut findings, false, false),
        Condition::Unstable { .. } => add_trouble(&mut findings, CheckSymptom::Flapping),
        Condition::Unmeasured { .. } => {
            let symptom = CheckSymptom::Unmeasured(findings.now);
            add_trouble(&mut findings, symptom);
        }
        Condition::NameServer(name) => findings.name_servers.push(SilentNameServer {
            name: name.clone(),
            site: None,
            region: None,
            since: findings.now,
            why,
        }),
        Condition::StoreBehind
        | Condition::StoreSpace
        | Condition::Disarmed
        | Condition::Certificates
        | Condition::Disk
        | Condition::Unjudged(_)
        | Condition::Heartbeat(_)
        | Condition::Channel(_)
        | Condition::Outdated
        | Condition::Promotion
        | Condition::Rejoin(..)
        | Condition::Stranded(_)
        | Condition::Tied(_)
        | Condition::ManyTied(_) => {
            findings.obstacles = obstacles();
            findings.obstacles.retain(|it| it.condition() == *condition);
        }
    }
    findings
}

fn add_trigger(findings: &mut Findings, kind: TriggerKind, next: NextStep) {
    findings.workflows.push(WorkflowFinding {
        name: text("failover"),
        services: vec![text("shop")],
        databases: vec![text("db")],
        regions: vec![text("eu")],
        is_running: false,
        has_just_moved: false,
        outlooks: vec![TriggerOutlook {
            region: text("eu"),
            kind,
            next,
        }],
    });
}

fn add_trouble(findings: &mut Findings, symptom: CheckSymptom) {
    findings.check_troubles.push(CheckTrouble {
        region: text("eu"),
        service: None,
        symptom,
        check: None,
        why: text("status 500"),
        answers: vec![(text("shop"), vec![text("eu")])],
        way_out: None,
    });
}

fn add_failure(findings: &mut Findings, is_region_lost: bool, is_stuck: bool) {
    findings.regions.push(RegionFinding {
        name: text("eu"),
        loss: is_region_lost.then(|| RegionLoss {
            since: None,
            why: text("no answer"),
            cluster: None,
            is_unproven: false,
            is_local: false,
        }),
        is_impaired: false,
        blamed_databases: Vec::new(),
        lacks_only_primary: false,
        disagreement: None,
    });
    findings.failures.push(ServiceFailure {
        service: text("shop"),
        region: text("eu"),
        since: None,
        why: Some(text("status 503")),
        answered: vec![text(if is_stuck { "eu" } else { "us" })],
        is_stuck,
        is_switched_by_workflow: true,
        way_out: None,
    });
}

fn stopped_by_guard() -> DatabaseTrouble {
    DatabaseTrouble {
        database: text("db"),
        kind: TroubleKind::NoPrimary,
        since: None,
        server: TroubledServer {
            address: text("db1:5432"),
            host: text("db1"),
            region: text("eu"),
            duty: ServerDuty::Primary,
            symptom: ServerSymptom::Refuses,
        },
        other_servers: Vec::new(),
        services: vec![text("shop")],
        primary_region: Some(text("eu")),
        is_protected: false,
        is_managed: false,
        is_barred: false,
        guard_veto: Some(GuardVeto::LostEtcd),
        survivor: None,
        is_unfenced: false,
        is_being_replaced: false,
        rejoin: RejoinProgress::Manual,
    }
}

fn obstacles() -> Vec<Obstacle> {
    let why = || text("it is broken");
    let execution = || ExecutionId(text("failover-1-abcd"));
    let tied = |workflows| Obstacle::Tied {
        database: text("db"),
        region: text("eu"),
        workflows,
        why: why(),
        order: order(),
    };

    vec![
        Obstacle::Disk { why: why() },
        Obstacle::StoreBehind { why: why() },
        Obstacle::StoreSpace(SpaceShortage::Full),
        Obstacle::Disarmed { why: why() },
        Obstacle::Outdated { why: why() },
        Obstacle::Certificates {
            holders: vec![text("site fra1")],
            ends: Default::default(),
        },
        Obstacle::Channel {
            channel: text("chat"),
            site: text("fra1"),
            why: why(),
        },
        Obstacle::Unjudged {
            region: text("eu"),
            why: why(),
        },
        Obstacle::Heartbeat {
            group: text("db"),
            database: text("db"),
            why: why(),
        },
        Obstacle::SlowPromotion {
            execution: execution(),
            database: text("db"),
            source: text("eu"),
            target: text("us"),
            delay: PromotionDelay::Unknown,
        },
        Obstacle::FailingRejoin {
            execution: execution(),
            workflow: text("rejoin"),
            region: text("eu"),
            attempts: 3,
        },
        Obstacle::Stranded {
            database: text("db"),
            region: text("eu"),
            workflows: vec![text("cart")],
            why: why(),
            order: order(),
        },
        tied(vec![text("cart")]),
        tied(vec![text("cart"), text("billing")]),
    ]
}

#[test]
fn the_page_of_each_condition_begins_as_its_incident_in_status_does() {
    let mut conditions = vec![
        Condition::Unready(text("failover")),
        Condition::BlockedTrigger(text("failover"), text("eu")),
        Condition::BlockedReturn {
            workflow: text("failover"),
            cluster: text("db"),
            region: text("eu"),
        },
        Condition::Stall(text("failover"), text("eu")),
        Condition::Outage(text("failover"), text("eu")),
        Condition::Failover(text("db"), text("eu")),
        Condition::StoppedByGuard(text("db")),
        Condition::RegionLost(text("eu")),
        Condition::ServiceLost(text("shop"), text("eu")),
        Condition::ServiceDown(text("shop")),
        Condition::Unstable {
            region: text("eu"),
            service: None,
        },
        Condition::Unmeasured {
            region: text("eu"),
            service: None,
        },
        Condition::NameServer(text("ns2.example.com")),
    ];
    conditions.extend(AlertKind::ALL.map(|kind| Condition::DatabaseAlert(text("db"), kind)));
    conditions.extend(obstacles().iter().map(Obstacle::condition));
    assert_eq!(
        HashSet::<_>::from_iter(conditions.iter().map(discriminant)).len(),
        28
    );

    let it = Installation::new(Conditions::usual(OneSite, false), &[]);
    let mut status = pointsman_report::status(it.daemon(), true, it.clock_of(NYC));
    for condition in conditions {
        let incidents = trace(&findings_for(&condition));
        let [incident] = &incidents[..] else {
            panic!("{condition:?} has the incidents {incidents:#?}");
        };
        assert!(
            incident.conditions.contains(&condition),
            "{condition:?}: {incident:#?}"
        );

        // The command line gets the status as JSON.
        let json = serde_json::to_string(&[&incident.view]).unwrap();
        status.incidents = serde_json::from_str(&json).unwrap();
        let shown = grouped(&status, &[], Vec::new());
        let shown = Vec::from_iter(shown.iter().map(|problem| problem.summary.as_str()));

        let page = incident.view.text.page(None);
        assert_eq!(shown, Vec::from_iter(page.lines().take(1)), "{condition:?}");
    }
}
