//! Receives and sends many datagrams per system call (recvmmsg(2), sendmmsg(2)), and sets the socket options
//! that socket2 does not support. All `unsafe` code of the program is in this file.
//!
//! The kernel gets pointers into one [`Batch`], which owns the memory and never moves it. A reply is sent to
//! the address that the kernel stored for its query, with the control message that names the local address
//! which the query was sent to, so that the reply leaves from that address.
//!
//! Replies of equal length to the same client are passed to the kernel as one, which splits them up just before
//! sending (UDP_SEGMENT, udp(7)): most of the cost of a reply is its path through the network stack. Resolvers use a
//! random port per query, which rules this out for them, but forwarders, balancers and floods use one port, and these
//! are the clients that fill batches.

#![allow(unsafe_code)]

use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::io;
use std::mem::{offset_of, size_of};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsFd, AsRawFd};
use std::ptr::{NonNull, addr_of_mut, null_mut};

use pointsman_dns::UDP_PAYLOAD;

/// Messages per system call. gdnsd takes 16, Knot 10. Larger batches gain nothing measurable, and their
/// buffers no longer fit the first-level cache.
pub const BATCH: usize = 16;

/// Buffer size for one message. Longer ones are truncated by the kernel, and then fail to parse.
const OCTETS: usize = UDP_PAYLOAD as usize;
/// Size of `struct sockaddr_in6`, the longest address that we handle.
const NAME_OCTETS: usize = size_of::<libc::sockaddr_in6>();
/// Offset of a control message's data: after its header, whose size is already aligned (cmsg(3)).
const CONTROL_DATA: usize = size_of::<libc::cmsghdr>();
/// Room for the one control message that we ask the kernel for, with some to spare.
const RECEIVED_OCTETS: usize = 64;
/// Size of the control message that holds the segment length, a u16.
const SEGMENT_OCTETS: usize = (CONTROL_DATA + size_of::<u16>()).next_multiple_of(size_of::<usize>());
/// Room for both control messages.
const CONTROL_OCTETS: usize = RECEIVED_OCTETS + SEGMENT_OCTETS;
// The kernel accepts at most 64 segments at once (UDP_MAX_SEGMENTS), and no more than fits one datagram.
const _: () = assert!(BATCH <= 64 && BATCH <= u32::BITS as usize && BATCH * OCTETS < 60_000);

/// Buffers for a batch of messages. It stays in the thread that created it.
pub struct Batch {
    /// Allocated in `new`, freed in `drop`. Contains pointers into itself, all derived from this one.
    memory: NonNull<Memory>,
    /// How many headers the kernel has written to since they were last reset.
    used: usize,
    /// Whether the kernel says for each message which local address it was sent to.
    has_packet_info: bool,
    /// Whether equal replies are batched with UDP segmentation: it was enabled, and the kernel has not refused it
    /// since.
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
    /// Allocates the buffers. `has_packet_info` is for a socket that `enable_packet_info` was called on.
    pub fn new(has_packet_info: bool) -> Self {
        // SAFETY: the layout is not of size zero.
        let memory = unsafe { alloc_zeroed(LAYOUT) }.cast::<Memory>();
        let Some(memory) = NonNull::new(memory) else { handle_alloc_error(LAYOUT) };
        let at = memory.as_ptr();
        for nth in 0..BATCH {
            // SAFETY: `at` points to a `Memory` that only we use, and zeros are valid for all that it
            // contains (integers, octets, pointers). The pointers are derived from `at` itself, not through
            // references, so that they stay valid as long as the allocation.
            unsafe {
                let slot = addr_of_mut!((*at).slots[nth]);
                (*at).queries[nth] =
                    libc::iovec { iov_base: addr_of_mut!((*slot).query).cast(), iov_len: OCTETS };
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
        Self { memory, used: BATCH, has_packet_info, together: false }
    }

    /// Enables UDP segmentation for equal replies, if the kernel supports it. An older kernel ignores the control
    /// message and would send the replies concatenated, so support is checked first, by the socket option and by the
    /// release: some kernels too old for it were seen to accept the option.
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
            // SAFETY: `at` points to our own memory, no reference to it is alive, `nth` is below `BATCH`.
            unsafe {
                let header = addr_of_mut!((*at).headers[nth].msg_hdr);
                (*header).msg_namelen = NAME_OCTETS as libc::socklen_t;
                (*header).msg_controllen = if self.has_packet_info { RECEIVED_OCTETS as _ } else { 0 };
            }
        }
        self.used = 0;
        // SAFETY: the descriptor is open as long as it is borrowed. `headers` are `BATCH` headers whose
        // pointers lead to buffers of the stated lengths, all in our own memory, to which no reference is
        // alive. No timeout is passed.
        let received = unsafe {
            let headers = addr_of_mut!((*at).headers).cast();
            libc::recvmmsg(socket.as_fd().as_raw_fd(), headers, BATCH as _, flags as _, null_mut())
        };
        self.used = usize::try_from(received).map_err(|_| io::Error::last_os_error())?.min(BATCH);
        Ok(self.used)
    }

