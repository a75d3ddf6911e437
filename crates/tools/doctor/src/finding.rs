//! One thing that is wrong, and its fix.

use pointsman_report::problems::ProblemKind;
use serde::Serialize;

/// A group of checks.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs, reason = "`Area::passed` describes the variants")]
pub enum Area {
    Configuration,
    Files,
    Daemon,
    Delegation,
    Servers,
    Consistency,
    Dnssec,
    Addresses,
    Clocks,
    Etcd,
    Workflows,
    Survival,
}

impl Area {
    /// In the order of the report.
    pub const ALL: [Self; 12] = [
        Self::Configuration,
        Self::Files,
        Self::Daemon,
        Self::Delegation,
        Self::Servers,
        Self::Consistency,
        Self::Dnssec,
        Self::Addresses,
        Self::Clocks,
        Self::Etcd,
        Self::Workflows,
        Self::Survival,
    ];

    /// Its name in the output and for `--skip`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Configuration => "configuration",
            Self::Files => "files",
            Self::Daemon => "daemon",
            Self::Delegation => "delegation",
            Self::Servers => "servers",
            Self::Consistency => "consistency",
            Self::Dnssec => "dnssec",
            Self::Addresses => "addresses",
            Self::Clocks => "clocks",
            Self::Etcd => "etcd",
            Self::Workflows => "workflows",
            Self::Survival => "survival",
        }
    }

    /// What is true if the area has no finding.
    pub fn passed(self) -> &'static str {
        match self {
            Self::Configuration => "the files are valid",
            Self::Files => "the service's user can read every file",
            Self::Daemon => "it runs, and reports no other problem",
            Self::Delegation => "the parent has the right NS records and glue",
            Self::Servers => "every name server answers over UDP and TCP",
            Self::Consistency => "the responding servers have the same serials, keys and answers",
            Self::Dnssec => "the parent's DS records, or their absence, fit the zone",
            Self::Addresses => "the addresses of every region accept connections",
            Self::Clocks => "the clocks agree",
            Self::Etcd => "every member serves and votes, and the history is compacted",
            Self::Workflows => "every workflow could run now",
            Self::Survival => "in a simulation, clients leave any one region that is lost",
        }
    }
}

/// How serious a finding is, the least serious first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Urgency {
    /// Advice.
    Note,
    /// Something is at risk.
    Warning,
    /// The check could not be made.
    Unchecked,
    /// Something fails now, or would fail in a failover.
    Error,
}

impl Urgency {
    /// Its name in the output.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Unchecked => "unchecked",
            Self::Error => "error",
        }
    }
}

/// The rule that made a finding. Scripts rely on these names.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "each rule's message describes its variant")]
pub enum Kind {
    NotChecked,
    Diagnostic,
    NotReloaded,
    FileMissing,
    FileDenied,
    SecretExposed,
    CertificateExpires,
    DaemonUnreachable,
    InstallationWaits,
    NotDelegated,
    NsDiffers,
    GlueMissing,
    GlueDiffers,
    Unresolvable,
    NoAddress,
    SingleServer,
    ServerUnreachable,
    NoUdp,
    NoTcp,
    NotAuthoritative,
    SerialsDiffer,
    KeysDiffer,
    AnswersDiffer,
    AnswerFails,
    DsMissing,
    DsDiffers,
    AddressUnreachable,
    SameTarget,
    Recovers,
    ClockSkew,
    EtcdMember,
    FewEtcdMembers,
    NotCompacted,
    NotReady,
    NeedsApproval,
    NotSurvived,
    NotCovered,
    SharedPassword,
    /// A problem that `status` shows too.
    #[serde(untagged)]
    Problem(ProblemKind),
}

/// One thing that is wrong.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Diagnosis {
    /// How serious it is.
    pub severity: Urgency,
    /// The rule.
    pub kind: Kind,
    /// What is wrong, and where.
    pub message: String,
    /// What to do.
    pub fix: String,
    /// A finding of the kind `incident` explains this one, and the text shows only that incident.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_symptom: bool,
    /// What the finding is about. An incident explains an error if it has all of the error's parts.
    #[serde(skip)]
    pub(crate) parts: Vec<Part>,
}

/// A part of an installation that an incident can affect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Part {
    Region(String),
    Site(String),
    Service(String),
    Workflow(String),
}

impl Diagnosis {
    pub(crate) fn new(
        severity: Urgency,
        kind: Kind,
        message: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self {
            severity,
            kind,
            message: message.into(),
            fix: fix.into(),
            is_symptom: false,
            parts: Vec::new(),
        }
    }

    pub(crate) fn about(self, parts: impl IntoIterator<Item = Part>) -> Self {
        Self {
            parts: parts.into_iter().collect(),
            ..self
        }
    }

    /// Whether this is an incident that explains an error of another area.
    pub(crate) fn explains(&self, other: &Self) -> bool {
        self.is_incident()
            && !other.is_incident()
            && other.severity == Urgency::Error
            && !other.parts.is_empty()
            && other.parts.iter().all(|part| self.parts.contains(part))
    }

    pub(crate) fn into_symptom(self) -> Self {
        Self {
            is_symptom: true,
            ..self
        }
    }

    /// Whether the finding stands for its symptoms.
    pub fn is_incident(&self) -> bool {
        self.kind == Kind::Problem(ProblemKind::Incident)
    }

    /// A check that could not be made.
    pub fn unchecked(why: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::new(Urgency::Unchecked, Kind::NotChecked, why, fix)
    }
}
