//! What the scripted histories share.

use std::time::Duration;

use fastrand::Rng;
use pointsman_testbed::installation::{EU, Fault, Installation, REGIONS, US};

pub const RECORD: &str = "writers/db";

/// What happens to Pointsman itself during a history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Disturbance {
    None,
    LeaderKilled,
    LeaderFrozen,
}

impl Disturbance {
    pub fn any(rng: &mut Rng) -> Self {
        [Self::None, Self::LeaderKilled, Self::LeaderFrozen][rng.usize(..3)]
    }

    /// Replaces the leader for 20 s. A frozen one then continues with what it was doing.
    pub fn begin(self, it: &mut Installation) {
        let leader = it.leader().unwrap_or_default();
        let fault = match self {
            Self::None => return,
            Self::LeaderKilled => Fault::SiteKill(leader),
            Self::LeaderFrozen => Fault::SiteFreeze(leader),
        };
        it.begin(fault);
        it.after(Duration::from_secs(20), move |it| it.end(fault));
    }
}

#[track_caller]
pub fn check(it: &Installation, holds: bool) {
    assert!(holds, "{}", it.story.join("\n"));
}

/// A leader of an earlier release leaves this field out of each head that it writes.
pub fn write_head_as_released_leader(it: &mut Installation) {
    let head = it.store().text("head").expect("a leader has written");
    let mut head: serde_json::Value = serde_json::from_str(head).expect("the head is JSON");
    head.as_object_mut()
        .expect("it is an object")
        .remove("writers")
        .expect("it has a series");
    it.store().set("head", Some(&head.to_string()));
}

#[track_caller]
pub fn assert_records(it: &mut Installation, region: usize) {
    let wanted = format!("\"region\":\"{}\"", REGIONS[region]);
    let is_named = it
        .store()
        .text(RECORD)
        .is_some_and(|text| text.contains(&wanted));
    check(it, is_named);
}

/// Moves the writer, and rebuilds the old one as its standby.
pub fn switch_over_and_rejoin(it: &mut Installation) {
    it.order(Installation::move_to(US));
    it.within(60, |it| it.can_commit(US) && it.serves());
    it.rebuild(EU);
    it.pass(30);
}

fn host_of(site: usize) -> [Fault; 2] {
    [Fault::SiteKill(site), Fault::MemberDown(site)]
}

pub fn lose_site(it: &mut Installation, site: usize) {
    for fault in host_of(site) {
        it.begin(fault);
    }
}

pub fn repair_site(it: &mut Installation, site: usize) {
    for fault in host_of(site) {
        it.end(fault);
    }
}
