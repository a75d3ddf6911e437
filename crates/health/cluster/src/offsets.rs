//! The replication history of a Redis or Valkey server.
//!
//! A replication ID names one stream of writes, and an offset counts the bytes of that stream. A
//! promotion starts a new ID and continues the offsets, and the server remembers where the ID
//! before it ended. Servers with the same ID and offset hold the same data.

use std::fmt;

/// A position in the stream with one replication ID.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamOffset {
    /// The replication ID.
    pub id: String,
    /// The number of bytes up to this position.
    pub offset: u64,
}

impl StreamOffset {
    /// Parses `id:offset`.
    fn parse(text: &str) -> Option<Self> {
        let (id, offset) = text.split_once(':')?;
        Some(Self {
            id: id.to_owned(),
            offset: offset.parse().ok()?,
        })
    }
}

/// The parts of replication streams that a server has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Offsets {
    /// Where the server's history ends.
    pub current: StreamOffset,
    /// Where the server left the previous stream, if it remembers one.
    pub previous: Option<StreamOffset>,
}

impl Offsets {
    /// The end of each stream, newest first.
    pub fn streams(&self) -> impl Iterator<Item = &StreamOffset> {
        std::iter::once(&self.current).chain(&self.previous)
    }

    /// How many bytes of `other` this history lacks; `None` if the two share no stream.
    pub fn lacks(&self, other: &Self) -> Option<u64> {
        let mut shared_until = None;
        for ours in self.streams() {
            for theirs in other.streams().filter(|theirs| theirs.id == ours.id) {
                shared_until = shared_until.max(Some(ours.offset.min(theirs.offset)));
            }
        }

        Some(other.current.offset.saturating_sub(shared_until?))
    }

    /// Parses the text that `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        let Some((current, previous)) = text.split_once(',') else {
            return Some(Self {
                current: StreamOffset::parse(text)?,
                previous: None,
            });
        };

        Some(Self {
            current: StreamOffset::parse(current)?,
            previous: Some(StreamOffset::parse(previous)?),
        })
    }
}

impl fmt::Display for Offsets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.current.id, self.current.offset)?;
        if let Some(previous) = &self.previous {
            write!(f, ",{}:{}", previous.id, previous.offset)?;
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_are_compared_only_within_a_shared_stream() {
        // Two histories, what the first lacks of the second, and the reverse.
        for (one, other, lacks, surplus) in [
            ("a:100", "a:100", Some(0), Some(0)),
            ("a:60", "a:100", Some(40), Some(0)),
            ("b:150,a:100", "a:100", Some(0), Some(50)),
            ("b:150,a:100", "a:60", Some(0), Some(90)),
            ("b:150,a:100", "a:150", Some(50), Some(50)),
            ("b:150,a:100", "c:90,a:70", Some(20), Some(80)),
            ("b:150,a:100", "b:120,a:100", Some(0), Some(30)),
            ("a:100", "b:100", None, None),
            ("c:300,b:200", "a:100", None, None),
        ] {
            let [first, second] = [one, other].map(|text| Offsets::parse(text).unwrap());
            assert_eq!(
                (first.lacks(&second), second.lacks(&first)),
                (lacks, surplus),
                "{one} {other}"
            );
            assert_eq!(first.to_string(), one);
        }
        assert_eq!(
            ["", "a", "a:1,", "a:-1"].map(Offsets::parse),
            [None, None, None, None]
        );
    }
}
