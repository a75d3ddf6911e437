//! The servers that the test provides itself: a port in each region for the service check, and the
//! webhook of a channel.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use serde_json::Value;

use crate::common::net::{Host, Net};
use crate::layout::Layout;
use crate::story::sleep;

/// A thread that repeats a function until it is dropped.
pub struct Background {
    over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Background {
    /// The function's argument tells it whether it should return.
    pub fn repeat(mut work: impl FnMut(&dyn Fn() -> bool) + Send + 'static) -> Self {
        let over = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&over);
        let thread = std::thread::spawn(move || {
            let is_over = || flag.load(Ordering::Relaxed);
            while !is_over() {
                work(&is_over);
            }
        });
        Self {
            over,
            thread: Some(thread),
        }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

pub struct Mocks {
    messages: Arc<Mutex<Vec<String>>>,
    _thread: Background,
}

impl Mocks {
    pub fn start(net: &Net, layout: Layout, log: &std::path::Path) -> Self {
        let services: Vec<_> = (0..layout.regions)
            .map(|region| listen(&net.host(region)))
            .collect();
        let webhook = listen(&net.host(layout.test_host()));
        let messages = Arc::<Mutex<Vec<String>>>::default();
        let received = Arc::clone(&messages);
        let mut log = std::fs::File::create(log).unwrap();
        let thread = Background::repeat(move |_| {
            for service in &services {
                while service.accept().is_ok() {}
            }

            while let Ok((stream, _)) = webhook.accept() {
                if let Some(text) = receive(&stream) {
                    writeln!(log, "{} {text}", pointsman_io::Clock.now().wall).unwrap();
                    received.lock().unwrap().push(text);
                }
            }

            sleep(0.1);
        });
        Self {
            messages,
            _thread: thread,
        }
    }

    /// The texts that the channel has received, oldest first.
    pub fn messages(&self) -> Vec<String> {
        self.messages.lock().unwrap().clone()
    }
}

fn listen(host: &Host) -> TcpListener {
    let listener = host
        .run(|| TcpListener::bind((host.address.as_str(), 80)))
        .unwrap();
    listener.set_nonblocking(true).unwrap();
    listener
}

/// Answers one request to the webhook, and returns the text of its message.
fn receive(mut stream: &TcpStream) -> Option<String> {
    stream.set_read_timeout(Some(Duration::from_secs(2))).ok()?;
    let mut reader = BufReader::new(stream);
    let head: Vec<String> = (&mut reader)
        .lines()
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty())
        .collect();
    let length = head.iter().find_map(|line| {
        line.to_lowercase()
            .strip_prefix("content-length: ")?
            .parse()
            .ok()
    })?;
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    stream
        .write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n")
        .ok()?;
    Some(
        serde_json::from_slice::<Value>(&body).ok()?["text"]
            .as_str()?
            .to_owned(),
    )
}
