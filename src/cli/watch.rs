//! `status --watch`: shows the status again and again.

use std::io::{IsTerminal as _, stdout};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::args::{Common, Output};
use super::exit::{Done, Exit};
use super::status_filter::Filter;
use super::text::{complain, print};
use super::{status, top};

const PAUSE: Timespec = Timespec {
    tv_sec: 2,
    tv_nsec: 0,
};

pub(super) fn run(common: &Common, filter: &Filter) -> Done {
    let is_text = common.output == Output::Text;
    if is_text && !filter.is_set() && stdout().is_terminal() {
        return top::run(common);
    }

    loop {
        match status::run(common, filter) {
            Ok(()) => {}
            // A region is not healthy, and the status has said so.
            Err(Exit::No(message)) if message.is_empty() => {}
            // The daemon may be restarting.
            Err(Exit::Missing(why)) => complain(&why),
            Err(wrong_request) => return Err(wrong_request),
        }

        if is_text {
            print("\n");
        }
        if is_output_closed_during_pause() {
            return Ok(());
        }
    }
}

/// Without this, `status --watch | head` would never end, because printing ignores a closed pipe.
fn is_output_closed_during_pause() -> bool {
    let out = stdout();
    let mut only_errors = [PollFd::new(&out, PollFlags::empty())];
    poll(&mut only_errors, Some(&PAUSE)).is_ok_and(|ready| ready > 0)
}
