//! GTIDs of MySQL and MariaDB: which transactions a server has, and which it lacks.
//!
//! The two products number transactions differently:
//!
//! * MySQL numbers the transactions of each server separately, and lists intervals:
//!   `UUID:1-100:105`. Since 8.3 a server may have several series, which differ in a tag:
//!   `UUID:tag:1-7`.
//! * MariaDB numbers the transactions of a whole domain, whichever server commits them, and lists
//!   the last one of each server: `0-1-100,0-2-120` are domain, server and number. Two servers have
//!   the same transactions up to the last one that they have in common, and none in common after
//!   it.

use std::collections::BTreeMap;
use std::fmt;

/// The transactions that a server has.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub enum GtidSet {
    /// MySQL: intervals of numbers, ascending and apart from one another, for each series.
    Mysql(BTreeMap<String, Vec<Interval>>),
    /// MariaDB: by domain, the last transaction of each server.
    Mariadb(BTreeMap<u32, BTreeMap<u32, u64>>),
}

/// The first and the last number of an interval.
type Interval = (u64, u64);

/// Length of a UUID in text.
const UUID_CHARS: usize = 36;

impl GtidSet {
    /// Parses MySQL's `gtid_executed`.
    pub fn mysql(text: &str) -> Option<Self> {
        let mut series: BTreeMap<String, Vec<Interval>> = BTreeMap::new();
        for entry in split_entries(text) {
            let mut fields = entry.split(':').map(str::trim);
            let uuid = fields.next()?.to_ascii_lowercase();
            if uuid.len() != UUID_CHARS {
                return None;
            }

            // A field is either an interval, or a tag that applies to the intervals after it.
            let mut name = uuid.clone();
            for field in fields {
                if field.starts_with(|first: char| first.is_ascii_digit()) {
                    let interval = parse_interval(field)?;
                    series.entry(name.clone()).or_default().push(interval);
                } else {
                    name = format!("{uuid}:{field}");
                }
            }
        }

        for intervals in series.values_mut() {
            normalize(intervals);
        }

        Some(Self::Mysql(series))
    }

    /// Parses MariaDB's `gtid_binlog_state`, `gtid_slave_pos` and other positions.
    pub fn mariadb(text: &str) -> Option<Self> {
        let mut domains: BTreeMap<u32, BTreeMap<u32, u64>> = BTreeMap::new();
        for entry in split_entries(text) {
            let mut fields = entry.splitn(3, '-');
            let domain = fields.next()?.parse().ok()?;
            let server = fields.next()?.parse().ok()?;
            let number: u64 = fields.next()?.parse().ok()?;

            let last = domains
                .entry(domain)
                .or_default()
                .entry(server)
                .or_default();
            *last = number.max(*last);
        }

        Some(Self::Mariadb(domains))
    }

    /// Reads a set of the same product as this one.
    pub fn parse_alike(&self, text: &str) -> Option<Self> {
        match self {
            Self::Mysql(_) => Self::mysql(text),
            Self::Mariadb(_) => Self::mariadb(text),
        }
    }

    /// Whether both sets are of the same product.
    pub fn is_like(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }

