//! Drives a real Chromium through its DevTools protocol, over a pipe.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::common::daemon::Daemon;
use crate::common::{Program, Scratch, find, now};

const PATIENCE: Duration = Duration::from_secs(60);
pub const DESKTOP: (u32, u32) = (1440, 900);
pub const PHONE: (u32, u32) = (360, 740);
/// A name of 127.0.0.1 that the browser treats like a remote host.
pub const NOT_LOOPBACK: &str = "console.test";

/// A browser with one tab. An exception or a message in its console fails the test.
pub struct Browser {
    program: Program,
    pipe: BufReader<UnixStream>,
    session: Option<Value>,
    calls: u64,
    _profile: Scratch,
}

impl Browser {
    pub fn start(name: &str) -> Self {
        Self::start_in(Scratch::new(&format!("{name}-browser")))
    }

    /// A browser into which an operator has imported a CA for websites.
    pub fn trusting(name: &str, ca: &Path) -> Self {
        let profile = Scratch::new(&format!("{name}-browser"));
        let database = profile.path().join(".pki/nssdb");
        std::fs::create_dir_all(&database).unwrap();

        let mut import = Command::new(find("certutil", "libnss3-tools", &[]));
        import.args(["-A", "-n", name, "-t", "C,,", "-i"]).arg(ca);
        import.arg("-d").arg(format!("sql:{}", database.display()));
        assert!(import.status().unwrap().success());
        Self::start_in(profile)
    }

    fn start_in(profile: Scratch) -> Self {
        let program = find("chromium", "chromium", &[]);
        let (ours, theirs) = UnixStream::pair().unwrap();
        ours.set_read_timeout(Some(PATIENCE)).unwrap();

        // Chromium expects the pipe as its descriptors 3 and 4.
        let mut command = Command::new("sh");
        command
            .args(["-c", "exec \"$@\" 3<&0 4<&0 </dev/null", "sh"])
            .arg(program)
            .args([
                "--headless",
                "--no-sandbox",
                "--disable-gpu",
                "--remote-debugging-pipe",
                "--no-first-run",
            ])
            .args([
                "--disable-background-networking",
                "--disable-component-update",
                "--no-proxy-server",
            ])
            .arg(format!(
                "--host-resolver-rules=MAP {NOT_LOOPBACK} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE \
                 127.0.0.1"
            ))
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .env("TMPDIR", profile.path())
            .env("HOME", profile.path())
            .stdin(std::os::fd::OwnedFd::from(theirs));
        let program =
            Program::start_with_input(&mut command, "Chromium", &profile.path().join("log"));

        // The command has the other end of the pipe, which must close when Chromium exits.
        drop(command);
        let mut browser = Self {
            program,
            pipe: BufReader::new(ours),
            session: None,
            calls: 0,
            _profile: profile,
        };
        browser.new_tab();
        browser
    }

    /// Continues in a new tab.
    pub fn new_tab(&mut self) {
        self.session = None;
        let tab = self.call("Target.createTarget", json!({"url": "about:blank"}));
        let attached = self.call(
            "Target.attachToTarget",
            json!({"targetId": tab["targetId"], "flatten": true}),
        );
        self.session = Some(attached["sessionId"].clone());
        for domain in ["Runtime", "Log", "Page"] {
            self.call(&format!("{domain}.enable"), json!({}));
        }

        self.resize(DESKTOP);
    }

