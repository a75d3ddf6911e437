//! A TCP listener that leaves new connections to the successor after an upgrade.
//!
//! Both processes have the socket. A connection that the old one accepts may be cut off when it
//! exits, and would be answered from outdated orders and revocations.

use std::io;
use std::net::SocketAddr;

use axum::serve::Listener;
use pointsman_control::FeedState;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

pub(super) struct UntilReplaced {
    listener: TcpListener,
    feed: watch::Receiver<FeedState>,
}

impl UntilReplaced {
    pub(super) fn new(listener: TcpListener, feed: watch::Receiver<FeedState>) -> Self {
        Self { listener, feed }
    }
}

impl Listener for UntilReplaced {
    type Io = TcpStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        tokio::select! {
            biased;
            true = async { self.feed.wait_for(|state| state.is_replaced).await.is_ok() } => std::future::pending().await,
            accepted = Listener::accept(&mut self.listener) => accepted,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_connection_after_the_replacement_is_left_to_the_successor() {
        let (feed, receiver) = watch::channel(FeedState::default());
        let mut old = UntilReplaced::new(TcpListener::bind("127.0.0.1:0").await.unwrap(), receiver);
        let address = old.local_addr().unwrap();
        let before = TcpStream::connect(address).await.unwrap();
        assert_eq!(old.accept().await.1, before.local_addr().unwrap());

        feed.send_modify(|state| state.is_replaced = true);
        let after = TcpStream::connect(address).await.unwrap();
        assert!(
            timeout(Duration::from_millis(200), old.accept())
                .await
                .is_err()
        );
        assert_eq!(
            old.listener.accept().await.unwrap().1,
            after.local_addr().unwrap()
        );
    }
}
