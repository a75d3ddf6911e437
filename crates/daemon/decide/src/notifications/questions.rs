//! Records which questions a channel has accepted, and how often they have replaced each other.

use super::{QUESTION, SentNotice};

/// Takes the place of the stage in the subject of a paused execution.
pub(super) const WHOLE: &str = "whole";
/// Separates a stage from a number, in the subject that lists the channels at which that many
/// questions of the stage were replaced.
const REPLACED: &str = "/replaced-";

/// Records that a channel has accepted a message about an execution.
pub(super) fn note_accepted(sent: &mut SentNotice, subject: &str, channel: &str) {
    if let Some(stage) = stage_of_question(subject) {
        // The stage's earlier questions are sent again if they return. Their keys stay, to resolve
        // their incidents.
        let mut has_replaced = false;
        for (other, channels) in sent.iter_mut() {
            if stage_of_question(other) == Some(stage) {
                has_replaced |= channels.remove(channel);
            }
        }

        if has_replaced {
            count_replacement(sent, stage, channel);
        }
    }

    let channels = sent.entry(subject.to_owned()).or_default();
    channels.insert(channel.to_owned());
}

/// Distinguishes a question that returns from its earlier message; `None` for other messages.
pub(super) fn occurrence(sent: &SentNotice, subject: &str, channel: &str) -> Option<String> {
    let count = replacements(sent, stage_of_question(subject)?, channel)?;
    Some(count.to_string())
}

fn replacements(sent: &SentNotice, stage: &str, channel: &str) -> Option<u64> {
    let prefix = format!("{stage}{REPLACED}");
    let mut of_channel = sent.iter().filter(|(_, it)| it.contains(channel));
    of_channel.find_map(|(subject, _)| subject.strip_prefix(&prefix)?.parse().ok())
}

fn count_replacement(sent: &mut SentNotice, stage: &str, channel: &str) {
    let before = replacements(sent, stage, channel).unwrap_or_default();

    let old = format!("{stage}{REPLACED}{before}");
    if let Some(channels) = sent.get_mut(&old) {
        channels.remove(channel);
        if channels.is_empty() {
            sent.remove(&old);
        }
    }

    let new = format!("{stage}{REPLACED}{}", before + 1);
    sent.entry(new).or_default().insert(channel.to_owned());
}

/// Excludes [`WHOLE`]: a stage may have that name too, and two open questions would then replace
/// each other without end.
fn stage_of_question(subject: &str) -> Option<&str> {
    subject
        .rsplit_once(QUESTION)
        .map(|(stage, _)| stage)
        .filter(|stage| *stage != WHOLE)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_question_that_returns_is_a_new_message() {
        let mut sent = SentNotice::new();
        let mut keys = BTreeSet::new();
        for identity in ["a", "b"].repeat(10) {
            let subject = format!("promote{QUESTION}{identity}");
            let key = occurrence(&sent, &subject, "pager");

            // What another channel accepts does not change the key between two attempts.
            note_accepted(&mut sent, &subject, "chat");
            assert_eq!(occurrence(&sent, &subject, "pager"), key);

            note_accepted(&mut sent, &subject, "pager");
            assert!(keys.insert((subject, key)), "{keys:?}");
        }
        assert_eq!(sent.len(), 3, "{sent:?}");
    }
}
