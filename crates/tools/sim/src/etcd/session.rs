//! The connection of one site to the store, as `store/etcd/session.rs` implements it: the same
//! `Feed`, with messages on virtual time in place of gRPC. A request that gets no answer may have
//! been carried out.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_store_protocol::{
    Attempt, Changes, Feed, Interruption, KeyChange, Leader, SharedEvent, SharedWork,
};

use super::store::{Answer, Ask, NO_SPACE};

const RETRY_EVERY: Duration = Duration::from_millis(200);
const RETRY_REFUSED: Duration = Duration::from_secs(2);
const REQUEST_WAIT: Duration = Duration::from_secs(2);
const BEATS_PER_LEASE: u32 = 4;
const OWN_MAX: usize = 60;

#[derive(Debug)]
enum Link {
    Down {
        retry: Mono,
    },
    /// The request with this number begins the connection.
    Begins(u64),
    Up(Streams),
}

/// A connection's operations in progress.
#[derive(Debug)]
struct Streams {
    sent: Mono,
    heard: Mono,
    beat: Mono,
    own: Option<(u64, Changes)>,
    write: Option<(u64, Attempt)>,
    campaign: Option<u64>,
}

/// The session's outputs.
#[derive(Debug, Default)]
pub struct Out {
    /// Requests to the store, with their numbers.
    pub asks: Vec<(u64, Ask)>,
    /// Inputs for the daemon.
    pub events: Vec<SharedEvent>,
    /// When to call [`Session::poll`] again.
    pub polls: Vec<Mono>,
}

/// One process's connection, lease and pending requests.
#[derive(Debug)]
pub struct Session {
    feed: Feed,
    lease: Option<(i64, Mono)>,
    lease_lasts: Duration,
    stands: bool,
    /// When the daemon decided on its last write.
    decided: Mono,
    own: BTreeMap<String, Option<String>>,
    link: Link,
    again: Mono,
    inbox: Vec<(SharedWork, Mono)>,
    /// When each request times out.
    waits: BTreeMap<u64, Mono>,
    asked: u64,
    began: Mono,
    connection: u64,
    /// What the caller must pass on.
    pub out: Out,
}

impl Session {
    /// A session that connects at its first poll.
    pub fn new(site: &str, lease_lasts: Duration, now: Mono) -> Self {
        Self {
            feed: Feed::new(Leader {
                site: site.to_owned(),
                instance: format!("state of {site}"),
            }),
            lease: None,
            lease_lasts,
            stands: false,
            decided: now,
            own: BTreeMap::new(),
            link: Link::Down { retry: now },
            again: now,
            inbox: Vec::new(),
            waits: BTreeMap::new(),
            asked: 0,
            began: now,
            connection: 0,
            out: Out {
                polls: vec![now],
                ..Out::default()
            },
        }
    }

    /// The number of the connection, and the revision up to which it has reported changes; `None`
    /// if there is none.
    pub fn watches_from(&self) -> Option<(u64, u64)> {
        if !matches!(self.link, Link::Up(_)) {
            return None;
        }
        Some(self.connection).zip(self.feed.position())
    }

    /// Accepts the daemon's work for the store.
    pub fn work(&mut self, work: SharedWork, now: Mono) {
        self.inbox.push((work, now));
        if matches!(self.link, Link::Up(_)) {
            self.read_inbox();
            self.poll(now);
        }
    }

    fn read_inbox(&mut self) {
        for (work, decided) in std::mem::take(&mut self.inbox) {
            self.own.extend(work.own);
            self.stands = work.stands;
            if let Some(write) = work.write {
                self.feed.queue(write);
                self.decided = decided;
            }
        }
    }

    fn tell(&mut self, event: SharedEvent) {
        self.out.events.push(event);
    }

    fn ask(&mut self, ask: Ask, now: Mono) -> u64 {
        self.asked += 1;
        self.out.asks.push((self.asked, ask));
        self.waits.insert(self.asked, now + REQUEST_WAIT);
        self.out.polls.push(now + REQUEST_WAIT);
        self.asked
    }