    /// Where to send the reply to a message of the last batch that got none.
    #[allow(clippy::unnecessary_cast, reason = "lengths are of another type with other C libraries")]
    pub fn return_address(&mut self, nth: usize) -> ReturnAddress {
        // SAFETY: as in `answer`.
        let memory = unsafe { self.memory.as_mut() };
        let (header, slot) = (&memory.headers[nth].msg_hdr, &mut memory.slots[nth]);
        let control_len = from_destination(&mut slot.control.0, header.msg_controllen as usize);
        ReturnAddress { name: slot.name, name_len: header.msg_namelen, control: slot.control.0, control_len }
    }

    /// Prepares one reply to a message that another batch has received.
    pub fn later(&mut self, to: &ReturnAddress, reply: &[u8]) -> Answered<'_> {
        // SAFETY: as in `answer`.
        let memory = unsafe { self.memory.as_mut() };
        let slot = &mut memory.slots[0];
        (slot.name, slot.control.0) = (to.name, to.control);
        let header = &mut memory.headers[0].msg_hdr;
        (header.msg_namelen, header.msg_controllen) = (to.name_len, to.control_len as _);
        let len = reply.len().min(OCTETS);
        slot.reply[..len].copy_from_slice(&reply[..len]);
        memory.replies[0].iov_len = len;
        Answered { batch: self, replied: 1 }
    }

    /// Calls `answer` for each message of the last batch, with its number, the query, the client's address and a buffer
    /// for the reply. `answer` returns the reply's length, or `None` to send no reply. Messages from port 0
    /// are dropped: no reply can reach it, and only forged packets use it.
    #[inline]
    #[allow(clippy::unnecessary_cast, reason = "lengths are of another type with other C libraries")]
    pub fn answer(
        &mut self,
        mut answer: impl FnMut(usize, &[u8], IpAddr, &mut [u8]) -> Option<usize>,
    ) -> Answered<'_> {
        // SAFETY: the memory is ours, initialised, and no other reference to it is alive: each
        // lives within a method that borrows the whole batch.
        let memory = unsafe { self.memory.as_mut() };
        let mut replied = 0u32;
        for nth in 0..self.used {
            let Slot { name, control, query, reply } = &mut memory.slots[nth];
            let query = query.get(..memory.headers[nth].msg_len as usize).unwrap_or(query);
            let Some(client) = client(name) else { continue };
            if let Some(len) = answer(nth, query, client, reply) {
                memory.replies[nth].iov_len = len.min(OCTETS);
                let octets = &mut memory.headers[nth].msg_hdr.msg_controllen;
                *octets = from_destination(&mut control.0, *octets as usize) as _;
                replied |= 1 << nth;
            }
        }
        Answered { batch: self, replied }
    }

    /// Sends the replies to the messages whose bits are set. Returns how many the kernel did not accept.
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
        let (mut rest, mut groups) = (replied, Groups { masks: [0; BATCH], count: 0 });
        while rest != 0 {
            let first = rest & rest.wrapping_neg();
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
        let (mut next, mut pushed) = (0, Pushed::default());
        while let Some(group) = groups.get(next) {
            // SAFETY: the descriptor is open as long as it is borrowed. The headers from `next` on are ours,
            // one for each group. Their pointers lead to our own memory: addresses and control messages as
            // the kernel wrote them, the segment length behind those, and replies of the lengths that
            // `answer` returned.
            let sent = unsafe {
                let headers = addr_of_mut!((*at).outgoing).cast::<libc::mmsghdr>().add(next);
                let count = (groups.len() - next) as libc::c_uint;
                libc::sendmmsg(socket.as_fd().as_raw_fd(), headers, count, libc::MSG_DONTWAIT as _)
            };
            if let Ok(sent @ 1..) = usize::try_from(sent) {
                next += sent;
                continue;
            }
            let error = io::Error::last_os_error();
            if error.kind() == io::ErrorKind::Interrupted {
                continue;
            }
            // The first message could not be sent (a firewall, no route, a full queue). Drop it, as datagrams may be
            // lost, and continue with the next.
            next += 1;
            pushed.note(*group, &error);
        }
        pushed
    }

    /// Fills in one header for each group of replies.
    #[allow(clippy::unnecessary_cast, reason = "lengths are of another type with other C libraries")]
    fn lay_out(&mut self, groups: &[u32]) {
        let at = self.memory.as_ptr();
        let mut laid = 0;
        for (out, group) in groups.iter().enumerate() {
            let first = group.trailing_zeros() as usize;
            // SAFETY: `at` points to our own memory, and references to it live no longer than a statement. No
            // group is empty, no message is in two groups, and their numbers are below `BATCH`: so `out`,
            // `first` and `laid` are in bounds. The pointers are derived from `at`, see `new`.
            unsafe {
                let (query, header) =
                    (addr_of_mut!((*at).headers[first].msg_hdr), addr_of_mut!((*at).outgoing[out].msg_hdr));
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
                    octets = add_segment(&mut (*control).0, octets, (*at).replies[first].iov_len as u16);
                }
                (*header).msg_control = if octets > 0 { control.cast() } else { null_mut() };
                (*header).msg_controllen = octets as _;
            }
        }
    }
}

