//! Moves under CloudNativePG.

use pointsman_config::DatabaseProvider;

use super::*;

#[test]
fn a_late_reply_of_the_writers_api_is_awaited_once_the_writer_is_fenced() {
    let provider = DatabaseProvider::CloudnativePg(std::collections::BTreeMap::new());
    let op = DatabaseOp {
        product: DatabaseProduct::Provider(Box::new(provider)),
        ..op("ab")
    };
    let declared = |name: &str, primary: &str| Declaration {
        name: name.to_owned(),
        primary: primary.to_owned(),
        ..Declaration::default()
    };
    let late = || "no answer".to_owned();
    let unchangeable = |primary| {
        Ok(Declaration {
            unchangeable: Some(late()),
            ..declared("a", primary)
        })
    };
    for api in [Err(late()), unchangeable("a"), unchangeable("b")] {
        let verdict = |states: [ReportedState; 2], patient| {
            let mut servers = snapshot(states.map(Some));
            servers.declarations = vec![api.clone(), Ok(declared("b", "a"))];
            assess(
                &servers,
                &Request {
                    patient,
                    ..request(&op)
                },
            )
        };

        let open = [WriteRole::Writer, WriteRole::Standby].map(|role| wal(role, 1, 50));
        assert_eq!(hazards(verdict(open, true)), [Hazard::WithoutDemotion]);

        let fenced = [WriteRole::Fenced, WriteRole::Standby]
            .map(|role| recorded(wal(role, 1, 70), RejoinStage::Fenced, (KEY, "a"), 99, 0));
        let waiting = verdict(fenced.clone(), true);
        assert!(
            matches!(
                waiting,
                AttemptVerdict::Wait {
                    awaited: Awaited::Provider,
                    ..
                }
            ),
            "{waiting:?}"
        );
        assert_eq!(hazards(verdict(fenced, false)), [Hazard::WithoutDemotion]);
    }
}
