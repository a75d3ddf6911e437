//! What a service answers at present.

use pointsman_base::RegionId;
use pointsman_config::StickyPrefix;

use super::{Grade, Portion};

/// What a service answers at present, decided from health, duty and dials.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Choice {
    /// The different answers to different clients, each once; there is at least one.
    pub outcomes: Vec<PolicyOutcome>,
    /// For each class of clients, the position of its outcome in `outcomes`; empty if there is only
    /// one outcome.
    pub classes: Vec<u16>,
    /// For how long a cache may keep the answer, in seconds.
    pub ttl: u32,
    /// The addresses that regions with a pool answer with.
    pub addresses: crate::PoolAddresses,
}

/// The answer to some classes of clients, and the rule that led to it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct PolicyOutcome {
    /// Whose records are answered.
    pub pick: Pick,
    /// The rule that decided.
    pub rule: Rule,
}

/// Whose records are answered. One pick serves all record types: a type that the picked region does
/// not have is NODATA, never another region's.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Pick {
    /// One region, drawn at random by these shares. Shares are above zero, and there is at least
    /// one.
    One(Vec<(RegionId, u32)>),
    /// The records of all these regions together; there is at least one.
    All(Vec<RegionId>),
    /// One of these picks, drawn at random by weight, where not all are single regions.
    Weighted(Vec<(Pick, u32)>),
    /// One of several picks, always the same one for each client; there are at least two.
    Sticky(StickyPick),
    /// One of several picks, by the client's rank: the first whose portion contains it. There are
    /// at least two, and the last is for all remaining clients. A ramp or spill gives this, and it
    /// is never inside another pick.
    Ranked(Vec<(Portion, Pick)>),
    /// No records, because the all-down policy says so.
    Nodata,
    /// SERVFAIL, because the all-down policy says so or the dial is unknown.
    Servfail,
}

/// A weighted choice that gives each client the same result every time.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct StickyPick {
    /// What clients are bound to: the hash of its name, its weight, and its pick. Weights are above
    /// zero.
    pub among: Vec<(u64, u32, Pick)>,
    /// How many leading bits of an address count as one client.
    pub prefix: StickyPrefix,
    /// Hashed along with the client, so that services bind clients differently.
    pub salt: u64,
}

impl Choice {
    /// The same pick for all clients, by the policy.
    pub fn of(pick: Pick, ttl: u32) -> Self {
        Self {
            outcomes: vec![PolicyOutcome {
                pick,
                rule: Rule::POLICY,
            }],
            classes: Vec::new(),
            ttl,
            addresses: Default::default(),
        }
    }

    /// Whether both give all clients the same answers, even if the rules differ.
    pub fn answers_like(&self, other: &Self) -> bool {
        self.ttl == other.ttl
            && self.addresses == other.addresses
            && self.classes == other.classes
            && self.outcomes.len() == other.outcomes.len()
            && self
                .outcomes
                .iter()
                .zip(&other.outcomes)
                .all(|(mine, theirs)| mine.pick == theirs.pick)
    }

    /// Whether both differ at most in the portions of a ramp or of spill, and in the TTL.
    pub fn divides_like(&self, other: &Self) -> bool {
        let is_alike =
            |(mine, theirs): (&PolicyOutcome, &PolicyOutcome)| match (&mine.pick, &theirs.pick) {
                (Pick::Ranked(my), Pick::Ranked(their)) => {
                    mine.rule == theirs.rule
                        && my.iter().map(|it| &it.1).eq(their.iter().map(|it| &it.1))
                }
                _ => mine == theirs,
            };
        self.classes == other.classes
            && self.outcomes.len() == other.outcomes.len()
            && self.outcomes.iter().zip(&other.outcomes).all(is_alike)
    }

    /// The outcome for a class of clients.
    pub fn outcome(&self, class: u16) -> Option<&PolicyOutcome> {
        let position = self
            .classes
            .get(usize::from(class))
            .copied()
            .unwrap_or_default();
        self.outcomes.get(usize::from(position))
    }

    /// Whether any client may get this region's records.
    pub fn has(&self, region: RegionId) -> bool {
        self.outcomes.iter().any(|outcome| outcome.pick.has(region))
    }

    /// The regions whose records some client may get, each once.
    pub fn regions(&self) -> Vec<RegionId> {
        let mut regions = Vec::new();
        self.each_region(&mut |region| {
            if !regions.contains(&region) {
                regions.push(region);
            }
        });
        regions
    }

    /// Calls `show` for each region that some client may get. A region may be passed more than
    /// once.
    pub fn each_region(&self, show: &mut dyn FnMut(RegionId)) {
        self.outcomes
            .iter()
            .for_each(|outcome| outcome.pick.each_region(show));
    }
}

impl Pick {
    /// This region alone.
    pub fn certain(region: RegionId) -> Self {
        Self::One(vec![(region, 1)])
    }

