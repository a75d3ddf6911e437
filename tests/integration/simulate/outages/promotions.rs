//! Promotions whose outcome depends on what has happened to the database before.

use pointsman_cluster::{Facts, NodeView};
use pointsman_decide::Write;
use pointsman_testbed::installation::Layout::{OneSite, TwoDataCentres};
use pointsman_testbed::installation::{Conditions, EU, Fault, Installation, NYC, US};

use super::{STARTS_WITHIN, UNATTENDED};

#[test]
fn an_outage_soon_after_a_failback_fails_over_only_to_a_standby() {
    for has_rejoined in [true, false] {
        let mut it = Installation::new(Conditions::usual(TwoDataCentres, true), &[]);
        it.order(Installation::move_to(US));
        it.within(60, |it| it.serves() && it.clients() == Some(US));
        it.rebuild(EU);
        it.pass(70);
        it.order(Installation::move_to(EU));
        it.within(60, |it| it.serves() && it.clients() == Some(EU));
        if has_rejoined {
            it.rebuild(US);
        }

        it.pass(30);
        it.pages.clear();
        it.begin(Fault::PowerCut(EU));
        it.pass(90);
        assert_eq!(
            [it.serves(), it.is_open(US)],
            [has_rejoined; 2],
            "{:#?}",
            it.story
        );
        assert!(
            has_rejoined || it.was_paged("the last primary must run again"),
            "{:#?}",
            it.pages
        );
    }
}

#[test]
fn a_rewind_that_release_3c1bba51_has_stored_outlasts_the_standbys_next_connection() {
    const KEY: &str = "position/db";
    for was_rewound in [false, true] {
        let mut it = Installation::new(Conditions::usual(OneSite, false), &[UNATTENDED]);
        let at = it.clock_of(NYC).wall;
        let NodeView::Answered(Facts::Database(writer)) = it.view(NYC, EU) else {
            panic!("the primary answers");
        };

        let stored = serde_json::json!({
            "system": writer.system, "timeline": writer.timeline, "marks": [{"position": 0, "at": at}], "at": at,
            "server": EU, "rewound": was_rewound,
        });
        let write = Write {
            state: vec![(KEY.to_owned(), Some(stored))],
            ..Write::default()
        };
        it.restart_with(NYC, |store| {
            store.write(write);
        });
        it.pass(30);
        assert_eq!(
            it.rehearse().unwrap()[0].label(),
            if was_rewound { "asks" } else { "recovers" }
        );
        it.begin(Fault::ServerCrash(EU));
        it.within(STARTS_WITHIN, |it| {
            if was_rewound {
                it.asking().is_some()
            } else {
                it.serves()
            }
        });
    }
}
