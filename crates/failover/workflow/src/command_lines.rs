//! Command lines that an operator can paste.

use std::borrow::Cow;

use super::{OrderVerb, QuestionId};

/// Placeholder for the reason; the command also works if it is left as it is.
const REASON: &str = "--reason \"…\"";

/// The command that gives an order. `subject` is the id of an execution or of an obligation.
pub(super) fn command(order: OrderVerb, subject: &str, stage: Option<&str>) -> String {
    command_for_question(order, subject, stage, None)
}

/// Like [`command`], for an order that answers a question.
pub(super) fn command_for_question(
    order: OrderVerb,
    subject: &str,
    stage: Option<&str>,
    question: Option<QuestionId>,
) -> String {
    let (verb, resolution) = match order {
        OrderVerb::Applied => ("resolve", " --as applied"),
        OrderVerb::NotApplied => ("resolve", " --as not-applied"),
        order => (order.as_str(), ""),
    };
    let stage = stage.map_or_else(String::new, |stage| format!(" {}", quoted(stage)));
    let question = question.map_or_else(String::new, |question| format!(" --question {question}"));

    format!(
        "pointsman workflow {verb} {}{stage}{resolution}{question} {REASON}",
        quoted(subject)
    )
}

/// The command that starts a workflow.
pub(super) fn run(workflow: &str, from: &str, to: &str) -> String {
    let workflow = quoted(workflow);
    let from = quoted(from);
    let to = quoted(to);
    format!("pointsman workflow run {workflow} --from {from} --to {to} {REASON}")
}

/// Adds options to every command in a text that talks to the daemon. Unless `options` is empty, it
/// must end with a space.
pub fn with_options(description: &str, options: &str) -> String {
    /// Subcommands that talk to the daemon.
    const VERBS: [&str; 7] = [
        "workflow",
        "store",
        "dial",
        "region",
        "address",
        "automation",
        "channel",
    ];

    let mut text = description.to_owned();
    for verb in VERBS {
        text = text.replace(
            &format!("pointsman {verb} "),
            &format!("pointsman {options}{verb} "),
        );
    }

    text
}

/// Quotes a word for the shell if it needs that.
pub fn quoted(word: &str) -> Cow<'_, str> {
    let is_shell_safe = |c: char| c.is_ascii_alphanumeric() || "-_./:=@%+,".contains(c);
    if !word.is_empty() && word.chars().all(is_shell_safe) {
        Cow::Borrowed(word)
    } else {
        Cow::Owned(format!("'{}'", word.replace('\'', r"'\''")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_printed_can_be_pasted() {
        assert_eq!(
            command(OrderVerb::Approve, "move-7-k3fq", None),
            "pointsman workflow approve move-7-k3fq --reason \"…\""
        );
        assert_eq!(
            command(OrderVerb::NotApplied, "move-7-k3fq", Some("stop the jobs")),
            "pointsman workflow resolve move-7-k3fq 'stop the jobs' --as not-applied --reason \
             \"…\""
        );
        assert_eq!(
            run("move", "eu", "us"),
            "pointsman workflow run move --from eu --to us --reason \"…\""
        );
        assert_eq!(quoted("it's; rm -rf /"), r"'it'\''s; rm -rf /'");
        assert_eq!(quoted(""), "''");
    }
}
