//! Notification channels and webhooks.

use std::collections::BTreeMap;

use super::{HeaderValue, HostPort};

/// Where notifications go.
#[derive(Clone, Debug)]
pub enum Channel {
    /// A webhook of the operator's own.
    Webhook {
        /// Where it is called.
        hook: Hook,
        /// The JSON to send in place of the usual one.
        body: Option<BodyTemplate>,
    },
    /// The incoming webhook of a Slack channel.
    Slack(HeaderValue),
    /// A service at PagerDuty.
    Pagerduty {
        /// The URL that takes events.
        url: String,
        /// The integration key of the service.
        key: HeaderValue,
    },
    /// Mailboxes, reached through a mail server.
    Mail(MailServer),
}

/// The changes of health that a channel hears of. Each level includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Subscription {
    /// Services whose clients get no working region.
    Outages,
    /// Also regions that fail while their clients are served elsewhere.
    Health,
}

/// The JSON body of a webhook, whose strings may contain placeholders such as `${text}`.
#[derive(Clone, PartialEq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct BodyTemplate(pub(crate) serde_json::Value);

impl BodyTemplate {
    /// The names that may be used between `${` and `}`.
    pub const NAMES: [&str; 6] = [
        "text",
        "summary",
        "status",
        "execution",
        "stage",
        "dedup_key",
    ];

    /// The body for one message. `values` are in the order of [`Self::NAMES`].
    ///
    /// Values only become parts of JSON strings, so they cannot change the body's structure.
    pub fn fill(&self, values: [&str; Self::NAMES.len()]) -> serde_json::Value {
        let mut body = self.0.clone();
        fill_strings(&mut body, &values);
        body
    }

    /// The names of the placeholders in a text, whether they are valid or not.
    pub(crate) fn names_in(text: &str) -> impl Iterator<Item = &str> {
        let starts = text.split("${").skip(1);
        starts.map(|rest| rest.split_once('}').map_or(rest, |(name, _)| name))
    }
}

fn fill_strings(json: &mut serde_json::Value, values: &[&str]) {
    match json {
        serde_json::Value::String(text) => *text = filled(text, values),
        serde_json::Value::Array(items) => {
            items.iter_mut().for_each(|it| fill_strings(it, values));
        }
        serde_json::Value::Object(entries) => {
            entries.values_mut().for_each(|it| fill_strings(it, values));
        }
        _ => {}
    }
}

/// It makes one pass, so a placeholder inside a value stays text.
fn filled(template: &str, values: &[&str]) -> String {
    let mut parts = template.split("${");
    let mut text = parts.next().unwrap_or_default().to_owned();

    for part in parts {
        let known = part.split_once('}').and_then(|(name, rest)| {
            let position = BodyTemplate::NAMES.iter().position(|it| *it == name)?;
            Some([values[position], rest])
        });
        text.extend(known.unwrap_or(["${", part]));
    }
    text
}

/// Mailboxes, and the server that takes messages for them.
#[derive(Clone, Debug)]
pub struct MailServer {
    /// The mail server.
    pub server: HostPort,
    /// How the connection is encrypted.
    pub tls: MailTls,
    /// The user and the password to log in with.
    pub login: Option<(String, HeaderValue)>,
    /// The address that mails come from.
    pub from: String,
    /// The addresses that mails go to.
    pub to: Vec<String>,
}

/// How the connection to a mail server is encrypted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MailTls {
    /// From the command STARTTLS on, which the server must support (port 587).
    #[default]
    Starttls,
    /// From the start (port 465).
    Always,
    /// Not at all, for a server on this machine.
    Never,
}

/// An HTTP endpoint that is called to notify people, or to get more capacity in a region.
#[derive(Clone, Debug)]
pub struct Hook {
    /// The URL to POST to, written out or kept as a secret.
    pub url: HeaderValue,
    /// Further headers of the request.
    pub headers: BTreeMap<String, HeaderValue>,
}
