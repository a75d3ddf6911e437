//! A TCP relay between one site and etcd, which a test can cut.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// How long a site gets to process what it has received before [`LinkState::CutBefore`] closes the
/// connection.
const DELIVERY: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkState {
    Open,
    /// Existing and new connections are closed.
    Cut,
    /// The first connection on which etcd sends this text is closed just before the text. Then the
    /// link is open.
    CutBefore(&'static str),
}

/// Ends when dropped.
pub struct Link {
    address: SocketAddr,
    state: watch::Sender<LinkState>,
    _task: JoinSet<()>,
}

impl Link {
    /// Relays to the server with this `http://` URL.
    pub fn to(url: &str) -> Self {
        let server: SocketAddr = url
            .split_once("://")
            .map_or(url, |(_, it)| it)
            .parse()
            .unwrap();
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let listener = TcpListener::from_std(listener).unwrap();
        let state = watch::Sender::new(LinkState::Open);
        let mut task = JoinSet::new();
        let shared = state.clone();
        task.spawn(async move {
            let mut relays = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                relays.spawn(relay(client, server, shared.clone()));
                while relays.try_join_next().is_some() {}
            }
        });
        Self {
            address,
            state,
            _task: task,
        }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub fn set(&self, state: LinkState) {
        self.state.send_replace(state);
    }

    pub fn state(&self) -> LinkState {
        *self.state.borrow()
    }
}

async fn relay(
    mut client: TcpStream,
    server: SocketAddr,
    state: watch::Sender<LinkState>,
) -> std::io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let answers = async {
        let mut buffer = vec![0; 1 << 16];
        loop {
            let length = from_server.read(&mut buffer).await?;
            let chunk = &buffer[..length];
            let present = *state.borrow();
            if let LinkState::CutBefore(text) = present
                && let Some(position) = chunk
                    .windows(text.len())
                    .position(|window| window == text.as_bytes())
            {
                to_client.write_all(&chunk[..position]).await?;
                tokio::time::sleep(DELIVERY).await;
                state.send_replace(LinkState::Open);
                return Ok(());
            }

            if chunk.is_empty() {
                return Ok(());
            }

            to_client.write_all(chunk).await?;
        }
    };

    let mut changes = state.subscribe();
    tokio::select! {
        biased;
        () = async { drop(changes.wait_for(|state| *state == LinkState::Cut).await) } => Ok(()),
        ended = answers => ended,
        ended = tokio::io::copy(&mut from_client, &mut to_server) => ended.map(drop),
    }
}
