//! Receives and sends many datagrams per system call (recvmmsg(2), sendmmsg(2)), and sets the
//! socket options that socket2 does not support. All `unsafe` code of the program is in this file.
//!
//! The kernel gets pointers into one [`Batch`], which owns the memory and never moves it. A reply
//! is sent to the address that the kernel stored for its query, with the control message that names
//! the local address which the query was sent to, so that the reply leaves from that address.
//!
//! Replies of equal length to the same client are passed to the kernel as one, which splits them up
//! just before sending (UDP_SEGMENT, udp(7)): most of the cost of a reply is its path through the
//! network stack. Resolvers use a random port per query, which rules this out for them, but
//! forwarders, balancers and floods use one port, and these are the clients that fill batches.

#![allow(unsafe_code)]

use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::io;
use std::mem::size_of;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd};
use std::ptr::{NonNull, addr_of_mut, null_mut};

use pointsman_query::UDP_PAYLOAD;

use super::envelope::{
    CONTROL_OCTETS, NAME_OCTETS, RECEIVED_OCTETS, add_segment, client, from_destination, port,
};

/// Messages per system call. gdnsd takes 16, Knot 10. Larger batches gain nothing measurable, and
/// their buffers no longer fit the first-level cache.
pub const BATCH: usize = 16;

/// Buffer size for one message. Longer ones are truncated by the kernel, and then fail to parse.
const OCTETS: usize = UDP_PAYLOAD as usize;
// The kernel accepts at most 64 segments at once (UDP_MAX_SEGMENTS), and no more than fits one
// datagram.
const _: () = assert!(BATCH <= 64 && BATCH <= u32::BITS as usize && BATCH * OCTETS < 60_000);

/// Buffers for a batch of messages. It stays in the thread that created it.
pub struct Batch {
    /// Allocated in `new`, freed in `drop`. Contains pointers into itself, all derived from this
    /// one.
    memory: NonNull<Memory>,
    /// How many headers the kernel has written to since they were last reset.
    used: usize,
    /// Whether the kernel says for each message which local address it was sent to.
    has_packet_info: bool,
    /// Whether equal replies are batched with UDP segmentation: it was enabled, and the kernel has
    /// not refused it since.
    together: bool,
}

/// Everything that the kernel reads and writes. All zeros is a valid value.
#[repr(C)]
struct Memory {
    headers: [libc::mmsghdr; BATCH],
    queries: [libc::iovec; BATCH],
    replies: [libc::iovec; BATCH],
    /// Headers of the messages to send, and their replies in the same order.
    outgoing: [libc::mmsghdr; BATCH],
    ordered: [libc::iovec; BATCH],
    slots: [Slot; BATCH],
}

/// Buffers for one query and its reply.
#[repr(C, align(8))]
struct Slot {
    name: [u8; NAME_OCTETS],
    control: Control,
    query: [u8; OCTETS],
    reply: [u8; OCTETS],
}

#[repr(C, align(8))]
struct Control([u8; CONTROL_OCTETS]);

/// The client and local address for a deferred reply.
#[derive(Clone, Debug)]
pub struct ReturnAddress {
    name: [u8; NAME_OCTETS],
    name_len: libc::socklen_t,
    control: [u8; CONTROL_OCTETS],
    control_len: usize,
}

impl Batch {
    /// Allocates the buffers. `has_packet_info` is for a socket that `enable_packet_info` was
    /// called on.
    pub fn new(has_packet_info: bool) -> Self {
        // SAFETY: the layout is not of size zero.
        let memory = unsafe { alloc_zeroed(LAYOUT) }.cast::<Memory>();
        let Some(memory) = NonNull::new(memory) else {
            handle_alloc_error(LAYOUT)
        };

        let at = memory.as_ptr();
        for nth in 0..BATCH {
            // SAFETY: `at` points to a `Memory` that only we use, and zeros are valid for all that
            // it contains (integers, octets, pointers). The pointers are derived from `at` itself,
            // not through references, so that they stay valid as long as the allocation.
            unsafe {
                let slot = addr_of_mut!((*at).slots[nth]);
                (*at).queries[nth] = libc::iovec {
                    iov_base: addr_of_mut!((*slot).query).cast(),
                    iov_len: OCTETS,
                };
                (*at).replies[nth].iov_base = addr_of_mut!((*slot).reply).cast();
                let header = addr_of_mut!((*at).headers[nth].msg_hdr);
                (*header).msg_name = addr_of_mut!((*slot).name).cast();
                (*header).msg_iov = addr_of_mut!((*at).queries[nth]);
                (*header).msg_iovlen = 1;
                if has_packet_info {
                    (*header).msg_control = addr_of_mut!((*slot).control).cast();
                }
            }
        }

        Self {
            memory,
            used: BATCH,
            has_packet_info,
            together: false,
        }
    }

