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
    /// The alternatives, each as the hash of its name, its weight and its pick. Weights are above
    /// zero.
    pub among: Vec<(u64, u32, Pick)>,
    /// How many leading bits of an address count as one client.
    pub prefix: StickyPrefix,
    /// Hashed together with the client, so that different services divide the clients differently.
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

    /// Whether two choices give all clients the same answers, even if by different rules.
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

    /// Whether two choices have the same outcomes, apart from the portions of a ramp or of spill.
    pub fn divides_like(&self, other: &Self) -> bool {
        self.classes == other.classes
            && self.outcomes.len() == other.outcomes.len()
            && self
                .outcomes
                .iter()
                .zip(&other.outcomes)
                .all(|(mine, theirs)| mine.equals_ignoring_portions(theirs))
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
        for outcome in &self.outcomes {
            outcome.pick.add_regions_to(&mut regions);
        }
        regions
    }

    /// Calls `visit` for each region that some client may get, possibly more than once.
    pub fn each_region(&self, visit: &mut dyn FnMut(RegionId)) {
        for outcome in &self.outcomes {
            outcome.pick.each_region(visit);
        }
    }
}

impl PolicyOutcome {
    fn equals_ignoring_portions(&self, other: &Self) -> bool {
        let (Pick::Ranked(my_parts), Pick::Ranked(their_parts)) = (&self.pick, &other.pick) else {
            return self == other;
        };

        let my_picks = my_parts.iter().map(|(_, pick)| pick);
        let their_picks = their_parts.iter().map(|(_, pick)| pick);
        self.rule == other.rule && my_picks.eq(their_picks)
    }
}

impl Pick {
    /// This region alone.
    pub fn certain(region: RegionId) -> Self {
        Self::One(vec![(region, 1)])
    }

    /// A pick that draws one of the parts at random, in its simplest form. Shares must be above
    /// zero. Returns `None` if `parts` is empty.
    pub fn weighted(mut parts: Vec<(Pick, u32)>) -> Option<Self> {
        if parts.len() == 1 {
            return parts.pop().map(|(pick, _)| pick);
        }

        let mut shares: Vec<(RegionId, u32)> = Vec::with_capacity(parts.len());
        for (pick, share) in &parts {
            let Some(region) = pick.only() else {
                return Some(Self::Weighted(parts));
            };
            match shares.iter_mut().find(|(other, _)| *other == region) {
                Some((_, sum)) => *sum = sum.saturating_add(*share),
                None => shares.push((region, *share)),
            }
        }

        (!shares.is_empty()).then_some(Self::One(shares))
    }

    /// A sticky pick in its simplest form; `None` if it has no alternatives.
    pub fn sticky(mut sticky: StickyPick) -> Option<Self> {
        let (_, _, first) = sticky.among.first()?;
        let are_all_equal = sticky.among.iter().all(|(_, _, pick)| pick == first);

        if are_all_equal {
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
            nested => nested.any_region(|other| other == region),
        }
    }

    /// Whether any region that may be answered satisfies the predicate.
    pub(crate) fn any_region(&self, predicate: impl Fn(RegionId) -> bool) -> bool {
        let mut is_found = false;
        self.each_region(&mut |region| is_found |= predicate(region));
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
        self.add_regions_to(&mut regions);
        regions
    }

    /// Appends the regions of this pick that the list does not have yet.
    pub(crate) fn add_regions_to(&self, regions: &mut Vec<RegionId>) {
        self.each_region(&mut |region| {
            if !regions.contains(&region) {
                regions.push(region);
            }
        });
    }

    /// Calls `visit` for each region whose records may be answered, possibly more than once. This
    /// must not allocate, because every flip calls it for every service.
    pub(crate) fn each_region(&self, visit: &mut dyn FnMut(RegionId)) {
        match self {
            Self::One(parts) => parts.iter().for_each(|(region, _)| visit(*region)),
            Self::All(regions) => regions.iter().for_each(|region| visit(*region)),
            Self::Weighted(parts) => parts.iter().for_each(|(pick, _)| pick.each_region(visit)),
            Self::Sticky(sticky) => sticky
                .among
                .iter()
                .for_each(|(_, _, pick)| pick.each_region(visit)),
            Self::Ranked(parts) => parts.iter().for_each(|(_, pick)| pick.each_region(visit)),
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
    /// A workflow switches the service, so the dial decides. Before the first dial, the service
    /// answers its policy's first choice.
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
        /// The site's region. The clients go to the other regions of the dial, and get SERVFAIL if
        /// there are none.
        home: RegionId,
    },
    /// A workflow switches the service, and a dial to the first choice of its changed policy would
    /// be refused.
    Stays,
    /// The policy, among regions that may serve.
    Policy {
        /// The best grade among the policy's regions. The policy chose among the regions of this
        /// grade and the re-admitted regions.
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
