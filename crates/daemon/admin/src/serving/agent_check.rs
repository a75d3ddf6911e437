//! HAProxy's agent check: reads one line with a question, and writes one line with the state of a
//! server.

use std::collections::VecDeque;
use std::time::Duration;

use axum::serve::Listener as _;
use pointsman_config::Listen;
use pointsman_report::serving::{Missing, Question, Standing, State};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{Feed, Unanswered, ask, newest};
use crate::until_replaced::UntilReplaced;

/// Enough for two names and two IPv6 addresses.
const LINE_BYTES_MAX: usize = 512;
const LINE_WAIT: Duration = Duration::from_secs(2);

pub(super) async fn serve(mut listener: UntilReplaced, feed: Feed) {
    let mut open: VecDeque<JoinHandle<()>> = VecDeque::new();
    loop {
        let (stream, _) = listener.accept().await;
        if open.len() >= Listen::POLLERS_MAX {
            open.retain(|task| !task.is_finished());
        }

        // HAProxy sends its line at once, so the oldest connection is the least likely to be a
        // check.
        if open.len() >= Listen::POLLERS_MAX {
            open.pop_front().inspect(|oldest| oldest.abort());
        }

        open.push_back(tokio::spawn(answer(stream, feed.clone())));
    }
}

async fn answer(mut stream: TcpStream, feed: Feed) {
    let mut line = String::new();
    let mut reader =
        BufReader::with_capacity(LINE_BYTES_MAX, (&mut stream).take(LINE_BYTES_MAX as u64));

    // After an error the line has no end, and is refused: a part of a name may be the name of
    // another region.
    let _ = timeout(LINE_WAIT, reader.read_line(&mut line)).await;
    let question = line.strip_suffix('\n').unwrap_or_default().trim();
    let reply = reply(ask(newest(&feed).as_deref(), question, "agent_check"));

    // An error only means that the client has gone.
    let _ = stream.write_all(reply.as_bytes()).await;
}

/// HAProxy keeps whatever a reply does not mention. Each reply therefore has health, mode and
/// weight, or none of them.
fn reply(answer: Result<Standing, Unanswered>) -> String {
    match answer {
        Ok(Standing {
            state: State::Serving,
            percent,
            ..
        }) => format!("up ready {percent}%\n"),
        Ok(Standing {
            state: State::Idle, ..
        }) => "up drain 0%\n".to_owned(),
        Ok(Standing {
            state: State::Down, ..
        }) => "down ready 0%\n".to_owned(),
        Ok(Standing {
            state: State::Unknown,
            ..
        }) => "#this site does not know the state\n".to_owned(),
        // `down` would take all servers of a renamed service away.
        Err(Unanswered::Missing(missing @ Missing::Service)) => format!("#{missing}\n"),
        Err(Unanswered::Missing(missing)) => format!("down ready 0% #{missing}\n"),
        Err(Unanswered::Invalid) => {
            format!("#set agent-send to {}, with a newline\n", Question::SYNTAX)
        }
    }
}
