//! The verdicts that are allowed in a world once the time to truth has passed.

use super::systems::{Notion, System};
use super::world::{Unheard, Voter, World};
use crate::Standing;
use Standing::{Degraded, Electing, NoQuorum, Quorum, Unknown, Unreachable};

/// The verdicts that are allowed for the group.
pub(super) fn of_group(system: &System, world: &World, across: bool) -> &'static [Standing] {
    let all = world.voters.len();
    let majority = world.majority();
    let up = world.count(Voter::Up);
    let refused = world.count(Voter::Refused);
    let silent = world.unheard();
    let answering = (0..all).filter(|n| world.answers(*n)).count();

    // Inside one region other voters have tried to reach the silent ones, too; one that denies us
    // they have missed.
    let may_have_hidden_quorum = (across || world.count(Voter::Denied) > 0) && silent >= majority;
    let standing_without_reports = matches!(
        world.voters[world.leader().0],
        Voter::Silent | Voter::Denied
    );
    let commits_here = world.commits() && world.unheard != Unheard::Elsewhere;
    let writer = system.notion == Notion::Writer;
    match system.notion {
        Notion::WayIn => return ways_in(world, commits_here),
        Notion::Replicas => {
            let everywhere = world.regions.iter().all(|region| {
                world
                    .in_region(*region)
                    .any(|n| world.voters[n] == Voter::Up)
            });
            if commits_here {
                if up > majority && everywhere && answering == up {
                    // A voter that answers and hears no other continues at lower levels, and the
                    // others miss its writes.
                    return &[Quorum];
                } else if up >= majority && silent == 0 {
                    return &[Degraded];
                } else if up >= majority {
                    // A voter that denies us is alive, and is heard by the others.
                    return &[Quorum, Degraded];
                } else {
                    return &[Quorum, Degraded, Unknown];
                }
            } else if all - refused < majority {
                // Which replicas there are, and that they are gone, is known.
                return &[NoQuorum];
            } else if across && silent > 0 {
                // One voter that answers beside a silent one is enough to know that the silent one
                // is gone.
                return &[NoQuorum, Unknown, Unreachable];
            }
        }
        Notion::Voters | Notion::Parts | Notion::Writer => {}
    }

    if commits_here {
        if writer && standing_without_reports {
            // There is one writer, and if it is not seen it may be writing.
            &[Unknown]
        } else if writer && up >= majority {
            &[Quorum, Degraded]
        } else if up == all && world.learners.is_empty() {
            // A complete group of two can spare no voter, and never could.
            &[Quorum]
        } else if up > majority {
            &[Quorum]
        } else if up == majority {
            &[Degraded]
        } else {
            // The quorum is there, but too little of it is seen: a proof counts only for a moment.
            &[Degraded, Quorum, Unknown, Electing]
        }
    } else if writer && answering == 0 && silent > 0 {
        // A writer needs no majority to be one.
        &[NoQuorum, Unreachable, Unknown]
    } else if writer && silent > 0 && !may_have_hidden_quorum {
        // The last writer is not seen, or members that are cut off keep naming one.
        &[NoQuorum, Unknown]
    } else if system.notion == Notion::Parts && answering == 0 && silent == majority - 1 {
        // One part of the system may lie on no more than half of an even number of members.
        &[NoQuorum, Unreachable, Unknown]
    } else if all - refused < majority {
        &[NoQuorum]
    } else if answering == 0 {
        &[Unreachable, Unknown]
    } else if may_have_hidden_quorum {
        &[Unknown]
    } else {
        &[NoQuorum]
    }
}

/// The verdicts for systems where a small write is read back, and nothing else is known.
fn ways_in(world: &World, commits_here: bool) -> &'static [Standing] {
    let up = world.count(Voter::Up);
    if commits_here && up > 0 {
        if up == world.voters.len() {
            &[Quorum]
        } else {
            &[Degraded]
        }
    } else if world.unheard() > 0 {
        &[Unknown, Unreachable]
    } else {
        &[NoQuorum]
    }
}

