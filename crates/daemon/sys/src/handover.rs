//! Hands the service over from a running daemon to a new process, such as an upgraded binary, on
//! the same sockets.
//!
//! ```text
//!  running daemon                     its successor
//!    starts it ── sockets ──────────► reads the configuration, prepares all it can
//!    closes the store ◄── prepared ──
//!        ── go ─────────────────────► opens the store, serves
//!    stops ◄────────────── serving ──
//!        ── end of file ────────────► reads QUIC, too
//! ```
//! The two processes talk over a socket pair, which is the successor's standard input: nothing else
//! is inherited by accident, and when one process dies the other reads the end of file. If anything
//! goes wrong before `serving`, the running daemon continues. Both answer from the same sockets for
//! a moment, so that no query waits in a socket that nobody reads. Only QUIC has one reader at a
//! time: its connections live in one process, and the other one cannot decrypt their packets.

use std::ffi::OsString;
use std::fmt;
use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use pointsman_io::Clock;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};

use crate::socket_activation::PassedSockets;

/// Environment variable that tells a process that it is a successor.
const VARIABLE: &str = "POINTSMAN_SUCCEEDS";
/// Its value if the running daemon hands over only while no stage is running. Earlier releases set
/// `1`, and accept any value.
const WAITS_FOR_STAGES: &str = "2";
/// Descriptors per message. The kernel allows 253 (unix(7), SCM_MAX_FD).
const CHUNK: usize = 64;
/// Most sockets handed over: enough for thousands of addresses with one socket per thread.
const SOCKETS_MAX: usize = 16_384;
/// Longest message between the two processes, in bytes.
const MESSAGE_BYTES_MAX: usize = 64;
/// How long the successor waits for permission to open the store. After that the running daemon
/// counts as failed.
const GO_WAIT: Duration = Duration::from_secs(60);
/// How long the successor waits until the previous daemon has left the sockets. After that it
/// counts as hung.
const LEAVE_WAIT: Duration = Duration::from_secs(5);

const PREPARED: &str = "prepared";
const GO: &str = "go";
const SERVING: &str = "serving";

/// All that is needed to start a successor. It is collected when this process starts, since the
/// program on disk may be another one later.
pub struct Succession {
    program: PathBuf,
    arguments: Vec<OsString>,
    sockets: Vec<OwnedFd>,
}

impl Succession {
    /// The program at the path from which this process was started, with the same arguments, on
    /// these sockets.
    ///
    /// # Errors
    /// The path of the running program is unknown.
    pub fn of_this_process(sockets: Vec<OwnedFd>) -> io::Result<Self> {
        let running = std::env::current_exe()?;
        let program = path_as_started(&running).unwrap_or(running);
        Ok(Self {
            program,
            arguments: std::env::args_os().skip(1).collect(),
            sockets,
        })
    }

    /// Path of the program that would be started.
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// Starts the successor and hands it the sockets. It writes to the same log.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn begin(&self) -> io::Result<Successor> {
        let (line, theirs) = UnixStream::pair()?;
        let child = Command::new(&self.program)
            .args(&self.arguments)
            .env(VARIABLE, WAITS_FOR_STAGES)
            .envs(
                PassedSockets::are_of_systemd()
                    .then_some((crate::socket_activation::OF_SYSTEMD, "1")),
            )
            // These variables are meant for this process only (sd_watchdog_enabled(3),
            // sd_listen_fds(3)).
            .env_remove("WATCHDOG_PID")
            .env_remove("LISTEN_PID")
            .env_remove("LISTEN_FDS")
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .spawn()?;
        let successor = Successor {
            child,
            line,
            served: false,
        };
        let sockets: Vec<_> = self.sockets.iter().map(AsFd::as_fd).collect();
        match send_sockets(&successor.line, &sockets) {
            // The successor has already ended; `prepared` will report how.
            Err(why)
                if matches!(
                    why.kind(),
                    io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset
                ) => {}
            sent => sent?,
        }

        Ok(successor)
    }
}

/// The path by which the `running` program was started, with its symbolic links, so that an upgrade
/// follows a link that is changed later. `None` if the first argument does not lead to that
/// program.
fn path_as_started(running: &Path) -> Option<PathBuf> {
    let name = PathBuf::from(std::env::args_os().next()?);
    let candidates = match name.components().count() {
        1 => std::env::split_paths(&std::env::var_os("PATH")?)
            .map(|directory| directory.join(&name))
            .collect(),
        _ => vec![name],
    };
    let mut paths = candidates
        .into_iter()
        .filter_map(|path| std::path::absolute(path).ok());

    // A link in /proc keeps pointing at the old file after that was replaced.
    paths.find(|path| {
        !path.starts_with("/proc") && path.canonicalize().is_ok_and(|target| target == running)
    })
}