impl Memory {
    /// Of these messages, the ones whose replies can be sent as one with the first's: same length, same
    /// client, same local address. The first is always included.
    #[allow(clippy::unnecessary_cast, reason = "lengths are of another type with other C libraries")]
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
        bits(of).filter(is_alike).fold(1 << first, |group, nth| group | 1 << nth)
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
        self.is_full |= matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::ENOBUFS | libc::ENOMEM));
    }

    /// Whether to keep grouping replies, given how many of the refused ones also failed on their own. If some of them
    /// went out alone, grouping was the problem, unless the cause was a temporary lack of buffer space.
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
    let mut numbers = release.split(|char: char| !char.is_ascii_digit()).map(str::parse);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor) >= (4, 18),
        _ => false,
    }
}

/// Appends the control message that has the kernel split the data into segments of this length (udp(7)).
/// Returns the new total length. There is always room: the kernel may fill only the first `RECEIVED_OCTETS`
/// octets.
fn add_segment(control: &mut [u8; CONTROL_OCTETS], len: usize, segment: u16) -> usize {
    let start = len.min(RECEIVED_OCTETS).next_multiple_of(size_of::<usize>());
    let message = &mut control[start..start + SEGMENT_OCTETS];
    message.fill(0);
    let mut put = |at: usize, octets: &[u8]| message[at..at + octets.len()].copy_from_slice(octets);
    put(0, &(CONTROL_DATA + size_of::<u16>()).to_ne_bytes());
    put(offset_of!(libc::cmsghdr, cmsg_level), &libc::SOL_UDP.to_ne_bytes());
    put(offset_of!(libc::cmsghdr, cmsg_type), &libc::UDP_SEGMENT.to_ne_bytes());
    put(CONTROL_DATA, &segment.to_ne_bytes());
    start + SEGMENT_OCTETS
}

