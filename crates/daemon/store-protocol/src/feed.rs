//! The decisions of a connection to the shared store: where its watch continues, whether this site
//! is the leader, and which write is outstanding. `pointsman_store` and the simulation both drive
//! it.
//!
//! The watch is the only source of truth. Leadership begins and a write is complete when the watch
//! reports it, so a site never acts on a write that its own copy lacks.

use super::Changes;
use super::key::Key;
use super::protocol::{Head, Leader, LeaderWrite, SharedEvent};

/// A key as the store reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyChange {
    /// The key, without the configured prefix.
    pub key: String,
    /// Its value; `None` if it was deleted.
    pub text: Option<String>,
    /// The revision of the change.
    pub revision: u64,
    /// The lease that the key is bound to; 0 if there is none.
    pub lease: i64,
}

/// Why the watch cannot continue.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Interruption {
    /// The store has lost content, and must be read again.
    Rewound,
    /// Another process has taken this site's name.
    Displaced,
}

/// A change of the key `leader` that this site wants.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Campaign {
    /// Write the key if it still has this revision; 0: if it is missing.
    Stand {
        /// The expected revision.
        before: u64,
        /// The new value.
        value: String,
    },
    /// Delete the key if it still has this revision.
    Resign(u64),
}

/// A transaction of the leader. It is conditional on the revisions of the keys `leader` and `head`,
/// so the store refuses a replaced leader and applies a repeated request once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Attempt {
    /// The expected revision of `leader`.
    pub term: u64,
    /// The expected revision of `head`; 0 if it is missing.
    pub head: u64,
    /// What to write.
    pub changes: Changes,
}

impl Attempt {
    /// The value that it gives to `head`. No two writes have the same.
    pub fn new_head(&self) -> Option<&str> {
        self.changes
            .iter()
            .find(|(key, _)| Key::parse(key) == Key::Head)
            .and_then(|(_, text)| text.as_deref())
    }
}

#[derive(Debug)]
struct Lead {
    term: u64,
    writing: Option<Attempt>,
    /// The store has confirmed the write, and only the watch has yet to report it.
    accepted: bool,
}

/// What one process knows of the shared store.
#[derive(Debug)]
pub struct Feed {
    own: Leader,
    /// The revision up to which everything was reported; `None`: the whole content must be read.
    position: Option<u64>,
    head: Option<KeyChange>,
    /// The key that was written last.
    newest: Option<KeyChange>,
    /// The key `leader`, with its value.
    leader: Option<(KeyChange, Leader)>,
    lead: Option<Lead>,
    /// This process is taking over leadership from an earlier process with the same state
    /// directory.
    resumes: bool,
    /// The revision and lease of this process's claim to the site's name.
    claim: (u64, i64),
    displaced: bool,
}

impl Feed {
    /// A feed that has read nothing yet. `own`: how this process appears as the leader.
    pub fn new(own: Leader) -> Self {
        Self {
            own,
            position: None,
            head: None,
            newest: None,
            leader: None,
            lead: None,
            resumes: false,
            claim: (0, 0),
            displaced: false,
        }
    }

    /// How this process appears as the leader.
    pub fn own(&self) -> &Leader {
        &self.own
    }

    /// The revision after which a watch continues; `None` if the whole content must be read first.
    pub fn position(&self) -> Option<u64> {
        self.position
    }

    /// Whether this process leads, provided that its lease is valid.
    pub fn leads(&self) -> bool {
        self.lead.is_some()
    }

    /// Whether this process may take the site's name from a process with the same instance. It may
    /// not after it has lost the name itself, because the other process is alive and the two would
    /// keep displacing each other.
    pub fn may_replace_namesake(&self) -> bool {
        !self.displaced
    }

    /// Keys that the store must have had at [`Self::position`], each with its value then. A
    /// restored or replaced store uses the same revisions for other changes, so a new connection
    /// compares these before its watch continues.
    pub fn witnesses(&self) -> Vec<(&str, Option<&KeyChange>)> {
        let newest = self
            .newest
            .iter()
            .map(|newest| (newest.key.as_str(), Some(newest)));
        std::iter::once((Key::HEAD, self.head.as_ref()))
            .chain(newest)
            .collect()
    }

    /// Records that this process holds the site's name on a new connection.
    pub fn claimed(&mut self, revision: u64, lease: i64) {
        self.claim = (revision, lease);
        self.displaced = false;
        if let Some(lead) = &mut self.lead {
            // The store may have been restored to the moment before the write.
            lead.accepted = false;
        }
    }

    /// Forgets the position and leadership. Returns whether this process was the leader.
    pub fn reset(&mut self) -> bool {
        self.position = None;
        self.head = None;
        self.newest = None;
        self.leader = None;
        self.resumes = false;
        self.lead.take().is_some()
    }

