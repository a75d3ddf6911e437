//! The timelines in the history of a PostgreSQL server, as its history file lists them.

use super::loss::lsn;

/// A timeline and its ancestors.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Timelines {
    /// Each ancestor, oldest first, with the position at which the next timeline began.
    ancestors: Vec<(u32, u64)>,
    current: u32,
}

/// Where a timeline ends in the history of another server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kinship {
    /// The other server is on the same timeline.
    Same,
    /// The other server left the timeline at this position.
    ForkedAt(u64),
}

impl Timelines {
    /// The name of a timeline's history file. The first timeline has none.
    pub fn history_file(timeline: u32) -> Option<String> {
        (timeline > 1).then(|| format!("{timeline:08X}.history"))
    }

    /// Reads the history file of a timeline; `None` if it is invalid.
    pub fn parse(current: u32, history: &str) -> Option<Self> {
        let mut ancestors = Vec::new();
        for line in history.lines().map(str::trim) {
            if !line.is_empty() && !line.starts_with('#') {
                ancestors.push(parse_ancestor(line)?);
            }
        }
        let timelines = Self { ancestors, current };

        // Every timeline but the first has ancestors, and their numbers increase.
        let is_first = current == 1;
        let is_increasing = timelines.numbers().is_sorted_by(|one, next| one < next);
        if !is_increasing || timelines.ancestors.is_empty() != is_first {
            return None;
        }
        Some(timelines)
    }

    /// The numbers of the ancestors and of the current timeline, oldest first.
    fn numbers(&self) -> impl Iterator<Item = u32> {
        let ancestors = self.ancestors.iter().map(|(timeline, _)| *timeline);
        ancestors.chain([self.current])
    }

    /// How the history of `other` continues this one; `None` if it does not.
    ///
    /// This is only a claim. Two servers that are promoted at the same position write equal history
    /// files, so the caller must also compare the log itself.
    pub fn within(&self, other: &Self) -> Option<Kinship> {
        // The other history must begin with the same ancestors, and continue with this timeline.
        let later_ancestors = other.ancestors.strip_prefix(self.ancestors.as_slice())?;
        match later_ancestors.first() {
            None if other.current == self.current => Some(Kinship::Same),
            Some(&(timeline, end)) if timeline == self.current => Some(Kinship::ForkedAt(end)),
            _ => None,
        }
    }

    /// Whether an ancestor has this number, and reaches at least to `end`.
    pub fn continues(&self, timeline: u32, end: u64) -> bool {
        self.ancestors
            .iter()
            .any(|(ancestor, ends)| *ancestor == timeline && end <= *ends)
    }

    /// The log file that holds the byte before `end`, and the number of its bytes up to `end`.
    pub fn segment(&self, end: u64, segment_size: u64) -> (String, u64) {
        let number = end.saturating_sub(1) / segment_size;

        // The file in which a timeline ends is copied to the next timeline, and only the copy is
        // certain to be kept.
        let ancestor = self
            .ancestors
            .iter()
            .find(|(_, ends)| ends / segment_size > number);
        let timeline = ancestor.map_or(self.current, |(timeline, _)| *timeline);
        (
            file_name(timeline, number, segment_size),
            end - number * segment_size,
        )
    }

    /// The first log file of each ancestor that began at `end` or later. A standby at `end` streams
    /// the previous timeline from it, but a second promotion within the file renames it.
    pub fn first_files_from(&self, end: u64, segment_size: u64) -> Vec<String> {
        let mut files = Vec::new();

        // A timeline begins where the one before it ends.
        for pair in self.ancestors.windows(2) {
            let (_, begin) = pair[0];
            let (timeline, _) = pair[1];
            if begin >= end {
                files.push(file_name(timeline, begin / segment_size, segment_size));
            }
        }
        files
    }

