//! What one member reports about the parts of a sharded system.

/// The maximum number of parts that the reason of a judgement names.
pub(crate) const NAMES_MAX: usize = 3;

/// What one member reports about the parts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Shards {
    /// Which parts the report covers.
    pub scope: ShardScope,
    /// Number of parts.
    pub total: u64,
    /// Number of parts that cannot take a write.
    pub lost: u64,
    /// Number of parts that take writes, and would not after one more loss.
    pub critical: u64,
    /// Number of parts that do not count as lost only because their state could not be read.
    pub doubtful: u64,
    /// Names of some of the lost parts; if none is lost, of some critical ones.
    pub names: Vec<String>,
    /// Why it is unknown whether any part accepts writes; `None` if it is known.
    pub unknown_reason: Option<&'static str>,
}

/// Which parts the report of a member covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ShardScope {
    /// All parts of the system: reports are compared, and the worst of them counts.
    #[default]
    Whole,
    /// The parts that only this member is responsible for: reports are added up.
    Own,
}

/// State of one part.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part {
    /// The part can lose one of its members.
    Safe,
    /// The part takes writes, but would not after the loss of another member.
    Critical,
    /// The part cannot take a write.
    Lost,
}

/// Orders reports from good to bad. Both shares are in parts per million.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Badness {
    lost_share: u64,
    critical_share: u64,
}

impl Shards {
    /// Counts parts by their state, given with their names.
    pub fn count<N: Into<String>>(
        scope: ShardScope,
        parts: impl IntoIterator<Item = (N, Part)>,
    ) -> Self {
        let mut shards = Self {
            scope,
            ..Self::default()
        };
        let mut critical_names = Vec::new();
        for (name, part) in parts {
            shards.total += 1;
            let (count, names) = match part {
                Part::Safe => continue,
                Part::Critical => (&mut shards.critical, &mut critical_names),
                Part::Lost => (&mut shards.lost, &mut shards.names),
            };
            *count += 1;
            if names.len() < NAMES_MAX {
                names.push(name.into());
            }
        }

        if shards.lost == 0 {
            shards.names = critical_names;
        }

        shards
    }

    /// A report that cannot say whether any part accepts writes.
    pub fn unknown(reason: &'static str) -> Self {
        Self {
            unknown_reason: Some(reason),
            ..Self::default()
        }
    }

    /// The whole report, on one line for operators.
    pub fn describe(&self) -> String {
        match self.unknown_reason {
            Some(reason) => reason.to_owned(),
            None => format!(
                "{} parts, {} lost, {} critical",
                self.total, self.lost, self.critical
            ),
        }
    }

    pub(crate) fn badness(&self) -> Badness {
        let per_million = |count: u64| count.saturating_mul(1_000_000) / self.total.max(1);
        Badness {
            lost_share: per_million(self.lost),
            critical_share: per_million(self.critical),
        }
    }

    /// Adds the report of a member that is responsible for other parts.
    pub(crate) fn add(&mut self, other: &Self) {
        // A report names lost parts if it has any, and otherwise critical parts. The two kinds must
        // not be mixed.
        if (self.lost == 0) == (other.lost == 0) {
            self.names.extend(other.names.iter().cloned());
            self.names.truncate(NAMES_MAX);
        } else if self.lost == 0 {
            self.names.clone_from(&other.names);
        }

        self.total += other.total;
        self.lost += other.lost;
        self.critical += other.critical;
        self.doubtful += other.doubtful;
    }
}
