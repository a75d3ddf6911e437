//! Commands as CloudEvents 1.0, in the binary mode of their binding to Kafka.

use std::collections::BTreeMap;

use pointsman_base::{Timestamp, hex};
use ring::digest;

use crate::remote::RemoteCall;

/// The CloudEvents type of a command.
const KIND: &str = "pointsman.call.v1";

/// A message of the topic, without its partition and offset.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Message {
    pub key: Vec<u8>,
    pub headers: BTreeMap<String, Vec<u8>>,
    pub body: Vec<u8>,
}

/// A command that was read.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Command {
    pub order: RemoteCall,
    pub digest: String,
    /// The agent's deadline.
    pub expires: Timestamp,
}

impl Message {
    /// The message with an order that must be carried out by `deadline`.
    pub fn of(order: &RemoteCall, now: Timestamp, deadline: Timestamp) -> Self {
        let resource = resource(order);
        let subject = format!("{}/{}", order.execution, order.stage);
        let headers = [
            ("content-type", "application/json".to_owned()),
            ("ce_specversion", "1.0".to_owned()),
            ("ce_type", KIND.to_owned()),
            ("ce_source", "/pointsman".to_owned()),
            ("ce_id", format!("{subject}/{}", order.token)),
            ("ce_subject", subject),
            ("ce_time", now.to_string()),
            ("ce_expirytime", deadline.to_string()),
            ("ce_partitionkey", resource.clone()),
        ];
        Self {
            key: resource.into_bytes(),
            headers: headers
                .map(|(name, value)| (name.to_owned(), value.into_bytes()))
                .into(),
            body: serde_json::to_vec(order).expect("texts, numbers and lists always serialise"),
        }
    }

    /// SHA-256 of the body, in hexadecimal.
    pub fn digest(&self) -> String {
        hex(digest::digest(&digest::SHA256, &self.body).as_ref())
    }

    /// Parses the command in the message.
    ///
    /// # Errors
    /// The message is not a valid command.
    pub fn read(&self) -> Result<Command, String> {
        let kind = self
            .headers
            .get("ce_type")
            .map(|kind| String::from_utf8_lossy(kind));
        match kind.as_deref() {
            Some(KIND) => {}
            Some(other) => return Err(format!("its `ce_type` is `{other}`, not `{KIND}`")),
            None => return Err("it has no header `ce_type`".to_owned()),
        }

        let order = serde_json::from_slice(&self.body).map_err(|why| {
            format!("{why}. The daemon may be of a later version than this agent")
        })?;
        let expires = self
            .headers
            .get("ce_expirytime")
            .and_then(|time| str::from_utf8(time).ok()?.parse().ok());
        let expires = expires.ok_or("it has no `ce_expirytime` that is a time")?;
        Ok(Command {
            order,
            digest: self.digest(),
            expires,
        })
    }
}

impl Command {
    /// The key of its stage, which all its attempts share.
    pub fn call(&self) -> String {
        format!("{}/{}", self.order.execution, self.order.stage)
    }
}

/// What an order changes. Commands for the same resource stay in order.
fn resource(order: &RemoteCall) -> String {
    format!(
        "{}/{}",
        order.op.agent(),
        order.op.resource().unwrap_or(&order.stage)
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_command_is_a_cloud_event() {
        let order: RemoteCall = serde_json::from_str(
            r#"{"execution": "failover-7-abcd", "stage": "freeze", "attempt": 1, "act": "apply",
                "token": {"epoch": 3, "index": 412}, "timeout_seconds": 119.0, "approved": false, "asked": "",
                "op": {"exec": {"argv": ["/usr/libexec/freeze"], "env": {}, "observe": null, "idempotent": false}}}"#,
        )
        .unwrap();
        let now = Timestamp::UNIX_EPOCH;
        let expires = now + Duration::from_secs(120);
        let message = Message::of(&order, now, expires);
        assert_eq!(message.key, b"exec//usr/libexec/freeze");
        for (name, value) in [
            ("content-type", "application/json"),
            ("ce_specversion", "1.0"),
            ("ce_type", "pointsman.call.v1"),
            ("ce_id", "failover-7-abcd/freeze/3.412"),
            ("ce_expirytime", "1970-01-01T00:02:00Z"),
        ] {
            assert_eq!(message.headers[name], value.as_bytes(), "{name}");
        }

        let read = message.read().unwrap();
        assert_eq!(
            (&read.order, read.expires, read.call().as_str()),
            (&order, expires, "failover-7-abcd/freeze")
        );

        let with = |name: &str, value: &str| {
            let mut other = message.clone();
            other.headers.insert(name.to_owned(), value.into());
            other.read().unwrap_err()
        };
        assert!(with("ce_type", "com.example.order").contains("`com.example.order`"));
        assert!(with("ce_expirytime", "soon").contains("`ce_expirytime`"));
        let garbage = Message {
            body: b"{\"op\": 1}".to_vec(),
            ..message.clone()
        };
        assert!(garbage.read().unwrap_err().contains("later version"));
        assert_ne!(garbage.digest(), message.digest());
    }
}