    /// The union of both sets.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        match (&mut self, other) {
            (Self::Mysql(series), Self::Mysql(other_series)) => {
                for (name, intervals) in other_series {
                    let known = series.entry(name).or_default();
                    known.extend(intervals);
                    normalize(known);
                }
            }
            (Self::Mariadb(domains), Self::Mariadb(other_domains)) => {
                for (domain, servers) in other_domains {
                    let known = domains.entry(domain).or_default();
                    for (server, number) in servers {
                        let last = known.entry(server).or_default();
                        *last = number.max(*last);
                    }
                }
            }
            // Servers of different products do not replicate by GTID.
            _ => {}
        }

        self
    }

    /// How many GTIDs of `other` would be assigned again to new transactions, by the server that
    /// has this set and the ID `server`.
    pub fn would_reuse(&self, server: &str, other: &Self) -> u64 {
        match (self, other) {
            (Self::Mysql(series), Self::Mysql(other_series)) => {
                let ours = series.get(server).map_or(0, |intervals| length(intervals));
                let theirs = other_series
                    .get(server)
                    .map_or(0, |intervals| length(intervals));
                theirs.saturating_sub(ours)
            }
            (Self::Mariadb(domains), Self::Mariadb(other_domains)) => {
                let Ok(server_id) = server.parse::<u32>() else {
                    return 0;
                };

                let reused = other_domains.iter().filter_map(|(domain, theirs)| {
                    let our_end = domain_end(domains.get(domain)?);
                    theirs.get(&server_id)?.checked_sub(our_end)
                });
                saturating_sum(reused)
            }
            _ => 0,
        }
    }

    /// The number of transactions, which serves as the position in the log that all servers share.
    pub fn count(&self) -> u64 {
        match self {
            Self::Mysql(series) => {
                saturating_sum(series.values().map(|intervals| length(intervals)))
            }
            Self::Mariadb(domains) => saturating_sum(domains.values().map(domain_end)),
        }
    }

    /// Whether the MariaDB server with this set and this `server_id` lacks transactions of `other`
    /// that it committed itself, as after a restore. A replica skips those without an error, and
    /// its position then hides the gap.
    pub fn lacks_own(&self, server_id: &str, other: &Self) -> bool {
        let (Self::Mariadb(domains), Self::Mariadb(other_domains)) = (self, other) else {
            return false;
        };
        let Ok(server_id) = server_id.parse::<u32>() else {
            return false;
        };

        other_domains.iter().any(|(domain, theirs)| {
            let our_last = match domains.get(domain) {
                // A server that was rebuilt from a copy has only a position, and no entry for
                // itself.
                Some(ours) => ours
                    .get(&server_id)
                    .copied()
                    .unwrap_or_else(|| domain_end(ours)),
                None => 0,
            };
            theirs
                .get(&server_id)
                .is_some_and(|their_last| *their_last > our_last)
        })
    }

    /// Whether the server with this set lacks transactions of `other` that it committed itself, as
    /// after a restore. `server`: MySQL's `server_uuid`, or MariaDB's `server_id`.
    pub fn is_behind_on(&self, server: &str, other: &Self) -> bool {
        let Self::Mysql(series) = other else {
            return self.lacks_own(server, other);
        };

        let mut own = series.clone();
        own.retain(|name, _| name.starts_with(server));
        self.lacks(&Self::Mysql(own)) > 0
    }

    /// How many transactions of `other` are missing from this set.
    pub fn lacks(&self, other: &Self) -> u64 {
        match (self, other) {
            (Self::Mysql(series), Self::Mysql(other_series)) => {
                let missing = other_series.iter().map(|(name, theirs)| {
                    let common = series.get(name).map_or(0, |ours| overlap(ours, theirs));
                    length(theirs) - common
                });
                saturating_sum(missing)
            }
            (Self::Mariadb(domains), Self::Mariadb(other_domains)) => {
                let missing = other_domains.iter().map(|(domain, theirs)| {
                    let common = domains
                        .get(domain)
                        .map_or(0, |ours| last_common(ours, theirs));
                    domain_end(theirs) - common
                });
                saturating_sum(missing)
            }
            _ => other.count(),
        }
    }
}

/// The entries between commas. MySQL breaks the line after each comma.
fn split_entries(text: &str) -> impl Iterator<Item = &str> {
    text.split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
}

/// Parses `first-last`, or a single number. Numbers start at 1.
fn parse_interval(text: &str) -> Option<Interval> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let first: u64 = first.parse().ok()?;
    let last: u64 = last.parse().ok()?;
    (0 < first && first <= last).then_some((first, last))
}

/// The number of the last transaction of a MariaDB domain.
fn domain_end(servers: &BTreeMap<u32, u64>) -> u64 {
    servers.values().copied().max().unwrap_or_default()
}

/// The number of the last transaction of a MariaDB domain that both sets have; 0 if there is none.
fn last_common(ours: &BTreeMap<u32, u64>, theirs: &BTreeMap<u32, u64>) -> u64 {
    theirs
        .iter()
        .filter_map(|(server, their_last)| Some(*their_last.min(ours.get(server)?)))
        .max()
        .unwrap_or_default()
}

