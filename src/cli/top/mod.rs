//! `top`: the status as a full-screen terminal application.
//!
//! Requests, keys and signals each have a thread, so that a slow daemon never delays a key. Only
//! this file and `terminal` have effects.

mod app;
mod columns;
mod fit;
mod freshness;
mod listing;
mod pane;
mod problems;
mod screen;
mod terminal;
#[cfg(test)]
mod tests;

use std::io::{self, IsTerminal as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use pointsman_io::Clock;
use ratatui::crossterm::event::{self, KeyEvent};
use tokio::signal::unix::{SignalKind, signal};

use self::app::{App, Effect};
use self::listing::Listing;
use self::problems::Work;
use self::terminal::FullScreen;
use super::args::Common;
use super::exit::{Done, Exit};
use super::{client, text};

/// The pause between two requests for the status.
const REFRESH_EVERY: Duration = Duration::from_secs(2);
/// The longest pause between two frames. The age of stale data grows without an event.
const REDRAW_EVERY: Duration = Duration::from_millis(500);

enum Event {
    Fetched(Result<Listing, String>),
    Key(KeyEvent),
    Resized,
    /// A signal has arrived, or a thread has failed.
    End(io::Result<()>),
}

pub(super) fn run(common: &Common) -> Done {
    if !io::stdout().is_terminal() {
        return Err(Exit::No(
            "`top` needs a terminal; `status` prints the same once".to_owned(),
        ));
    }
    show(common.clone()).map_err(|why| {
        Exit::Missing(format!(
            "`top` has failed: {why}; `status` prints the same once"
        ))
    })
}

fn show(common: Common) -> io::Result<()> {
    let (sender, events) = channel();

    // From here on a signal cannot end the process while the terminal is in raw mode.
    watch_signals(&sender)?;
    let mut terminal = FullScreen::enter()?;
    if terminal.has_keyboard() {
        spawn("keys", &sender, read_keys)?;
    }

    spawn("requests", &sender, move |sender| {
        while sender.send(Event::Fetched(fetch(&common))).is_ok() {
            std::thread::sleep(REFRESH_EVERY);
        }
        Ok(())
    })?;
    event_loop(&mut terminal, &events)
}

fn event_loop(terminal: &mut FullScreen, events: &Receiver<Event>) -> io::Result<()> {
    let mut app = App::default();
    let colour = text::colour(false);
    loop {
        terminal.draw(|frame| screen::draw(frame, &mut app, Clock.now(), colour))?;
        // Keys that arrive faster than frames are drawn share one frame.
        for event in events
            .recv_timeout(REDRAW_EVERY)
            .into_iter()
            .chain(events.try_iter())
        {
            match event {
                Event::Fetched(fetched) => app.update(fetched),
                Event::Key(key) => match app.press(key) {
                    Some(Effect::Quit) => return Ok(()),
                    Some(Effect::Suspend) => terminal.suspend()?,
                    Some(Effect::Repaint) => terminal.repaint()?,
                    None => {}
                },
                Event::Resized => {}
                Event::End(result) => return result,
            }
        }
    }
}

fn fetch(common: &Common) -> Result<Listing, String> {
    let status =
        client::get(common, "/v1/status", &[]).map_err(|exit| exit.message().to_owned())?;
    let received = Clock.now();
    let work = client::get(common, "/v1/executions", &[]).and_then(|executions| {
        Ok(Work {
            executions,
            obligations: client::get(common, "/v1/obligations", &[])?,
        })
    });
    let problems = problems::list(common, &status, work.as_ref().map_err(Exit::message));
    Ok(Listing::new(&status, problems, received))
}

fn read_keys(sender: &Sender<Event>) -> io::Result<()> {
    loop {
        let event = match event::read()? {
            event::Event::Key(key) => Event::Key(key),
            event::Event::Resize(..) => Event::Resized,
            _ => continue,
        };
        if sender.send(event).is_err() {
            return Ok(());
        }
    }
}

fn watch_signals(sender: &Sender<Event>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    for kind in [
        SignalKind::terminate(),
        SignalKind::interrupt(),
        SignalKind::hangup(),
        SignalKind::quit(),
    ] {
        let _context = runtime.enter();
        let mut signal = signal(kind)?;
        let sender = sender.clone();
        runtime.spawn(async move {
            signal.recv().await;
            let _ = sender.send(Event::End(Ok(())));
        });
    }

    spawn("signals", sender, move |_| {
        runtime.block_on(std::future::pending())
    })
}

/// Starts a thread whose end or panic ends `top`. It is never joined, because it may wait for the
/// daemon or a key.
fn spawn(
    name: &'static str,
    sender: &Sender<Event>,
    work: impl FnOnce(&Sender<Event>) -> io::Result<()> + Send + 'static,
) -> io::Result<()> {
    let sender = sender.clone();
    let thread = std::thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || {
            let result = catch_unwind(AssertUnwindSafe(|| work(&sender))).unwrap_or_else(|_| {
                Err(io::Error::other(format!(
                    "the thread for {name} has panicked"
                )))
            });
            let _ = sender.send(Event::End(result));
        });
    thread.map(drop)
}