    /// Enables UDP segmentation for equal replies, if the kernel supports it. An older kernel
    /// ignores the control message and would send the replies concatenated, so support is checked
    /// first, by the socket option and by the release: some kernels too old for it were seen to
    /// accept the option.
    pub(crate) fn enable_segmentation(&mut self, socket: impl AsFd) {
        let release = rustix::system::uname();
        self.together = knows_segments(&release.release().to_string_lossy())
            && set_option(socket, libc::SOL_UDP, libc::UDP_SEGMENT, 0).is_ok();
    }

    /// Waits for messages and takes as many as there are, up to [`BATCH`]. Returns their number.
    ///
    /// # Errors
    /// Those of recvmmsg(2). `WouldBlock` if the socket's timeout ran out before a message came.
    pub fn receive(&mut self, socket: impl AsFd) -> io::Result<usize> {
        self.take(socket, libc::MSG_WAITFORONE)
    }

    /// Takes the messages that are already there, without waiting.
    ///
    /// # Errors
    /// Those of recvmmsg(2). `WouldBlock` if there is no message.
    pub(crate) fn receive_waiting(&mut self, socket: impl AsFd) -> io::Result<usize> {
        self.take(socket, libc::MSG_DONTWAIT)
    }

    fn take(&mut self, socket: impl AsFd, flags: libc::c_int) -> io::Result<usize> {
        let at = self.memory.as_ptr();
        for nth in 0..self.used {
            // SAFETY: `at` points to our own memory, no reference to it is alive, `nth` is below
            // `BATCH`.
            unsafe {
                let header = addr_of_mut!((*at).headers[nth].msg_hdr);
                (*header).msg_namelen = NAME_OCTETS as libc::socklen_t;
                (*header).msg_controllen = if self.has_packet_info {
                    RECEIVED_OCTETS as _
                } else {
                    0
                };
            }
        }

        self.used = 0;

        // SAFETY: the descriptor is open as long as it is borrowed. `headers` are `BATCH` headers
        // whose pointers lead to buffers of the stated lengths, all in our own memory, to which no
        // reference is alive. No timeout is passed.
        let received = unsafe {
            let headers = addr_of_mut!((*at).headers).cast();
            libc::recvmmsg(
                socket.as_fd().as_raw_fd(),
                headers,
                BATCH as _,
                flags as _,
                null_mut(),
            )
        };
        self.used = usize::try_from(received)
            .map_err(|_| io::Error::last_os_error())?
            .min(BATCH);
        Ok(self.used)
    }

