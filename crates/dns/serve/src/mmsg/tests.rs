//! Tests of batches, over loopback sockets.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use super::*;

fn socket() -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(5)))
        .unwrap();
    socket
}

#[test]
fn answers_in_batches_and_skips_those_without_a_reply() {
    let server = socket();
    let client = socket();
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

    assert_eq!(
        batch.receive_waiting(&server).unwrap_err().kind(),
        io::ErrorKind::WouldBlock
    );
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
    client
        .recv(&mut [0; 1])
        .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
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
    let asked = [
        (0, 1, 9),
        (0, 1, 9),
        (1, 1, 9),
        (0, 2, 9),
        (0, 1, 8),
        (0, 1, 9),
        (1, 1, 9),
        (0, 2, 9),
    ];
    for (nth, (client, to, len)) in (0..).zip(asked) {
        clients[client]
            .send_to(&[nth, len], (Ipv4Addr::new(127, 0, 0, to), port))
            .unwrap();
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
    client
        .set_read_timeout(Some(Duration::from_secs(5)))
        .unwrap();
    client
        .connect(("::1", server.local_addr().unwrap().port()))
        .unwrap();
    let mut batch = joining(&server, true);
    let lens = [1000, 0, 1000, 0, 1000];
    (0..5).for_each(|nth| assert_eq!(client.send(&[nth]).unwrap(), 1));
    receive(&mut batch, &server, lens.len());
    let answered = batch.answer(|_, query, _, reply| {
        reply[0] = query[0];
        Some(lens[usize::from(query[0])])
    });
    assert_eq!(
        answered.batch.groups(answered.replied, true).as_slice(),
        [0b1_0101, 0b10, 0b1000]
    );
    assert_eq!(answered.send(&server), 0);
    assert!(batch.together, "nothing was refused");
    let mut buffer = [0; 2000];
    for nth in [0, 2, 4] {
        assert_eq!((client.recv(&mut buffer).unwrap(), buffer[0]), (1000, nth));
    }

    assert_eq!(
        (
            client.recv(&mut buffer).unwrap(),
            client.recv(&mut buffer).unwrap()
        ),
        (0, 0)
    );
    assert!(is_empty(&client));
}

/// If the kernel refuses segments, each reply is sent on its own, exactly once, and so are all
/// later ones.
#[test]
fn where_segments_are_refused_nothing_is_lost() {
    let server = socket();
    let client = socket();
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
            assert_eq!(
                (client.recv(&mut buffer).unwrap(), &buffer[..2]),
                (2, &[round, nth][..])
            );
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
        assert_eq!(
            refused(code).should_keep_grouping(unsent_alone),
            together,
            "{code} {unsent_alone}"
        );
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
    server
        .set_read_timeout(Some(Duration::from_millis(20)))
        .unwrap();
    let error = Batch::new(false).receive(&server).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
}

#[test]
fn what_is_too_long_is_cut() {
    let server = socket();
    let client = socket();
    client
        .send_to(&[7; 1300], server.local_addr().unwrap())
        .unwrap();
    let mut batch = Batch::new(false);
    batch.receive(&server).unwrap();
    let _ = batch.answer(|_, query, _, _| {
        assert_eq!(query.len(), OCTETS);
        None
    });
}

#[test]
fn a_reply_that_cannot_be_sent_holds_up_nobody() {
    let server = socket();
    let client = socket();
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
