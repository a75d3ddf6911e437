//! GTIDs of MySQL and MariaDB: which transactions a server has, and which it lacks.
//!
//! The two products number transactions differently:
//!
//! * MySQL numbers those of each server separately, and lists intervals: `UUID:1-100:105`. Since
//!   8.3 a server may have several series, told apart by a tag: `UUID:tag:1-7`.
//! * MariaDB numbers those of a whole domain, whichever server commits them, and lists the last one
//!   of each server: `0-1-100,0-2-120` are domain, server and number. Up to the last transaction
//!   that two servers have in common they have the same ones; everything after it only one of them
//!   has.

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
    /// Reads what MySQL has in `gtid_executed`.
    pub fn mysql(text: &str) -> Option<Self> {
        let mut series: BTreeMap<String, Vec<Interval>> = BTreeMap::new();
        for part in parts(text) {
            let mut fields = part.split(':').map(str::trim);
            let uuid = fields
                .next()
                .filter(|uuid| uuid.len() == UUID_CHARS)?
                .to_ascii_lowercase();
            let mut name = uuid.clone();
            for field in fields {
                if field.starts_with(|c: char| c.is_ascii_digit()) {
                    let (first, last) = field.split_once('-').unwrap_or((field, field));
                    let interval = (first.parse().ok()?, last.parse().ok()?);
                    (0 < interval.0 && interval.0 <= interval.1)
                        .then(|| series.entry(name.clone()).or_default().push(interval))?;
                } else {
                    name = format!("{uuid}:{field}");
                }
            }
        }

        for intervals in series.values_mut() {
            join(intervals);
        }

        Some(Self::Mysql(series))
    }

    /// Reads what MariaDB has in `gtid_binlog_state`, `gtid_slave_pos` and other positions.
    pub fn mariadb(text: &str) -> Option<Self> {
        let mut domains: BTreeMap<u32, BTreeMap<u32, u64>> = BTreeMap::new();
        for part in parts(text) {
            let mut fields = part.splitn(3, '-');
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

    /// Whether both sets are of the same product.
    pub fn is_like(&self, other: &Self) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }

    /// The transactions of both.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        match (&mut self, other) {
            (Self::Mysql(series), Self::Mysql(more)) => {
                for (name, intervals) in more {
                    let known = series.entry(name).or_default();
                    known.extend(intervals);
                    join(known);
                }
            }
            (Self::Mariadb(domains), Self::Mariadb(more)) => {
                for (domain, servers) in more {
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

    /// How many GTIDs of `other` the server with this set and this ID would give to new
    /// transactions.
    pub fn would_reuse(&self, server: &str, other: &Self) -> u64 {
        match (self, other) {
            (Self::Mysql(own), Self::Mysql(others)) => {
                let [own, others] =
                    [own, others].map(|it| it.get(server).map_or(0, |it| length(it)));
                others.saturating_sub(own)
            }
            (Self::Mariadb(own), Self::Mariadb(others)) => {
                sum(others.iter().filter_map(|(domain, last)| {
                    last.get(&server.parse().ok()?)?
                        .checked_sub(end(own.get(domain)?))
                }))
            }
            _ => 0,
        }
    }

    /// How many transactions there are: the position in the log that all servers share.
    pub fn count(&self) -> u64 {
        match self {
            Self::Mysql(series) => sum(series.values().map(|intervals| length(intervals))),
            Self::Mariadb(domains) => sum(domains.values().map(end)),
        }
    }

    /// Whether the MariaDB server with this set and this `server_id` lacks transactions of `other`
    /// that it committed itself, as after a restore. A replica skips those without an error, and
    /// its position then hides the gap.
    pub fn lacks_own(&self, server_id: &str, other: &Self) -> bool {
        let (Self::Mariadb(own), Self::Mariadb(others), Ok(id)) =
            (self, other, server_id.parse::<u32>())
        else {
            return false;
        };
        others.iter().any(|(domain, theirs)| {
            // A server that was rebuilt from a copy has only a position.
            let has = own.get(domain).map_or(0, |ours| {
                ours.get(&id).copied().unwrap_or_else(|| end(ours))
            });
            theirs.get(&id).is_some_and(|number| *number > has)
        })
    }

    /// How many transactions of `other` are missing here.
    pub fn lacks(&self, other: &Self) -> u64 {
        match (self, other) {
            (Self::Mysql(own), Self::Mysql(others)) => {
                let missing = others.iter().map(|(name, theirs)| {
                    let common = own.get(name).map_or(0, |ours| common(ours, theirs));
                    length(theirs) - common
                });
                sum(missing)
            }
            (Self::Mariadb(own), Self::Mariadb(others)) => {
                let missing = others.iter().map(|(domain, theirs)| {
                    let ours = own.get(domain);
                    let shared = theirs
                        .iter()
                        .filter_map(|(server, number)| Some((*number).min(*ours?.get(server)?)));
                    end(theirs) - shared.max().unwrap_or_default()
                });
                sum(missing)
            }
            _ => other.count(),
        }
    }
}

/// The parts between commas; MySQL breaks the line after each of them.
fn parts(text: &str) -> impl Iterator<Item = &str> {
    text.split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
}

/// The number of the last transaction of a domain.
fn end(servers: &BTreeMap<u32, u64>) -> u64 {
    servers.values().copied().max().unwrap_or_default()
}

fn length(intervals: &[Interval]) -> u64 {
    sum(intervals.iter().map(|(first, last)| last - first + 1))
}

fn sum(counts: impl Iterator<Item = u64>) -> u64 {
    counts.fold(0, u64::saturating_add)
}

/// Sorts intervals, and joins those that touch.
fn join(intervals: &mut Vec<Interval>) {
    intervals.sort_unstable();
    intervals.dedup_by(|next, known| {
        let touches = next.0 <= known.1.saturating_add(1);
        if touches {
            known.1 = known.1.max(next.1);
        }
        touches
    });
}

/// How many numbers lie in both.
fn common(one: &[Interval], other: &[Interval]) -> u64 {
    let mut one = one.iter().peekable();
    let mut other = other.iter().peekable();
    let mut both = 0;
    while let (Some((first, last)), Some((others_first, others_last))) = (one.peek(), other.peek())
    {
        let from = first.max(others_first);
        let to = last.min(others_last);
        both += to.saturating_add(1).saturating_sub(*from);

        // The one that ends first has nothing more in common with the rest of the other.
        let _ = if last < others_last {
            one.next()
        } else {
            other.next()
        };
    }

    both
}

/// As the product writes it.
impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let each: Vec<String> = match self {
            Self::Mysql(series) => {
                let each = series.iter().map(|(name, intervals)| {
                    let intervals = intervals.iter().map(|(first, last)| {
                        if first == last {
                            format!(":{first}")
                        } else {
                            format!(":{first}-{last}")
                        }
                    });
                    format!("{name}{}", intervals.collect::<String>())
                });
                each.collect()
            }
            Self::Mariadb(domains) => {
                let all = domains
                    .iter()
                    .flat_map(|(domain, servers)| servers.iter().map(move |last| (domain, last)));
                all.map(|(domain, (server, number))| format!("{domain}-{server}-{number}"))
                    .collect()
            }
        };
        f.write_str(&each.join(","))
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
