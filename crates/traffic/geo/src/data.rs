//! Reads values in MaxMind's format (<https://maxmind.github.io/MaxMind-DB/>, "Data Section"), as
//! far as they are needed: a field is found by its path, and other values are skipped.
//!
//! A file may contain anything: every offset is checked, and a record with implausibly many values
//! is rejected. (The reader on crates.io trusts sizes, and overflows on a damaged file.)

/// Maximum number of values read or skipped for one path. A City record has about a hundred.
const VALUES_MAX: u32 = 10_000;

/// Why a value cannot be read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ReadError {
    /// The file is damaged; the text says how.
    Damaged(&'static str),
    /// It is a value of another kind; the text names the expected one.
    WrongType(&'static str),
}

/// A section of a file that contains values.
#[derive(Clone, Copy)]
pub(super) struct Data<'a>(pub(super) &'a [u8]);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Pointer,
    Text,
    Double,
    Unsigned,
    Map,
    Array,
    /// The size is the value, and nothing follows.
    Bool,
    /// Octets and other numbers, which are not needed here.
    Other,
}

/// The head of a value. `size` counts octets, for a map pairs, for an array values; for a pointer
/// it is the offset that it points to.
struct Head {
    kind: Kind,
    size: usize,
    /// Offset of the content.
    at: usize,
}

impl<'a> Data<'a> {
    /// The offset of the value that a key has in a map.
    pub(super) fn field(&self, map: usize, key: &str) -> Result<Option<usize>, ReadError> {
        let map = self.follow(map)?;
        if map.kind != Kind::Map {
            return Err(ReadError::WrongType("a map"));
        }

        let mut at = map.at;
        let mut left = VALUES_MAX;
        for _ in 0..map.size {
            let found = self.text(at)? == key;
            at = self.after(at, &mut left)?;
            if found {
                return Ok(Some(at));
            }
            at = self.after(at, &mut left)?;
        }

        Ok(None)
    }

    /// The offset of the value at a path of keys.
    pub(super) fn path(&self, map: usize, keys: &[&str]) -> Result<Option<usize>, ReadError> {
        let mut at = map;
        for key in keys {
            match self.field(at, key)? {
                Some(next) => at = next,
                None => return Ok(None),
            }
        }
        Ok(Some(at))
    }

    /// The offset of the first value in an array.
    pub(super) fn first(&self, array: usize) -> Result<Option<usize>, ReadError> {
        let array = self.follow(array)?;
        match array.kind {
            Kind::Array => Ok((array.size > 0).then_some(array.at)),
            _ => Err(ReadError::WrongType("an array")),
        }
    }

