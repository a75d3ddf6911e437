//! A model of the world that knows the truth: what has become of each voter, who sees whom, and
//! whether any of them can commit.

use std::collections::BTreeSet;

/// The term before anything happens.
pub const TERM: u64 = 10;

/// What has become of one voter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Voter {
    /// It lives, and sees the others that do.
    Up,
    /// Its process is gone.
    Refused,
    /// It does not answer.
    Silent,
    /// It is alive, but denies us, sends an invalid response, or cannot be asked. It may continue,
    /// or be cut off.
    Denied,
    /// It is cut off and has not noticed: it repeats what was last true, and operations that need a
    /// quorum hang.
    Hung,
    /// Like `Hung`, but from an earlier term: it follows an old leader.
    Lagging,
    /// Like `Hung`, but it leads in an earlier term.
    Old,
    /// It is cut off, and knows of no leader.
    Electing,
}

pub const STATES: [Voter; 8] = [
    Voter::Up,
    Voter::Refused,
    Voter::Silent,
    Voter::Denied,
    Voter::Hung,
    Voter::Lagging,
    Voter::Old,
    Voter::Electing,
];

/// The states that are tried for two members without a vote.
pub const LEARNERS: [&[Voter]; 5] = [
    &[Voter::Up, Voter::Up],
    &[Voter::Refused, Voter::Refused],
    &[Voter::Denied, Voter::Refused],
    &[Voter::Hung, Voter::Hung],
    &[Voter::Electing, Voter::Silent],
];

/// What the voters do that report nothing, because they are silent or deny us.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unheard {
    /// They are stopped, or cut off.
    Down,
    /// They continue with the voters that are up; one that is up leads, if there is any.
    Along,
    /// They continue with the voters that are up, and one that is not heard leads.
    Ahead,
    /// They continue without the voters that are up, which are cut off.
    Elsewhere,
}

/// Voters, where they are, and what they do.
#[derive(Clone, Debug)]
pub struct World {
    pub voters: Vec<Voter>,
    pub regions: Vec<u16>,
    /// Members without a vote.
    pub learners: Vec<Voter>,
    pub unheard: Unheard,
    /// How many rounds the watch has run.
    pub round: u64,
}

impl World {
    pub fn count(&self, voter: Voter) -> usize {
        self.voters.iter().filter(|it| **it == voter).count()
    }

    /// Number of voters that report nothing.
    pub fn unheard(&self) -> usize {
        self.count(Voter::Silent) + self.count(Voter::Denied)
    }

    /// State of a voter, or of a member without a vote: those are numbered after all voters.
    pub fn state(&self, n: usize) -> Voter {
        let voters = self.voters.len();
        if n < voters {
            self.voters[n]
        } else {
            self.learners[n - voters]
        }
    }

    pub fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// The truth: whether a majority is alive and sees each other.
    pub fn commits(&self) -> bool {
        let up = self.count(Voter::Up);
        let silent = self.unheard();
        let together = match self.unheard {
            Unheard::Down => up,
            Unheard::Along | Unheard::Ahead => up + silent,
            Unheard::Elsewhere => silent,
        };
        together >= self.majority()
    }

    /// Whether this voter is one of those that can commit.
    pub fn takes_part(&self, n: usize) -> bool {
        let able = match self.voters[n] {
            Voter::Up => self.unheard != Unheard::Elsewhere,
            Voter::Silent | Voter::Denied => self.unheard != Unheard::Down,
            _ => false,
        };
        able && self.commits()
    }

    pub fn answers(&self, n: usize) -> bool {
        !matches!(
            self.voters[n],
            Voter::Refused | Voter::Silent | Voter::Denied
        )
    }

    /// The voter that led before anything happened, in `TERM`.
    pub fn first_leader(&self) -> usize {
        self.voters.len() - 1
    }

    /// The current leader and its term; the last one if no voter can lead.
    pub fn leader(&self) -> (usize, u64) {
        let able = |n: &usize| {
            self.takes_part(*n) && (self.unheard != Unheard::Ahead || !self.answers(*n))
        };
        let seen = (0..self.voters.len()).filter(able).min_by_key(|n| {
            // No other is elected while the first leader is alive; then voters that are up come
            // before others.
            (*n != self.first_leader(), self.voters[*n], *n)
        });
        match seen {
            Some(n) if n != self.first_leader() => (n, TERM + 1),
            _ => (self.first_leader(), TERM),
        }
    }

