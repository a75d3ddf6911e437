//! Serves HTTP on a limited number of connections. Idle clients cannot keep others out.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use super::activity::{Activity, Watched};
use axum::Router;
use axum::serve::Listener;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

/// Limits for the connections of one listener.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Concurrent connections; further ones wait in the kernel's backlog.
    pub(super) connections_max: usize,
    /// How long to wait for the header of a request, including the next one on a connection that is
    /// kept open.
    pub(super) header_wait: Duration,
    /// Largest header of a request, in bytes; `None`: the default of hyper, about 400 KiB.
    pub(super) header_bytes_max: Option<usize>,
    /// Age from which a connection takes no further requests. This also ends connections whose
    /// clients do not read their answers.
    pub(super) age_max: Duration,
    /// How long a request that is in progress then may take to end.
    pub(super) shutdown_wait: Duration,
}

impl Limits {
    /// The usual limits. `header_wait` is longer than the interval at which monitoring usually
    /// asks, so that it can keep its connection.
    pub(super) const fn of(connections_max: usize) -> Self {
        Self {
            connections_max,
            header_wait: Duration::from_secs(75),
            header_bytes_max: None,
            age_max: Duration::from_secs(600),
            shutdown_wait: Duration::from_secs(30),
        }
    }
}

/// A connection that has been idle this long may be closed to make room for another one.
const IDLE: Duration = Duration::from_secs(1);