    pub fn call(&mut self, method: &str, parameters: Value) -> Value {
        self.calls += 1;
        let mut request = json!({"id": self.calls, "method": method});
        request["params"] = parameters;
        if let Some(session) = &self.session {
            request["sessionId"] = session.clone();
        }

        self.pipe
            .get_mut()
            .write_all(format!("{request}\0").as_bytes())
            .unwrap();
        loop {
            let mut message = Vec::new();
            self.pipe.read_until(0, &mut message).unwrap();
            assert_eq!(message.pop(), Some(0), "Chromium has exited");
            let message: Value = serde_json::from_slice(&message).unwrap();
            match message["method"].as_str() {
                Some(
                    "Runtime.exceptionThrown"
                    | "Runtime.consoleAPICalled"
                    | "Page.javascriptDialogOpening",
                ) => {
                    panic!("{message}")
                }
                // Tests make requests fail on purpose. The recommendation is a user name next to
                // the token.
                Some("Log.entryAdded") => {
                    let source = &message["params"]["entry"]["source"];
                    assert!(
                        source == "network" || source == "recommendation",
                        "{message}"
                    );
                }
                None if message["id"] == self.calls => return message["result"].clone(),
                _ => {}
            }
        }
    }

    pub fn resize(&mut self, (width, height): (u32, u32)) {
        let metrics =
            json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", metrics);
    }

    /// Loads a page from the start, as a shared link does, and waits for its heading.
    pub fn open(&mut self, daemon: &Daemon, path: &str) {
        self.open_url(&format!("http://{}/{path}", daemon.http.unwrap()));
    }

    pub fn open_url(&mut self, url: &str) {
        for url in ["about:blank", url] {
            self.call("Page.navigate", json!({"url": url}));
        }
        self.wait_until("document.querySelector('main h1') !== null");
    }

    /// The value of a JavaScript expression; null while a page is being replaced.
    #[track_caller]
    pub fn evaluate(&mut self, expression: &str) -> Value {
        let answer = self.call(
            "Runtime.evaluate",
            json!({"expression": expression, "returnByValue": true}),
        );
        assert!(
            answer["exceptionDetails"].is_null(),
            "{expression}: {answer}"
        );
        answer["result"]["value"].clone()
    }

    /// The visible text of each element that matches a selector.
    pub fn texts(&mut self, selector: &str) -> Vec<String> {
        serde_json::from_value(self.evaluate(&texts(selector))).unwrap()
    }

    /// Waits until an element that matches the selector shows this text.
    #[track_caller]
    pub fn wait_for(&mut self, selector: &str, text: &str) {
        self.wait_until(&format!(
            "{}.some((text) => text.includes({}))",
            texts(selector),
            json!(text)
        ));
    }

    #[track_caller]
    pub fn wait_until(&mut self, condition: &str) {
        let began = now();
        while self.evaluate(condition) != true {
            assert!(
                now() - began < PATIENCE,
                "never true: {condition}\n{}",
                self.texts("body").concat()
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Presses a key for each character; `\r` is Enter.
    pub fn type_keys(&mut self, keys: &str) {
        for char in keys.chars() {
            let (key, code) = if char == '\r' {
                ("Enter".to_owned(), 13)
            } else {
                (char.to_string(), 0)
            };
            for kind in ["keyDown", "keyUp"] {
                let event =
                    json!({"type": kind, "key": key, "text": char, "windowsVirtualKeyCode": code});
                self.call("Input.dispatchKeyEvent", event);
            }
        }
    }

    /// Waits for an enabled element with this text that nothing covers, and clicks it with the
    /// mouse.
    #[track_caller]
    pub fn tap(&mut self, selector: &str, text: &str) {
        for _ in 0..10 {
            if self.try_to_tap(selector, text) {
                return;
            }
        }
        panic!("{selector} keeps moving");
    }

    /// Returns false, and clicks nothing, if a refresh has moved the element away from the pointer.
    #[track_caller]
    fn try_to_tap(&mut self, selector: &str, text: &str) -> bool {
        let selector = json!(selector);
        let text = json!(text);
        self.wait_until(&format!(
            "[...document.querySelectorAll({selector})].some((element) => {{
                if (element.disabled || !element.textContent.includes({text})) return false;
                element.scrollIntoView({{block: 'nearest'}});
                const box = element.getBoundingClientRect();
                window.aimed = element;
                window.tapped = [box.x + box.width / 2, box.y + box.height / 2];
                return element.contains(document.elementFromPoint(...tapped));
            }})"
        ));
        let at = self.evaluate(
            "window.missed = false;
            addEventListener('click', (event) => {
                missed = !aimed.contains(event.target);
                if (missed) { event.preventDefault(); event.stopImmediatePropagation(); }
            }, {capture: true, once: true});
            tapped",
        );
        for kind in ["mousePressed", "mouseReleased"] {
            let event =
                json!({"type": kind, "x": at[0], "y": at[1], "button": "left", "clickCount": 1});
            self.call("Input.dispatchMouseEvent", event);
        }

        self.evaluate("window.missed") != true
    }

