//! `channel test`: sends a test message.

use std::collections::BTreeMap;

use super::args::{ChannelCommand, Common, Output};
use super::client;
use super::exit::{Done, Exit};
use super::text::{Paint, painted, print, print_json, table};

pub(super) fn run(common: &Common, ChannelCommand::Test { channel }: ChannelCommand) -> Done {
    let query = Vec::from_iter(channel.as_deref().map(|name| ("channel", name)));
    let errors: BTreeMap<String, Option<String>> =
        client::post(common, "/v1/channels/test", &query)?;
    if errors.is_empty() {
        return Err(Exit::No(
            "nobody is notified, because the configuration has no `channels`".to_owned(),
        ));
    }

    let rows = errors.iter().map(|(name, error)| match error {
        None => vec![
            name.as_str().into(),
            painted("accepted", Paint::Good),
            "".into(),
        ],
        Some(why) => vec![
            name.as_str().into(),
            painted("failed", Paint::Bad),
            why.as_str().into(),
        ],
    });
    match common.output {
        Output::Json => print_json(&errors),
        Output::Text => print(&table(&["CHANNEL", "RESULT", "WHY"], &Vec::from_iter(rows))),
    }

    if errors.values().all(Option::is_none) {
        Ok(())
    } else {
        Err(Exit::No(String::new()))
    }
}
