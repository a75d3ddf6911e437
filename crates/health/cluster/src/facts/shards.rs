//! What one member reports about the parts of a sharded system.

/// Most names of parts that are kept for the reason of a judgement.
const NAMES_MAX: usize = 3;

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
    /// Those that the member answers for, and no other member: reports are added up.
    Own,
}

/// State of one part.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part {
    /// It can lose one of its members.
    Safe,
    /// One more loss ends it.
    Critical,
    /// It cannot take a write.
    Lost,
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
        let mut critical = Vec::new();
        for (name, part) in parts {
            shards.total += 1;
            let (n, names) = match part {
                Part::Safe => continue,
                Part::Critical => (&mut shards.critical, &mut critical),
                Part::Lost => (&mut shards.lost, &mut shards.names),
            };
            *n += 1;
            if names.len() < NAMES_MAX {
                names.push(name.into());
            }
        }

        if shards.lost == 0 {
            shards.names = critical;
        }

        shards
    }

    /// A report that cannot say whether any part accepts writes.
    pub fn unknown(why: &'static str) -> Self {
        Self {
            unknown_reason: Some(why),
            ..Self::default()
        }
    }

    /// The whole report, on one line for operators.
    pub fn describe(&self) -> String {
        match self.unknown_reason {
            Some(why) => why.to_owned(),
            None => format!(
                "{} parts, {} lost, {} critical",
                self.total, self.lost, self.critical
            ),
        }
    }

    /// A sort key, greater is worse: the share of lost parts, then that of critical ones.
    pub(crate) fn badness(&self) -> (u64, u64) {
        const PER: u64 = 1_000_000;
        let share = |n: u64| n.saturating_mul(PER) / self.total.max(1);
        (share(self.lost), share(self.critical))
    }

    pub(crate) fn add(&mut self, other: &Self) {
        if (self.lost == 0) == (other.lost == 0) {
            self.names.extend(other.names.iter().cloned());
            self.names.truncate(NAMES_MAX);
        } else {
            // Names of critical parts do not belong beside those of lost ones.
            if self.lost == 0 {
                self.names.clone_from(&other.names);
            }
        }

        self.total += other.total;
        self.lost += other.lost;
        self.critical += other.critical;
        self.doubtful += other.doubtful;
    }
}
