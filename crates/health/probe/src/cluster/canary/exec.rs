//! A canary that runs a program, which writes to any system and reads the value back.
//!
//! Exit codes mean the same as in the check `exec`, so the same program may serve for both. A
//! program that exceeds the timeout is a canary that hangs; one that reports "unknown" gives no
//! result.

use std::time::Duration;

use pointsman_check::Finding;
use pointsman_cluster::{CanaryFacts, Facts};
use pointsman_config::ExecCheck;
use pointsman_io::{Contact, Failure, Net};

use crate::exec;

/// Placeholder for the member's name in an argument.
const MEMBER: &str = "{member}";
/// Environment variable with the member's name.
const VARIABLE: &str = "POINTSMAN_MEMBER";

/// Runs the program for one member.
pub(in crate::cluster) async fn status(
    net: &Net,
    check: &ExecCheck,
    member: &str,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let contact = &mut Contact::new(timeout);
    let argv = check
        .argv
        .iter()
        .map(|argument| argument.replace(MEMBER, member))
        .collect();
    let check = ExecCheck {
        argv,
        ..check.clone()
    };
    let ended = exec::launch(net, &check, &[(VARIABLE, member)], contact).await?;
    let facts = match exec::judge(&check, &ended, contact) {
        Finding::Pass(_) | Finding::Hold(_) => CanaryFacts::Passed,
        Finding::Fail(_) if ended.status.is_none() => CanaryFacts::Hung,
        Finding::Fail(why) => CanaryFacts::Failed(why),
        Finding::Unknown(why) => return Err(Failure::unmeasured(why)),
    };
    Ok(Facts::Canary(facts))
}