    /// Where to send the reply to a message of the last batch that got none.
    #[allow(
        clippy::unnecessary_cast,
        reason = "lengths are of another type with other C libraries"
    )]
    pub fn return_address(&mut self, nth: usize) -> ReturnAddress {
        // SAFETY: as in `answer`.
        let memory = unsafe { self.memory.as_mut() };
        let header = &memory.headers[nth].msg_hdr;
        let slot = &mut memory.slots[nth];
        let control_len = from_destination(&mut slot.control.0, header.msg_controllen as usize);
        ReturnAddress {
            name: slot.name,
            name_len: header.msg_namelen,
            control: slot.control.0,
            control_len,
        }
    }

    /// Prepares one reply to a message that another batch has received.
    pub fn later(&mut self, to: &ReturnAddress, reply: &[u8]) -> Answered<'_> {
        // SAFETY: as in `answer`.
        let memory = unsafe { self.memory.as_mut() };
        let slot = &mut memory.slots[0];
        slot.name = to.name;
        slot.control.0 = to.control;
        let header = &mut memory.headers[0].msg_hdr;
        header.msg_namelen = to.name_len;
        header.msg_controllen = to.control_len as _;
        let len = reply.len().min(OCTETS);
        slot.reply[..len].copy_from_slice(&reply[..len]);
        memory.replies[0].iov_len = len;
        Answered {
            batch: self,
            replied: 1,
        }
    }

    /// Calls `answer` for each message of the last batch, with its number, the query, the client's
    /// address and a buffer for the reply. `answer` returns the reply's length, or `None` to send
    /// no reply. Messages from port 0 are dropped: no reply can reach it, and only forged packets
    /// use it.
    #[inline]
    #[allow(
        clippy::unnecessary_cast,
        reason = "lengths are of another type with other C libraries"
    )]
    pub fn answer(
        &mut self,
        mut answer: impl FnMut(usize, &[u8], IpAddr, &mut [u8]) -> Option<usize>,
    ) -> Answered<'_> {
        // SAFETY: the memory is ours, initialised, and no other reference to it is alive: each
        // lives within a method that borrows the whole batch.
        let memory = unsafe { self.memory.as_mut() };
        let mut replied = 0u32;
        for nth in 0..self.used {
            let Slot {
                name,
                control,
                query,
                reply,
            } = &mut memory.slots[nth];
            let query = query
                .get(..memory.headers[nth].msg_len as usize)
                .unwrap_or(query);
            let Some(client) = client(name) else { continue };
            if let Some(len) = answer(nth, query, client, reply) {
                memory.replies[nth].iov_len = len.min(OCTETS);
                let octets = &mut memory.headers[nth].msg_hdr.msg_controllen;
                *octets = from_destination(&mut control.0, *octets as usize) as _;
                replied |= 1 << nth;
            }
        }

        Answered {
            batch: self,
            replied,
        }
    }

    /// Sends the replies to the messages whose bits are set. Returns how many the kernel did not
    /// accept.
    fn send(&mut self, socket: &impl AsFd, replied: u32) -> usize {
        let first = self.push(socket, self.groups(replied, self.together).as_slice());
        if first.refused == 0 {
            return first.unsent;
        }
        // Replies that the kernel refuses as a group may still succeed individually.
        let alone = self.push(socket, self.groups(first.refused, false).as_slice());
        self.together = first.should_keep_grouping(alone.unsent);
        first.unsent + alone.unsent
    }

    /// Groups the replies to these messages by what can be sent as one.
    fn groups(&self, replied: u32, together: bool) -> Groups {
        // SAFETY: as in `answer`; this one only reads.
        let memory = unsafe { self.memory.as_ref() };
        let mut rest = replied;
        let mut groups = Groups {
            masks: [0; BATCH],
            count: 0,
        };
        let together = together && memory.may_share_a_port(replied);
        while rest != 0 {
            let first = rest.isolate_lowest_one();
            let group = if together { memory.alike(rest) } else { first };
            groups.masks[groups.count] = group;
            groups.count += 1;
            rest &= !group;
        }

        groups
    }

    /// Sends each group as one message.
    fn push(&mut self, socket: &impl AsFd, groups: &[u32]) -> Pushed {
        self.lay_out(groups);
        let at = self.memory.as_ptr();
        let mut next = 0;
        let mut pushed = Pushed::default();
        while let Some(group) = groups.get(next) {
            // SAFETY: the descriptor is open as long as it is borrowed. The headers from `next` on
            // are ours, one for each group. Their pointers lead to our own memory: addresses and
            // control messages as the kernel wrote them, the segment length behind those, and
            // replies of the lengths that `answer` returned.
            let sent = unsafe {
                let headers = addr_of_mut!((*at).outgoing)
                    .cast::<libc::mmsghdr>()
                    .add(next);
                let count = (groups.len() - next) as libc::c_uint;
                libc::sendmmsg(
                    socket.as_fd().as_raw_fd(),
                    headers,
                    count,
                    libc::MSG_DONTWAIT as _,
                )
            };
            if let Ok(sent @ 1..) = usize::try_from(sent) {
                next += sent;
                continue;
            }

            let error = io::Error::last_os_error();
            if error.kind() == io::ErrorKind::Interrupted {
                continue;
            }

            // The first message could not be sent (a firewall, no route, a full queue). Drop it, as
            // datagrams may be lost, and continue with the next.
            next += 1;
            pushed.note(*group, &error);
        }

        pushed
    }

    /// Fills in one header for each group of replies.
    #[allow(
        clippy::unnecessary_cast,
        reason = "lengths are of another type with other C libraries"
    )]
    fn lay_out(&mut self, groups: &[u32]) {
        let at = self.memory.as_ptr();
        let mut laid = 0;
        for (out, group) in groups.iter().enumerate() {
            let first = group.trailing_zeros() as usize;
            // SAFETY: `at` points to our own memory, and references to it live no longer than a
            // statement. No group is empty, no message is in two groups, and their numbers are
            // below `BATCH`: so `out`, `first` and `laid` are in bounds. The pointers are derived
            // from `at`, see `new`.
            unsafe {
                let query = addr_of_mut!((*at).headers[first].msg_hdr);
                let header = addr_of_mut!((*at).outgoing[out].msg_hdr);
                let control = addr_of_mut!((*at).slots[first].control);
                (*header).msg_name = (*query).msg_name;
                (*header).msg_namelen = (*query).msg_namelen;
                (*header).msg_iov = addr_of_mut!((*at).ordered[laid]);
                for nth in bits(*group) {
                    (*at).ordered[laid] = (*at).replies[nth];
                    laid += 1;
                }

                let parts = group.count_ones() as usize;
                (*header).msg_iovlen = parts as _;
                let mut octets = (*query).msg_controllen as usize;
                if parts > 1 {
                    octets = add_segment(
                        &mut (*control).0,
                        octets,
                        (*at).replies[first].iov_len as u16,
                    );
                }

                (*header).msg_control = if octets > 0 {
                    control.cast()
                } else {
                    null_mut()
                };
                (*header).msg_controllen = octets as _;
            }
        }
    }
}

