//! Sends a message as a mail, through the operator's mail server.

mod recipients;
mod session;

pub(crate) use recipients::UnfinishedMails;

use lettre::Message;
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::AsyncTokioStream;
use pointsman_base::stable_hash;

use pointsman_io::{Clock, Contact, Deadline, Failure, Net, TrustFiles, smtp};
use pointsman_workflow::{Call, Mailboxes, NotifyOp, Outcome, RetryAdvice};

use self::recipients::Recipients;
use self::session::Session;
use super::super::{CallResult, applied, not_applied, unknown};
use super::text;

/// Connects, and verifies the server's certificate.
pub(crate) async fn connect(
    net: &Net,
    mail: &Mailboxes,
    deadline: Deadline,
) -> Result<Box<dyn AsyncTokioStream>, Failure> {
    let mut contact = Contact::new(deadline.left());
    let trust = TrustFiles::default();
    smtp::connect(
        &mut contact,
        net,
        &mail.server,
        (mail.tls, &trust),
        &own_name(&mail.from),
    )
    .await
}

pub(super) async fn send(
    net: &Net,
    unfinished: &UnfinishedMails,
    call: &Call,
    op: &NotifyOp,
    mail: &Mailboxes,
    deadline: Deadline,
) -> CallResult<Outcome> {
    let message = message(call, op, mail).map_err(|why| not_applied(why, RetryAdvice::Never))?;
    let login = match &mail.login {
        Some((user, password)) => Some(Credentials::new(
            user.clone(),
            text(password, deadline).await?,
        )),
        None => None,
    };

    // A first attempt is a new mail even if it has an old key, and everybody must get it.
    let key = retry_key(call, op);
    let earlier = unfinished.take(&key);
    let mut recipients = if call.attempt > 1 {
        earlier.unwrap_or_default()
    } else {
        Recipients::default()
    };
    recipients.limit_to(message.envelope().to());

    let sent = deliver(
        net,
        mail,
        login.as_ref(),
        &message,
        &mut recipients,
        deadline,
    )
    .await;
    let outcome = outcome(op, mail, &recipients, sent.err());
    if recipients.is_any_waiting() {
        unfinished.keep(key, recipients, Clock.mono());
    }

    Ok(outcome)
}

/// Identifies a mail across its attempts. The text of a question changes between them, because it
/// has ages and lags. A message of success changes if it reports further workflows, and is then a
/// new mail.
fn retry_key(call: &Call, op: &NotifyOp) -> String {
    let text = if op.settled { op.message.as_str() } else { "" };
    format!(
        "{} {} {:016x}",
        op.channel,
        call.request_key(),
        stable_hash(text.as_bytes())
    )
}

async fn deliver(
    net: &Net,
    mail: &Mailboxes,
    login: Option<&Credentials>,
    message: &Message,
    recipients: &mut Recipients,
    deadline: Deadline,
) -> Result<(), session::Failure> {
    let stream = connect(net, mail, deadline)
        .await
        .map_err(|why| session::Failure::Temporary(why.to_string()))?;
    let mut session = Session::open(stream, own_name(&mail.from), login, deadline).await?;
    let sent = session
        .send(message.envelope().from(), &message.formatted(), recipients)
        .await;
    session.close().await;
    sent
}

/// `failure`: why this attempt has ended early.
fn outcome(
    op: &NotifyOp,
    mail: &Mailboxes,
    recipients: &Recipients,
    failure: Option<session::Failure>,
) -> Outcome {
    let missing = recipients.describe_missing().join("; ");
    let describe = |why: &str| format!("{} for `{}`: {why}", mail.server, op.channel);

    if !recipients.is_any_waiting() {
        if !recipients.is_any_accepted() {
            return not_applied(describe(&missing), RetryAdvice::Never);
        }

        let but = if missing.is_empty() {
            missing
        } else {
            format!(", but not for {missing}")
        };
        return applied(format!(
            "`{}` was notified ({} took the mail{but})",
            op.channel, mail.server
        ));
    }

    let why = failure.as_ref().map_or(missing, ToString::to_string);
    match failure {
        Some(session::Failure::Permanent(_)) => not_applied(describe(&why), RetryAdvice::Never),
        Some(session::Failure::Unconfirmed(_)) => unknown(describe(&why)),
        // This is retried too. "Not applied" would be untrue, and would slow down the channel's
        // other messages.
        _ if recipients.is_any_accepted() => unknown(describe(&format!(
            "only some recipients have the mail: {why}"
        ))),
        _ => not_applied(describe(&why), RetryAdvice::Backoff),
    }
}

/// The name for EHLO. Some relays refuse the library's default, `[127.0.0.1]`, and others a name
/// without a domain, so a short host name gets the domain of the sender.
fn own_name(from: &str) -> String {
    let host = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let is_name = |host: &&str| {
        !host.is_empty()
            && host
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"-.".contains(&it))
    };
    let host = Some(host.as_str()).filter(is_name).unwrap_or("pointsman");
    match from.trim_end_matches('>').rsplit_once('@') {
        Some((_, domain)) if !host.contains('.') && is_name(&domain) => format!("{host}.{domain}"),
        _ => host.to_owned(),
    }
}

/// The mail. Its id stays the same if it is sent again, so that mail programs show it once.
fn message(call: &Call, op: &NotifyOp, mail: &Mailboxes) -> Result<Message, String> {
    let mailbox = |address: &String| {
        address
            .parse::<Mailbox>()
            .map_err(|why| format!("`{address}` is not a mail address: {why}"))
    };
    let key = format!("{}\n{}", call.request_key(), op.message);
    let host = mail
        .from
        .rsplit_once('@')
        .map_or("pointsman.invalid", |(_, host)| host);
    let mut building = Message::builder()
        .from(mailbox(&mail.from)?)
        .subject(op.message.lines().next().unwrap_or_default())
        .message_id(Some(format!(
            "<{:016x}@{host}>",
            stable_hash(key.as_bytes())
        )))
        .header(ContentType::TEXT_PLAIN);
    for address in &mail.to {
        building = building.to(mailbox(address)?);
    }

    building
        .body(op.message.clone())
        .map_err(|why| why.to_string())
}
