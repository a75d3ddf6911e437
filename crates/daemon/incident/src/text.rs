//! Incidents as operators read them: in a notification, in `status`, in `doctor` and in the console.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::AlertKind;

/// One fault, with everything that follows from it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct IncidentView {
    /// What operators read.
    #[serde(flatten)]
    pub text: IncidentText,
    /// Some clients fail, or may fail.
    pub affects_clients: bool,
    /// The regions that fail because of it.
    pub regions: Vec<String>,
    /// The databases that it concerns.
    pub databases: Vec<String>,
    /// The alerts of those databases that it explains.
    pub alerts: Vec<AlertKind>,
    /// The services that fail in those regions, or use those databases.
    pub services: Vec<String>,
    /// The workflows that move those services and databases.
    pub workflows: Vec<String>,
    /// The open executions that respond to it.
    pub executions: Vec<String>,
    /// The sites that are lost because of it.
    pub sites: Vec<String>,
    /// The troubles of the site itself that it explains.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub obstacles: Vec<ObstacleKind>,
    /// The channels are notified of it if it lasts.
    pub is_confirmed: bool,
}

/// A trouble of a site that `status` also reports in a field of its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ObstacleKind {
    /// The site cannot write to its state directory.
    Disk,
    /// The shared store has lost state.
    StoreBehind,
    /// The shared store is full, or close to that.
    StoreSpace,
    /// Role changes are disarmed.
    Disarmed,
    /// Certificates expire soon.
    Certificates,
    /// A channel cannot be notified.
    Channel,
    /// The site has missed a promotion, or may have.
    Outdated,
    /// A kind that a later release has introduced.
    #[serde(other)]
    Other,
}

/// The parts of an incident, in the order in which they are read. All but the details are meant to
/// fit the screen of a phone, and use no term that only Pointsman has.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct IncidentText {
    /// Who cannot do what, and since when.
    pub impact: String,
    /// The servers or checks that fail, and what they say.
    pub causes: Vec<String>,
    /// What Pointsman has done, or will do.
    pub actions: Vec<String>,
    /// What an operator can do.
    pub choices: Vec<IncidentChoice>,
    /// Everything else.
    pub details: Vec<String>,
}

/// One thing that an operator can do about an incident.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IncidentChoice {
    /// What it does.
    pub what: String,
    /// What it can cost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub risk: Option<String>,
    /// `None` if it is not done with Pointsman.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// It does not end the incident, so a page lists it among the details.
    #[serde(skip)]
    pub(crate) is_minor: bool,
}

impl IncidentView {
    /// Whether it can be the reason why its databases are unhealthy or unprotected.
    pub fn explains_databases(&self) -> bool {
        !matches!(self.alerts[..], [kind] if !kind.concerns_failover())
    }
}

impl IncidentText {
    pub(crate) fn new(impact: impl Into<String>) -> Self {
        Self {
            impact: impact.into(),
            ..Self::default()
        }
    }

    /// The causes and the actions, each on a line of its own.
    pub fn explanation(&self) -> String {
        let mut lines = self.causes.clone();
        if let Some(first) = lines.first_mut() {
            first.insert_str(0, "Cause: ");
        }
        lines.extend_from_slice(&self.actions);
        lines.join("\n")
    }

    /// The text for a notification, which must fit the screen of a phone up to its details. `link`
    /// is the incident's page in the console.
    pub fn page(&self, link: Option<&str>) -> String {
        let (minor, main): (Vec<_>, Vec<_>) =
            self.choices.iter().cloned().partition(|it| it.is_minor);

        let top = Self {
            choices: main,
            ..self.brief()
        };
        let mut page = top.to_string();
        if let Some(link) = link {
            page += &format!("\nConsole: {link}");
        }

        let mut details = self.details.clone();
        if !minor.is_empty() {
            details.push("There are further choices.".to_owned());
            details.extend(minor.iter().map(|choice| format!("- {choice}")));
        }
        if !details.is_empty() {
            page += &format!("\nDetails: {}", details.join("\n"));
        }
        page
    }

    /// The text without its details.
    #[must_use]
    pub fn brief(&self) -> Self {
        Self {
            details: Vec::new(),
            ..self.clone()
        }
    }
}

impl IncidentChoice {
    pub(crate) fn new(what: impl Into<String>) -> Self {
        Self {
            what: what.into(),
            risk: None,
            command: None,
            is_minor: false,
        }
    }

    pub(crate) fn minor(self) -> Self {
        Self {
            is_minor: true,
            ..self
        }
    }

    pub(crate) fn with_command(what: impl Into<String>, command: impl Into<String>) -> Self {
        Self {
            command: Some(command.into()),
            ..Self::new(what)
        }
    }
}

impl fmt::Display for IncidentText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.impact)?;

        let explanation = self.explanation();
        if !explanation.is_empty() {
            write!(f, "\n{explanation}")?;
        }

        if !self.choices.is_empty() {
            f.write_str("\nYour choices:")?;
        }
        for choice in &self.choices {
            write!(f, "\n- {choice}")?;
        }

        if !self.details.is_empty() {
            write!(f, "\nDetails: {}", self.details.join("\n"))?;
        }
        Ok(())
    }
}

/// The command has a line of its own, so that it can be copied.
impl fmt::Display for IncidentChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)?;
        if let Some(risk) = &self.risk {
            write!(f, " Risk: {risk}")?;
        }
        if let Some(command) = &self.command {
            write!(f, "\n{command}")?;
        }
        Ok(())
    }
}
