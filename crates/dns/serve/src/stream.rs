//! DNS over a byte stream (RFC 7766), in clear text or within TLS: each message is preceded by its
//! length.
//!
//! A connection buffers the queries of one read and their answers. While the client does not read
//! the answers, nothing more is read from it; if that lasts, the connection is closed. A client
//! that has closed its sending side still gets the answers to its earlier queries.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use pointsman_query::{Asker, asks_for_zone, is_update};
use pointsman_wire::HEADER_OCTETS;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::{Instant, timeout, timeout_at};

use super::connections::{
    ConnectionBroken, ConnectionSlot, QUERY_OCTETS_MAX, Transfer, TransferReply,
};

/// Size of the pieces in which queries are read.
const READ_OCTETS: usize = 2048;
/// Answers to queries that arrived together are written together, in pieces of about this size.
const WRITE_OCTETS: usize = 16 * 1024;

/// Answers queries until the client leaves or is idle for too long. Zones are sent one after the
/// other, and answers to other queries are sent between their messages, so that no query waits for
/// a whole zone (RFC 7766 §6.2.1.1). `is_old_tls` means a TLS version below 1.3, over which no
/// zones are sent.
pub(super) async fn serve_queries(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    asker: Asker,
    slot: &ConnectionSlot,
    is_old_tls: bool,
) -> Result<(), ConnectionBroken> {
    let connections = &slot.connections;
    let mut input = Vec::new();
    let mut output = Vec::new();
    let mut running: Option<Transfer> = None;
    let idle = connections.limits.tcp_idle;
    loop {
        if running.is_none() {
            // The idle limit runs until a query is complete, so that a client cannot hold the
            // connection by sending a query slowly.
            let deadline = Instant::now() + idle;
            while whole(&input)?.is_none() {
                input.reserve(READ_OCTETS);
                let read = timeout_at(deadline, stream.read_buf(&mut input));
                match connections.closing.run_until_cancelled(read).await {
                    Some(Ok(Ok(1..))) => {}
                    // Closed, reset, idle for too long, or the server stops.
                    _ => return Ok(()),
                }
            }
        } else if connections.closing.is_cancelled() {
            // The secondary fetches the zone again, from the process that takes over.
            return Ok(());
        } else if input.len() < READ_OCTETS {
            read_available(stream, &mut input).await;
        }

        let mut taken = 0;
        while let Some(query) = whole(&input[taken..])? {
            if running.is_some() && asks_for_zone(query) {
                // Later queries wait too: the client must read this zone before it gets another.
                break;
            }

            taken += 2 + query.len();
            slot.mark_active();
            let append = |answer: &[u8]| push(&mut output, answer);
            if let Some(answered) = connections.update(query, &asker) {
                push(&mut output, &answered.await.map_err(|_| ConnectionBroken)?);
                continue;
            }

            match connections.transfer(query, &asker, is_old_tls) {
                // Only a message that is not a DNS query gets no answer; the connection is closed.
                None => connections
                    .answer(query, &asker, append)
                    .ok_or(ConnectionBroken)?,
                Some(TransferReply::Reply(message)) => push(&mut output, &message),
                Some(TransferReply::Stream(transfer)) => running = Some(transfer),
            }

            if output.len() >= WRITE_OCTETS {
                write(stream, &mut output, idle).await?;
            }
        }

        input.drain(..taken);
        if let Some(mut transfer) = running.take() {
            match transfer.next() {
                Some(message) => {
                    push(&mut output, &message);
                    running = Some(send_transfer_part(stream, &mut output, idle, transfer).await?);
                    slot.mark_active();
                }
                None => transfer.completed(),
            }
            // If the socket accepts everything at once, nothing above waits: let other connections
            // have their turn.
            tokio::task::yield_now().await;
        }

        write(stream, &mut output, idle).await?;

        // Free the buffers: an idle connection should not hold memory.
        output = Vec::new();
        input.shrink_to(0);
    }
}

/// Appends a message, preceded by its length.
fn push(output: &mut Vec<u8>, message: &[u8]) {
    output.extend((message.len() as u16).to_be_bytes());
    output.extend_from_slice(message);
}