    /// The leader that an answering member names, and its term. `None`: it knows of no leader. The
    /// leader is `None` if it is none of the voters.
    pub fn names(&self, n: usize) -> Option<(Option<usize>, u64)> {
        match self.state(n) {
            // A member without a vote.
            Voter::Up if n >= self.voters.len() => {
                let heard = self.commits() && self.unheard != Unheard::Elsewhere;
                heard
                    .then(|| self.leader())
                    .map(|(leader, term)| (Some(leader), term))
            }
            Voter::Hung if n >= self.voters.len() => Some((Some(self.first_leader()), TERM)),
            Voter::Up if self.takes_part(n) => {
                Some(self.leader()).map(|(leader, term)| (Some(leader), term))
            }
            Voter::Hung if n == self.first_leader() => Some((Some(n), TERM)),
            Voter::Hung => Some(self.leader()).map(|(leader, term)| (Some(leader), term)),
            // Each in a term of its own: no term has two leaders.
            Voter::Old => {
                let older = self.voters[..n]
                    .iter()
                    .filter(|voter| **voter == Voter::Old)
                    .count() as u64;
                Some((Some(n), TERM - 1 - older))
            }
            // It follows an old leader, or one that is gone.
            Voter::Lagging => Some((
                self.voters.iter().position(|voter| *voter == Voter::Old),
                TERM - 1,
            )),
            Voter::Up | Voter::Electing | Voter::Refused | Voter::Silent | Voter::Denied => None,
        }
    }

    pub fn in_region(&self, region: u16) -> impl Iterator<Item = usize> {
        (0..self.voters.len()).filter(move |n| self.regions[*n] == region)
    }

    /// All worlds with these numbers of voters in the regions and these states. Of worlds that
    /// differ only in the order of voters within a region, or of regions of one kind, one is kept.
    /// They are numbered; one that `wanted` leaves out is left out whatever the unheard voters may
    /// do.
    pub fn all(sizes: &[usize], states: &[Voter], wanted: impl Fn(usize) -> bool) -> Vec<Self> {
        let regions: Vec<u16> = (0u16..)
            .zip(sizes)
            .flat_map(|(region, size)| vec![region; *size])
            .collect();
        let mut worlds = Vec::new();
        let mut known = BTreeSet::new();
        for code in 0..states.len().pow(regions.len() as u32) {
            let voter = |n: u32| states[code / states.len().pow(n) % states.len()];
            let voters: Vec<Voter> = (0..regions.len() as u32).map(voter).collect();
            let mut by_region: Vec<Vec<Voter>> = Vec::new();
            let mut rest = voters.as_slice();
            for size in sizes {
                let (local, others) = rest.split_at(*size);
                by_region.push(local.to_vec());
                rest = others;
            }

            by_region.iter_mut().for_each(|local| local.sort_unstable());
            by_region.sort_unstable();
            if !known.insert(by_region) || !wanted(known.len()) {
                continue;
            }

            let world = |unheard| Self {
                voters: voters.clone(),
                regions: regions.clone(),
                learners: Vec::new(),
                unheard,
                round: 0,
            };

            let unheard = [
                Unheard::Down,
                Unheard::Along,
                Unheard::Ahead,
                Unheard::Elsewhere,
            ];
            let possible = |world: &Self| {
                let up = world.count(Voter::Up);
                let silent = world.unheard();
                match world.unheard {
                    Unheard::Down => true,
                    Unheard::Along => {
                        silent > 0 && up > 0 && up < world.majority() && world.commits()
                    }
                    Unheard::Ahead => silent > 0 && up > 0 && world.commits(),
                    // Inside one region a voter that reports that it is cut off has tried to reach
                    // the silent ones, too, and found none; but it is wrong about one that is alive
                    // and denies us.
                    Unheard::Elsewhere => {
                        (sizes.len() > 1 || world.count(Voter::Denied) > 0) && world.commits()
                    }
                }
            };

            worlds.extend(unheard.map(world).into_iter().filter(possible));
        }

        worlds
    }
}
