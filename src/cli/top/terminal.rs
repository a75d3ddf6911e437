//! Switches the terminal to full-screen mode, and restores it however `top` ends.

use std::io::{self, BufWriter, Stdout, stdout};
use std::mem::ManuallyDrop;
use std::sync::atomic::{AtomicBool, Ordering};

use ratatui::backend::CrosstermBackend;
use ratatui::crossterm::terminal::{
    DisableLineWrap, EnableLineWrap, EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode,
    enable_raw_mode,
};
use ratatui::crossterm::{cursor, execute};
use ratatui::layout::Rect;
use ratatui::{Frame, Terminal, TerminalOptions, Viewport};
use rustix::process::{Signal, getpgrp, kill_current_process_group};
use rustix::termios::{tcgetpgrp, tcgetwinsize};

/// Shared with the panic hook, which can run in any thread.
static IS_FULL_SCREEN: AtomicBool = AtomicBool::new(false);

pub(super) struct FullScreen {
    /// Its destructor would panic if the terminal is gone. [`restore`] does its work.
    terminal: ManuallyDrop<Terminal<CrosstermBackend<BufWriter<Stdout>>>>,
    area: Rect,
    has_keyboard: bool,
}

impl FullScreen {
    pub(super) fn enter() -> io::Result<Self> {
        // The message of a panic would disappear with the alternate screen.
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            restore();
            report(panic);
        }));
        let area = window();
        let backend = CrosstermBackend::new(BufWriter::new(stdout()));
        let terminal = Terminal::with_options(
            backend,
            TerminalOptions {
                viewport: Viewport::Fixed(area),
            },
        )?;

        // The kernel stops a background process that uses the keyboard, such as
        // `timeout 1m pointsman top` in a script.
        let is_background = tcgetpgrp(stdout()).is_ok_and(|foreground| foreground != getpgrp());
        let has_keyboard = !is_background && enable_raw_mode().is_ok();
        let mut screen = Self {
            terminal: ManuallyDrop::new(terminal),
            area,
            has_keyboard,
        };
        screen.switch()?;
        Ok(screen)
    }

    /// Without a keyboard, as on a wall display, `top` runs until it gets a signal.
    pub(super) fn has_keyboard(&self) -> bool {
        self.has_keyboard
    }

    fn switch(&mut self) -> io::Result<()> {
        IS_FULL_SCREEN.store(true, Ordering::SeqCst);
        // Terminals disagree about the width of some characters. A line that is too long must not
        // shift the others.
        execute!(stdout(), EnterAlternateScreen, DisableLineWrap)?;
        self.repaint()
    }

    pub(super) fn draw(&mut self, draw: impl FnOnce(&mut Frame)) -> io::Result<()> {
        // Another thread has panicked, and its message is on the screen.
        if !IS_FULL_SCREEN.load(Ordering::SeqCst) {
            return Ok(());
        }
        if window() != self.area {
            self.repaint()?;
        }
        self.terminal.draw(draw).map(drop)
    }

    /// Clears the window, so that the next frame is drawn in full.
    pub(super) fn repaint(&mut self) -> io::Result<()> {
        self.area = window();
        self.terminal.resize(self.area)
    }

    /// Returns to the shell until `fg`. In raw mode the terminal does not do that for Ctrl-Z.
    pub(super) fn suspend(&mut self) -> io::Result<()> {
        restore();
        kill_current_process_group(Signal::TSTP)?;
        enable_raw_mode()?;
        self.switch()
    }
}

impl Drop for FullScreen {
    fn drop(&mut self) {
        restore();
    }
}

/// Errors are ignored: they mean that the terminal is gone.
fn restore() {
    if IS_FULL_SCREEN.swap(false, Ordering::SeqCst) {
        let _ = execute!(stdout(), EnableLineWrap, LeaveAlternateScreen, cursor::Show);
        let _ = disable_raw_mode();
    }
}

/// The size of the window. Serial consoles and some containers report none.
fn window() -> Rect {
    match tcgetwinsize(stdout()) {
        Ok(size) if size.ws_col > 0 && size.ws_row > 0 => Rect::new(0, 0, size.ws_col, size.ws_row),
        _ => Rect::new(0, 0, 80, 24),
    }
}