impl Drop for Batch {
    fn drop(&mut self) {
        // SAFETY: allocated in `new` with the same layout, and freed nowhere else. Nothing in it needs to be
        // dropped.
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
    /// Sends the replies, each from the address that its query was sent to. Returns how many the kernel did
    /// not accept.
    #[inline]
    pub fn send(self, socket: impl AsFd) -> usize {
        self.batch.send(&socket, self.replied)
    }
}

/// The sender's address; `None` for port 0 and for unknown address families.
#[inline]
fn client(name: &[u8; NAME_OCTETS]) -> Option<IpAddr> {
    // The family is in host byte order, port and address are in network order.
    let [f0, f1, p0, p1, a, b, c, d, ..] = *name;
    if (p0, p1) == (0, 0) {
        return None;
    }
    match libc::c_int::from(u16::from_ne_bytes([f0, f1])) {
        libc::AF_INET => Some(Ipv4Addr::new(a, b, c, d).into()),
        libc::AF_INET6 => {
            let address = name.get(offset_of!(libc::sockaddr_in6, sin6_addr)..)?.first_chunk::<16>()?;
            Some(Ipv6Addr::from(*address).into())
        }
        _ => None,
    }
}

/// Turns the control message that says which local address a query was sent to into the one that sets a
/// reply's source address. Returns its length, 0 if there is none.
///
/// The interface is cleared, so that routing chooses it: a reply need not leave where the query came in.
/// Link-local addresses keep theirs, because they mean nothing without it.
fn from_destination(control: &mut [u8; CONTROL_OCTETS], len: usize) -> usize {
    if len < CONTROL_DATA {
        return 0;
    }
    let int_at = |at: usize| {
        control.get(at..).and_then(|rest| rest.first_chunk()).map(|int| libc::c_int::from_ne_bytes(*int))
    };
    let level = int_at(offset_of!(libc::cmsghdr, cmsg_level));
    let kind = int_at(offset_of!(libc::cmsghdr, cmsg_type));
    let data = &mut control[CONTROL_DATA..];
    match (level, kind) {
        (Some(libc::IPPROTO_IP), Some(libc::IP_PKTINFO)) => {
            // struct in_pktinfo: interface, local address, destination in the header (ip(7)). The reply is
            // sent from the local address, which differs from the destination only for broadcasts.
            const INTERFACE: usize = offset_of!(libc::in_pktinfo, ipi_ifindex);
            data[INTERFACE..INTERFACE + 4].fill(0);
            len
        }
        (Some(libc::IPPROTO_IPV6), Some(libc::IPV6_PKTINFO)) => {
            // struct in6_pktinfo: local address, interface (RFC 3542 §6.2).
            const INTERFACE: usize = offset_of!(libc::in6_pktinfo, ipi6_ifindex);
            let link_local = data[0] == 0xfe && data[1] & 0xc0 == 0x80;
            if !link_local {
                data[INTERFACE..INTERFACE + 4].fill(0);
            }
            len
        }
        _ => 0,
    }
}

/// Enables packet info, so that the kernel reports the local address of each message on this UDP socket.
///
/// # Errors
/// Those of setsockopt(2).
pub(crate) fn enable_packet_info(socket: impl AsFd, ipv6: bool) -> io::Result<()> {
    match ipv6 {
        true => set_option(socket, libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO, 1),
        false => set_option(socket, libc::IPPROTO_IP, libc::IP_PKTINFO, 1),
    }
}

/// Makes a UDP socket ignore ICMP messages about the path MTU. A forged one could have replies sent in fragments, into
/// which an attacker can inject forged ones (RFC 9715 §3.1).
///
/// # Errors
/// Those of setsockopt(2).
pub(crate) fn ignore_path_mtu(socket: impl AsFd, ipv6: bool) -> io::Result<()> {
    match ipv6 {
        true => set_option(socket, libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, libc::IPV6_PMTUDISC_OMIT),
        false => set_option(socket, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_OMIT),
    }
}

fn set_option(
    socket: impl AsFd,
    level: libc::c_int,
    name: libc::c_int,
    value: libc::c_int,
) -> io::Result<()> {
    // SAFETY: the descriptor is open as long as it is borrowed; `value` is an int, and its size is passed.
    let done = unsafe {
        libc::setsockopt(
            socket.as_fd().as_raw_fd(),
            level,
            name,
            (&raw const value).cast(),
            size_of::<libc::c_int>() as libc::socklen_t,
        )
    };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::time::Duration;

    use super::*;

    fn socket() -> UdpSocket {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        socket
    }

    #[test]
    fn answers_in_batches_and_skips_those_without_a_reply() {
        let (server, client) = (socket(), socket());
        client.connect(server.local_addr().unwrap()).unwrap();
        let mut batch = Batch::new(false);
        for round in 0..3u8 {
            for n in 0..40u8 {
                client.send(&[round, n]).unwrap();
            }
            let mut seen = 0;
            while seen < 40 {
                let received = batch.receive(&server).unwrap();
                assert!((1..=BATCH).contains(&received));
                seen += received;
                let answered = batch.answer(|_, query, from, reply| {
                    assert_eq!(from, IpAddr::from([127, 0, 0, 1]));
                    reply[..2].copy_from_slice(query);
                    // Every third query gets no reply.
                    (!query[1].is_multiple_of(3)).then_some(2)
                });
                assert_eq!(answered.send(&server), 0);
            }
            let mut buffer = [0; 16];
            for n in (0..40).filter(|n: &u8| !n.is_multiple_of(3)) {
                assert_eq!(client.recv(&mut buffer).unwrap(), 2);
                assert_eq!(buffer[..2], [round, n]);
            }
        }
        assert_eq!(batch.receive_waiting(&server).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }

    fn joining(server: &UdpSocket, has_packet_info: bool) -> Batch {
        let mut batch = Batch::new(has_packet_info);
        batch.enable_segmentation(server);
        assert!(batch.together, "tests run on kernels that can");
        batch
    }

    /// Receives everything that was just sent as one batch.
    fn receive(batch: &mut Batch, server: &UdpSocket, count: usize) {
        std::thread::sleep(Duration::from_millis(100));
        assert_eq!(batch.receive(server).unwrap(), count);
    }

    fn is_empty(client: &UdpSocket) -> bool {
        client.set_nonblocking(true).unwrap();
        client.recv(&mut [0; 1]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Replies are grouped by client, local address and length, and still arrive as separate datagrams.
    #[test]
    fn replies_that_are_alike_go_out_as_one() {
        let server = UdpSocket::bind("0.0.0.0:0").unwrap();
        enable_packet_info(&server, false).unwrap();
        let port = server.local_addr().unwrap().port();
        let clients = [socket(), socket()];
        let mut batch = joining(&server, true);
        // (client, last octet of the server's address, length of the reply)
        let asked = [(0, 1, 9), (0, 1, 9), (1, 1, 9), (0, 2, 9), (0, 1, 8), (0, 1, 9), (1, 1, 9), (0, 2, 9)];
        for (nth, (client, to, len)) in (0..).zip(asked) {
            clients[client].send_to(&[nth, len], (Ipv4Addr::new(127, 0, 0, to), port)).unwrap();
        }
        receive(&mut batch, &server, asked.len());
        let answered = batch.answer(|_, query, _, reply| {
            reply[0] = query[0];
            // The sixth query gets no reply.
            (query[0] != 5).then_some(query[1].into())
        });
        assert_eq!(
            answered.batch.groups(answered.replied, true).as_slice(),
            [0b11, 0b0100_0100, 0b1000_1000, 0b1_0000]
        );
        assert_eq!(answered.send(&server), 0);
        assert!(batch.together, "nothing was refused");
        for (client, expected) in [(0, &[0, 1, 3, 7, 4][..]), (1, &[2, 6])] {
            let mut buffer = [0; 100];
            for nth in expected {
                let (len, from) = clients[client].recv_from(&mut buffer).unwrap();
                let (_, to, wanted) = asked[usize::from(*nth)];
                assert_eq!((buffer[0], len), (*nth, usize::from(wanted)));
                assert_eq!(from, ([127, 0, 0, to], port).into());
            }
            assert!(is_empty(&clients[client]));
        }
    }

    #[test]
    fn over_ipv6_too_and_empty_ones_alone() {
        let server = UdpSocket::bind("[::]:0").unwrap();
        enable_packet_info(&server, true).unwrap();
        let client = UdpSocket::bind("[::1]:0").unwrap();
        client.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        client.connect(("::1", server.local_addr().unwrap().port())).unwrap();
        let mut batch = joining(&server, true);
        let lens = [1000, 0, 1000, 0, 1000];
        (0..5).for_each(|nth| assert_eq!(client.send(&[nth]).unwrap(), 1));
        receive(&mut batch, &server, lens.len());
        let answered = batch.answer(|_, query, _, reply| {
            reply[0] = query[0];
            Some(lens[usize::from(query[0])])
        });
        assert_eq!(answered.batch.groups(answered.replied, true).as_slice(), [0b1_0101, 0b10, 0b1000]);
        assert_eq!(answered.send(&server), 0);
        assert!(batch.together, "nothing was refused");
        let mut buffer = [0; 2000];
        for nth in [0, 2, 4] {
            assert_eq!((client.recv(&mut buffer).unwrap(), buffer[0]), (1000, nth));
        }
        assert_eq!((client.recv(&mut buffer).unwrap(), client.recv(&mut buffer).unwrap()), (0, 0));
        assert!(is_empty(&client));
    }

    /// If the kernel refuses segments, each reply is sent on its own, exactly once, and so are all later
    /// ones.
    #[test]
    fn where_segments_are_refused_nothing_is_lost() {
        let (server, client) = (socket(), socket());
        client.connect(server.local_addr().unwrap()).unwrap();
        // The kernel cannot segment on a socket without checksums.
        set_option(&server, libc::SOL_SOCKET, libc::SO_NO_CHECK, 1).unwrap();
        let mut batch = joining(&server, false);
        for round in 0..2 {
            assert_eq!(batch.together, round == 0);
            (0..8).for_each(|nth| assert_eq!(client.send(&[round, nth]).unwrap(), 2));
            receive(&mut batch, &server, 8);
            let answered = batch.answer(|_, query, _, reply| {
                reply[..2].copy_from_slice(query);
                Some(2)
            });
            assert_eq!(answered.send(&server), 0);
            for nth in 0..8 {
                let mut buffer = [0; 100];
                assert_eq!((client.recv(&mut buffer).unwrap(), &buffer[..2]), (2, &[round, nth][..]));
            }
        }
        assert!(is_empty(&client));
    }

    #[test]
    fn a_full_queue_and_no_route_are_no_refusals() {
        let refused = |code| {
            let mut pushed = Pushed::default();
            pushed.note(0b1011, &io::Error::from_raw_os_error(code));
            assert_eq!((pushed.unsent, pushed.refused), (0, 0b1011));
            pushed
        };
        for (code, unsent_alone, together) in [
            (libc::EINVAL, 0, false),
            (libc::EIO, 2, false),
            (libc::EINVAL, 3, true),
            (libc::ENETUNREACH, 3, true),
            (libc::EAGAIN, 1, true),
            (libc::ENOBUFS, 0, true),
        ] {
            assert_eq!(refused(code).should_keep_grouping(unsent_alone), together, "{code} {unsent_alone}");
        }
        let mut pushed = Pushed::default();
        pushed.note(0b100, &io::Error::from_raw_os_error(libc::EPERM));
        assert_eq!((pushed.unsent, pushed.refused), (1, 0));
    }

    #[test]
    fn old_kernels_are_not_asked_for_segments() {
        for (release, knows) in [
            ("4.17.19", false),
            ("3.10.0-1160.el7.x86_64", false),
            ("4.18.0-553.el8_10.x86_64", true),
            ("5.4.0", true),
            ("6.18.44-fc", true),
            ("10.0", true),
            ("unknown", false),
        ] {
            assert_eq!(knows_segments(release), knows, "{release}");
        }
        // Replies are not grouped unless `enable_segmentation` was called.
        assert!(!Batch::new(false).together);
    }

    #[test]
    fn a_timeout_is_no_fault() {
        let server = socket();
        server.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
        let error = Batch::new(false).receive(&server).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
    }

    #[test]
    fn what_is_too_long_is_cut() {
        let (server, client) = (socket(), socket());
        client.send_to(&[7; 1300], server.local_addr().unwrap()).unwrap();
        let mut batch = Batch::new(false);
        batch.receive(&server).unwrap();
        let _ = batch.answer(|_, query, _, _| {
            assert_eq!(query.len(), OCTETS);
            None
        });
    }

    #[test]
    fn a_reply_that_cannot_be_sent_holds_up_nobody() {
        let (server, client) = (socket(), socket());
        for n in 0..3 {
            client.send_to(&[n], server.local_addr().unwrap()).unwrap();
        }
        let mut batch = joining(&server, false);
        let mut received = 0;
        while received < 3 {
            received += batch.receive(&server).unwrap();
            // An IPv6 socket cannot send to these IPv4 clients.
            let answered = batch.answer(|_, query, _, reply| {
                reply[0] = query[0];
                Some(1)
            });
            let other = UdpSocket::bind("[::1]:0").unwrap();
            let replies = answered.replied.count_ones() as usize;
            assert_eq!(answered.send(&other), replies);
            assert!(batch.together, "that was not for their going out as one");
        }
    }

    #[test]
    fn port_zero_and_other_families_have_no_client() {
        let mut name = [0; NAME_OCTETS];
        name[..2].copy_from_slice(&(libc::AF_INET as u16).to_ne_bytes());
        assert_eq!(client(&name), None);
        name[3] = 53;
        name[4..8].copy_from_slice(&[192, 0, 2, 1]);
        assert_eq!(client(&name), Some(IpAddr::from([192, 0, 2, 1])));
        name[..2].copy_from_slice(&(libc::AF_INET6 as u16).to_ne_bytes());
        name[8] = 0x20;
        name[9] = 1;
        assert_eq!(client(&name), Some("2001::".parse().unwrap()));
        name[..2].copy_from_slice(&(libc::AF_UNIX as u16).to_ne_bytes());
        assert_eq!(client(&name), None);
    }
}