impl Memory {
    /// Whether two of these messages may come from the same port. Those of resolvers do not, and
    /// finding that out with [`Memory::alike`] would compare each pair of them.
    fn may_share_a_port(&self, of: u32) -> bool {
        // Unused places hold port 0, which gets no reply.
        let mut ports = [0; BATCH];
        for nth in bits(of) {
            ports[nth] = port(&self.slots[nth].name);
        }

        // A sum has no branches, so the compiler compares all ports at once.
        bits(of).any(|nth| {
            ports
                .iter()
                .map(|other| u16::from(*other == ports[nth]))
                .sum::<u16>()
                > 1
        })
    }

    /// Of these messages, the ones whose replies can be sent as one with the first's: same length,
    /// same client, same local address. The first is always included.
    #[allow(
        clippy::unnecessary_cast,
        reason = "lengths are of another type with other C libraries"
    )]
    fn alike(&self, of: u32) -> u32 {
        let first = of.trailing_zeros() as usize;
        let control = |nth: usize| {
            let len = self.headers[nth].msg_hdr.msg_controllen as usize;
            self.slots[nth].control.0.get(..len)
        };
        let len = self.replies[first].iov_len;
        let is_alike = |nth: &usize| {
            // A segment length of 0 would turn segmentation off.
            len > 0
                && self.replies[*nth].iov_len == len
                && self.slots[*nth].name == self.slots[first].name
                && control(*nth) == control(first)
        };

        bits(of)
            .filter(is_alike)
            .fold(1 << first, |group, nth| group | 1 << nth)
    }
}

/// Replies that the kernel did not accept.
#[derive(Default)]
struct Pushed {
    /// How many replies sent on their own were not accepted.
    unsent: usize,
    /// Replies in groups that were not accepted, a bit for each.
    refused: u32,
    /// Whether some failed for lack of buffer space.
    is_full: bool,
}