    /// Waits for a field, and replaces its text.
    #[track_caller]
    pub fn fill(&mut self, selector: &str, text: &str) {
        let field = format!("document.querySelector({})", json!(selector));
        self.wait_until(&format!("{field} !== null"));
        self.evaluate(&format!("{field}.focus(); {field}.select()"));
        self.call("Input.insertText", json!({"text": text}));
    }

    /// Saves a screenshot, if `POINTSMAN_TEST_SCREENSHOTS` names a directory.
    pub fn shoot(&mut self, name: &str) {
        let Some(directory) = std::env::var_os("POINTSMAN_TEST_SCREENSHOTS") else {
            return;
        };

        let image = self.call("Page.captureScreenshot", json!({}));
        let image = pointsman_base::from_base64(image["data"].as_str().unwrap()).unwrap();
        std::fs::write(
            std::path::Path::new(&directory).join(format!("{name}.png")),
            image,
        )
        .unwrap();
    }

    /// Checks that a phone's page fits, and saves screenshots for a phone and a desktop, light and
    /// dark.
    #[track_caller]
    pub fn shoot_all(&mut self, name: &str) {
        self.assert_fits();
        if std::env::var_os("POINTSMAN_TEST_SCREENSHOTS").is_none() {
            return;
        }

        for (device, size) in [("desktop", DESKTOP), ("phone", PHONE)] {
            self.resize(size);
            for scheme in ["dark", "light"] {
                self.call(
                    "Emulation.setEmulatedMedia",
                    json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]}),
                );
                self.shoot(&format!("{name}-{device}-{scheme}"));
            }
        }
    }

    /// Fails unless the first element that matches is on the screen without scrolling.
    #[track_caller]
    pub fn assert_in_view(&mut self, selector: &str) {
        let element = format!("document.querySelector({})", json!(selector));
        let overflow = format!("{element}.getBoundingClientRect().bottom + scrollY - innerHeight");
        let overflow = self.evaluate(&overflow).as_f64().unwrap();
        assert!(
            overflow <= 0.0,
            "{selector} ends {overflow} pixels below the screen"
        );
    }

    /// Screen readers present the headings as an outline.
    #[track_caller]
    pub fn assert_headings_skip_no_level(&mut self) {
        let skipping = "[...document.querySelectorAll('main :is(h1, h2, h3, h4)')]
            .filter((it, nth, all) => it.tagName[1] - (all[nth - 1]?.tagName[1] ?? 0) > 1)
            .map((it) => it.textContent)";
        assert_eq!(self.evaluate(skipping), json!([]));
    }

    /// Fails if the page must be scrolled sideways, or a panel cuts off its content.
    #[track_caller]
    pub fn assert_fits(&mut self) {
        let too_wide = "[...document.querySelectorAll('html, .panel, dialog, dialog > *')]
            .filter((element) => element.scrollWidth > element.clientWidth)
            .map((element) => `${location.hash}: ${element.innerText.slice(0, 80)}`)";
        assert_eq!(self.evaluate(too_wide), json!([]));
    }
}

fn texts(selector: &str) -> String {
    let visible = "(element) => element.checkVisibility()";
    let elements = format!(
        "[...document.querySelectorAll({})].filter({visible})",
        json!(selector)
    );
    format!("{elements}.map((element) => element.innerText ?? element.textContent)")
}

impl Drop for Browser {
    fn drop(&mut self) {
        self.program.signal_group(Signal::KILL);
    }
}
