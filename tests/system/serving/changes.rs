//! The stream of changes.

use std::io::{BufRead as _, BufReader, Lines};

use serde_json::json;

use super::*;
use crate::common::{now, until};

pub struct Stream(Lines<BufReader<TcpStream>>);

#[derive(Debug)]
pub struct Event {
    kind: String,
    id: String,
    services: Value,
}

impl Stream {
    /// `None` if the request is refused.
    pub fn open(site: &Deployment, last_id: &str) -> Option<Self> {
        let mut stream = TcpStream::connect(site.address("serving")).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        write!(
            stream,
            "GET /v1/changes HTTP/1.0\r\nlast-event-id: {last_id}\r\n\r\n"
        )
        .unwrap();
        let mut lines = BufReader::new(stream).lines();
        lines
            .next()
            .unwrap()
            .unwrap()
            .contains("200")
            .then_some(Self(lines))
    }

    fn field(&mut self, prefix: &str) -> Option<String> {
        let began = now();
        self.0.find_map(|line| {
            assert!(now() - began < PATIENCE, "only heartbeats arrive");
            line.unwrap().strip_prefix(prefix).map(str::to_owned)
        })
    }

    /// `None` at the end of the stream.
    pub fn event(&mut self) -> Option<Event> {
        let kind = self.field("event: ")?;
        let id = self.field("id: ")?;
        let data: Value = serde_json::from_str(&self.field("data: ")?).unwrap();
        Some(Event {
            kind,
            id,
            services: data["services"].clone(),
        })
    }
}

#[test]
fn a_stream_starts_with_the_state_and_resumes_after_a_restart() {
    let mut site = running(&service("other", &format!("publish: both, {FAILOVER}")));
    let mut stream = Stream::open(&site, "").unwrap();
    let first = stream.event().unwrap();
    assert_eq!(
        (&*first.kind, &first.services),
        (
            "state",
            &get(site.address("serving"), "/v1/serving").1["services"]
        )
    );
    site.daemon.order(&["dial", "shop", "us-east=1"]);
    let change = stream.event().unwrap();
    assert_eq!(
        (&*change.kind, change.services.get("other")),
        ("change", None)
    );
    assert_eq!(
        change.services["shop"]["regions"]["us-east"]["state"],
        "serving"
    );
    stream.field(":").unwrap();

    site.daemon.stop();
    assert!(stream.event().is_none());
    site.start();
    let behind = Stream::open(&site, &first.id).unwrap().event().unwrap();
    assert_eq!((&*behind.kind, &behind.id), ("state", &change.id));
    let mut current = Stream::open(&site, &change.id).unwrap();
    site.daemon.edit("publish: both, ", "");
    site.daemon.run(&["reload"]);
    let removal = current.event().unwrap();
    assert_eq!(
        (&*removal.kind, removal.services),
        ("change", json!({"other": null}))
    );
}

#[test]
fn streams_leave_room_for_health_checks() {
    let site = running("");
    let streams: Vec<_> = (0..300).map_while(|_| Stream::open(&site, "")).collect();
    assert_eq!(
        (streams.len(), ask(&site, "shop/eu-west").as_str()),
        (256, SERVING)
    );
    drop(streams);
    until("room for a stream", PATIENCE, || {
        Stream::open(&site, "").is_some()
    });
}