/// How many numbers the intervals contain.
fn length(intervals: &[Interval]) -> u64 {
    saturating_sum(intervals.iter().map(|(first, last)| last - first + 1))
}

fn saturating_sum(counts: impl Iterator<Item = u64>) -> u64 {
    counts.fold(0, u64::saturating_add)
}

/// Sorts intervals, and merges those that overlap or touch.
fn normalize(intervals: &mut Vec<Interval>) {
    intervals.sort_unstable();
    intervals.dedup_by(|(next_first, next_last), (_, last)| {
        let touches = *next_first <= last.saturating_add(1);
        if touches {
            *last = (*last).max(*next_last);
        }
        touches
    });
}

/// How many numbers lie in both lists of intervals. The lists must be normalized.
fn overlap(ours: &[Interval], theirs: &[Interval]) -> u64 {
    let mut ours = ours.iter().copied().peekable();
    let mut theirs = theirs.iter().copied().peekable();
    let mut count = 0;
    while let Some(&(our_first, our_last)) = ours.peek()
        && let Some(&(their_first, their_last)) = theirs.peek()
    {
        let first = our_first.max(their_first);
        let last = our_last.min(their_last);
        count += last.saturating_add(1).saturating_sub(first);

        // The interval that ends first cannot overlap any later interval of the other list.
        if our_last < their_last {
            ours.next();
        } else {
            theirs.next();
        }
    }

    count
}

/// Formats the set as MySQL or MariaDB does.
impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut entries = Vec::new();
        match self {
            Self::Mysql(series) => {
                for (name, intervals) in series {
                    let intervals: String = intervals.iter().map(format_interval).collect();
                    entries.push(format!("{name}{intervals}"));
                }
            }
            Self::Mariadb(domains) => {
                for (domain, servers) in domains {
                    for (server, number) in servers {
                        entries.push(format!("{domain}-{server}-{number}"));
                    }
                }
            }
        }

        f.write_str(&entries.join(","))
    }
}

