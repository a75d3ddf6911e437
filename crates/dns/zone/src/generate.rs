//! `$GENERATE`, as BIND reads it: one line for each number of a range.
//!
//! ```text
//! $GENERATE 1-254       $        IN PTR    host-$.example.com.
//! $GENERATE 0-65535/16  net-${0,4,x}  A    10.0.$.1
//!           start-stop/step  ${offset,width,base}
//! ```

use pointsman_wire::decimal;

/// Maximum number of lines that one directive generates.
const LINES_MAX: u64 = 1 << 20;

/// The numbers of a range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Range {
    start: u32,
    stop: u32,
    step: u32,
}

impl Range {
    /// Reads `1-254` or `0-100/10`.
    ///
    /// # Errors
    /// The range is malformed or too large.
    pub(super) fn parse(text: &[u8]) -> Result<Self, String> {
        let shown = String::from_utf8_lossy(text);
        let read = || {
            let (start, rest) = text.split_at(text.iter().position(|octet| *octet == b'-')?);
            let mut parts = rest[1..].split(|octet| *octet == b'/');
            let number = |digits: &[u8]| u32::try_from(decimal(digits)?).ok();
            let stop = number(parts.next()?)?;
            let step = parts.next().map_or(Some(1), number)?;
            let range = Self {
                start: number(start)?,
                stop,
                step,
            };
            (parts.next().is_none() && step > 0 && range.start <= stop).then_some(range)
        };

        let range =
            read().ok_or_else(|| format!("`{shown}` is not a range like 1-254 or 0-100/10"))?;
        if u64::from(range.stop - range.start) / u64::from(range.step) < LINES_MAX {
            Ok(range)
        } else {
            Err(format!("`{shown}` generates more than {LINES_MAX} lines"))
        }
    }

    pub(super) fn numbers(self) -> impl Iterator<Item = u32> {
        (self.start..=self.stop).step_by(self.step as usize)
    }
}

/// Appends a word with the number in place of each `$`.
///
/// # Errors
/// The text in braces after a `$` is not a valid format.
pub(super) fn fill(word: &[u8], number: u32, out: &mut Vec<u8>) -> Result<(), String> {
    let mut rest = word;
    while let Some((octet, after)) = rest.split_first() {
        rest = after;
        match octet {
            b'\\' if after.first() == Some(&b'$') => {
                out.push(b'$');
                rest = &after[1..];
            }
            b'$' if after.first() == Some(&b'$') => {
                out.push(b'$');
                rest = &after[1..];
            }
            b'$' if after.first() == Some(&b'{') => {
                let end = after
                    .iter()
                    .position(|octet| *octet == b'}')
                    .ok_or("`${` is never closed")?;
                format(&after[1..end], number, out).ok_or_else(|| {
                    format!(
                        "`${}` is not like ${{0,3,d}}",
                        String::from_utf8_lossy(&after[..=end])
                    )
                })?;
                rest = &after[end + 1..];
            }
            b'$' => out.extend(number.to_string().bytes()),
            _ => out.push(*octet),
        }
    }

    Ok(())
}

/// Appends a number in a format like `offset`, `offset,width` or `offset,width,base`. The base is
/// decimal, octal, hexadecimal, or hexadecimal digits with dots between them, the lowest digit
/// first.
fn format(text: &[u8], number: u32, out: &mut Vec<u8>) -> Option<()> {
    let text = std::str::from_utf8(text).ok()?;
    let mut parts = text.split(',');
    let offset: i64 = parts.next()?.parse().ok()?;
    let width: usize = parts
        .next()
        .map_or(Some(0), |width| width.parse().ok())
        .filter(|width| *width < 64)?;
    let value = u64::try_from(i64::from(number) + offset).ok()?;
    let written = match parts.next().unwrap_or("d") {
        "d" => format!("{value:0width$}"),
        "o" => format!("{value:0width$o}"),
        "x" => format!("{value:0width$x}"),
        "X" => format!("{value:0width$X}"),
        base @ ("n" | "N") => {
            // The width counts the dots, as BIND does.
            let digits = width.div_ceil(2).max(1);
            let digits = if base == "n" {
                format!("{value:0digits$x}")
            } else {
                format!("{value:0digits$X}")
            };
            let nibbles: Vec<String> = digits.chars().rev().map(String::from).collect();
            nibbles.join(".")
        }
        _ => return None,
    };

    out.extend(written.bytes());
    parts.next().is_none().then_some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(word: &str, number: u32) -> Result<String, String> {
        let mut out = Vec::new();
        fill(word.as_bytes(), number, &mut out).map(|()| String::from_utf8(out).unwrap())
    }

    #[test]
    fn ranges_are_as_bind_has_them() {
        let numbers = |text: &str| {
            Range::parse(text.as_bytes()).map(|range| range.numbers().collect::<Vec<_>>())
        };
        assert_eq!(numbers("1-3"), Ok(vec![1, 2, 3]));
        assert_eq!(numbers("0-10/5"), Ok(vec![0, 5, 10]));
        for bad in [
            "1",
            "3-1",
            "1-3/0",
            "a-b",
            "1-2-3",
            "1-3/1/1",
            "0-4294967295",
        ] {
            assert!(numbers(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_dollar_is_the_number() {
        assert_eq!(filled("host-$.a", 7).unwrap(), "host-7.a");
        assert_eq!(filled("${-1,3}", 7).unwrap(), "006");
        assert_eq!(
            filled("${0,4,x}-${0,2,o}-${250,0,X}", 10).unwrap(),
            "000a-12-104"
        );
        assert_eq!(filled("${0,3,n}", 0x2a).unwrap(), "a.2");
        assert_eq!(filled(r"\$$$", 7).unwrap(), "$$");
        assert!(filled("${x}", 7).is_err() && filled("${1", 7).is_err());
    }
}
