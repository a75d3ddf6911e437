//! Writes log lines to standard error.

use std::io::{self, Write};
use std::sync::Arc;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, fstat};
use rustix::io::Errno;

use super::outlet::{Outlet, Sink, WAIT};

/// A pipe that is ready takes this many bytes without blocking (`PIPE_BUF` in pipe(7)).
const READY_BYTES: usize = 4096;

/// Other processes share the descriptor, so it stays blocking, and is polled before each write.
pub(super) struct Stderr {
    /// During an upgrade two processes append to the file, so a line must be one write.
    is_file: bool,
}

impl Stderr {
    pub fn new() -> Self {
        Self {
            is_file: fstat(io::stderr())
                .is_ok_and(|it| FileType::from_raw_mode(it.st_mode).is_file()),
        }
    }
}

impl Sink for Stderr {
    fn write(&self, line: &[u8]) -> usize {
        let stderr = io::stderr();
        let limit = Timespec::try_from(WAIT).unwrap_or_default();
        if !self.is_file
            && matches!(
                poll(&mut [PollFd::new(&stderr, PollFlags::OUT)], Some(&limit)),
                Ok(0) | Err(Errno::INTR)
            )
        {
            return 0;
        }

        let part = if self.is_file {
            line
        } else {
            &line[..line.len().min(READY_BYTES)]
        };
        match rustix::io::write(&stderr, part) {
            Ok(written @ 1..) => written,
            Err(Errno::INTR | Errno::AGAIN) => 0,
            Ok(0) | Err(_) => line.len(),
        }
    }
}

/// What the formatter writes to. It passes each line in one call.
pub(super) struct Lines(pub Arc<Outlet>);

impl Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.submit(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