impl fmt::Debug for Succession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Succession({}, {} sockets)",
            self.program.display(),
            self.sockets.len()
        )
    }
}

/// A process that is to take over. If this value is dropped before the process serves, the process
/// is killed. If it is dropped afterwards, the process learns that this daemon no longer reads the
/// sockets.
#[derive(Debug)]
pub struct Successor {
    child: Child,
    line: UnixStream,
    served: bool,
}

impl Successor {
    /// Process id of the successor.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Waits until the successor has prepared everything that it can without the store. Blocks.
    ///
    /// # Errors
    /// The successor ended or took too long; its own log says why.
    pub fn prepared(&mut self, timeout: Duration) -> Result<(), String> {
        self.expect_message(PREPARED, timeout)
    }

    /// Lets the successor open the store, and waits until it serves. Blocks.
    ///
    /// # Errors
    /// The successor ended or took too long. It is killed, and the store can be opened again.
    pub fn serves(&mut self, timeout: Duration) -> Result<(), String> {
        let sent =
            send_message(&self.line, GO).map_err(|why| format!("the new process is gone: {why}"));
        let served = sent.and_then(|()| self.expect_message(SERVING, timeout));
        self.served = served.is_ok();
        if !self.served {
            self.end();
        }
        served
    }

    fn expect_message(&mut self, message: &str, timeout: Duration) -> Result<(), String> {
        expect_message(&self.line, message, timeout).map_err(|why| {
            let ended = match why.kind() {
                // The end of file may come shortly before the process can be waited for. A reset
                // means that it ended with unread messages.
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                    self.child.wait().ok()
                }
                _ => None,
            };
            match ended {
                Some(status) => {
                    format!(
                        "the new process ended before it was {message} ({status}); its log says \
                         why"
                    )
                }
                None => format!("the new process was not {message}: {why}"),
            }
        })
    }

    fn end(&mut self) {
        // Mostly the process has already ended, so errors do not matter.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Successor {
    fn drop(&mut self) {
        if !self.served {
            self.end();
        }
    }
}

/// The daemon that this process takes over from.
#[derive(Debug)]
pub struct Predecessor {
    line: UnixStream,
}

impl Predecessor {
    /// Whether this process was started to take over from another daemon.
    pub fn is_there() -> bool {
        std::env::var_os(VARIABLE).is_some()
    }

    /// Whether the previous daemon waits for its running stages before it hands over.
    pub fn waits_for_stages() -> bool {
        std::env::var_os(VARIABLE).is_some_and(|value| value == WAITS_FOR_STAGES)
    }

    /// Takes over the sockets of the previous daemon; `None` if this process is no successor. Call
    /// it once per process.
    ///
    /// # Errors
    /// There is a previous daemon, but it hands no sockets over.
    pub fn find() -> Result<Option<(Self, PassedSockets)>, String> {
        if !Self::is_there() {
            return Ok(None);
        }

        let received = std::io::stdin()
            .as_fd()
            .try_clone_to_owned()
            .and_then(|line| {
                let line = UnixStream::from(line);
                Ok((receive_sockets(&line)?, line))
            });
        let (sockets, line) = received.map_err(|why| {
            format!(
                "{VARIABLE} is set, but standard input hands no sockets over ({why}); only \
                 `pointsman upgrade` may set this variable"
            )
        })?;
        Ok(Some((Self { line }, PassedSockets::of(sockets)?)))
    }

    /// Reports that everything is prepared, and waits for permission to open the store. Blocks.
    ///
    /// # Errors
    /// The previous daemon has cancelled the handover, or is gone.
    pub fn give_way(&mut self) -> Result<(), String> {
        send_message(&self.line, PREPARED)
            .and_then(|()| expect_message(&self.line, GO, GO_WAIT))
            .map_err(|why| format!("the previous daemon did not hand over: {why}"))
    }

    /// Reports that this process serves, and waits until the previous daemon has left the sockets.
    /// Blocks.
    ///
    /// # Errors
    /// The previous daemon was already gone, which does no harm, or it does not leave the sockets
    /// in time.
    pub fn serving(self) -> io::Result<()> {
        send_message(&self.line, SERVING)?;
        match expect_message(&self.line, "", LEAVE_WAIT) {
            Err(why) if why.kind() == io::ErrorKind::TimedOut => Err(why),
            _ => Ok(()),
        }
    }
}