    /// Performs the work that is due.
    pub fn poll(&mut self, now: Mono) {
        let late: Vec<u64> = self
            .waits
            .iter()
            .filter(|(_, end)| **end <= now)
            .map(|(id, _)| *id)
            .collect();
        for id in late {
            self.answer(id, Err("no answer in time".to_owned()), now);
        }

        if let Link::Down { retry } = self.link
            && now >= retry
        {
            self.read_inbox();
            self.began = now;
            let keys = self
                .feed
                .witnesses()
                .into_iter()
                .map(|(key, then)| (key.to_owned(), then.cloned()));
            let witnesses = self.feed.position().zip(Some(keys.collect()));
            let Leader { site, instance } = self.feed.own().clone();
            let replaces = self.feed.may_replace_namesake();
            self.link = Link::Begins(self.asked + 1);
            self.ask(
                Ask::Begin {
                    witnesses,
                    lease: self.lease.map(|(id, _)| id),
                    site,
                    instance,
                    replaces,
                },
                now,
            );
        }

        self.beat(now);
        self.send(now);
        self.look_at_lease(now);
    }

    fn beat(&mut self, now: Mono) {
        let beat = self.lease_lasts / BEATS_PER_LEASE;
        let Link::Up(streams) = &mut self.link else {
            return;
        };
        if now < streams.beat {
            return;
        }
        if streams.heard < streams.sent && now.since(streams.sent) >= beat {
            return self.failed("it does not answer any more", now);
        }

        streams.sent = now;
        streams.beat = now + beat;
        self.out.polls.push(now + beat);
        if let Some((lease, _)) = self.lease {
            self.ask(Ask::Keep { lease }, now);
        }
    }

    /// Sends the requests that may be sent now.
    fn send(&mut self, now: Mono) {
        let (Link::Up(streams), Some((lease, _))) = (&self.link, self.lease) else {
            return;
        };
        if now < self.again {
            return self.out.polls.push(self.again);
        }

        let owns = streams.own.is_some();
        let writes = streams.write.is_some();
        let campaigns = streams.campaign.is_some();
        if !owns && !self.own.is_empty() {
            let changes: Changes = self.own.clone().into_iter().take(OWN_MAX).collect();
            let id = self.ask(
                Ask::Own {
                    lease,
                    changes: changes.clone(),
                },
                now,
            );
            self.streams(|streams| streams.own = Some((id, changes)));
        }

        if !writes && let Some(attempt) = self.feed.unsent().cloned() {
            let id = self.ask(
                Ask::Write {
                    attempt: attempt.clone(),
                    decided: self.decided,
                },
                now,
            );
            self.streams(|streams| streams.write = Some((id, attempt)));
        }

        if !campaigns && let Some(campaign) = self.feed.campaign(self.stands) {
            let id = self.ask(Ask::Campaign { lease, campaign }, now);
            self.streams(|streams| streams.campaign = Some(id));
        }
    }

    fn streams(&mut self, change: impl FnOnce(&mut Streams)) {
        if let Link::Up(streams) = &mut self.link {
            change(streams);
        }
    }

    /// Gives up leadership once the lease may have expired.
    fn lapse(&mut self, why: &str, now: Mono) {
        if self.lease.is_some_and(|(_, until)| now >= until) {
            self.lease = None;
            self.lose(why);
        }
    }

    fn look_at_lease(&mut self, now: Mono) {
        if let Link::Up(_) = self.link {
            self.lapse("the lease was not renewed in time", now);
            if self.lease.is_none() {
                self.behind(now);
            }
        }
    }

    fn lose(&mut self, why: &str) {
        self.forget(why);
        self.own.retain(|_, text| text.is_none());
        self.tell(SharedEvent::Away(why.to_owned()));
    }

    fn forget(&mut self, why: &str) {
        if self.feed.reset() {
            self.tell(SharedEvent::Deposed(why.to_owned()));
        }
    }

    /// The session must reconnect and read everything again.
    fn behind(&mut self, now: Mono) {
        self.forget("it has to read the store again");
        self.end(now);
    }

