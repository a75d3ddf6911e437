//! Reads single keys from the terminal, and restores its settings afterwards.

use std::io::{Read as _, stdin, stdout};

use rustix::process::getpgrp;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, isatty, tcgetattr, tcgetpgrp, tcsetattr,
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

const ESCAPE: u8 = 0x1b;
const CONTROL_D: u8 = 0x04;
/// As a special code of the terminal, this means that no key has the function.
const NO_KEY: u8 = 0;

/// The terminal, in a mode in which it passes on each key at once and does not echo it.
#[derive(Debug)]
pub struct Keyboard {
    keys: UnboundedReceiver<u8>,
    original: Termios,
}

impl Keyboard {
    /// `None` if nobody can both see the output and type.
    pub fn open() -> Option<Self> {
        // The kernel stops a background process that uses the keyboard.
        let is_foreground = tcgetpgrp(stdin()).is_ok_and(|group| group == getpgrp());
        if !is_foreground || !isatty(stdout()) {
            return None;
        }

        // Ctrl-C still sends its signal. Ctrl-Z and Ctrl-\ would leave the terminal in this mode.
        let original = tcgetattr(stdin()).ok()?;
        let mut settings = original.clone();
        settings.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
        settings.special_codes[SpecialCodeIndex::VMIN] = 1;
        settings.special_codes[SpecialCodeIndex::VTIME] = 0;
        settings.special_codes[SpecialCodeIndex::VSUSP] = NO_KEY;
        settings.special_codes[SpecialCodeIndex::VQUIT] = NO_KEY;
        tcsetattr(stdin(), OptionalActions::Now, &settings).ok()?;

        // A thread of the runtime would delay the end of the demo until the next key.
        let (sender, keys) = unbounded_channel();
        std::thread::spawn(move || read_keys(&sender));
        Some(Self { keys, original })
    }

    /// The next key; `None` if the user quits, or the terminal is gone.
    pub async fn next(&mut self) -> Option<char> {
        match self.keys.recv().await?.to_ascii_lowercase() {
            b'q' | CONTROL_D => None,
            key => Some(char::from(key)),
        }
    }

    /// Ignores all keys until the user quits.
    pub async fn until_quit(&mut self) {
        while self.next().await.is_some() {}
    }
}

impl Drop for Keyboard {
    fn drop(&mut self) {
        // Unread keys are discarded, because the shell would take them for a command. An error means
        // that the terminal is gone.
        let _ = tcsetattr(stdin(), OptionalActions::Flush, &self.original);
    }
}

fn read_keys(sender: &UnboundedSender<u8>) {
    let mut buffer = [0; 64];
    while let Ok(length @ 1..) = stdin().read(&mut buffer) {
        // Arrows and function keys send sequences that contain digits and letters.
        for key in buffer[..length].iter().take_while(|key| **key != ESCAPE) {
            if sender.send(*key).is_err() {
                return;
            }
        }
    }
}
