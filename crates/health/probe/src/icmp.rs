//! Sends ICMP echo requests and counts the replies.

use std::net::IpAddr;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_check::Finding;
use pointsman_config::IcmpCheck;
use pointsman_io::icmp::Echo;
use pointsman_io::{Clock, Contact, Failure, Net, show};

use super::finding::finding;

/// Longest gap between two requests; shorter if the timeout requires it.
const APART_MAX: Duration = Duration::from_millis(100);
/// Once enough replies have arrived, the probe waits for the missing ones this many times as long
/// as the slowest reply took, plus `LATE_MIN`.
const LATE_FACTOR: u32 = 2;
const LATE_MIN: Duration = Duration::from_millis(10);

pub(super) async fn probe(net: &Net, check: &IcmpCheck, contact: &mut Contact) -> Finding {
    ping(net, check, contact).await.unwrap_or_else(finding)
}

async fn ping(net: &Net, check: &IcmpCheck, contact: &mut Contact) -> Result<Finding, Failure> {
    // ICMP has no ports, but the resolver expects one.
    let mut addresses = contact.resolve(net, &check.host, 0).await?;
    while let Some((address, share)) = addresses.next(contact.deadline()) {
        match ping_one(net, check, contact, address.ip(), share).await {
            Ok(description) => return Ok(Finding::Pass(description)),
            Err(failure) => {
                contact.note("reply", || failure.description.clone());
                addresses.failed(failure);
            }
        }
    }

    Err(addresses.failure())
}

/// Pings one address; returns how many replies came and how fast.
async fn ping_one(
    net: &Net,
    check: &IcmpCheck,
    contact: &mut Contact,
    peer: IpAddr,
    share: Duration,
) -> Result<String, Failure> {
    let began = Clock.mono();
    let until = contact.deadline().within(share);
    let echo = Echo::open(peer, net.source().towards(peer)).await?;
    contact.note("open", || echo.kind().describe().to_owned());

    let count = usize::from(check.count);
    let needed = count - usize::from(check.lost_max);
    let apart = APART_MAX.min(until.left() / (2 * u32::from(check.count)));
    let mut sent: Vec<Mono> = Vec::with_capacity(count);
    let mut times: Vec<Option<Duration>> = vec![None; count];
    let mut closed = None;
    while !until.over() {
        let back = times.iter().flatten().count();
        let slowest = times.iter().flatten().max().copied().unwrap_or_default();
        let next = match sent.last() {
            None => Duration::ZERO,
            Some(last) if sent.len() < count => apart.saturating_sub(Clock.mono().since(*last)),
            Some(_) if back == count => break,
            Some(last) if back >= needed => {
                let patience = slowest * LATE_FACTOR + LATE_MIN;
                match patience.checked_sub(Clock.mono().since(*last)) {
                    Some(wait) => wait,
                    None => break,
                }
            }
            Some(_) => until.left(),
        };

        tokio::select! {
            biased;
            reply = echo.reply() => match reply {
                Ok(sequence) => {
                    let slot = usize::from(sequence);
                    if let (Some(at), Some(None)) = (sent.get(slot), times.get(slot)) {
                        let took = Clock.mono().since(*at);
                        times[slot] = Some(took);
                        contact.heard_at(Clock.mono());
                        contact.note("reply", || format!("{} of {count} in {}", slot + 1, show(took)));
                    }
                }
                // An error such as "host unreachable" may be temporary: keep listening for replies.
                Err(failure) => {
                    closed = Some(failure);
                    tokio::time::sleep(apart.min(until.left())).await;
                }
            },
            () = tokio::time::sleep(next) => {
                if sent.len() < count {
                    echo.send(u16::try_from(sent.len()).unwrap_or(u16::MAX))
                        .await?;
                    sent.push(Clock.mono());
                }
            }
        }
    }

    let back: Vec<Duration> = times.into_iter().flatten().collect();
    let slowest = show(back.iter().max().copied().unwrap_or_default());
    match back.len() {
        back if back >= needed => Ok(format!(
            "{back} of {count} echoes, the slowest in {slowest}"
        )),
        0 => Err(closed.unwrap_or_else(|| {
            let took = show(Clock.mono().since(began));
            Failure::silent(format!("no echo from {peer} to {count} requests in {took}"))
        })),
        back => Err(Failure::silent(format!(
            "only {back} of {count} echoes from {peer}, wanted {needed}"
        ))),
    }
}
