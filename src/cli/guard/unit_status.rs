//! Reads what systemd and the server's drop-in say about the server's unit.

use std::fs;
use std::path::Path;

use pointsman_agent::{UnitExit, UnitJob, UnitPhase, UnitStatus};
use pointsman_install::{property, systemctl};

/// `None` if systemd does not answer.
pub(super) fn read(unit: &str, exit_file: &Path) -> Option<UnitStatus> {
    // In a restart, the unit is inactive for a moment between its two jobs. The job is read first,
    // so that this moment cannot look like a stop that has ended.
    let jobs = systemctl(&["list-jobs", "--no-legend", "--", unit]).ok()?;
    let phase = match property(unit, "ActiveState").ok()?.as_str() {
        "inactive" | "failed" => UnitPhase::Inactive,
        "activating" => UnitPhase::Activating,
        "deactivating" => UnitPhase::Deactivating,
        _ => UnitPhase::Active,
    };

    Some(UnitStatus {
        phase,
        job: parse_job(&jobs),
        last_exit: fs::read_to_string(exit_file)
            .ok()
            .and_then(|text| parse_exit(&text)),
    })
}

/// `line`: such as `57 mariadb.service stop running`.
fn parse_job(line: &str) -> Option<UnitJob> {
    match line.split_whitespace().nth(2)? {
        "start" => Some(UnitJob::Start),
        "stop" | "restart" | "try-restart" => Some(UnitJob::Stop),
        _ => None,
    }
}

/// `text`: `$EXIT_CODE`, `$EXIT_STATUS`, and the unit's line of `systemctl list-jobs`.
fn parse_exit(text: &str) -> Option<UnitExit> {
    let mut parts = text.trim().splitn(3, ' ');
    let code = parts.next()?;
    let status = parts.next()?;

    Some(UnitExit {
        job: parts.next().and_then(parse_job),
        was_killed: matches!(code, "killed" | "dumped"),
        has_succeeded: code == "exited" && status == "0",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_shows_whether_somebody_had_asked_for_it() {
        let crash = parse_exit("killed KILL \n").unwrap();
        assert!(crash.was_killed && crash.job.is_none());

        let timed_out = parse_exit("killed KILL 57 mariadb.service stop running\n").unwrap();
        assert_eq!(timed_out.job, Some(UnitJob::Stop));

        let never_started =
            parse_exit("- - 58 postgresql@15-main.service start running\n").unwrap();
        assert_eq!(never_started.job, Some(UnitJob::Start));

        assert!(parse_exit("exited 0 \n").unwrap().has_succeeded);
        assert_eq!(parse_exit(""), None);
    }
}
