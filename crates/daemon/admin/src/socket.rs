//! The control socket: all routes, without credentials.
//!
//! A user who can open the socket may give orders; its mode and its directory decide that. The uid
//! of the client is recorded together with the owner that the order names.

use std::io;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Arc;

use axum::extract::Extension;
use pointsman_control::{Handle, Reloader};
use tokio::net::{UnixListener, UnixStream};

use super::access::Caller;
use super::limit::{self, Limits};
use super::metrics::Metrics;
use super::routes;
use super::shared::Shared;

/// Most concurrent connections on the control socket.
const CONNECTIONS_MAX: usize = 64;
/// Mode of the socket: only the daemon's user and group may open it.
const MODE: u32 = 0o660;

/// Opens the socket, and replaces one that is left over from a process that was killed.
///
/// # Errors
/// Another daemon listens there, or the path cannot be used.
fn open(path: &Path) -> io::Result<UnixListener> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory)?;
    }

    if let Ok(there) = std::fs::symlink_metadata(path) {
        if !there.file_type().is_socket() {
            let why =
                "the file exists and is not a socket: name another path as `listen: control:`";
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, why));
        }

        // A socket that nobody listens on was left behind by a process that was killed.
        if std::os::unix::net::UnixStream::connect(path).is_ok() {
            let why = format!("another daemon listens on {}", path.display());
            return Err(io::Error::new(io::ErrorKind::AddrInUse, why));
        }

        std::fs::remove_file(path)?;
    }

    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(MODE))?;
    Ok(listener)
}

/// Replaces the socket of a running daemon in one step, so that every client reaches one of the two
/// daemons.
fn replace(path: &Path) -> io::Result<UnixListener> {
    let temporary = path.with_extension("next");
    let _ = std::fs::remove_file(&temporary);
    let listener = open(&temporary)?;
    std::fs::rename(&temporary, path)?;
    Ok(listener)
}

/// Opens the control socket and serves it in a task of its own. `succeeds`: this process takes over
/// from another daemon, and replaces its socket.
///
/// # Errors
/// The message names the path, and what is wrong with it.
pub fn serve(
    path: &Path,
    succeeds: bool,
    handle: Handle,
    reloader: Arc<Reloader>,
    metrics: Metrics,
) -> Result<(), String> {
    let listener = if succeeds { replace(path) } else { open(path) };
    let listener = listener.map_err(|why| format!("control socket {}: {why}", path.display()))?;
    let router = routes::unchecked(Shared {
        handle,
        reloader,
        metrics,
    });
    let for_peer = move |stream: &UnixStream| {
        let peer = Caller::Local {
            uid: stream.peer_cred().ok().map(|user| user.uid()),
        };
        router.clone().layer(Extension(peer))
    };
    tokio::spawn(limit::serve(
        listener,
        Limits::of(CONNECTIONS_MAX),
        for_peer,
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_stale_socket_is_replaced() {
        let directory =
            std::env::temp_dir().join(format!("pointsman-control-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let file = directory.join("pointsman.yaml");
        let socket = directory.join("control.sock");
        std::fs::write(&file, "version: 1").unwrap();
        let refused = open(&file).unwrap_err().to_string();
        let kept = std::fs::read_to_string(&file);
        let first = open(&socket).unwrap();
        let taken = open(&socket).unwrap_err().to_string();
        drop(first);
        let again = open(&socket);
        std::fs::remove_dir_all(&directory).unwrap();
        assert!(refused.contains("name another path"), "{refused}");
        assert_eq!(kept.unwrap(), "version: 1");
        assert!(taken.contains("another daemon listens"), "{taken}");
        assert!(again.is_ok(), "left behind by a process that was killed");
    }
}