fn format_interval((first, last): &Interval) -> String {
    if first == last {
        format!(":{first}")
    } else {
        format!(":{first}-{last}")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    const A: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
    const B: &str = "4f22fa47-71ca-11e1-9e33-c80aa9429562";

    fn mysql(text: &str) -> GtidSet {
        GtidSet::mysql(&text.replace('A', A).replace('B', B)).unwrap()
    }

    #[test]
    fn a_restored_mariadb_lacks_transactions_of_its_own() {
        let lacks = |own| mariadb(own).lacks_own("1", &mariadb("0-1-145,0-2-200"));
        assert!(lacks("0-1-100") && lacks("0-1-100,0-2-200") && lacks("0-2-50") && lacks(""));
        assert!(!lacks("0-1-145") && !lacks("0-1-145,0-2-150") && !lacks("0-2-150"));
    }

    fn mariadb(text: &str) -> GtidSet {
        GtidSet::mariadb(text).unwrap()
    }

    #[test]
    fn reads_what_mysql_writes() {
        let set = mysql("A:1-5:7:9-10,\nB:3");
        assert_eq!(
            (set.count(), set.to_string()),
            (9, format!("{A}:1-5:7:9-10,{B}:3"))
        );
        assert_eq!(mysql("A:4-6:1-3"), mysql("A:1-6"));
        assert_eq!(mysql(""), GtidSet::Mysql(BTreeMap::new()));

        // MySQL 8.3 and later: series with a tag.
        let tagged = mysql("A:1-3:backup:1-2:9");
        assert_eq!((tagged.count(), tagged.lacks(&mysql("A:1-9"))), (6, 6));
        for odd in ["x:1", "A", "A:0", "A:5-3", "A:1-x", "0-1-5"] {
            let text = odd.replace('A', A);
            assert!(
                GtidSet::mysql(&text).is_none_or(|set| set.count() == 0),
                "{odd}"
            );
        }
    }

    #[test]
    fn a_mysql_server_lacks_what_lies_in_no_interval_of_its_own() {
        let one = mysql("A:1-100,B:1-5");
        let other = mysql("A:1-90:95-105");
        assert_eq!(
            (one.lacks(&other), other.lacks(&one), one.lacks(&one)),
            (5, 4 + 5, 0)
        );
        assert_eq!(one.clone().and(other.clone()), mysql("A:1-105,B:1-5"));
    }

    #[test]
    fn reads_what_mariadb_writes() {
        let set = mariadb("0-1-100,0-2-120,7-1-3");
        assert_eq!(
            (set.count(), set.to_string().as_str()),
            (123, "0-1-100,0-2-120,7-1-3")
        );
        assert_eq!(mariadb("").count(), 0);
        for odd in ["0-1", "0-1-x", "1-2-3-4", "-1-2-3"] {
            assert_eq!(GtidSet::mariadb(odd), None, "{odd}");
        }
    }

    #[test]
    fn a_mariadb_server_lacks_what_comes_after_the_last_common_transaction() {
        // Server 2 was promoted past server 1, which had five transactions more.
        let old = mariadb("0-1-105");
        let new = mariadb("0-1-100,0-2-120");
        assert_eq!((new.lacks(&old), old.lacks(&new)), (5, 20));

        // Server 1 has the role again, and server 2 follows.
        let writer = mariadb("0-1-150,0-2-120");
        let standby = mariadb("0-1-140,0-2-120");
        assert_eq!((standby.lacks(&writer), writer.lacks(&standby)), (10, 0));

        // A standby that began from a copy never saw the transactions before it, but has what they
        // did.
        let copy = mariadb("0-1-150");
        assert_eq!((copy.lacks(&writer), writer.lacks(&copy)), (0, 0));

        // Without anything in common everything is missing.
        assert_eq!(mariadb("").lacks(&writer), 150);
        assert_eq!(mariadb("0-3-9").lacks(&mariadb("0-1-7,5-1-2")), 9);
    }

    fn of(numbers: &BTreeSet<u64>) -> GtidSet {
        let each: String = numbers.iter().map(|number| format!(":{number}")).collect();
        if each.is_empty() {
            mysql("")
        } else {
            mysql(&format!("A{each}"))
        }
    }

    proptest! {
        #[test]
        fn sets_of_mysql_are_sets(one: BTreeSet<u8>, other: BTreeSet<u8>) {
            let wide = |set: BTreeSet<u8>| {
                set.into_iter()
                    .map(|n| u64::from(n) + 1)
                    .collect::<BTreeSet<u64>>()
            };
            let one = wide(one);
            let other = wide(other);
            prop_assert_eq!(
                of(&one).lacks(&of(&other)),
                other.difference(&one).count() as u64
            );
            prop_assert_eq!(
                of(&one).and(of(&other)),
                of(&one.union(&other).copied().collect())
            );
            prop_assert_eq!(of(&one).count(), one.len() as u64);
            prop_assert_eq!(GtidSet::mysql(&of(&one).to_string()), Some(of(&one)));
        }

        /// One writer after the other commits some transactions; two servers leave the common
        /// history at some point, and continue as writers of their own.
        #[test]
        fn positions_of_mariadb_count_what_came_since(
            turns in prop::collection::vec((1_u32..4, 1_u64..50), 1..8),
            ours in 0_u64..20,
            theirs in 0_u64..20,
        ) {
            let mut last = BTreeMap::new();
            let mut number = 0;
            for (server, count) in turns {
                number += count;
                last.insert(server, number);
            }

            let gone_on = |server: u32, count: u64| {
                let mut last = last.clone();
                if count > 0 {
                    last.insert(server, number + count);
                }
                GtidSet::Mariadb(BTreeMap::from([(0, last)]))
            };

            let one = gone_on(8, ours);
            let other = gone_on(9, theirs);
            prop_assert_eq!((one.lacks(&other), other.lacks(&one)), (theirs, ours));
        }

        #[test]
        fn any_text_is_read_or_refused(text: String) {
            let _ = (GtidSet::mysql(&text), GtidSet::mariadb(&text));
        }
    }
}