/// Reads what has already arrived, without waiting. Errors and the end of the stream are left for
/// the next read that waits.
async fn read_available(stream: &mut (impl AsyncRead + Unpin), input: &mut Vec<u8>) {
    let mut piece = [0; READ_OCTETS];
    let mut buffer = ReadBuf::new(&mut piece);
    poll_fn(|context| {
        let _ = Pin::new(&mut *stream).poll_read(context, &mut buffer);
        Poll::Ready(())
    })
    .await;
    input.extend_from_slice(buffer.filled());
}

/// Sends the pending part of a zone. If the client reads too slowly, its transfer is cut off.
async fn send_transfer_part(
    stream: &mut (impl AsyncWrite + Unpin),
    output: &mut Vec<u8>,
    idle: Duration,
    mut transfer: Transfer,
) -> Result<Transfer, ConnectionBroken> {
    let octets = output.len();
    let start = Instant::now();
    let time_limit = idle.min(transfer.time_limit(octets));
    let written = write(stream, output, time_limit).await;
    let waited = start.elapsed();
    match written {
        Ok(()) => {
            transfer.taken(octets, waited);
            Ok(transfer)
        }
        Err(broken) => {
            if waited >= time_limit {
                transfer.cut_off(waited);
            }
            Err(broken)
        }
    }
}

async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    output: &mut Vec<u8>,
    time_limit: Duration,
) -> Result<(), ConnectionBroken> {
    if output.is_empty() {
        return Ok(());
    }

    let writing = async {
        stream.write_all(output).await?;
        // TLS buffers what the socket did not accept at once.
        stream.flush().await
    };
    let written = timeout(time_limit, writing).await;
    output.clear();
    match written {
        Ok(Ok(())) => Ok(()),
        // The client does not read, or it is gone.
        _ => Err(ConnectionBroken),
    }
}

/// The first query of the input; `None` if it is not complete yet. Fails if the length is
/// impossible for a query.
fn whole(input: &[u8]) -> Result<Option<&[u8]>, ConnectionBroken> {
    let Some((len, rest)) = input.split_first_chunk() else {
        return Ok(None);
    };
    match usize::from(u16::from_be_bytes(*len)) {
        len @ HEADER_OCTETS..=QUERY_OCTETS_MAX => Ok(rest.get(..len)),
        len @ HEADER_OCTETS.. if may_be_update(rest) => Ok(rest.get(..len)),
        _ => Err(ConnectionBroken),
    }
}

/// Whether a message that begins like this may be a dynamic update: its header has that opcode, and
/// one zone (RFC 2136 §2.3).
fn may_be_update(start: &[u8]) -> bool {
    (start.len() < 3 || is_update(start)) && start.get(4..6).is_none_or(|zones| zones == [0, 1])
}

#[cfg(test)]
mod tests {
    use std::io::{Cursor, Result};
    use std::net::{IpAddr, Ipv4Addr};
    use std::task::Context;

    use pointsman_query::Transport;
    use pointsman_wire::{Message, Name, Rcode, RecordType, ask};

    use super::super::connections::tests::connections;
    use super::super::transfer_slots::{TRANSFERS_PER_CLIENT_MAX, WAIT_MAX};
    use super::*;

    const ASKER: Asker = Asker {
        client: IpAddr::V4(Ipv4Addr::LOCALHOST),
        transport: Transport::Tcp,
    };

    /// A client that has already sent all its queries, and records the size of each write to it.
    struct Client {
        message: Cursor<Vec<u8>>,
        pieces: Vec<usize>,
    }

    impl AsyncRead for Client {
        fn poll_read(
            self: Pin<&mut Self>,
            context: &mut Context<'_>,
            into: &mut ReadBuf<'_>,
        ) -> Poll<Result<()>> {
            Pin::new(&mut self.get_mut().message).poll_read(context, into)
        }
    }

