//! TCP checks that send and expect text, against servers that misbehave.

use std::time::Duration;

use pointsman_config::{CheckKind, Match, TcpCheck};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::checks::nginx::Nginx;
use crate::checks::{at, fails, passes, run, says, says_forever};
use crate::common::servers::Server;

fn talk(port: u16, send: &str, expect: &str) -> CheckKind {
    let expect = Some(Match::Contains(expect.as_bytes().to_vec()));
    CheckKind::Tcp(TcpCheck {
        address: at("127.0.0.1", port),
        send: send.as_bytes().to_vec(),
        expect,
        tls: None,
    })
}

#[tokio::test]
async fn matches_the_expected_text_from_a_real_server() {
    let nginx = Nginx::start();
    let ask = "GET /healthz HTTP/1.0\r\n\r\n";
    passes(
        run(talk(nginx.plain, ask, "200 OK")).await,
        "heard `200 OK` in ",
    );
    let regex = regex::bytes::Regex::new("(?s)^HTTP/1\\.[01] 200 .*\"green\"").unwrap();
    let expect = Some(Match::Regex(Box::new(regex)));
    let address = at("127.0.0.1", nginx.plain);
    let check = TcpCheck {
        address,
        send: ask.as_bytes().to_vec(),
        expect,
        tls: None,
    };
    passes(run(CheckKind::Tcp(check)).await, "heard a match of ");
    fails(
        run(talk(nginx.plain, "GET /none HTTP/1.0\r\n\r\n", "200 OK")).await,
        "no `200 OK` before the connection was closed: received `HTTP/1.1 404",
    );
}

#[tokio::test]
async fn waits_for_the_whole_expected_text_until_the_timeout() {
    // A banner that comes without a request, in two pieces.
    let banner = Server::start(|mut stream: TcpStream| async move {
        let _ = stream.write_all(b"220 mail.exam").await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        let _ = stream.write_all(b"ple.com ESMTP\r\n").await;
        let _ = stream.read(&mut [0; 16]).await;
    })
    .await;
    passes(
        run(talk(banner.port(), "", "mail.example.com")).await,
        "heard `mail.example.com`",
    );

    // A server that accepts the connection and sends nothing, as a frozen process does.
    let stopped = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = stopped.local_addr().unwrap().port();
    fails(
        run(talk(port, "PING\r\n", "PONG")).await,
        "no answer within 700ms (connected after ",
    );

    // A check without `expect` passes, because connecting is all that it does.
    passes(
        run(crate::checks::tcp("127.0.0.1", port)).await,
        "connected",
    );

    // One byte at a time, without end.
    let loris = says_forever(b"", b"x", Duration::from_millis(20)).await;
    fails(
        run(talk(loris.port(), "PING\r\n", "PONG")).await,
        "no `PONG` within 7",
    );

    // Data as fast as possible, without end.
    let endless = says_forever(b"", &[b'x'; 4096], Duration::ZERO).await;
    fails(
        run(talk(endless.port(), "PING\r\n", "PONG")).await,
        "no `PONG` in the first 16384 bytes",
    );
}

#[tokio::test]
async fn reports_the_unexpected_text_that_it_received() {
    let wrong = says(b"-ERR max number of clients reached\r\n").await;
    fails(
        run(talk(wrong.port(), "PING\r\n", "+PONG")).await,
        "no `+PONG` before the connection was closed: received `-ERR max number of clients \
         reached`",
    );
    let mute = says(b"").await;
    fails(
        run(talk(mute.port(), "PING\r\n", "+PONG")).await,
        "closed the connection without sending anything",
    );

    // Half-closed: the server has closed its side and still reads.
    let half = Server::start(|mut stream: TcpStream| async move {
        let _ = stream.shutdown().await;
        let _ = stream.read(&mut [0; 4096]).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
    })
    .await;
    fails(
        run(talk(half.port(), "PING\r\n", "+PONG")).await,
        "closed the connection without sending anything",
    );

    // A reset instead of an answer.
    let reset = Server::start(|mut stream: TcpStream| async move {
        let _ = stream.read(&mut [0; 16]).await;
        let _ = socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO));
    })
    .await;
    fails(
        run(talk(reset.port(), "PING\r\n", "+PONG")).await,
        "closed the connection without an answer",
    );

    // The expected text, followed by a reset at once: the check passes.
    let output = Server::start(|mut stream: TcpStream| async move {
        let _ = stream.read(&mut [0; 16]).await;
        let _ = stream.write_all(b"+PONG\r\n").await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        let _ = socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO));
    })
    .await;
    passes(
        run(talk(output.port(), "PING\r\n", "+PONG")).await,
        "heard `+PONG`",
    );
}