    pub(super) fn text(&self, at: usize) -> Result<&'a str, ReadError> {
        let head = self.follow(at)?;
        match head.kind {
            Kind::Text => std::str::from_utf8(self.octets(&head)?)
                .map_err(|_| ReadError::Damaged("a text is not UTF-8")),
            _ => Err(ReadError::WrongType("a text")),
        }
    }

    /// A number that is not negative. Its leading zero octets are left out, so that no octets mean
    /// 0.
    pub(super) fn unsigned(&self, at: usize) -> Result<u64, ReadError> {
        let head = self.follow(at)?;
        match head.kind {
            Kind::Unsigned if head.size <= 8 => Ok(self
                .octets(&head)?
                .iter()
                .fold(0, |number, octet| number << 8 | u64::from(*octet))),
            _ => Err(ReadError::WrongType("a number")),
        }
    }

    pub(super) fn double(&self, at: usize) -> Result<f64, ReadError> {
        let head = self.follow(at)?;
        let octets = match head.kind {
            Kind::Double => <[u8; 8]>::try_from(self.octets(&head)?).ok(),
            _ => None,
        };
        octets
            .map(f64::from_be_bytes)
            .ok_or(ReadError::WrongType("a number with a fraction"))
    }

    fn octets(&self, head: &Head) -> Result<&'a [u8], ReadError> {
        let rest = self.0.get(head.at..).unwrap_or_default();
        rest.get(..head.size).ok_or(ReadError::Damaged(
            "a value extends past the end of the file",
        ))
    }

    /// The offset after the value at `at`. `left` is how many more values may be read.
    fn after(&self, at: usize, left: &mut u32) -> Result<usize, ReadError> {
        let mut at = at;
        let mut values = 1usize;
        while values > 0 {
            *left = left
                .checked_sub(1)
                .ok_or(ReadError::Damaged("a record has no end"))?;
            let head = self.head(at)?;
            values -= 1;
            at = head.at;
            match head.kind {
                Kind::Map => values += head.size * 2,
                Kind::Array => values += head.size,
                Kind::Pointer | Kind::Bool => {}
                _ => at += self.octets(&head)?.len(),
            }
        }

        Ok(at)
    }

    /// The value at an offset, or the one that it points to.
    fn follow(&self, at: usize) -> Result<Head, ReadError> {
        let head = self.head(at)?;
        if head.kind != Kind::Pointer {
            return Ok(head);
        }

        let head = self.head(head.size)?;
        match head.kind {
            Kind::Pointer => Err(ReadError::Damaged("a pointer leads to a pointer")),
            _ => Ok(head),
        }
    }

    fn head(&self, at: usize) -> Result<Head, ReadError> {
        let mut at = at;
        let mut number = |octets: usize| {
            let rest = self.0.get(at..).unwrap_or_default();
            let taken = rest.get(..octets).ok_or(ReadError::Damaged(
                "a value extends past the end of the file",
            ))?;
            at += octets;
            Ok(taken
                .iter()
                .fold(0, |number, octet| number << 8 | usize::from(*octet)))
        };

        let control = number(1)?;
        let kind = match control >> 5 {
            0 => 7 + number(1)?,
            kind => kind,
        };
        let kind = match kind {
            1 => Kind::Pointer,
            2 => Kind::Text,
            3 => Kind::Double,
            5 | 6 | 9 => Kind::Unsigned,
            7 => Kind::Map,
            11 => Kind::Array,
            14 => Kind::Bool,
            4 | 8 | 10 | 15 => Kind::Other,
            _ => return Err(ReadError::Damaged("a value has an unknown type")),
        };

        let size = match (kind, control & 31) {
            // The low five bits hold the pointer's own size and its upper bits.
            (Kind::Pointer, low) => {
                let upper = low & 7;
                let lower = low >> 3;
                match lower {
                    0 => (upper << 8) + number(1)?,
                    1 => (upper << 16) + number(2)? + 2048,
                    2 => (upper << 24) + number(3)? + 526_336,
                    _ => number(4)?,
                }
            }
            (_, 29) => 29 + number(1)?,
            (_, 30) => 285 + number(2)?,
            (_, 31) => 65_821 + number(3)?,
            (_, size) => size,
        };

        Ok(Head { kind, size, at })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_found_by_their_paths() {
        // {"a": [true, "x"], "b": → {"c": 258, "d": 1.5}}, and the map pointed to before it.
        let mut bytes = vec![
            7 << 5 | 2,
            2 << 5 | 1,
            b'c',
            5 << 5 | 2,
            1,
            2,
            2 << 5 | 1,
            b'd',
            3 << 5 | 8,
        ];
        bytes.extend(1.5f64.to_be_bytes());
        let map = bytes.len();
        bytes.extend([7 << 5 | 2, 2 << 5 | 1, b'a', 2, 4, 1, 7, 2 << 5 | 1, b'x']);
        bytes.extend([2 << 5 | 1, b'b', 1 << 5, 0]);
        let data = Data(&bytes);
        let at = |keys: &[&str]| data.path(map, keys).unwrap().unwrap();
        assert_eq!(data.unsigned(at(&["b", "c"])), Ok(258));
        assert_eq!(data.double(at(&["b", "d"])), Ok(1.5));
        assert_eq!(
            data.first(at(&["a"])).map(|first| first.is_some()),
            Ok(true)
        );
        assert_eq!(data.path(map, &["c"]), Ok(None));
        assert_eq!(
            data.path(map, &["a", "c"]),
            Err(ReadError::WrongType("a map"))
        );
        assert_eq!(
            data.text(at(&["b", "c"])),
            Err(ReadError::WrongType("a text"))
        );
    }

    #[test]
    fn endless_values_are_rejected() {
        // An array of 16 million arrays of as many.
        let endless = [7 << 5 | 2, 2 << 5 | 1, b'a', 31, 4, 255, 255, 255].repeat(2);
        assert!(matches!(
            Data(&endless).field(0, "b"),
            Err(ReadError::Damaged(_))
        ));
        let maps = [7 << 5 | 28].repeat(100_000);
        assert!(matches!(
            Data(&maps).field(0, "b"),
            Err(ReadError::WrongType(_) | ReadError::Damaged(_))
        ));
        let pointers = [1 << 5, 0, 1 << 5, 0];
        assert_eq!(
            Data(&pointers).text(2),
            Err(ReadError::Damaged("a pointer leads to a pointer"))
        );
        assert!(matches!(
            Data(&[2 << 5 | 31, 255, 255, 255]).text(0),
            Err(ReadError::Damaged(_))
        ));
        assert!(matches!(
            Data(&[1 << 5 | 3 << 3, 255, 255, 255, 255]).text(0),
            Err(ReadError::Damaged(_))
        ));
    }
}
