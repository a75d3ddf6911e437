//! Connects a [`StoreSession`] to the model of etcd. It adds only what gRPC does in the daemon:
//! connections, and the time limits of requests.

use std::collections::BTreeMap;

use pointsman_base::Mono;
use pointsman_config::EtcdStore;
use pointsman_etcd_protocol::{EtcdError, REQUEST_WAIT, below};
use pointsman_store_protocol::{SharedEvent, SharedWork};
use pointsman_store_session::{
    ProcessIdentity, SessionInput, SessionOutput, SessionRequestId, StoreSession,
};

use super::endpoint::{FromEtcd, Packet, ToEtcd};

/// One process's session, and its end of the connection.
#[derive(Debug)]
pub(crate) struct Client {
    pub session: StoreSession,
    prefix: String,
    connection: u64,
    /// When the connection or the stream that is being opened times out.
    opening: Option<Mono>,
    /// The first answer to a renewal opens their stream.
    is_opening_renewals: bool,
    /// When each request times out.
    requests: BTreeMap<SessionRequestId, Mono>,
    pub packets: Vec<Packet<ToEtcd>>,
    pub events: Vec<SharedEvent>,
}

impl Client {
    pub fn new(options: &EtcdStore, site: &str) -> Self {
        let instance = format!("state of {site}");
        let identity = ProcessIdentity {
            site: site.to_owned(),
            stored: instance.clone(),
            instance,
        };
        Self {
            session: StoreSession::new(options.clone(), identity),
            prefix: options.prefix.clone(),
            connection: 0,
            opening: None,
            is_opening_renewals: false,
            requests: BTreeMap::new(),
            packets: Vec::new(),
            events: Vec::new(),
        }
    }

    pub fn poll_timeout(&self, now: Mono) -> Option<Mono> {
        let limits = self.requests.values().copied().chain(self.opening);
        limits.chain(self.session.poll_timeout(now)).min()
    }

    pub fn handle_timeout(&mut self, now: Mono) {
        let late = || EtcdError::other("no answer in time");
        if self.opening.take_if(|limit| now >= *limit).is_some() {
            self.handle(SessionInput::Opened(Err(late())), now);
        }
        while let Some((&id, _)) = self.requests.iter().find(|(_, limit)| now >= **limit) {
            self.requests.remove(&id);
            self.handle(SessionInput::Response(id, Err(late())), now);
        }
        self.handle(SessionInput::Timeout, now);
    }

    pub fn work(&mut self, work: SharedWork, now: Mono) {
        if !work.own.is_empty() {
            self.handle(SessionInput::Own(work.own), now);
        }
        self.handle(SessionInput::Stands(work.stands), now);
        if let Some(write) = work.write {
            self.handle(SessionInput::Write(write), now);
        }
    }

    pub fn receive(&mut self, packet: Packet<FromEtcd>, now: Mono) {
        if packet.connection != self.connection {
            return;
        }

        let input = match packet.body {
            FromEtcd::Opened => self.opening.take().map(|_| SessionInput::Opened(Ok(()))),
            FromEtcd::Response(id, response) => self
                .requests
                .remove(&id)
                .map(|_| SessionInput::Response(id, response)),
            FromEtcd::Renewed(seconds) => {
                if std::mem::take(&mut self.is_opening_renewals) {
                    self.opening = None;
                    self.handle(SessionInput::Opened(Ok(())), now);
                }
                Some(SessionInput::Renewed(seconds))
            }
            FromEtcd::Watched(message) => Some(SessionInput::Watched(message)),
            FromEtcd::Closed(error) if self.opening.is_some() => {
                Some(SessionInput::Opened(Err(error)))
            }
            FromEtcd::Closed(error) => Some(SessionInput::StreamFailed(error)),
        };
        if let Some(input) = input {
            self.handle(input, now);
        }
    }

    pub fn handle(&mut self, input: SessionInput, now: Mono) {
        self.session.handle(input, now);
        while let Some(output) = self.session.poll_output() {
            match output {
                SessionOutput::Connect => self.open(ToEtcd::Connect, now),
                SessionOutput::Disconnect => {
                    self.connection += 1;
                    self.opening = None;
                    self.is_opening_renewals = false;
                    self.requests.clear();
                }
                SessionOutput::Send(id, request) => {
                    self.requests.insert(id, now + request.time_limit());
                    self.send(ToEtcd::Request(id, request));
                }
                SessionOutput::OpenRenewals(lease) => {
                    self.is_opening_renewals = true;
                    self.open(ToEtcd::Renew(lease), now);
                }
                SessionOutput::Renew(lease) => self.send(ToEtcd::Renew(lease)),
                SessionOutput::OpenWatch(revision) => {
                    self.open(ToEtcd::Watch(below(&self.prefix), revision), now);
                }
                SessionOutput::Event(event) => self.events.push(event),
                SessionOutput::Note(_) | SessionOutput::Ended => {}
            }
        }
    }

    fn open(&mut self, body: ToEtcd, now: Mono) {
        self.opening = Some(now + REQUEST_WAIT);
        self.send(body);
    }

    fn send(&mut self, body: ToEtcd) {
        self.packets.push(Packet {
            connection: self.connection,
            body,
        });
    }
}
