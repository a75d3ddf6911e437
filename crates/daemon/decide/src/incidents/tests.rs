use serde_json::json;

use super::*;
use crate::events::database::AlertKind;

const DELAY: Duration = Duration::from_secs(3);

/// Reports whatever the test has set. The source is `Services` if it is grouped.
#[derive(Default)]
struct Scripted<const IS_GROUPED: bool> {
    found: Vec<Condition>,
    undecided: Vec<Condition>,
    revision: Value,
}

impl<const IS_GROUPED: bool> Reporter for Scripted<IS_GROUPED> {
    type Detail = ();

    const SOURCE: Source = if IS_GROUPED {
        Source::Services
    } else {
        Source::Triggers
    };

    fn findings(&self, _: &Incidents) -> Vec<Finding<()>> {
        let finding = |condition: &Condition| Finding {
            revision: self.revision.clone(),
            ..Finding::new(condition.clone(), DELAY, ())
        };
        self.found.iter().map(finding).collect()
    }

    fn is_undecided(&self, condition: &Condition) -> bool {
        self.undecided.contains(condition)
    }

    fn describe(&self, due: &[Finding<()>]) -> Option<Opening> {
        Some(Opening {
            incident: format!("{:?}", due[0].condition),
            since: Timestamp::UNIX_EPOCH,
            message: Message::raised(due.len().to_string()),
        })
    }

    fn describe_end(&self, ended: &[Condition]) -> Message {
        Message::resolved(ended.len().to_string())
    }
}

fn at(second: u64) -> Now {
    let start = Now {
        mono: Mono::default(),
        wall: Timestamp::UNIX_EPOCH,
    };
    start.after(Duration::from_secs(second))
}

fn blocked() -> Condition {
    Condition::BlockedTrigger("failover".to_owned(), "eu".to_owned())
}

fn down(service: u64) -> Condition {
    Condition::ServiceDown(service.to_string())
}

/// A site with one store for both kinds of keys.
#[derive(Default)]
struct Site {
    incidents: Incidents,
    state: BTreeMap<String, Value>,
}

impl Site {
    fn restart(&mut self) {
        self.incidents = Incidents::restored("fra1", &self.state, &self.state);
    }

    fn review(&mut self, reporter: &impl Reporter, role: SiteRole, second: u64) -> Vec<Notice> {
        let notices = self.incidents.review(reporter, role, at(second));
        for write in self.incidents.take_writes() {
            match write.value {
                Some(value) => self.state.insert(write.key, value),
                None => self.state.remove(&write.key),
            };
        }
        notices
    }
}

/// Takes one letter a second: the condition is found (`!`), found with other advice (`2`),
/// undecided (`?`) or gone (`.`), or the process restarts (`R`). Returns `+` for a message that
/// opens, and `-` for one that resolves.
fn messages(script: &str) -> String {
    let mut site = Site::default();
    let each = script.chars().zip(0..).map(|(letter, second)| {
        let mut reporter = Scripted::<false>::default();
        match letter {
            '!' => reporter.found.push(blocked()),
            '2' => {
                reporter.found.push(blocked());
                reporter.revision = json!(2);
            }
            '?' => reporter.undecided.push(blocked()),
            'R' => site.restart(),
            _ => {}
        }

        match &site.review(&reporter, SiteRole::Decides, second)[..] {
            [] => ' ',
            [notice] if notice.is_settled => '-',
            [_] => '+',
            several => panic!("{several:?}"),
        }
    });
    each.collect()
}

#[test]
fn a_condition_is_announced_once_after_its_delay_and_resolved_once() {
    assert_eq!(messages("!!!.!!!."), "        ");
    assert_eq!(messages("!!!!!!.."), "   +  - ");
    assert_eq!(messages("!!!!2222."), "   +   +-");
}

#[test]
fn an_undecided_condition_neither_begins_nor_ends() {
    assert_eq!(messages("!???!??."), "    +  -");
    assert_eq!(messages("?????"), "     ");
}

#[test]
fn a_later_process_resolves_an_incident_and_does_not_repeat_it() {
    assert_eq!(messages("!!!!R..!!!!!."), "   +        -");

    let recovers_meanwhile = messages(&format!("!!!!R{}", ".".repeat(70)));
    assert_eq!(recovers_meanwhile.replace(' ', ""), "+-");
    assert_eq!(recovers_meanwhile.find('-'), Some(64));
}

