//! Plain HTTP requests for tests that poll: starting `curl` each time would cost more than the
//! server.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// Timeout for a request; it takes milliseconds unless the machine is busy.
pub const ANSWER_WAIT: Duration = Duration::from_secs(10);

/// Sends a request to `ADDRESS:PORT`. `headers`: further lines of its head, each with its line end.
/// Returns status and body, or `None` without an answer.
pub fn request(
    place: &str,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> Option<(u16, String)> {
    let stream = TcpStream::connect_timeout(&place.parse().unwrap(), ANSWER_WAIT).ok()?;
    stream.set_read_timeout(Some(ANSWER_WAIT)).unwrap();
    exchange(stream, method, path, headers, body)
}

/// Sends one request on a connection of its own, so that the answer ends with the connection.
pub fn exchange(
    mut stream: impl Read + Write,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> Option<(u16, String)> {
    let length = body.len();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: pointsman\r\nconnection: close\r\n\
         {headers}content-type: application/json\r\ncontent-length: {length}\r\n\r\n"
    );
    stream.write_all((head + body).as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}
