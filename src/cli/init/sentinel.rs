//! Asks Sentinels how they monitor the writer.

use futures_util::future::join_all;
use pointsman_base::SecretRef;
use pointsman_config::HostPort;
use pointsman_io::redis::{self, Reply};
use pointsman_io::{Contact, Failure, FailureClass, Net, TrustFiles};
use pointsman_scaffold::{DatabaseServer, MonitorSettings};

use super::detect::WAIT;
use crate::cli::args::InitArguments;
use crate::cli::exit::Exit;

/// Each Sentinel, with its settings for the server that has this ID.
pub(super) async fn survey(
    given: &InitArguments,
    run_id: &str,
) -> Result<Vec<(DatabaseServer, Option<MonitorSettings>)>, Exit> {
    let each = given.sentinels.iter().map(async |sentinel| {
        let masters = masters(given, sentinel.address())
            .await
            .map_err(|failure| {
                let fix = match failure.class {
                    FailureClass::Denied => "Give its password with --sentinel-password-file",
                    _ => "Correct the option or start the Sentinel",
                };
                Exit::Missing(format!(
                    "--sentinel {}: {failure}\n{fix}. Nothing was written.",
                    sentinel.address()
                ))
            })?;
        Ok((
            sentinel.clone(),
            masters.iter().find_map(|master| settings(master, run_id)),
        ))
    });
    join_all(each).await.into_iter().collect()
}

async fn masters(given: &InitArguments, address: &HostPort) -> Result<Vec<Reply>, Failure> {
    let net = Net::new();
    let tls = given
        .database_ca
        .as_deref()
        .map(|ca| TrustFiles::ca(Some(ca)));
    let ask = async |user: Option<&str>, file: Option<&std::path::PathBuf>| {
        let password = file.cloned().map(SecretRef::File);
        let login = redis::Login {
            address,
            user,
            password: password.as_ref(),
            tls: tls.as_ref(),
        };
        let mut contact = Contact::new(WAIT);
        let mut session = redis::Session::open(&mut contact, &net, &login).await?;
        session.run(&contact, &[&["SENTINEL", "MASTERS"]]).await
    };

    let mut replies = match ask(None, given.sentinel_password_file.as_ref()).await {
        Err(failure) if failure.class == FailureClass::Denied => {
            ask(given.login.as_deref(), given.password_file.as_ref()).await?
        }
        other => other?,
    };
    match replies.pop() {
        Some(Reply::Array(masters)) => Ok(masters),
        _ => Err(Failure::malformed("it does not answer like a Sentinel")),
    }
}

fn settings(master: &Reply, run_id: &str) -> Option<MonitorSettings> {
    let Reply::Array(fields) = master else {
        return None;
    };

    let text = |name: &str| {
        fields.chunks(2).find_map(|pair| match pair {
            [Reply::Text(key), Reply::Text(value)] if key == name => Some(value),
            _ => None,
        })
    };
    let number = |name| text(name)?.parse().ok();
    (text("runid")? == run_id).then_some(MonitorSettings {
        name: text("name")?.clone(),
        quorum: number("quorum")?,
        down_after_milliseconds: number("down-after-milliseconds")?,
        failover_timeout: number("failover-timeout")?,
    })
}
