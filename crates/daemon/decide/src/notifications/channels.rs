//! Which channels this site cannot notify.

use std::collections::BTreeMap;

use pointsman_config::Config;
use pointsman_workflow::{Act, Call, Op, Outcome, Receiver};

use crate::view::SiteFault;

/// How a channel was tried.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChannelTest {
    /// A connection was opened, and nothing was sent.
    Connection,
    /// A message was sent.
    Message,
}

/// The last failure of each channel that fails.
#[derive(Debug, Default)]
pub(crate) struct ChannelHealth(BTreeMap<String, (ChannelTest, String)>);

impl ChannelHealth {
    pub(crate) fn note(&mut self, channel: &str, test: ChannelTest, result: Result<(), String>) {
        // A server that rejects our key still accepts connections.
        let has_rejected = self
            .0
            .get(channel)
            .is_some_and(|(failed, _)| *failed == ChannelTest::Message);
        match result {
            _ if has_rejected && test == ChannelTest::Connection => {}
            Ok(()) => drop(self.0.remove(channel)),
            Err(why) => drop(self.0.insert(channel.to_owned(), (test, why))),
        }
    }

    pub(crate) fn note_call(&mut self, call: &Call, outcome: &Outcome) {
        let (Op::Notify(op), Act::Apply) = (&call.op, call.act) else {
            return;
        };

        let why = || Err(outcome.kind_and_text().1.to_owned());
        match outcome {
            Outcome::Applied { .. } => self.note(&op.channel, ChannelTest::Message, Ok(())),
            Outcome::Unreachable { .. } => self.note(&op.channel, ChannelTest::Connection, why()),
            _ => self.note(&op.channel, ChannelTest::Message, why()),
        }
    }

    /// Forgets the failures of channels that were changed or removed.
    pub(crate) fn reconfigure(&mut self, old: &Config, new: &Config) {
        self.0.retain(|name, _| {
            old.channels.get(name).map(Receiver::from) == new.channels.get(name).map(Receiver::from)
        });
    }

    pub(crate) fn faults(&self, config: &Config) -> Vec<SiteFault> {
        let configured = self
            .0
            .iter()
            .filter(|(name, _)| config.channels.contains_key(*name));
        let fault = |(name, (_, why)): (&String, &(_, String))| SiteFault {
            site: config.site.name.clone(),
            channel: Some(name.clone()),
            why: why.clone(),
        };
        configured.map(fault).collect()
    }
}