fn send_message(mut line: &UnixStream, message: &str) -> io::Result<()> {
    line.write_all(format!("{message}\n").as_bytes())
}

fn expect_message(mut line: &UnixStream, expected: &str, timeout: Duration) -> io::Result<()> {
    let began = Clock.mono();
    let mut message = Vec::new();
    loop {
        let left = timeout.saturating_sub(Clock.mono().since(began));
        if left.is_zero() {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                format!("not within {timeout:?}"),
            ));
        }

        line.set_read_timeout(Some(left))?;
        let mut octet = [0];
        match line.read(&mut octet) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(_) if octet == *b"\n" => break,
            Ok(_) if message.len() < MESSAGE_BYTES_MAX => message.extend(octet),
            Ok(_) => break,
            Err(why)
                if matches!(
                    why.kind(),
                    io::ErrorKind::WouldBlock
                        | io::ErrorKind::TimedOut
                        | io::ErrorKind::Interrupted
                ) => {}
            Err(why) => return Err(why),
        }
    }

    if message == expected.as_bytes() {
        Ok(())
    } else {
        let message = String::from_utf8_lossy(&message).into_owned();
        Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("unexpected message `{message}`"),
        ))
    }
}

/// Sends the sockets in messages of up to [`CHUNK`]. The one byte of each message says whether more
/// follow.
fn send_sockets(line: &UnixStream, sockets: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut rest = sockets;
    loop {
        let (chunk, after) = rest.split_at(rest.len().min(CHUNK));
        rest = after;
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(CHUNK))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if !chunk.is_empty() && !control.push(SendAncillaryMessage::ScmRights(chunk)) {
            return Err(io::Error::other("too many sockets for one message"));
        }

        let more = [u8::from(!rest.is_empty())];
        sendmsg(
            line,
            &[IoSlice::new(&more)],
            &mut control,
            SendFlags::NOSIGNAL,
        )?;
        if rest.is_empty() {
            return Ok(());
        }
    }
}

fn receive_sockets(line: &UnixStream) -> io::Result<Vec<OwnedFd>> {
    let mut sockets = Vec::new();
    loop {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(CHUNK))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut more = [0];
        let flags = RecvFlags::CMSG_CLOEXEC;
        let received = recvmsg(line, &mut [IoSliceMut::new(&mut more)], &mut control, flags)?;
        if received.bytes == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(descriptors) = message {
                sockets.extend(descriptors);
            }
        }

        if more == [0] {
            return Ok(sockets);
        }
        if sockets.len() > SOCKETS_MAX {
            return Err(io::Error::other("too many sockets were handed over"));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use super::*;

    #[test]
    fn sockets_arrive_however_many() {
        let (here, there) = UnixStream::pair().unwrap();
        for count in [0, 1, CHUNK, CHUNK + 1, 3 * CHUNK] {
            let sockets: Vec<_> = (0..count)
                .map(|_| UdpSocket::bind("127.0.0.1:0").unwrap())
                .collect();
            let given: Vec<_> = sockets.iter().map(AsFd::as_fd).collect();
            send_sockets(&here, &given).unwrap();
            let arrived = receive_sockets(&there).unwrap();
            let ports = |sockets: Vec<UdpSocket>| {
                sockets
                    .iter()
                    .map(|socket| socket.local_addr().unwrap().port())
                    .collect::<Vec<_>>()
            };
            let arrived = arrived.into_iter().map(UdpSocket::from).collect();
            assert_eq!(ports(arrived), ports(sockets));
        }
    }

    #[test]
    fn only_the_expected_message_is_accepted() {
        let (here, there) = UnixStream::pair().unwrap();
        send_message(&here, PREPARED).unwrap();
        send_message(&here, SERVING).unwrap();
        let wait = Duration::from_millis(50);
        assert!(expect_message(&there, PREPARED, wait).is_ok());
        assert_eq!(
            expect_message(&there, GO, wait).unwrap_err().to_string(),
            "unexpected message `serving`"
        );
        assert_eq!(
            expect_message(&there, GO, wait).unwrap_err().kind(),
            io::ErrorKind::TimedOut
        );
        (&here).write_all(&[b'x'; 2 * MESSAGE_BYTES_MAX]).unwrap();
        assert_eq!(
            expect_message(&there, GO, wait).unwrap_err().kind(),
            io::ErrorKind::InvalidData
        );
        drop(here);
        while let Err(why) = expect_message(&there, GO, wait) {
            if why.kind() == io::ErrorKind::UnexpectedEof {
                return;
            }
        }
    }
}
