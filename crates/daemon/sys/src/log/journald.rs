//! Sends events to journald in its native protocol (<https://systemd.io/JOURNAL_NATIVE_PROTOCOL/>).
//!
//! The crate `tracing-journald` is not used, because it blocks for as long as journald does not
//! read.

use std::fmt::Debug;
use std::io::{self, ErrorKind};
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::sync::Arc;

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use super::outlet::{Outlet, Sink, WAIT};

const SOCKET: &str = "/run/systemd/journal/socket";
/// Longer values are cut, so that an entry fits into a datagram.
const VALUE_BYTES_MAX: usize = 48 << 10;

/// It is not connected, so that it survives a restart of journald.
pub(super) struct Socket(UnixDatagram);

impl Socket {
    pub fn open() -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(WAIT))?;
        // journald discards an empty entry.
        match socket.send_to(&[], SOCKET) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(Self(socket)),
        }
    }
}

impl Sink for Socket {
    fn write(&self, entry: &[u8]) -> usize {
        match self.0.send_to(entry, SOCKET) {
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                0
            }
            _ => entry.len(),
        }
    }
}

pub(super) struct Journal {
    outlet: Arc<Outlet>,
    identifier: String,
}

impl Journal {
    pub fn new(outlet: Arc<Outlet>) -> Self {
        let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
        Self {
            outlet,
            identifier: program
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned(),
        }
    }
}

impl<S: Subscriber> Layer<S> for Journal {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let about = event.metadata();
        let priority = match *about.level() {
            Level::ERROR => "3",
            Level::WARN => "4",
            Level::INFO => "5",
            Level::DEBUG => "6",
            Level::TRACE => "7",
        };

        let mut entry = Entry(Vec::new());
        entry.add("PRIORITY", priority);
        entry.add("SYSLOG_IDENTIFIER", &self.identifier);
        entry.add("TARGET", about.target());
        if let Some((file, line)) = about.file().zip(about.line()) {
            entry.add("CODE_FILE", file);
            entry.add("CODE_LINE", &line.to_string());
        }

        event.record(&mut entry);
        self.outlet.submit(&entry.0);
    }
}

struct Entry(Vec<u8>);

impl Entry {
    /// Uses the form with a length, in which a line break in the value cannot begin another field.
    fn add(&mut self, name: &str, value: &str) {
        let value = &value.as_bytes()[..value.len().min(VALUE_BYTES_MAX)];
        let length = (value.len() as u64).to_le_bytes();
        self.0
            .extend([name.as_bytes(), b"\n", &length, value, b"\n"].concat());
    }
}

impl Visit for Entry {
    fn record_str(&mut self, field: &Field, value: &str) {
        let name = field
            .name()
            .to_ascii_uppercase()
            .replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        match name.as_str() {
            "MESSAGE" => self.add(&name, value),
            _ => self.add(&format!("POINTSMAN_{name}"), value),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}
