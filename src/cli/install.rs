//! `install` and `uninstall`: show what the crate `install` plans and does, and ask for consent.

use std::fs::File;
use std::io::{BufRead as _, BufReader, IsTerminal as _, stderr};
use std::path::Path;
use std::time::Duration;

use pointsman_base::rounded_span;
use pointsman_config::Config;
use pointsman_decide::view::Status;
use pointsman_diff::needs_restart;
use pointsman_install::{
    InstallError, InstallOutcome, InstallReport, InstallRequest, Installer, LocalSite, RESUME_UNIT,
    RunningSite, Terminal, WaitingSteps, list, property,
};
use pointsman_io::Clock;
use pointsman_sys::ConfigFile;

use super::args::{CONFIG, Common, Consent, InstallArguments, Output};
use super::exit::{Done, Exit};
use super::text::{complain, print, print_json};
use super::{change, client};

/// The limit of `--wait`.
const COMPLETES_WITHIN: Duration = Duration::from_secs(300);

pub(super) fn run(common: &Common, given: &InstallArguments) -> Done {
    let operator = Operator {
        consent: given.consent,
        output: common.output,
    };
    let site = ControlSocket::new(common);
    let installer = Installer::new(&operator, &site)?;
    if given.resume {
        return Ok(installer.resume()?);
    }

    let mut outcome = installer.install(&InstallRequest {
        bundle: given.bundle.clone(),
        replace_edits: given.replace_edits,
        allow_removals: given.allow_removals,
        create_standby: given.create_standby,
        accept: given.accept.clone(),
        host: given.host.clone(),
        etcd_program: given.etcd_program.clone(),
        login: given.login.clone(),
        password_file: given.password_file.clone(),
    })?;
    if let InstallOutcome::Applied(report) = &mut outcome
        && given.wait
        && report.failure.is_none()
    {
        await_background_steps(report);
    }

    finish(common.output, outcome, |report| {
        let name = &report.host;
        if report.waiting.is_empty() {
            format!("{name} is installed.")
        } else {
            format!(
                "{name} needs no further command on this host. `journalctl -u {RESUME_UNIT}` shows its progress."
            )
        }
    })
}

fn await_background_steps(report: &mut InstallReport) {
    let deadline = Clock.deadline(COMPLETES_WITHIN);
    while let Some(steps) = WaitingSteps::read() {
        if deadline.over() {
            report.failure = Some(InstallError::Failed(describe_waiting(&steps)));
            return;
        }
        std::thread::sleep(Duration::from_secs(1));
    }
    report.waiting.clear();
}

pub(super) fn uninstall(common: &Common, consent: Consent) -> Done {
    let output = common.output;
    let operator = Operator { consent, output };
    let site = ControlSocket::new(common);

    let Some(outcome) = Installer::new(&operator, &site)?.uninstall()? else {
        show(
            &InstallReport::default(),
            output,
            "No bundle is installed on this host.",
        );
        return Ok(());
    };
    finish(output, outcome, |report| {
        format!("{} is uninstalled.", report.host)
    })
}

/// The package enables the daemon, which would take a site's name from the copied configuration at
/// its next start.
pub(super) fn ensure_no_second_site(common: &Common, config: &Config) -> Done {
    if common.config != Path::new(CONFIG)
        || property("pointsman.service", "UnitFileState")? != "enabled"
    {
        return Ok(());
    }
    match client::get::<Status>(&common.local(), "/v1/status", &[]) {
        Ok(status) if status.site == config.site.name || config.sites.contains(&status.site) => {
            Ok(())
        }
        _ => Err(Exit::No(
            "at its next start, pointsman.service would run as a site on this host. Run \
             `systemctl disable --now pointsman`; or, if this host is a site, restart that service"
                .to_owned(),
        )),
    }
}

/// The steps that this host's installation has not completed, if the command is about this host.
pub(super) fn waiting_steps(common: &Common) -> Option<WaitingSteps> {
    if client::asks_this_host(common) {
        WaitingSteps::read()
    } else {
        None
    }
}

pub(super) fn describe_waiting(steps: &WaitingSteps) -> String {
    let age = Clock.now().wall.duration_since(steps.since);
    let mut reasons = steps.reasons.clone();
    reasons.extend(steps.has_failed.then(|| "a step has failed".to_owned()));
    format!(
        "the installation of this host has been incomplete for {}: {}",
        rounded_span(age.try_into().unwrap_or_default()),
        reasons.join("; ")
    )
}

