//! Where log lines go, and in which format.
//!
//! Every line is an event with fields. Under systemd journald stores the fields, a terminal gets
//! text, and anything else gets one JSON object per line.

mod journald;
mod outlet;
mod stderr;

use std::io::IsTerminal;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, fmt};

use self::journald::{Journal, Socket};
use self::outlet::Outlet;
use self::stderr::{Lines, Stderr};

/// How long a process that ends waits for a reader of its log that is behind.
const FLUSH_WAIT: Duration = Duration::from_secs(2);

static OUTLET: OnceLock<Arc<Outlet>> = OnceLock::new();

/// Filter used unless `POINTSMAN_LOG` is set. Of libraries only errors are logged: they warn about
/// what clients send, once per connection, so a client that keeps resetting HTTP/2 streams could
/// fill the disk. What rskafka calls an error is logged by its caller.
const USUAL: &str = "error,rskafka=off,pointsman=info";

/// The form of log lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum LogFormat {
    /// Journald under systemd, text on a terminal, else JSON.
    #[default]
    Auto,
    /// To journald, with fields.
    Journald,
    /// One JSON object per line, to standard error.
    Json,
    /// Text for people, to standard error.
    Text,
}

/// Starts logging for the rest of the process. `POINTSMAN_LOG` sets a filter (`debug`,
/// `pointsman::probe=trace`). By default the daemon's own events are logged from `info` on, and
/// only errors of libraries.
///
/// # Errors
/// journald was asked for and cannot be reached, or logging was started before.
pub fn start(format: LogFormat) -> Result<(), String> {
    let filter =
        || EnvFilter::try_from_env("POINTSMAN_LOG").unwrap_or_else(|_| EnvFilter::new(USUAL));
    let format = match format {
        LogFormat::Auto if std::env::var_os("JOURNAL_STREAM").is_some() => LogFormat::Journald,
        LogFormat::Auto if std::io::stderr().is_terminal() => LogFormat::Text,
        LogFormat::Auto => LogFormat::Json,
        chosen => chosen,
    };
    let outlet = match format {
        LogFormat::Journald => Outlet::new(
            Socket::open()
                .map_err(|why| format!("cannot reach journald: {why}; try --log json"))?,
        ),
        _ => Outlet::new(Stderr::new()),
    };

    let outlet = OUTLET.get_or_init(|| outlet);
    let lines = || Lines(Arc::clone(outlet));
    let layer = match format {
        LogFormat::Journald => Journal::new(Arc::clone(outlet))
            .with_filter(filter())
            .boxed(),
        LogFormat::Text => {
            let colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
            let text = fmt::layer()
                .with_writer(lines)
                .with_ansi(colour)
                .with_target(false);
            text.with_filter(filter()).boxed()
        }
        _ => {
            let json = fmt::layer().json().flatten_event(true).with_writer(lines);
            json.with_filter(filter()).boxed()
        }
    };

    tracing_subscriber::registry()
        .with(layer)
        .try_init()
        .map_err(|why| format!("logging: {why}"))
}

/// Gives a reader of the log that is behind a moment to catch up. Call it before the process ends.
pub fn flush() {
    if let Some(outlet) = OUTLET.get() {
        outlet.flush(FLUSH_WAIT);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn libraries_do_not_log_what_strangers_do() {
        let file = tempfile();
        let layer = fmt::layer()
            .with_ansi(false)
            .with_writer(Mutex::new(file.try_clone().unwrap()));
        let subscriber =
            tracing_subscriber::registry().with(layer.with_filter(EnvFilter::new(USUAL)));
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(target: "h2::proto::streams::recv", "one more reset");
            tracing::error!(target: "h2::proto", "an error");
            tracing::info!("our own");
            tracing::debug!("in detail");
        });
        let message = read(file);
        let lines: Vec<_> = message
            .lines()
            .filter_map(|line| line.split_once(": "))
            .collect();
        assert_eq!(lines.len(), 2, "{message}");
        assert!(
            message.contains("an error") && message.contains("our own"),
            "{message}"
        );
    }

    fn tempfile() -> std::fs::File {
        let path = std::env::temp_dir().join(format!("pointsman-log-{}", std::process::id()));
        let file = std::fs::File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(&path);
        std::fs::remove_file(path).unwrap();
        file.unwrap()
    }

    fn read(mut file: std::fs::File) -> String {
        use std::io::{Read as _, Seek as _};
        let mut message = String::new();
        file.rewind().unwrap();
        file.read_to_string(&mut message).unwrap();
        message
    }
}
