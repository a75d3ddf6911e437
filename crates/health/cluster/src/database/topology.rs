//! Which standby replicates from which server.

use pointsman_config::Endpoint;

use super::Server;
use crate::case::Case;
use crate::{DatabaseFacts, Facts};

/// The standbys among the answers.
pub(super) fn standbys<'a>(answered: &[Server<'a>]) -> impl Iterator<Item = Server<'a>> {
    answered
        .iter()
        .copied()
        .filter(|server| server.facts.standby)
}

/// The number of standbys that follow `writer`. If no writer answers, every standby that streams
/// counts.
pub(super) fn count_followers(
    case: &Case<'_>,
    answered: &[Server<'_>],
    writer: Option<Server<'_>>,
) -> usize {
    standbys(answered)
        .filter(|standby| match writer {
            Some(writer) => follows(case, standby.facts, writer),
            None => standby.facts.streaming,
        })
        .count()
}

/// Whether a standby streams, and may do so from `writer`, either directly or through other
/// standbys.
pub(super) fn follows(case: &Case<'_>, standby: &DatabaseFacts, writer: Server<'_>) -> bool {
    if standby.system != writer.facts.system || standby.timeline > writer.facts.timeline {
        return false;
    }

    // Walk up the chain of senders. A chain that is longer than the group is a circle.
    let mut current = standby;
    for _ in 0..case.group.members.len() {
        if !current.streaming {
            return false;
        }

        match find_sender(case, current) {
            Some(sender) if sender.facts.standby => current = sender.facts,
            Some(primary) => return primary.position == writer.position,
            // The sender is unknown or does not answer, so nothing contradicts the stream.
            None => return true,
        }
    }

    current.streaming
}

/// The server that a standby replicates from, if that server is known and answers.
pub(super) fn find_sender<'a>(case: &Case<'a>, standby: &DatabaseFacts) -> Option<Server<'a>> {
    case.round.answers(Facts::as_database).find(|server| {
        // PostgreSQL names the sender by its address, and the other systems by its name.
        if let Endpoint::Postgres(target) = case.endpoint(server.position)
            && let Some((host, port)) = &standby.sender
        {
            target.address.host == *host && target.address.port == *port
        } else {
            standby.source.as_ref() == Some(&server.facts.name)
        }
    })
}

/// A standby that streams on a later timeline than that of `writer`. It follows a newer writer that
/// we cannot see.
pub(super) fn find_standby_of_newer_writer<'a>(
    answered: &[Server<'a>],
    writer: &DatabaseFacts,
) -> Option<Server<'a>> {
    // Patroni also starts new timelines in a region that is fenced. The primary of such a timeline
    // accepts no writes.
    let is_fenced = |timeline| {
        answered
            .iter()
            .any(|server| server.facts.fenced && server.facts.timeline == timeline)
    };

    standbys(answered).find(|standby| {
        let facts = standby.facts;
        facts.streaming
            && facts.system == writer.system
            && facts.timeline > writer.timeline
            && !is_fenced(facts.timeline)
    })
}

/// Whether a standby in the writer's region answers.
///
/// Patroni or Sentinels may elect that standby. A promotion in another region would race with that
/// election, and leave two writers.
pub(super) fn has_local_standby(
    case: &Case<'_>,
    writer: Option<usize>,
    answered: &[Server<'_>],
) -> bool {
    let Some(writer) = writer else {
        return false;
    };

    standbys(answered).any(|standby| case.region_of(standby.position) == case.region_of(writer))
}