    /// One of these at random, in the simplest form. Shares must be above zero; `None` if `parts`
    /// is empty.
    pub fn weighted(mut parts: Vec<(Pick, u32)>) -> Option<Self> {
        if parts.len() == 1 {
            return parts.pop().map(|(pick, _)| pick);
        }

        let mut shares: Vec<(RegionId, u32)> = Vec::with_capacity(parts.len());
        for (pick, share) in &parts {
            let Some(region) = pick.only() else {
                return Some(Self::Weighted(parts));
            };
            match shares.iter_mut().find(|(there, _)| *there == region) {
                Some((_, sum)) => *sum = sum.saturating_add(*share),
                None => shares.push((region, *share)),
            }
        }

        (!shares.is_empty()).then_some(Self::One(shares))
    }

    /// One of these, always the same for each client, in the simplest form; `None` if there are
    /// none.
    pub fn sticky(mut sticky: StickyPick) -> Option<Self> {
        let first = sticky.among.first().map(|(_, _, pick)| pick)?;
        if sticky.among.iter().all(|(_, _, pick)| pick == first) {
            sticky.among.pop().map(|(_, _, pick)| pick)
        } else {
            Some(Self::Sticky(sticky))
        }
    }

    /// The region, if there is only one.
    pub fn only(&self) -> Option<RegionId> {
        match self {
            Self::One(shares) if shares.len() == 1 => Some(shares[0].0),
            Self::All(regions) if regions.len() == 1 => Some(regions[0]),
            _ => None,
        }
    }

    /// Whether this region's records may be answered.
    pub fn has(&self, region: RegionId) -> bool {
        match self {
            Self::One(shares) => shares.iter().any(|(id, _)| *id == region),
            Self::All(regions) => regions.contains(&region),
            nested => nested.any(|other| other == region),
        }
    }

    /// Whether the records of such a region may be answered.
    pub(crate) fn any(&self, is: impl Fn(RegionId) -> bool) -> bool {
        let mut is_found = false;
        self.each_region(&mut |region| is_found |= is(region));
        is_found
    }

    /// The parts of a ranked pick, each with its number of ranks.
    pub fn widths(parts: &[(Portion, Pick)]) -> impl Iterator<Item = (&Pick, u32)> {
        let starts = std::iter::once(Portion::NONE).chain(parts.iter().map(|(end, _)| *end));
        parts
            .iter()
            .zip(starts)
            .map(|((end, pick), start)| (pick, u32::from(end.ranks() - start.ranks())))
    }

    /// The regions whose records may be answered, each once.
    pub fn regions(&self) -> Vec<RegionId> {
        let mut regions = Vec::new();
        self.each_region(&mut |region| {
            if !regions.contains(&region) {
                regions.push(region);
            }
        });
        regions
    }

    /// Calls `show` for each region whose records may be answered, for some perhaps more than once.
    /// Allocates nothing, since every flip calls this for every service.
    pub(crate) fn each_region(&self, show: &mut dyn FnMut(RegionId)) {
        match self {
            Self::One(parts) => parts.iter().for_each(|(region, _)| show(*region)),
            Self::All(regions) => regions.iter().for_each(|region| show(*region)),
            Self::Weighted(parts) => parts.iter().for_each(|(pick, _)| pick.each_region(show)),
            Self::Sticky(sticky) => sticky
                .among
                .iter()
                .for_each(|(_, _, pick)| pick.each_region(show)),
            Self::Ranked(parts) => parts.iter().for_each(|(_, pick)| pick.each_region(show)),
            Self::Nodata | Self::Servfail => {}
        }
    }

    /// Each region's share of the clients, in the order of the pick. Regions that are answered
    /// together each get all clients.
    pub fn shares(&self) -> Vec<(RegionId, f64)> {
        let mut shares: Vec<(RegionId, f64)> = Vec::new();
        for (regions, share) in self.variants() {
            for region in regions {
                match shares.iter_mut().find(|(id, _)| id == region) {
                    Some((_, sum)) => *sum += share,
                    None => shares.push((*region, share)),
                }
            }
        }

        shares
    }
}

/// The rule that a choice came from.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Rule {
    /// The dial, for a service that a workflow switches; before the first dial, its policy's first
    /// choice.
    Dial {
        /// A dial has been set.
        dialled: bool,
    },
    /// A workflow switches the service, and the site cannot know its dial.
    UnknownDial,
    /// A workflow switches the service, and a later promotion contradicts the dial that the site
    /// has.
    OutdatedDial {
        /// The region that was promoted.
        writer: RegionId,
    },
    /// A workflow switches the service, and the site is cut off in a region that has lost the
    /// service's database.
    Isolated {
        /// That region. The clients go to the other regions of the dial, and get SERVFAIL if there
        /// are none.
        home: RegionId,
    },
    /// A workflow switches the service, and a dial to the first choice of its changed policy would
    /// be refused.
    Stays,
    /// The policy, among regions that may serve.
    Policy {
        /// The best grade among the policy's regions. It chose from those, and from the re-admitted
        /// ones.
        among: Grade,
        /// A dial sets the shares among those regions.
        dialled: bool,
    },
    /// No region is fit, so `all_down` decides.
    AllDown,
}

impl Rule {
    /// The policy chooses among member regions, without a dial.
    pub const POLICY: Self = Self::Policy {
        among: Grade::InService,
        dialled: false,
    };
}