/// Serves until the daemon ends. `router` makes the routes for one connection, which may depend on
/// its client.
pub(super) async fn serve<L: Listener>(
    mut listener: L,
    limits: Limits,
    router: impl Fn(&L::Io) -> Router,
) {
    let permits = Arc::new(Semaphore::new(limits.connections_max));
    let mut connections: Vec<(Arc<Activity>, AbortHandle)> = Vec::new();
    loop {
        // `accept` retries after errors internally.
        let (io, _) = listener.accept().await;
        let permit = loop {
            connections.retain(|(_, task)| !task.is_finished());
            if permits.available_permits() == 0 {
                let idlest = connections
                    .iter()
                    .map(|(activity, task)| (activity.idle(), task));
                if let Some((_, task)) = idlest
                    .filter(|(idle, _)| *idle >= IDLE)
                    .max_by_key(|(idle, _)| *idle)
                {
                    task.abort();
                }
            }

            if let Ok(Ok(permit)) = timeout(IDLE, Arc::clone(&permits).acquire_owned()).await {
                break permit;
            }
        };

        let activity = Arc::new(Activity::new());
        let service = TowerToHyperService::new(router(&io));
        let answering = Arc::clone(&activity);
        let service = service_fn(move |request| {
            let answer = service.call(request);
            let answering = Arc::clone(&answering);
            async move {
                let _is_answered = answering.asked();
                answer.await
            }
        });
        let io = Watched {
            io,
            activity: Arc::clone(&activity),
        };
        let task = tokio::spawn(async move {
            let _permit = permit;
            let mut builder = http1::Builder::new();
            if let Some(bytes) = limits.header_bytes_max {
                builder.max_buf_size(bytes);
            }

            let connection = builder
                .timer(TokioTimer::new())
                .header_read_timeout(limits.header_wait)
                .serve_connection(TokioIo::new(io), service);
            let mut connection = pin!(connection);

            // An error only means that the client has closed the connection.
            tokio::select! {
                _ = connection.as_mut() => {}
                () = sleep(limits.age_max) => {
                    connection.as_mut().graceful_shutdown();
                    let _ = timeout(limits.shutdown_wait, connection).await;
                }
            }
        });
        connections.push((activity, task.abort_handle()));
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// The first clients send nothing, send one byte at a time, or never read; the next one is
    /// still served.
    #[tokio::test]
    async fn slow_clients_do_not_block_others() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let limits = Limits {
            connections_max: 3,
            header_wait: Duration::from_millis(300),
            header_bytes_max: None,
            age_max: Duration::from_millis(600),
            shutdown_wait: Duration::from_millis(600),
        };
        let large = || async { Body::from(vec![b'x'; 64 << 20]) };
        let router = Router::new()
            .route("/", get(|| async { "here" }))
            .route("/large", get(large));
        tokio::spawn(serve(listener, limits, move |_| router.clone()));
        let _silent = TcpStream::connect(address).await.unwrap();
        let mut trickles = TcpStream::connect(address).await.unwrap();
        let mut deaf = TcpStream::connect(address).await.unwrap();
        deaf.write_all(b"GET /large HTTP/1.1\r\nhost: a\r\n\r\n")
            .await
            .unwrap();
        tokio::spawn(async move {
            for octet in b"GET / HTTP/1.1\r\nhost: a\r\n".iter().cycle() {
                if trickles.write_all(&[*octet]).await.is_err() {
                    break;
                }
                sleep(Duration::from_millis(100)).await;
            }
        });

        // All three are connected, and no slot is free.
        sleep(Duration::from_millis(50)).await;
        let all = async { [ask(address).await, ask(address).await, ask(address).await] };
        for message in timeout(Duration::from_secs(20), all)
            .await
            .expect("room was made")
        {
            assert!(
                message.starts_with("HTTP/1.1 200") && message.ends_with("here"),
                "{message}"
            );
        }

        // The client that does not read has been disconnected too: three others are served at once.
        sleep(Duration::from_millis(1500)).await;
        let mut kept = Vec::new();
        for _ in 0..3 {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream
                .write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n")
                .await
                .unwrap();
            let mut head = [0; 12];
            let read = timeout(Duration::from_millis(200), stream.read_exact(&mut head)).await;
            assert!(read.is_ok_and(|read| read.is_ok()) && &head == b"HTTP/1.1 200");
            kept.push(stream);
        }
    }

    /// The first clients stay idle for as long as they may; one is disconnected when another client
    /// connects.
    #[tokio::test]
    async fn idle_connections_are_closed_first() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let slow = || async {
            sleep(IDLE * 3).await;
            "slow"
        };
        let router = Router::new()
            .route("/", get(|| async { "here" }))
            .route("/slow", get(slow));
        tokio::spawn(serve(listener, Limits::of(3), move |_| router.clone()));
        let mut asks = TcpStream::connect(address).await.unwrap();
        asks.write_all(b"GET /slow HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n")
            .await
            .unwrap();
        let _silent = [
            TcpStream::connect(address).await.unwrap(),
            TcpStream::connect(address).await.unwrap(),
        ];
        let all = async { [ask(address).await, ask(address).await] };
        for message in timeout(Duration::from_secs(10), all)
            .await
            .expect("room was made")
        {
            assert!(message.ends_with("here"), "{message}");
        }

        // A client that waits for its answer is not disconnected.
        let mut message = String::new();
        asks.read_to_string(&mut message).await.unwrap();
        assert!(message.ends_with("slow"), "{message}");
    }

    #[tokio::test]
    async fn sending_a_header_slowly_does_not_keep_a_place() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = Router::new().route("/", get(|| async { "here" }));
        tokio::spawn(serve(listener, Limits::of(1), move |_| router.clone()));
        let mut trickles = TcpStream::connect(address).await.unwrap();
        trickles.write_all(b"GET / HTTP/1.1\r\nx: ").await.unwrap();
        tokio::spawn(async move {
            while trickles.write_all(b"x").await.is_ok() {
                sleep(IDLE / 10).await;
            }
        });
        let message = timeout(Duration::from_secs(20), ask(address))
            .await
            .expect("room was made");
        assert!(message.ends_with("here"), "{message}");
    }

    async fn ask(address: std::net::SocketAddr) -> String {
        let mut message = String::new();
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream
            .write_all(b"GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n")
            .await
            .unwrap();
        stream.read_to_string(&mut message).await.unwrap();
        message
    }
}