struct Operator {
    consent: Consent,
    output: Output,
}

impl Terminal for Operator {
    fn confirm(&self, planned: &InstallReport) -> Result<bool, InstallError> {
        let InstallReport { host, changes, .. } = planned;
        let asks = !self.consent.yes && !self.consent.dry_run && !changes.is_empty();
        let text = if changes.is_empty() {
            format!("Nothing needs to change on {host}.\n")
        } else {
            list(&format!("Changes on {host}:"), changes)
        };
        match self.output {
            Output::Text => print(&text),
            Output::Json if asks => complain(&text),
            Output::Json => {}
        }

        if !asks {
            return Ok(!self.consent.dry_run);
        }
        let why = match ask("Make these changes?") {
            Some(true) => return Ok(true),
            Some(false) => "nothing was changed",
            None => "nothing was changed: without a terminal, add --yes",
        };
        Err(InstallError::Refused(why.to_owned()))
    }

    fn may_replace_edits(&self, conflict: &str) -> bool {
        if self.consent.dry_run {
            return true;
        }

        // `--yes` does not cover this, because a script could not know about the edits.
        !self.consent.yes
            && ask(&format!("{conflict}\nReplace them, and keep copies?")) == Some(true)
    }

    fn print(&self, text: &str) {
        print(text);
    }

    fn complain(&self, text: &str) {
        complain(text);
    }
}

/// The options with which the daemon of this host is reached.
struct ControlSocket(Common);

impl ControlSocket {
    fn new(common: &Common) -> Self {
        Self(Common {
            config: CONFIG.into(),
            control: None,
            ..common.local()
        })
    }
}

impl LocalSite for ControlSocket {
    fn status(&self) -> Option<RunningSite> {
        let status = client::get::<Status>(&self.0, "/v1/status", &[]).ok()?;
        Some(RunningSite {
            is_unconfigured: !status.serving && status.regions.is_empty(),
            name: status.site,
            mode: status.mode,
        })
    }

    fn needs_restart(&self) -> bool {
        let Ok((served, _)) = change::served(&self.0) else {
            return false;
        };
        let new = ConfigFile::read(Path::new(CONFIG)).and_then(|file| file.analyse(None));
        new.is_ok_and(|new| needs_restart(&served, &new).is_some())
    }
}

/// `success` gives the last line of the text, if all changes were made.
fn finish(
    output: Output,
    outcome: InstallOutcome,
    success: impl FnOnce(&InstallReport) -> String,
) -> Done {
    let report = match outcome {
        InstallOutcome::Applied(report) => report,
        InstallOutcome::Planned(report) => {
            show(&report, output, "Nothing was changed.");
            return Ok(());
        }
    };

    match (&report.failure, output) {
        (None, _) => {
            show(&report, output, &success(&report));
            Ok(())
        }
        (Some(why), Output::Json) => {
            Err(Exit::No(why.to_string()).with_field("report", serde_json::json!(report)))
        }
        (Some(why), Output::Text) => {
            show(&report, output, "");
            Err(Exit::No(format!(
                "{why}\nThe later changes were not made. Fix that, and repeat this command."
            )))
        }
    }
}

/// `result`: the last line of the text, unless a change has failed.
fn show(report: &InstallReport, output: Output, result: &str) {
    if output == Output::Json {
        return print_json(report);
    }

    let sections = [
        ("This host continues in the background:", &report.waiting),
        (
            "Still missing (install these hosts, or open their ports):",
            &report.missing,
        ),
        ("Left to you:", &report.notes),
    ];
    for (heading, items) in sections.iter().filter(|(_, items)| !items.is_empty()) {
        print(&format!("\n{}", list(heading, items)));
    }
    if report.failure.is_none() {
        print(&format!("\n{result}\n"));
    }
}

/// `None` without a terminal. Standard input cannot be used, because it may have the bundle.
fn ask(question: &str) -> Option<bool> {
    if !stderr().is_terminal() {
        return None;
    }

    let mut terminal = BufReader::new(File::open("/dev/tty").ok()?);
    complain(&format!("{question} Type yes or no."));
    let mut answer = String::new();
    terminal.read_line(&mut answer).ok()?;
    Some(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}