    impl AsyncWrite for Client {
        fn poll_write(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            octets: &[u8],
        ) -> Poll<Result<usize>> {
            self.get_mut().pieces.push(octets.len());
            Poll::Ready(Ok(octets.len()))
        }
        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
            Poll::Ready(Ok(()))
        }
        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    /// Answers to queries that arrived together are written together, but never in larger pieces
    /// than the limit, however long they are in total.
    #[tokio::test]
    async fn answers_are_written_together_up_to_a_bound() {
        let connections = connections();
        let slot = connections.enter(Transport::Tcp, None).unwrap();
        for (name, rtype, longest) in [
            ("ns.x.test", RecordType::A, 100),
            ("big.x.test", RecordType::TXT, 4000),
        ] {
            let query = ask(1, &Name::parse(name).unwrap(), rtype, None);
            let mut message = Vec::new();
            (0..40).for_each(|_| push(&mut message, &query));
            let mut client = Client {
                message: Cursor::new(message),
                pieces: Vec::new(),
            };
            assert!(
                serve_queries(&mut client, ASKER, &slot, false)
                    .await
                    .is_ok()
            );
            let total: usize = client.pieces.iter().sum();
            let pieces = total.div_ceil(WRITE_OCTETS);
            assert!(client.pieces.len() <= pieces, "{name}: {:?}", client.pieces);
            let bound = WRITE_OCTETS + longest;
            assert!(
                client.pieces.iter().all(|piece| *piece <= bound),
                "{name}: {:?}",
                client.pieces
            );
        }
    }

    #[test]
    fn takes_whole_queries_only() {
        let query = [&[0, 12][..], &[7; 12], &[0]].concat();
        for len in 0..14 {
            assert!(
                whole(&query[..len]).is_ok_and(|query| query.is_none()),
                "{len}"
            );
        }

        assert!(whole(&query).is_ok_and(|query| query == Some(&[7; 12])));
        assert!(whole(&[0, 11]).is_err());
        assert!(whole(&[0x10, 0]).is_ok());

        // Only an update may be longer.
        let [query, update] = [0, 5 << 3].map(|kind| [0x10, 1, 0, 7, kind]);
        assert!(whole(&query).is_err());
        assert!(whole(&update).is_ok_and(|update| update.is_none()));
        assert!(whole(b"GET / HTTP/1.1").is_err());
    }

    fn zone_query(id: u16) -> Vec<u8> {
        ask(id, &Name::parse("x.test").unwrap(), RecordType::AXFR, None)
    }

    /// A client that asks for more zones on one connection than it may fetch at once gets all of
    /// them, one after the other.
    #[tokio::test]
    async fn a_connection_takes_one_transfer_slot() {
        let (mut ours, mut theirs) = tokio::io::duplex(4096);
        let many = TRANSFERS_PER_CLIENT_MAX as u16 + 2;
        let mut wanted = Vec::new();
        (0..many).for_each(|id| push(&mut wanted, &zone_query(id)));
        let asking = async move {
            theirs.write_all(&wanted).await.unwrap();
            for id in 0..many {
                let mut message = vec![0; usize::from(theirs.read_u16().await.unwrap())];
                theirs.read_exact(&mut message).await.unwrap();
                let message = Message::read(&message).unwrap();
                assert_eq!((message.id, message.rcode()), (id, Rcode::NOERROR));
            }
        };

        let connections = connections();
        let slot = connections.enter(Transport::Tcp, None).unwrap();
        let (outcome, ()) = tokio::join!(serve_queries(&mut ours, ASKER, &slot, false), asking);
        assert!(outcome.is_ok());
    }

    /// A client that has used up its waiting time is cut off, even if the idle limit is longer.
    #[tokio::test]
    async fn a_slow_transfer_loses_its_slot() {
        let connections = connections();
        let Some(TransferReply::Stream(mut transfer)) =
            connections.transfer(&zone_query(1), &ASKER, false)
        else {
            panic!("nobody else is there")
        };

        let (mut ours, _theirs) = tokio::io::duplex(16);
        transfer.taken(0, WAIT_MAX - Duration::from_millis(50));
        let start = Instant::now();
        let idle = Duration::from_secs(60);
        let handed = send_transfer_part(&mut ours, &mut vec![0; 100], idle, transfer).await;
        assert!(handed.is_err() && start.elapsed() < Duration::from_secs(20));

        // The idle limit applies to transfers too.
        let Some(TransferReply::Stream(transfer)) =
            connections.transfer(&zone_query(1), &ASKER, false)
        else {
            panic!("the place is free again")
        };

        let idle = Duration::from_millis(50);
        assert!(
            send_transfer_part(&mut ours, &mut vec![0; 100], idle, transfer)
                .await
                .is_err()
        );
        assert!(start.elapsed() < Duration::from_secs(20));
    }
}
