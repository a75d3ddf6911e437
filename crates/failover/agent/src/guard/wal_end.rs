//! Finds the end of a PostgreSQL primary's log in its files.
//!
//! A guard has no login at PostgreSQL. A session would also need a free connection, and a move would
//! take it for a privileged writer. The files have every acknowledged commit. They may also have a
//! few records that are not flushed yet, which only makes an estimated loss slightly larger.
//!
//! The layout of a page's header is the same in PostgreSQL 12 to 18.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_guard::GuardedRole;
use pointsman_store_protocol::guards::GuardedLog;
use tokio::sync::watch;

use super::server::Observation;

const READ_EVERY: Duration = Duration::from_millis(500);

/// The offset of `xlp_pageaddr`, the position at which a page begins. A recycled segment still has
/// the positions of its earlier use.
const PAGE_ADDRESS: u64 = 8;

/// The offsets of `xlp_sysid` and `xlp_xlog_blcksz`, which only a segment's first page has.
const SYSTEM: u64 = 24;
const PAGE_SIZE: u64 = 36;

/// The sizes of a page that PostgreSQL can be built with.
const PAGE_SIZES: std::ops::RangeInclusive<u32> = 1024..=65536;

/// Keeps reading the log while the server is a primary, for as long as a receiver exists. It uses a
/// thread of its own, because a failing disk blocks it.
pub(super) fn watch(
    data: PathBuf,
    seen: watch::Receiver<Observation>,
) -> watch::Receiver<Option<GuardedLog>> {
    let (report, log) = watch::channel(None);
    std::thread::spawn(move || {
        while !report.is_closed() {
            let is_primary = seen.borrow().role == GuardedRole::Writer;
            report.send_replace(if is_primary { wal_end(&data) } else { None });
            std::thread::sleep(READ_EVERY);
        }
    });
    log
}

/// `None` if the files cannot be read, as when a checkpoint has just renamed one.
fn wal_end(data: &Path) -> Option<GuardedLog> {
    let directory = data.join("pg_wal");
    let entries = fs::read_dir(&directory).ok()?.flatten();
    let mut names =
        Vec::from_iter(entries.filter_map(|it| SegmentName::parse(it.file_name().to_str()?)));
    names.sort_unstable();

    let timeline = names.last()?.timeline;
    names.retain(|name| name.timeline == timeline);

    let newest = last_where(names.len() as u64, |index| {
        Segment::open(&directory, names[index as usize])?.is_written_at(0)
    })?;
    let segment = Segment::open(&directory, names[newest as usize]).ok()?;
    Some(GuardedLog {
        system: u64::from_ne_bytes(segment.bytes_at(SYSTEM).ok()?),
        timeline,
        position: segment.end()?,
        gtids: None,
    })
}

/// The last of `count` indexes for which `holds` is true, if it is true for all earlier ones.
fn last_where(count: u64, holds: impl Fn(u64) -> io::Result<bool>) -> Option<u64> {
    let mut known_true = 0;
    let mut first_false = count;
    while known_true < first_false {
        let middle = known_true + (first_false - known_true) / 2;
        if holds(middle).ok()? {
            known_true = middle + 1;
        } else {
            first_false = middle;
        }
    }
    known_true.checked_sub(1)
}

/// The three numbers in the name of a segment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct SegmentName {
    timeline: u32,
    /// The upper half of its positions.
    high: u32,
    /// Its number among the segments with that upper half.
    number: u32,
}

impl SegmentName {
    fn parse(name: &str) -> Option<Self> {
        if name.len() != 24 {
            return None;
        }

        let part = |at: usize| u32::from_str_radix(name.get(at..at + 8)?, 16).ok();
        Some(Self {
            timeline: part(0)?,
            high: part(8)?,
            number: part(16)?,
        })
    }
}

struct Segment {
    file: File,
    length: u64,
    /// The position at which it begins.
    start: u64,
}

impl Segment {
    fn open(directory: &Path, name: SegmentName) -> io::Result<Self> {
        let SegmentName {
            timeline,
            high,
            number,
        } = name;
        let file = File::open(directory.join(format!("{timeline:08X}{high:08X}{number:08X}")))?;
        let length = file.metadata()?.len();
        let start = (u64::from(high) << 32).saturating_add(length.saturating_mul(number.into()));
        Ok(Self {
            file,
            length,
            start,
        })
    }

    fn bytes_at<const N: usize>(&self, offset: u64) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }

    /// Whether the page at this offset belongs to the log under the segment's present name.
    fn is_written_at(&self, offset: u64) -> io::Result<bool> {
        let address = u64::from_ne_bytes(self.bytes_at(offset + PAGE_ADDRESS)?);
        Ok(address.checked_sub(offset) == Some(self.start))
    }

    /// The position after the last byte that is not zero. PostgreSQL writes whole pages, whose
    /// unused part is zero. A record may end with zeros too, so this is never beyond the true end.
    fn end(&self) -> Option<u64> {
        let page_size = u32::from_ne_bytes(self.bytes_at(PAGE_SIZE).ok()?);
        if !PAGE_SIZES.contains(&page_size) {
            return None;
        }

        let mut page = vec![0_u8; page_size as usize];
        let page_size = u64::from(page_size);
        let pages = self.length / page_size;
        let offset = page_size * last_where(pages, |page| self.is_written_at(page * page_size))?;
        self.file.read_exact_at(&mut page, offset).ok()?;

        let used = page.iter().rposition(|byte| *byte != 0)? + 1;
        Some(self.start + offset + used as u64)
    }
}
