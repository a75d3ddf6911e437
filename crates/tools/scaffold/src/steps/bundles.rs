//! The steps of an installation from bundles.

use pointsman_config::HostPort;
use pointsman_workflow::quoted;

use super::UserStep;
use crate::blueprint::{API_PORT, Blueprint};
use crate::file_names::{BUNDLES, CONSOLE_TOKEN};

/// A host that has a bundle.
#[derive(Clone, Debug)]
pub struct BundleTarget {
    /// The name of the bundle, without its extension.
    pub name: String,
    /// Where the host is reached.
    pub address: String,
    /// What the bundle sets up, such as "the site fra1".
    pub contents: String,
}

impl BundleTarget {
    /// The command that applies the bundle, from the directory of the configuration.
    pub fn command(&self) -> String {
        format!(
            "ssh {} sudo pointsman install --yes - < {BUNDLES}/{}.tar",
            quoted(&self.address),
            self.name
        )
    }

    pub(super) fn install(&self) -> UserStep {
        UserStep {
            host: Some(self.address.clone()),
            ..UserStep::run(format!("Install {}.", self.contents), self.command())
        }
    }
}

impl Blueprint {
    /// The certificate that operators import into a browser, which is valid only for the sites.
    pub const CONSOLE_CA: &str = "pointsman-console-ca.pem";

    /// The address of the console at the first site; `None` if there is no login for it.
    pub fn console_url(&self) -> Option<String> {
        let host = self.answers.site_hosts().next()?;
        let port = API_PORT;
        self.has_bundles()
            .then(|| format!("https://{}/", HostPort { host, port }))
    }

    pub(super) fn open_console(&self) -> UserStep {
        UserStep::manual(format!(
            "Open the console at {}, and sign in with the token in {CONSOLE_TOKEN}. Import {} \
             into your browser, so that it trusts the site.",
            self.console_url().unwrap_or_default(),
            Self::CONSOLE_CA
        ))
    }
}
