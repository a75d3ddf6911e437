//! `listen.serving` and `listen.agent_check`: tell anybody which regions serve the published
//! services.
//!
//! They have a thread of their own and read only snapshots. Pollers therefore delay neither checks
//! nor decisions, and a busy control loop delays no poller.

mod agent_check;
mod changes;
mod http;
mod listing;

use std::io;
use std::net::TcpListener;
use std::sync::Arc;

use futures_util::future::OptionFuture;
use metrics::counter;
use pointsman_config::Listen;
use pointsman_control::FeedState;
use pointsman_report::serving::{Missing, Question, ServingState, Standing, State};
use tokio::sync::watch;

use crate::until_replaced::UntilReplaced;

type Feed = watch::Receiver<FeedState>;

/// The sockets of the serving listeners, which must be non-blocking.
#[derive(Debug, Default)]
pub struct ServingPorts {
    /// `listen.serving`.
    pub http: Option<TcpListener>,
    /// `listen.agent_check`.
    pub agent_check: Option<TcpListener>,
}

impl ServingPorts {
    pub(super) fn serve(self, feed: Feed) -> io::Result<()> {
        if self.http.is_none() && self.agent_check.is_none() {
            return Ok(());
        }

        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let register = |socket: TcpListener| {
            // Pollers come in bursts, and a connection that finds the queue full is retried only
            // after a second.
            socket2::SockRef::from(&socket).listen(Listen::POLLERS_MAX as i32)?;
            let _inside = runtime.enter();
            tokio::net::TcpListener::from_std(socket)
                .map(|socket| UntilReplaced::new(socket, feed.clone()))
        };

        let http = self
            .http
            .map(register)
            .transpose()?
            .map(|it| http::serve(it, feed.clone()));
        let checks = self
            .agent_check
            .map(register)
            .transpose()?
            .map(|it| agent_check::serve(it, feed.clone()));
        let serve =
            async move { tokio::join!(OptionFuture::from(http), OptionFuture::from(checks)) };
        std::thread::Builder::new()
            .name("serving".to_owned())
            .spawn(move || runtime.block_on(serve))
            .map(drop)
    }
}

fn newest(feed: &Feed) -> Option<Arc<ServingState>> {
    feed.borrow().snapshot.clone()
}

/// Why a question has no answer.
#[derive(Clone, Copy, Debug)]
enum Unanswered {
    Invalid,
    Missing(Missing),
}

/// Answers and counts a question. `listener`: its key under `listen`.
fn ask(
    snapshot: Option<&ServingState>,
    text: &str,
    listener: &'static str,
) -> Result<Standing, Unanswered> {
    let answer = match (Question::parse(text), snapshot) {
        (None, _) => Err(Unanswered::Invalid),
        (Some(_), None) => Ok(Standing::without_clients(State::Unknown)),
        (Some(question), Some(snapshot)) => snapshot.answer(&question).map_err(Unanswered::Missing),
    };
    let result = match answer {
        Ok(Standing {
            state: State::Unknown,
            ..
        }) => "unknown",
        Ok(_) => "answered",
        Err(Unanswered::Invalid) => "invalid",
        Err(Unanswered::Missing(_)) => "not_found",
    };

    counter!("pointsman_serving_questions_total", "listener" => listener, "result" => result)
        .increment(1);
    answer
}