    /// The store accepts no writes from this process.
    fn refused(&mut self, why: &str, now: Mono) {
        self.lease = None;
        self.lose(why);
        self.end(now + RETRY_REFUSED);
    }

    /// The store has closed the connection.
    pub fn disconnect(&mut self, now: Mono) {
        if !matches!(self.link, Link::Down { .. }) {
            self.failed("it has closed the connection", now);
        }
    }

    fn failed(&mut self, why: &str, now: Mono) {
        self.lapse(why, now);
        if self.feed.position().is_none() {
            self.lose(why);
        }
        self.end(now + RETRY_EVERY);
    }

    fn end(&mut self, retry: Mono) {
        self.waits.clear();
        self.link = Link::Down { retry };
        self.out.polls.push(retry);
    }

    /// Handles the answer to a request, unless the request has timed out.
    pub fn answer(&mut self, id: u64, answer: Result<Answer, String>, now: Mono) {
        if self.waits.remove(&id).is_none() {
            return;
        }
        if answer.as_ref().is_err_and(|why| why == NO_SPACE) {
            return self.refused(NO_SPACE, now);
        }

        if let Link::Begins(begins) = self.link {
            match answer {
                Ok(Answer::Begun {
                    lease,
                    content,
                    claimed,
                }) if begins == id => {
                    self.begun(lease, content, claimed, now);
                }
                Ok(_) => {}
                Err(why) => self.failed(&why, now),
            }
            return;
        }

        let again = now + RETRY_EVERY;
        let Link::Up(streams) = &mut self.link else {
            return;
        };

        if streams.own.as_ref().is_some_and(|(own, _)| *own == id) {
            let (_, sent) = streams.own.take().expect("it was just seen");
            match answer {
                Ok(_) => self
                    .own
                    .retain(|key, text| !sent.contains(&(key.clone(), text.clone()))),
                Err(_) => self.again = again,
            }
        } else if let Some((_, attempt)) = streams.write.take_if(|(write, _)| *write == id) {
            match answer {
                Ok(Answer::Written(head)) => {
                    self.out
                        .events
                        .extend(self.feed.answered(&attempt, head.as_deref()));
                }
                Err(why) if self.feed.unsent() == Some(&attempt) => {
                    self.tell(SharedEvent::Trouble(Some(why)));
                    self.again = again;
                }
                _ => {}
            }
        } else if streams
            .campaign
            .take_if(|campaign| *campaign == id)
            .is_some()
        {
            if answer.is_err() {
                self.again = again;
            }
        } else if let Ok(Answer::Kept(there)) = answer {
            streams.heard = now;
            let until = streams.sent + self.lease_lasts;
            if there {
                self.lease = self.lease.map(|(id, _)| (id, until));
            } else {
                self.lease = None;
                self.lose("the lease has ended");
                self.behind(now);
            }
        }

        self.send(now);
        self.look_at_lease(now);
    }

    fn begun(
        &mut self,
        lease: i64,
        content: Option<(u64, Vec<KeyChange>)>,
        claimed: u64,
        now: Mono,
    ) {
        self.lease = self.lease.or(Some((lease, self.began + self.lease_lasts)));
        if let Some((revision, content)) = content {
            self.forget("it has to read the store again");
            let joined = self.feed.join(revision, content);
            self.tell(joined);
        }

        self.feed.claimed(claimed, lease);
        self.connection += 1;
        self.link = Link::Up(Streams {
            sent: now,
            heard: now,
            beat: now,
            own: None,
            write: None,
            campaign: None,
        });
        self.read_inbox();
        self.poll(now);
    }

    /// Handles changes that the store reports over a connection, in order.
    pub fn changed(&mut self, connection: u64, changes: &[KeyChange], now: Mono) {
        if self
            .watches_from()
            .is_none_or(|(present, _)| present != connection)
        {
            return;
        }
        match self.feed.advance(changes, &mut self.out.events) {
            Ok(()) => self.poll(now),
            Err(Interruption::Rewound) => self.behind(now),
            Err(Interruption::Displaced) => self.refused("another daemon has the name", now),
        }
    }
}
