//! Which versions of etcd a member may run.

use std::fmt;

/// The version of an etcd program.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct EtcdVersion {
    major: u32,
    minor: u32,
    patch: u32,
}

/// Why a member with some version must not join the others, according to etcd's upgrade guides.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnsupportedStep {
    /// The cluster has a later minor version.
    Downgrade {
        /// The version of the oldest member.
        from: EtcdVersion,
    },
    /// All members need another upgrade first.
    TooFar {
        /// The version of the oldest member.
        from: EtcdVersion,
        /// The oldest version from which the way continues.
        by_way_of: EtcdVersion,
    },
}

impl EtcdVersion {
    /// The oldest version that has learners.
    pub const OLDEST: Self = Self::v3(4, 0);
    /// The first version in which the experimental options have lost their prefix.
    pub const V3_6: Self = Self::v3(6, 0);

    const fn v3(minor: u32, patch: u32) -> Self {
        Self {
            major: 3,
            minor,
            patch,
        }
    }

    /// Reads a version such as `3.5.16` or `3.6.0-rc.1`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.trim_start().split(|it: char| !it.is_ascii_digit());
        let mut next = || numbers.next()?.parse().ok();
        Some(Self {
            major: next()?,
            minor: next()?,
            patch: next()?,
        })
    }

    /// The version in the output of `etcd --version`.
    pub fn of_output(output: &str) -> Option<Self> {
        Self::parse(output.split_once("etcd Version:")?.1)
    }

    /// Whether guards can rely on this version. Earlier ones can revoke a lease too soon.
    pub fn suits_guards(self) -> bool {
        self >= Self::v3(5, 13) || (Self::v3(4, 31)..Self::v3(5, 0)).contains(&self)
    }

    /// Tests whether a member may start with this version, while the cluster's members have these.
    ///
    /// # Errors
    /// etcd does not support the step.
    pub fn may_join(self, members: &[Self]) -> Result<(), UnsupportedStep> {
        // The oldest member decides which version the cluster has.
        let Some(&from) = members.iter().min() else {
            return Ok(());
        };
        if self.series() < from.series() {
            return Err(UnsupportedStep::Downgrade { from });
        }
        if self.series() == from.series() {
            return Ok(());
        }

        let next = Self {
            minor: from.minor.saturating_add(1),
            ..from
        };
        let by_way_of = if from < from.ready_for_upgrade() {
            from.ready_for_upgrade()
        } else if self.series() > next.series() {
            next.ready_for_upgrade()
        } else {
            return Ok(());
        };
        Err(UnsupportedStep::TooFar { from, by_way_of })
    }

    fn series(self) -> (u32, u32) {
        (self.major, self.minor)
    }

    /// The oldest version of this series from which the next series can be reached.
    fn ready_for_upgrade(self) -> Self {
        let patch = match self.series() {
            (3, 5) => 32,
            (3, 6) => 11,
            _ => 0,
        };
        Self { patch, ..self }
    }
}

impl fmt::Display for EtcdVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> EtcdVersion {
        EtcdVersion::parse(text).unwrap()
    }

    #[test]
    fn the_etcd_of_debian_12_and_ubuntu_24_04_is_too_old() {
        let suits = |version: &str| {
            let output = format!("etcd Version: {version}\nGit SHA: Not provided");
            EtcdVersion::of_output(&output).unwrap().suits_guards()
        };
        let old = ["3.3.25", "3.4.23", "3.4.30", "3.5.12"];
        assert!(!old.into_iter().any(suits));
        assert!(["3.4.31", "3.5.16", "3.6.0-rc.1"].into_iter().all(suits));
    }

    #[test]
    fn a_member_takes_only_the_steps_that_etcd_supports() {
        let step = |new: &str, members: &str| {
            let members = Vec::from_iter(members.split_whitespace().map(version));
            match version(new).may_join(&members) {
                Ok(()) => "supported".to_owned(),
                Err(UnsupportedStep::Downgrade { .. }) => "downgrade".to_owned(),
                Err(UnsupportedStep::TooFar { by_way_of, .. }) => by_way_of.to_string(),
            }
        };
        for (new, members, expected) in [
            ("3.7.1", "", "supported"),
            ("3.5.13", "3.5.37 3.5.37", "supported"),
            ("3.5.37", "3.4.31 3.5.37", "supported"),
            ("3.6.18", "3.5.32 3.6.18", "supported"),
            // The way back is open until the last member is upgraded.
            ("3.5.37", "3.5.37 3.6.18", "supported"),
            ("3.5.37", "3.6.0 3.6.18", "downgrade"),
            ("3.6.18", "3.5.37 3.5.31", "3.5.32"),
            ("3.6.18", "3.4.31", "3.5.32"),
            ("3.7.1", "3.5.16", "3.5.32"),
            ("3.7.1", "3.5.37 3.6.18", "3.6.11"),
            ("3.7.1", "3.6.10", "3.6.11"),
            ("3.7.1", "3.6.11", "supported"),
        ] {
            assert_eq!(step(new, members), expected, "{new} beside {members}");
        }
    }
}
