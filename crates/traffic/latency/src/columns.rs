//! Splits lines into the fields of a sample: at spaces, or as CSV whose header may name the
//! columns.

use super::sample::{RoundTrip, SampleError};

/// The names that a header may give to each field, in the order of the fields without a header.
const NAMES: [&[&str]; 5] = [
    &["time", "timestamp"],
    &["client", "client_ip", "ip", "address"],
    &["region"],
    &[
        "milliseconds",
        "ms",
        "rtt",
        "rtt_ms",
        "latency",
        "latency_ms",
    ],
    &["resolver"],
];
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Reads the lines of one file.
#[derive(Default, Debug)]
pub struct Columns {
    /// The column of each field, according to the last header.
    named: Option<[Option<usize>; 5]>,
}

impl Columns {
    /// Reads a line; `None` if it is empty, a comment or a header. Files that were concatenated
    /// have several headers.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn parse<'a>(&mut self, line: &'a [u8]) -> Result<Option<RoundTrip<'a>>, SampleError> {
        let line = line
            .strip_prefix(BYTE_ORDER_MARK)
            .unwrap_or(line)
            .trim_ascii();
        if line.is_empty() || line.starts_with(b"#") {
            return Ok(None);
        }

        let cells = cells(std::str::from_utf8(line).map_err(|_| SampleError::Fields)?);
        self.sample(&cells).map(Some).or_else(|why| {
            self.named = Some(header(&cells).ok_or(why)?);
            Ok(None)
        })
    }

    fn sample<'a>(&self, cells: &[&'a str]) -> Result<RoundTrip<'a>, SampleError> {
        let columns = self
            .named
            .or((cells.len() <= NAMES.len()).then_some([0, 1, 2, 3, 4].map(Some)));
        let fields = columns
            .ok_or(SampleError::Fields)?
            .map(|column| cells.get(column?).copied());
        let [Some(at), Some(client), Some(region), Some(time), resolver] = fields else {
            return Err(SampleError::Fields);
        };

        RoundTrip::of(
            [at, client, region, time],
            resolver.filter(|word| !["", "-"].contains(word)),
        )
    }
}

fn cells(line: &str) -> Vec<&str> {
    let first = line.chars().find(|letter| [',', ';'].contains(letter));

    // A time such as `14:05:00,5Z` has a comma too.
    let Some(separator) = first.filter(|first| line.matches(*first).count() >= 3) else {
        return line.split_ascii_whitespace().collect();
    };

    let mut is_quoted = false;
    let separates = |letter| {
        is_quoted ^= letter == '"';
        letter == separator && !is_quoted
    };
    line.split(separates)
        .map(|cell| cell.trim_ascii().trim_matches('"'))
        .collect()
}

/// The column of each field, if the cells name all but the resolver.
fn header(cells: &[&str]) -> Option<[Option<usize>; 5]> {
    let column = |names: &[&str]| {
        cells
            .iter()
            .position(|cell| names.iter().any(|name| cell.eq_ignore_ascii_case(name)))
    };
    Some(NAMES.map(column)).filter(|columns| columns[..4].iter().all(Option::is_some))
}