#[test]
fn conditions_that_begin_together_are_one_incident() {
    let mut site = Site::default();
    let mut texts = Vec::new();
    for second in 0..400 {
        // A hundred more services fail in each of the first seconds, and they recover one by one.
        let failing = second.min(200)..200.min(100 * (second + 1));
        let reporter = Scripted::<true> {
            found: failing.map(down).collect(),
            ..Scripted::default()
        };

        let notices = site.review(&reporter, SiteRole::Decides, second);
        texts.extend(notices.into_iter().map(|it| (it.message, it.is_settled)));
    }

    assert_eq!(texts, [("197".to_owned(), false), ("1".to_owned(), true)]);
    assert!(site.state.is_empty(), "{:?}", site.state);
}

#[test]
fn a_member_that_fails_again_does_not_join_its_old_incident() {
    let mut site = Site::default();
    let mut opened = Vec::new();
    for second in 0..300 {
        let has_recovered = (10..200).contains(&second);
        let reporter = Scripted::<true> {
            found: (u64::from(has_recovered)..2).map(down).collect(),
            ..Scripted::default()
        };
        opened.extend(site.review(&reporter, SiteRole::Decides, second));
    }

    assert!(
        matches!(&opened[..], [first, second] if first.incident != second.incident),
        "{opened:#?}"
    );
}

#[test]
fn only_the_leader_announces_unless_there_is_none_for_long() {
    let reporter = Scripted::<true> {
        found: vec![down(1)],
        ..Scripted::default()
    };
    let first_message = |role| {
        let mut site = Site::default();
        (0..60).find(|second| !site.review(&reporter, role, *second).is_empty())
    };

    assert_eq!(first_message(SiteRole::Decides), Some(3));
    assert_eq!(first_message(SiteRole::Alone), Some(30));
    assert_eq!(first_message(SiteRole::Follows), None);
}

#[test]
fn the_values_of_released_versions_are_read_and_written_unchanged() {
    let released = json!({
        "alert/db/no_writer": {"cluster": "db", "kind": "no_writer", "since": "2026-05-01T10:00:00Z"},
        "alert/db/future": {"cluster": "db", "kind": "future", "since": "2026-05-01T10:00:00Z"},
        "unready": {"failover": {"result": "asks", "was_unattended": true, "incidents": ["unready-7"]}},
        "impediments": ["disk", {"rejoin": ["rejoin", "eu"]}],
    });
    let mut site = Site {
        state: serde_json::from_value(released).unwrap(),
        ..Site::default()
    };
    site.restart();

    let incidents = site.incidents.open.values().flat_map(|it| &it.incidents);
    assert_eq!(
        Vec::from_iter(incidents),
        [
            "db-no_writer-20260501T100000Z",
            "unready-7",
            "disk-fra1",
            "rejoin-rejoin-eu-fra1"
        ]
    );
    assert!(
        site.incidents
            .is_open(&Condition::DatabaseAlert("db".into(), AlertKind::NoWriter))
    );

    site.incidents.stored.note_change(Keeper::Leader);
    site.incidents.stored.note_change(Keeper::Site);
    assert_eq!(site.incidents.take_writes(), []);
}

#[test]
fn a_site_resolves_what_it_has_announced_as_a_leader_that_could_not_write() {
    let found = Scripted::<false> {
        found: vec![blocked()],
        ..Scripted::default()
    };
    let deposed = || {
        let mut site = Site::default();
        for second in [0, 3] {
            site.review(&found, SiteRole::Decides, second);
        }

        site.state.clear();
        site.incidents.keep_at_site();
        site.incidents.reread(&BTreeMap::new());
        assert!(site.review(&found, SiteRole::Follows, 4).is_empty());
        site
    };

    let ended = deposed().review(&Scripted::<false>::default(), SiteRole::Follows, 9);
    assert!(matches!(&ended[..], [notice] if notice.is_settled));

    let repeated = deposed().review(&found, SiteRole::Decides, 9);
    assert!(matches!(&repeated[..], [notice] if !notice.is_settled));
}

#[test]
fn a_follower_knows_what_the_leader_has_announced() {
    let mut leader = Incidents::default();
    let mut follower = Incidents::default();
    let mut step = |found: Vec<Condition>, second| {
        let reporter = Scripted::<false> {
            found,
            ..Scripted::default()
        };
        let _ = leader.review(&reporter, SiteRole::Decides, at(second));
        for write in leader.take_writes() {
            let text = write.value.map(|value| value.to_string());
            follower.follow(&write.key, text.as_deref());
        }
        follower.is_open(&blocked())
    };

    assert!(!step(vec![blocked()], 0));
    assert!(step(vec![blocked()], 3));
    assert!(!step(Vec::new(), 4));
}