    /// The name and content of the history file of each timeline after `known`.
    pub fn history_files_after(&self, known: u32) -> Vec<(String, String)> {
        let line = |(timeline, end): &(u32, u64)| format!("{timeline}\t{}\tpromoted\n", lsn(*end));

        // The file of a timeline lists all timelines before it.
        let mut files = Vec::new();
        for (index, timeline) in self.numbers().enumerate() {
            if timeline > known
                && let Some(name) = Self::history_file(timeline)
            {
                let content = self.ancestors[..index].iter().map(line).collect();
                files.push((name, content));
            }
        }
        files
    }
}

/// Reads a line of a history file, such as `1 0/3000158 reason`: a timeline, and where it ends.
fn parse_ancestor(line: &str) -> Option<(u32, u64)> {
    let mut fields = line.split_whitespace();
    let timeline = fields.next()?.parse().ok()?;

    let (high, low) = fields.next()?.split_once('/')?;
    let high = u32::from_str_radix(high, 16).ok()?;
    let low = u32::from_str_radix(low, 16).ok()?;
    Some((timeline, u64::from(high) << 32 | u64::from(low)))
}

/// PostgreSQL's name for the log file with this number: the timeline, the 4 GiB range of the log,
/// and the number of the file within that range.
fn file_name(timeline: u32, number: u64, segment_size: u64) -> String {
    let files_per_range = (1 << 32) / segment_size;
    format!(
        "{timeline:08X}{:08X}{:08X}",
        number / files_per_range,
        number % files_per_range
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: &str = "1\t0/3000060\tno recovery target specified\n";
    const FOUR: &str =
        "1\t0/3000060\tno recovery target specified\n\n2\t1/5000000\tat restore point \"a\"\n";

    fn of(current: u32, history: &str) -> Timelines {
        Timelines::parse(current, history).unwrap()
    }

    #[test]
    fn equal_numbers_do_not_make_equal_histories() {
        let one = of(1, "");
        let two = of(2, TWO);
        let four = of(4, FOUR);
        assert_eq!(one.within(&four), Some(Kinship::ForkedAt(0x300_0060)));
        assert_eq!(two.within(&four), Some(Kinship::ForkedAt(0x1_0500_0000)));
        assert_eq!(two.within(&two), Some(Kinship::Same));
        let other_two = of(2, "1\t0/3000100\tx");
        for (own, other) in [
            (&other_two, &two),
            (&other_two, &four),
            (&four, &two),
            (&of(3, TWO), &four),
        ] {
            assert_eq!(own.within(other), None, "{own:?} {other:?}");
        }
    }

    #[test]
    fn a_history_continues_its_ancestors_up_to_each_fork() {
        let continues = |timeline, end| of(4, FOUR).continues(timeline, end);
        assert!(continues(1, 0x300_0060) && continues(2, 0x300_0061));
        assert!(!continues(1, 0x300_0061) && !continues(3, 0));
    }

    #[test]
    fn invalid_files_are_refused() {
        for (current, history) in [
            (2, ""),
            (1, TWO),
            (2, FOUR),
            (2, "1\tnowhere"),
            (2, "1\t0/100000000"),
        ] {
            assert_eq!(
                Timelines::parse(current, history),
                None,
                "{current} {history}"
            );
        }
    }

    #[test]
    fn a_position_is_read_from_the_newest_file_that_has_it() {
        let segment = |end| of(4, FOUR).segment(end, 16 << 20);
        assert_eq!(
            segment(0x300_0000),
            ("000000010000000000000002".to_owned(), 16 << 20)
        );
        assert_eq!(
            segment(0x300_0060),
            ("000000020000000000000003".to_owned(), 0x60)
        );
        assert_eq!(
            segment(0x1_0500_0000),
            ("000000020000000100000004".to_owned(), 16 << 20)
        );
        assert_eq!(
            segment(0x1_0500_0001),
            ("000000040000000100000005".to_owned(), 1)
        );
    }

    #[test]
    fn written_history_files_read_back() {
        let files = of(4, FOUR).history_files_after(1);
        let names: Vec<&str> = files.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["00000002.history", "00000004.history"]);
        assert_eq!(
            (of(2, &files[0].1), of(4, &files[1].1)),
            (of(2, TWO), of(4, FOUR))
        );
    }
}
