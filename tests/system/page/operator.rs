//! A site with credentials, and what an operator does in its console.

use serde_json::json;

use super::chromium::Browser;
use super::world::PATIENCE;
use crate::api::site::Site;
use crate::common::until;

pub const OPERATOR: &str = "{allow: [read, drain, release, dial, approve]}";

/// Starts the workflow `move`, which two persons must approve. Returns the execution's ID and its
/// question's.
pub fn ask(site: &Site) -> (String, String) {
    let output = site.daemon.cli(&[
        "workflow", "run", "move", "--from", "eu", "--to", "us", "--reason", "test",
    ]);
    assert!(output.succeeded(), "{output}");
    until("the question", PATIENCE, || {
        !site.daemon.executions()[0].decisions.is_empty()
    });
    let execution = site.daemon.executions().remove(0);
    (
        execution.id.to_string(),
        execution.decisions[0]
            .question
            .as_ref()
            .unwrap()
            .to_string(),
    )
}

/// The owner and the reason of each order in the journal.
pub fn orders(site: &Site) -> Vec<String> {
    let history = site
        .connect()
        .ask("GET /v1/history?kind=order", &site.bearer("alice"), "")
        .json();
    let entries = history["entries"].as_array().unwrap().iter();
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    entries
        .map(|entry| format!("{}: {}", text(&entry["owner"]), text(&entry["reason"])))
        .collect()
}

pub fn token(site: &Site, credential: &str) -> String {
    site.daemon.read(&format!("{credential}.token"))
}

impl Browser {
    /// Opens a link to the API listener.
    pub fn open_api(&mut self, site: &Site, path: &str) {
        // The certificate is from the test's own CA.
        self.call(
            "Security.setIgnoreCertificateErrors",
            json!({"ignore": true}),
        );
        self.open_url(&format!("https://{}/{path}", site.api));
    }

    #[track_caller]
    pub fn submit_token(&mut self, token: &str) {
        self.fill("#token", token);
        self.type_keys("\r");
    }

    /// Signs out if somebody is signed in, then signs in.
    #[track_caller]
    pub fn sign_in(&mut self, site: &Site, credential: &str) {
        if !self.texts("#signout").is_empty() {
            self.tap("#signout", "Sign out");
        }
        self.submit_token(&token(site, credential));
        self.wait_for("body > footer", &format!("(credential {credential})"));
    }

    /// Enters a reason in the open dialog, and confirms.
    #[track_caller]
    pub fn confirm(&mut self, button: &str, reason: &str) {
        self.fill("#reason", reason);
        self.tap("#confirm", button);
    }

    #[track_caller]
    pub fn close_accepted(&mut self) {
        self.wait_for("dialog .outcome", "Accepted");
        self.tap("dialog button", "Close");
    }

    pub fn can_confirm(&mut self) -> bool {
        self.evaluate("document.querySelector('#confirm').disabled") == false
    }
}