impl Pushed {
    /// Records a group that the kernel did not accept.
    fn note(&mut self, group: u32, error: &io::Error) {
        match group.count_ones() {
            1 => self.unsent += 1,
            _ => self.refused |= group,
        }
        self.is_full |= matches!(
            error.raw_os_error(),
            Some(libc::EAGAIN | libc::ENOBUFS | libc::ENOMEM)
        );
    }

    /// Whether to keep grouping replies, given how many of the refused ones also failed on their
    /// own. If some of them went out alone, grouping was the problem, unless the cause was a
    /// temporary lack of buffer space.
    fn should_keep_grouping(&self, unsent_alone: usize) -> bool {
        self.is_full || unsent_alone == self.refused.count_ones() as usize
    }
}

/// Groups of messages whose replies are sent as one: a mask per group, with a bit for each message.
struct Groups {
    masks: [u32; BATCH],
    count: usize,
}

impl Groups {
    fn as_slice(&self) -> &[u32] {
        &self.masks[..self.count]
    }
}

/// Positions of the set bits, lowest first.
#[inline]
fn bits(mut mask: u32) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let lowest = (mask != 0).then(|| mask.trailing_zeros() as usize)?;
        mask &= mask - 1;
        Some(lowest)
    })
}

/// Whether a kernel of this release supports UDP segmentation: since 4.18 (2018).
fn knows_segments(release: &str) -> bool {
    let mut numbers = release
        .split(|char: char| !char.is_ascii_digit())
        .map(str::parse);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor) >= (4, 18),
        _ => false,
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        // SAFETY: allocated in `new` with the same layout, and freed nowhere else. Nothing in it
        // needs to be dropped.
        unsafe { dealloc(self.memory.as_ptr().cast(), LAYOUT) }
    }
}

const LAYOUT: Layout = Layout::new::<Memory>();

/// A batch whose replies are ready to be sent.
#[must_use]
pub struct Answered<'b> {
    batch: &'b mut Batch,
    /// A bit for each message that has a reply.
    replied: u32,
}

impl Answered<'_> {
    /// Sends the replies, each from the address that its query was sent to. Returns how many the
    /// kernel did not accept.
    #[inline]
    pub fn send(self, socket: impl AsFd) -> usize {
        self.batch.send(&socket, self.replied)
    }
}

/// Enables packet info, so that the kernel reports the local address of each message on this UDP
/// socket.
///
/// # Errors
/// Those of setsockopt(2).
pub(crate) fn enable_packet_info(socket: impl AsFd, ipv6: bool) -> io::Result<()> {
    if ipv6 {
        set_option(socket, libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO, 1)
    } else {
        set_option(socket, libc::IPPROTO_IP, libc::IP_PKTINFO, 1)
    }
}

/// Makes a UDP socket ignore ICMP messages about the path MTU. A forged one could have replies sent
/// in fragments, into which an attacker can inject forged ones (RFC 9715 §3.1).
///
/// # Errors
/// Those of setsockopt(2).
pub(crate) fn ignore_path_mtu(socket: impl AsFd, ipv6: bool) -> io::Result<()> {
    if ipv6 {
        set_option(
            socket,
            libc::IPPROTO_IPV6,
            libc::IPV6_MTU_DISCOVER,
            libc::IPV6_PMTUDISC_OMIT,
        )
    } else {
        set_option(
            socket,
            libc::IPPROTO_IP,
            libc::IP_MTU_DISCOVER,
            libc::IP_PMTUDISC_OMIT,
        )
    }
}

fn set_option(
    socket: impl AsFd,
    level: libc::c_int,
    name: libc::c_int,
    value: libc::c_int,
) -> io::Result<()> {
    // SAFETY: the descriptor is open as long as it is borrowed; `value` is an int, and its size is
    // passed.
    let done = unsafe {
        libc::setsockopt(
            socket.as_fd().as_raw_fd(),
            level,
            name,
            (&raw const value).cast(),
            size_of::<libc::c_int>() as libc::socklen_t,
        )
    };
    if done == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

#[cfg(test)]
mod tests;