/// The verdicts that are allowed for a region, given the verdict on its group.
pub(super) fn of_region(
    system: &System,
    world: &World,
    region: u16,
    group: Standing,
) -> Vec<Standing> {
    let all = |so: &dyn Fn(usize) -> bool| world.in_region(region).all(so);
    let cut_off = !all(&|n| !world.answers(n));
    let takes_part = !all(&|n| !(world.voters[n] == Voter::Up && world.takes_part(n)));
    let denied = !all(&|n| world.voters[n] != Voter::Denied);
    let silent = denied || !all(&|n| world.voters[n] != Voter::Silent);
    let writer = system.notion == Notion::Writer;
    match (system.notion, group) {
        (Notion::WayIn, _) if takes_part => return vec![Quorum],
        (Notion::WayIn, _) if silent => return vec![Unknown, Unreachable],
        (Notion::WayIn, _) => return vec![NoQuorum],
        // Each region is judged separately.
        (Notion::Replicas, _) if takes_part && world.count(Voter::Up) > world.majority() => {
            return vec![Quorum];
        }
        (Notion::Replicas, _) if takes_part && world.count(Voter::Up) == world.majority() => {
            return vec![Quorum, Degraded];
        }
        (Notion::Replicas, _) if takes_part => return vec![Quorum, Degraded, Unknown],
        (Notion::Replicas, _) if cut_off => return vec![NoQuorum],
        // No member there reports what reaches it.
        (Notion::Replicas, Quorum | Degraded) => return vec![Degraded, Unknown],
        (Notion::Replicas, Unknown | Unreachable | NoQuorum) => {
            return vec![NoQuorum, Unknown, Unreachable];
        }
        _ => {}
    }

    match group {
        Quorum | Degraded if takes_part => vec![group],
        // There is one master that is followed, whatever becomes of the Sentinels.
        Degraded if cut_off && writer && world.count(Voter::Up) < world.majority() => {
            vec![NoQuorum, group]
        }
        // The member that denies us may be in the group.
        Quorum | Degraded if cut_off && denied => vec![Unknown],
        Quorum | Degraded if cut_off => vec![NoQuorum],
        Quorum | Degraded if all(&|n| world.voters[n] == Voter::Refused) => vec![Degraded],
        Quorum | Degraded => vec![Unknown],
        Unknown | Electing if takes_part => vec![group],
        // Others continue out of sight; the members here may or may not have noticed.
        Unknown | Electing if cut_off && world.commits() => vec![NoQuorum, group],
        Unknown if cut_off && writer => vec![NoQuorum, Unknown],
        Unknown if cut_off && denied => vec![Unknown],
        Unknown if cut_off => vec![NoQuorum],
        // A silent region may have a master that continues.
        NoQuorum if !cut_off && writer => vec![NoQuorum, Unknown],
        other => vec![other],
    }
}

/// The verdicts that are allowed for a region with no other members than those without a vote,
/// given the verdict on its group.
pub(super) fn of_learners(world: &World, group: Standing) -> Vec<Standing> {
    let all = |so: fn(Voter) -> bool| world.learners.iter().all(|learner| so(*learner));
    let voters = world.voters.len();
    let leader = Some((Some(world.leader().0), world.leader().1));
    match group {
        Quorum | Degraded
            if (0..world.learners.len()).any(|n| world.names(voters + n) == leader) =>
        {
            vec![group]
        }
        Quorum | Degraded if all(|learner| learner == Voter::Refused) => vec![Degraded],
        Quorum | Degraded
            if all(|learner| matches!(learner, Voter::Refused | Voter::Silent | Voter::Denied)) =>
        {
            vec![Unknown]
        }
        Quorum | Degraded => vec![NoQuorum],
        other => vec![other],
    }
}