    /// Starts from the whole content of the store at a revision.
    pub fn join(&mut self, revision: u64, content: Vec<KeyChange>) -> SharedEvent {
        self.reset();
        self.position = Some(revision);
        content.iter().for_each(|change| self.note(change));
        let shown = content
            .into_iter()
            .filter(|change| Key::parse(&change.key) != Key::Other);
        SharedEvent::Joined(
            shown
                .filter_map(|change| Some((change.key, change.text?)))
                .collect(),
        )
    }

    /// Processes whole revisions from the watch, and adds what follows from them to `events`.
    ///
    /// # Errors
    /// The watch cannot continue. The revisions before the one that shows this were processed.
    pub fn advance(
        &mut self,
        changes: &[KeyChange],
        events: &mut Vec<SharedEvent>,
    ) -> Result<(), Interruption> {
        let mut shown = Changes::new();
        let mut result = Ok(());
        let before = self.lead.as_ref().map(|lead| lead.term);
        let mut term = before;
        for revision in changes.chunk_by(|one, other| one.revision == other.revision) {
            result = revision.iter().try_for_each(|change| self.check(change));
            if result.is_err() {
                break;
            }

            for change in revision {
                self.note(change);

                // The header of a watch response names the store's newest revision, which it may
                // not have delivered.
                self.position = Some(change.revision);
                match Key::parse(&change.key) {
                    Key::Other => continue,
                    Key::Leader => term = self.is_own_key().then_some(change.revision),
                    _ => {}
                }

                shown.push((change.key.clone(), change.text.clone()));
            }
        }

        self.displaced |= result == Err(Interruption::Displaced);
        if before.is_some() && term != before {
            self.lead = None;
            events.push(SharedEvent::Deposed(
                "this site's lease has ended, or it has resigned".to_owned(),
            ));
        }

        if !shown.is_empty() {
            events.push(SharedEvent::Changed(shown));
        }

        if term != before
            && result.is_ok()
            && let Some(term) = term
        {
            self.lead = Some(Lead {
                term,
                writing: None,
                accepted: false,
            });
            events.push(SharedEvent::Elected {
                epoch: term,
                resumed: std::mem::take(&mut self.resumes),
            });
        }

        result
    }

    fn check(&self, change: &KeyChange) -> Result<(), Interruption> {
        let head = |change: &KeyChange| serde_json::from_str::<Head>(change.text.as_ref()?).ok();
        if change.key == Key::HEAD
            && self
                .head
                .as_ref()
                .is_some_and(|known| head(change) < head(known))
        {
            return Err(Interruption::Rewound);
        }

        let (claimed, lease) = self.claim;
        let is_name = change.revision > claimed && change.key == Key::name_of(&self.own.site);
        match &change.text {
            None if is_name => Err(Interruption::Rewound),
            Some(_) if is_name && change.lease != lease => Err(Interruption::Displaced),
            _ => Ok(()),
        }
    }

    fn note(&mut self, change: &KeyChange) {
        let present = change.text.as_ref().map(|_| change);
        match Key::parse(&change.key) {
            Key::Leader => {
                let leader = change
                    .text
                    .as_ref()
                    .and_then(|text| serde_json::from_str(text).ok());
                self.leader = leader.map(|leader| (change.clone(), leader));
            }
            Key::Head => {
                self.head = present.cloned();
                if let Some(lead) = &mut self.lead {
                    lead.writing
                        .take_if(|attempt| attempt.new_head() == change.text.as_deref());
                }
            }
            _ => {}
        }

        let is_newer = self
            .newest
            .as_ref()
            .is_none_or(|newest| newest.revision < change.revision);
        if (is_newer && present.is_some())
            || self
                .newest
                .as_ref()
                .is_some_and(|newest| newest.key == change.key)
        {
            self.newest = present.cloned();
        }
    }

    fn is_own_key(&self) -> bool {
        self.leader
            .as_ref()
            .is_some_and(|(_, leader)| leader.instance == self.own.instance)
    }

    /// What to do about the key `leader`. `stands`: this site wants to lead.
    pub fn campaign(&mut self, stands: bool) -> Option<Campaign> {
        // This process holds the site's name, so a key with that name is one of an earlier process.
        let is_vacant = self
            .leader
            .as_ref()
            .is_none_or(|(_, leader)| leader.site == self.own.site);
        let before = self.leader.as_ref().map_or(0, |(key, _)| key.revision);
        let is_held = self
            .leader
            .as_ref()
            .is_some_and(|(key, _)| key.lease == self.claim.1);
        match &self.lead {
            None if stands && is_vacant => {
                self.resumes = self.is_own_key();
                let value = serde_json::to_string(&self.own).expect("it consists of strings");
                Some(Campaign::Stand { before, value })
            }
            // A key that outlives leadership, for example after the store was read again, would
            // block all other sites.
            None if !stands && is_held => Some(Campaign::Resign(before)),
            Some(lead) if !stands => Some(Campaign::Resign(lead.term)),
            _ => None,
        }
    }

