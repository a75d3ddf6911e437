//! `workflow`: commands for workflows and their executions.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use pointsman_base::parse_span;

use super::order::{EvenIf, Why};

#[derive(Subcommand, Debug)]
pub enum WorkflowCommand {
    /// Checks workflow files against the configuration, without a daemon.
    Lint {
        /// The files; by default those that the configuration names.
        files: Vec<PathBuf>,
    },
    /// Lists workflows, what would start them, and their executions.
    List,
    /// Shows one execution: its stages, attempts, and what it waits for.
    Show {
        /// The execution, or its workflow; by default the newest.
        execution: Option<String>,
    },
    /// Tells the story of an execution: when something broke, when that was known, what was done about it and why, and
    /// what it cost.
    Report {
        /// The execution, or its workflow; by default the newest.
        execution: Option<String>,
        /// Write it as one HTML file, which needs nothing else.
        #[arg(long, value_name = "FILE")]
        html: Option<std::path::PathBuf>,
    },
    /// Shows whether workflows could be carried out now, and how to fix what would stop them. Exits with 1 if
    /// something would stop one.
    Ready {
        /// The workflow; by default all.
        workflow: Option<String>,
    },
    /// Shows what a workflow would do, stage by stage, and how long that took before. Changes nothing. If a daemon
    /// runs, also shows what would keep it from being carried out now.
    Plan {
        /// The workflow.
        workflow: String,
        /// The region to leave.
        #[arg(long, value_name = "REGION")]
        from: String,
        /// The region to move to; by default the other one.
        #[arg(long, value_name = "REGION")]
        to: Option<String>,
        /// Another value of one of the workflow's parameters. May be given again.
        #[arg(long = "set", value_parser = parameter, value_name = "NAME=VALUE")]
        parameters: Vec<(String, String)>,
    },
    /// Starts a workflow by hand.
    Run {
        /// The workflow.
        workflow: String,
        /// The region to leave.
        #[arg(long, value_name = "REGION")]
        from: String,
        /// The region to move to; by default the other one.
        #[arg(long, value_name = "REGION")]
        to: Option<String>,
        /// Another value of one of the workflow's parameters. May be given again.
        #[arg(long = "set", value_parser = parameter, value_name = "NAME=VALUE")]
        parameters: Vec<(String, String)>,
        #[command(flatten)]
        even_if: EvenIf,
        /// Even if regions named in the workflow's file contradict `--from` and `--to`.
        #[arg(long)]
        even_if_contradictory: bool,
        #[command(flatten)]
        why: Why,
    },
    /// Sends a small share of the clients where a workflow would send all of them, for a while. Moves no database, and
    /// runs no program. It has passed if the region stays well until its end. With --whole the workflow itself runs, and
    /// at the end everything moves back.
    Drill {
        /// The workflow.
        workflow: String,
        /// The region that serves.
        #[arg(long, value_name = "REGION")]
        from: String,
        /// The region to try; by default the other one.
        #[arg(long, value_name = "REGION")]
        to: Option<String>,
        /// The share of the clients, at most 50.
        #[arg(long, default_value_t = 1, conflicts_with = "whole")]
        percent: u32,
        /// Moves everything: all clients, databases, and whatever else the workflow does.
        #[arg(long)]
        whole: bool,
        /// For how long, at most 72h.
        #[arg(long, value_parser = parse_span, value_name = "DURATION", default_value = "15m")]
        expires: Duration,
        #[command(flatten)]
        why: Why,
    },
    /// Lets a stage do what it asks permission for.
    Approve(Guarded),
    /// Refuses what a stage asks permission for; the execution stays paused.
    Decline(Steered),
    /// Pauses an execution: it starts nothing new until resumed.
    Pause(Steered),
    /// Resumes a paused execution.
    Resume(Steered),
    /// Ends the execution at the next safe point.
    Cancel(Steered),
    /// Tries a failed stage again.
    Retry(Steered),
    /// Takes a stage as settled without doing it.
    Skip(Guarded),
    /// States what became of a stage whose outcome nobody knows.
    Resolve {
        #[command(flatten)]
        steered: Steered,
        /// What became of it.
        #[arg(long = "as", value_name = "OUTCOME")]
        resolution: Resolution,
    },
}

#[derive(Args, Debug)]
pub struct Steered {
    /// The execution, or its workflow; by default the only one that this command can apply to.
    pub execution: Option<String>,
    /// One of its stages; by default the only one that this command can apply to.
    pub stage: Option<String>,
    #[command(flatten)]
    pub why: Why,
}

/// What sends clients or a writer's role on, and is guarded.
#[derive(Args, Debug)]
pub struct Guarded {
    #[command(flatten)]
    pub steered: Steered,
    #[command(flatten)]
    pub even_if: EvenIf,
    /// Even if regions named in the workflow's file contradict the direction of the move.
    #[arg(long)]
    pub even_if_contradictory: bool,
}

/// What became of a stage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Resolution {
    /// It was applied.
    Applied,
    /// It was not, and cannot still happen.
    NotApplied,
}

fn parameter(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write it as NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}