    /// Queues the leader's next write. One of an earlier term is dropped: its end was reported
    /// already.
    pub fn queue(&mut self, LeaderWrite { term, changes }: LeaderWrite) {
        let head = self.head.as_ref().map_or(0, |head| head.revision);
        if let Some(lead) = self.lead.as_mut().filter(|lead| lead.term == term) {
            lead.writing = Some(Attempt {
                term,
                head,
                changes,
            });
            lead.accepted = false;
        }
    }

    /// The write that must be sent, for the first time or again.
    pub fn unsent(&self) -> Option<&Attempt> {
        self.lead
            .as_ref()
            .filter(|lead| !lead.accepted)?
            .writing
            .as_ref()
    }

    /// Processes the store's answer to a write: the value of `head` afterwards. Returns the event,
    /// if leadership is lost.
    pub fn answered(&mut self, attempt: &Attempt, head: Option<&str>) -> Option<SharedEvent> {
        let lead = self
            .lead
            .as_mut()
            .filter(|lead| lead.writing.as_ref() == Some(attempt))?;

        // An earlier attempt may have succeeded although its answer was lost.
        lead.accepted = head == attempt.new_head();
        self.lead
            .take_if(|lead| !lead.accepted)
            .map(|_| SharedEvent::Deposed("another site leads".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: &str = r#"{"site":"a","instance":"one"}"#;

    fn put(revision: u64, key: &str, text: &str) -> KeyChange {
        KeyChange {
            key: key.to_owned(),
            text: Some(text.to_owned()),
            revision,
            lease: 7,
        }
    }

    fn delete(revision: u64, key: &str) -> KeyChange {
        KeyChange {
            text: None,
            ..put(revision, key, "")
        }
    }

    fn head(write: u64) -> String {
        format!(r#"{{"epoch":1,"write":{write},"next":1}}"#)
    }

    fn leading() -> Feed {
        let mut feed = Feed::new(serde_json::from_str(OWN).unwrap());
        feed.join(4, vec![put(3, "head", &head(2)), put(4, "sites/b", "{}")]);
        feed.claimed(5, 7);
        feed.advance(
            &[put(5, "names/a", "one"), put(6, "leader", OWN)],
            &mut Vec::new(),
        )
        .unwrap();
        assert!(feed.leads());
        feed
    }

    #[test]
    fn a_deleted_prefix_is_not_reported_as_changes() {
        let mut feed = leading();
        let mut events = Vec::new();
        let changes = [
            put(7, "state/x", "1"),
            delete(8, "head"),
            delete(8, "state/x"),
        ];
        assert_eq!(
            feed.advance(&changes, &mut events),
            Err(Interruption::Rewound)
        );
        assert_eq!(
            events,
            [SharedEvent::Changed(vec![(
                "state/x".to_owned(),
                Some("1".to_owned())
            )])]
        );
        assert_eq!(
            leading().advance(&[put(7, "head", &head(1))], &mut events),
            Err(Interruption::Rewound)
        );
    }

    #[test]
    fn a_process_whose_name_is_taken_does_not_take_it_back() {
        let mut feed = leading();
        let mut events = Vec::new();
        assert_eq!(
            feed.advance(&[put(7, "names/a", "one")], &mut events),
            Ok(()),
            "its own claim, delivered late"
        );
        let clone = [
            KeyChange {
                lease: 8,
                ..put(8, "names/a", "one")
            },
            put(9, "leader", OWN),
        ];
        assert_eq!(
            feed.advance(&clone, &mut events),
            Err(Interruption::Displaced)
        );
        assert!(events.is_empty() && !feed.may_replace_namesake());
    }

    #[test]
    fn a_write_is_outstanding_until_the_watch_reports_it() {
        let mut feed = leading();
        let changes = vec![("head".to_owned(), Some(head(3)))];
        feed.queue(LeaderWrite {
            term: 2,
            changes: changes.clone(),
        });
        assert_eq!(feed.unsent(), None, "it was decided in another term");
        feed.queue(LeaderWrite { term: 6, changes });
        let attempt = feed.unsent().unwrap().clone();
        assert_eq!(
            (attempt.head, feed.answered(&attempt, Some(&head(3)))),
            (3, None)
        );
        assert_eq!(feed.unsent(), None);
        feed.claimed(8, 7);
        assert_eq!(
            feed.unsent(),
            Some(&attempt),
            "a new connection may reach a restored store"
        );
        feed.advance(&[put(7, "head", &head(3))], &mut Vec::new())
            .unwrap();
        assert_eq!((feed.unsent(), feed.position()), (None, Some(7)));
        assert_eq!(
            feed.answered(&attempt, None),
            None,
            "a late answer changes nothing"
        );
    }
}
