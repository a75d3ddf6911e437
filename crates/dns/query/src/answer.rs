//! Answers one message: the function that all transports call.

use pointsman_config::{CookieHandling, RateLimit};
use pointsman_table::Table;
use pointsman_transfer::{Checked, check};
use pointsman_wire::{Class, Edns, Opcode, Query, QueryFault, Question, Rcode, RecordType};

use super::chaos::identity;
use super::cookie::{CookieStatus, check_and_renew};
use super::counts::{Counter, Counts};
use super::explain::Explanation;
use super::limit::{Kind, RrlAction};
use super::message::{Ending, Packer};
use super::opt::Opt;
use super::reply::Reply;
use super::resolve::resolve;
use super::stop::Stop;
use super::transfer::head;
use super::transport::{Asker, PLAIN_UDP_PAYLOAD, Transport, UDP_PAYLOAD};
use super::update::is_update;
use super::worker_state::WorkerState;
use super::{shortcut, transfer, update};

/// Answers a message; `None` if it gets no answer. The answer is written to the start of `out`. It
/// is never longer than the client accepts, nor than `out`.
///
/// This runs for every packet, so it never allocates, locks, reads the clock or panics. The
/// exceptions are zone differences and signed messages (TSIG), which allocate.
#[inline]
pub fn answer(
    message: &[u8],
    out: &mut [u8],
    table: &Table,
    asker: &Asker,
    worker: &mut WorkerState,
) -> Option<usize> {
    worker.counts.add(asker.transport.counter());
    if let Some(length) = shortcut::answer(message, out, table, asker, worker) {
        return Some(length);
    }

    let length = reply(message, out, table, asker, worker);
    if length.is_none() && !worker.is_update {
        worker.counts.add(Counter::Dropped);
    }

    length
}

/// The general path. It is not inlined: with both paths in one function, the compiler stops
/// inlining their lookups.
#[inline(never)]
fn reply(
    message: &[u8],
    out: &mut [u8],
    table: &Table,
    asker: &Asker,
    worker: &mut WorkerState,
) -> Option<usize> {
    match Query::read(message) {
        // IXFR over UDP: the difference is put together for each request. This allocates, so only
        // addresses that may fetch the zone reach this branch.
        Ok(query)
            if query.question.rtype == RecordType::IXFR
                && asker.transport == Transport::Udp
                && transfer::could_permit(&query.question, table, asker.client) =>
        {
            difference(message, &query, out, table, asker, worker)
        }
        Ok(query) if query.has_tsig => answer_signed(message, &query, out, table, asker, worker),
        Ok(Query { question, edns, .. }) => {
            let (mut reply, cookie_status) = start(
                message,
                question.octets,
                edns.as_ref(),
                out,
                table,
                asker,
                worker,
            )?;
            match demand(table, asker, edns.as_ref(), cookie_status) {
                CookieDemand::Nothing => match refusal(&question) {
                    None => {
                        let limit = limited(table, asker, cookie_status);
                        if let Err(stop) =
                            resolve(&mut reply, &question, table, asker.client, limit, worker)
                        {
                            end(&mut reply, stop, asker.transport, &mut worker.counts);
                        }
                    }
                    Some((rcode, explanation)) => {
                        refuse(&mut reply, &question, table, rcode, explanation);
                    }
                },
                CookieDemand::Cookie => reply.set_rcode(Rcode::BADCOOKIE),
                CookieDemand::Connection => reply.cut_short(),
            }

            finish(reply, table, asker, cookie_status, worker)
        }
        Err(QueryFault::Ignore) => None,
        Err(QueryFault::Reply {
            rcode,
            question,
            edns,
        }) => {
            let mut rcode = rcode;
            if question.is_some() && rcode == Rcode::NOTIMP && is_update(message) {
                let takes = matches!(
                    asker.transport,
                    Transport::Udp | Transport::Tcp | Transport::Tls
                );
                match update::refusal(table, takes) {
                    None => {
                        worker.is_update = true;
                        return None;
                    }
                    Some(refused) => rcode = refused,
                }
            }

            let rcode = match question {
                Some(question) if rcode == Rcode::NOTIMP && is_notify(message) => {
                    notified(&question, table)
                }
                _ => rcode,
            };
            let question = question.map_or(&[][..], |question| question.octets);
            let (mut reply, cookie_status) =
                start(message, question, edns.as_ref(), out, table, asker, worker)?;
            reply.set_rcode(rcode);
            if rcode == Rcode::NOTIMP {
                reply.explain(Explanation::NotSupported);
            }

            finish(reply, table, asker, cookie_status, worker)
        }
    }
}

/// Answers an IXFR query that came over UDP.
#[cold]
fn difference(
    message: &[u8],
    query: &Query<'_>,
    out: &mut [u8],
    table: &Table,
    asker: &Asker,
    worker: &mut WorkerState,
) -> Option<usize> {
    let edns = query.edns.as_ref();
    let (mut reply, cookie_status) = start(
        message,
        query.question.octets,
        edns,
        out,
        table,
        asker,
        worker,
    )?;

    // A TSIG key proves the client's address as well as a cookie does.
    match demand(table, asker, edns, cookie_status) {
        CookieDemand::Cookie if !query.has_tsig => {
            reply.set_rcode(Rcode::BADCOOKIE);
            return finish(reply, table, asker, cookie_status, worker);
        }
        CookieDemand::Connection if !query.has_tsig => {
            reply.cut_short();
            return finish(reply, table, asker, cookie_status, worker);
        }
        _ => {}
    }

    let zone = transfer::zone_asked(&query.question, table)?;
    match judge(
        (Kind::Transfer, u32::from(zone)),
        table,
        asker,
        cookie_status,
        worker,
    ) {
        RrlAction::Send => {}
        RrlAction::Slip => {
            reply.cut_short();
            return reply.finish(&mut worker.counts);
        }
        RrlAction::Drop => return None,
    }

    let known = cookie_status == CookieStatus::Known;
    let answer = transfer::datagram(message, query, table, asker, known, u64::from(worker.now))?;
    out.get_mut(..answer.len())?.copy_from_slice(&answer);
    worker.counts.add(Counter::TransferUdp);
    Some(answer.len())
}

/// Makes a truncated reply in place of the answer, so that the client asks again over TCP.
#[cold]
fn slip(
    message: &[u8],
    query: &Query<'_>,
    out: &mut [u8],
    table: &Table,
    asker: &Asker,
    worker: &mut WorkerState,
) -> Option<usize> {
    let (mut reply, _) = start(
        message,
        query.question.octets,
        query.edns.as_ref(),
        out,
        table,
        asker,
        worker,
    )?;
    reply.cut_short();
    reply.finish(&mut worker.counts)
}

fn is_notify(message: &[u8]) -> bool {
    message
        .get(2)
        .is_some_and(|flags| Opcode(flags >> 3 & 15) == Opcode::NOTIFY)
}

/// The response code for a NOTIFY message. Our zones come from files and not from a primary, so a
/// NOTIFY never applies (RFC 1996 §3.10: such a message is to be logged and ignored).
#[cold]
fn notified(question: &Question<'_>, table: &Table) -> Rcode {
    match transfer::zone_asked(question, table) {
        Some(_) => Rcode::REFUSED,
        None => Rcode::NOTAUTH,
    }
}

/// Turns an answer that could not be completed into a truncated reply or an error.
#[cold]
fn end(reply: &mut Reply<'_>, stop: Stop, transport: Transport, counts: &mut Counts) {
    match stop {
        Stop::Truncated => reply.set_truncated(),
        // A real client asks again over TCP; by then the budget for signatures has been renewed.
        Stop::SignatureBudgetExhausted if !transport.is_connected() => {
            reply.set_rcode(Rcode::NOERROR);
            reply.set_truncated();
        }
        // This reply is not sent: the rate limit drops it, or replaces it by one that sends the
        // client to TCP.
        Stop::Withheld => {
            reply.set_rcode(Rcode::NOERROR);
            reply.set_truncated();
        }
        Stop::SignatureBudgetExhausted => return reply.fail(Rcode::SERVFAIL),
        Stop::Unsigned => {
            counts.add(Counter::Unsigned);
            return reply.fail(Rcode::SERVFAIL);
        }
    }
    if reply.wants_signatures() {
        reply.clear();
    }
}

/// Starts a reply with the size and options that this client accepts, and checks its cookie.
#[inline]
fn start<'a>(
    message: &[u8],
    question: &[u8],
    edns: Option<&Edns<'a>>,
    out: &'a mut [u8],
    table: &'a Table,
    asker: &Asker,
    worker: &mut WorkerState,
) -> Option<(Reply<'a>, CookieStatus)> {
    let dns_runtime = table.dns_runtime();
    let mut cookie_status = CookieStatus::Missing;
    let opt = edns.map(|edns| {
        let mut opt = Opt::to(edns);
        let options = &edns.options;
        if let Some(cookie) = &options.cookie {
            (cookie_status, opt.cookie) = check_and_renew(
                cookie,
                asker.client,
                worker.now,
                &dns_runtime.cookie_secrets,
            );
            match cookie_status {
                CookieStatus::Missing => {}
                CookieStatus::New => worker.counts.add(Counter::CookieNew),
                CookieStatus::Wrong => worker.counts.add(Counter::CookieWrong),
                CookieStatus::Known => worker.counts.add(Counter::CookieKnown),
            }
        }

        if options.nsid {
            opt.nsid = dns_runtime.dns_options.nsid.as_deref().unwrap_or_default();
        }

        // HTTP and QUIC have idle timeouts of their own (RFC 9250 §5.5.2), and UDP has no
        // connections.
        if options.keepalive && matches!(asker.transport, Transport::Tcp | Transport::Tls) {
            opt.keepalive = Some(dns_runtime.keepalive).filter(|units| *units > 0);
        }

        // Padding is pointless where the message itself can be read (RFC 8467 §4).
        opt.padded = options.padding && asker.transport.is_encrypted();
        opt
    });
    let limit = match limit(asker.transport, edns) {
        limit if asker.transport.is_connected() || cookie_status == CookieStatus::Known => limit,
        limit => dns_runtime
            .dns_options
            .unverified_udp_max
            .map_or(limit, |max| limit.min(usize::from(max))),
    };

    Reply::start(message, question, opt, out, limit).map(|reply| (reply, cookie_status))
}

/// What a client has to do before its query is answered.
enum CookieDemand {
    /// Nothing: the query is answered.
    Nothing,
    /// Ask again with our server cookie, which the BADCOOKIE reply contains (RFC 7873 §5.2.3).
    Cookie,
    /// Ask again over TCP, which proves its address: the client does not support cookies.
    Connection,
}

#[inline]
fn demand(
    table: &Table,
    asker: &Asker,
    edns: Option<&Edns<'_>>,
    cookie_status: CookieStatus,
) -> CookieDemand {
    let required = table.dns_runtime().dns_options.cookies.handling == CookieHandling::Require
        && !table.dns_runtime().cookie_secrets.is_empty();
    if !required || asker.transport.is_connected() || cookie_status == CookieStatus::Known {
        return CookieDemand::Nothing;
    }
    match edns.and_then(|edns| edns.options.cookie) {
        Some(_) => CookieDemand::Cookie,
        None => CookieDemand::Connection,
    }
}

/// Completes a reply, unless the rate limit drops it or has it truncated.
#[inline]
fn finish(
    mut reply: Reply<'_>,
    table: &Table,
    asker: &Asker,
    cookie_status: CookieStatus,
    worker: &mut WorkerState,
) -> Option<usize> {
    let action = judge(reply.about(), table, asker, cookie_status, worker);
    worker
        .tally
        .settle(|| action == RrlAction::Send && reply.has_usable_answer());
    match action {
        RrlAction::Send => {}
        RrlAction::Slip => reply.cut_short(),
        RrlAction::Drop => return None,
    }

    reply.finish(&mut worker.counts)
}

/// The rate limit for this client; `None` if there is none, or if a connection or cookie has proved
/// its address.
#[inline]
fn limited<'t>(
    table: &'t Table,
    asker: &Asker,
    cookie_status: CookieStatus,
) -> Option<&'t RateLimit> {
    let rules = table.dns_runtime().dns_options.rate_limit.as_ref();
    if !asker.transport.is_connected() && cookie_status != CookieStatus::Known {
        rules
    } else {
        None
    }
}

/// Applies the rate limit to an answer and counts the outcome. To be called once per answer.
#[inline]
fn judge(
    about: (Kind, u32),
    table: &Table,
    asker: &Asker,
    cookie_status: CookieStatus,
    worker: &mut WorkerState,
) -> RrlAction {
    let Some(rules) = limited(table, asker, cookie_status) else {
        return RrlAction::Send;
    };

    let action = worker
        .limiter
        .judge(rules, asker.client, about, worker.now, &mut worker.rng);
    match action {
        RrlAction::Send => {}
        RrlAction::Slip => worker.counts.add(Counter::RateSlipped),
        RrlAction::Drop => worker.counts.add(Counter::RateDropped),
    }

    action
}

/// Longest answer that the client accepts (RFC 6891 §6.2.3: a payload size below 512 counts as
/// 512).
#[inline]
fn limit(transport: Transport, edns: Option<&Edns<'_>>) -> usize {
    match (transport, edns) {
        (Transport::Udp, Some(edns)) => {
            usize::from(edns.payload.clamp(PLAIN_UDP_PAYLOAD, UDP_PAYLOAD))
        }
        (Transport::Udp, None) => usize::from(PLAIN_UDP_PAYLOAD),
        _ => usize::from(u16::MAX),
    }
}

/// Replies to a question that the zones do not answer: with the server's identity, if it asks for
/// that, or with an error.
#[cold]
fn refuse(
    reply: &mut Reply<'_>,
    question: &Question<'_>,
    table: &Table,
    rcode: Rcode,
    explanation: Option<Explanation>,
) {
    if let Some(text) = identity(question, &table.dns_runtime().dns_options.chaos) {
        reply.set_authoritative();
        if reply.put_chaos(text).is_none() {
            reply.set_truncated();
        }
        return;
    }

    reply.set_rcode(rcode);
    if let Some(explanation) = explanation {
        reply.explain(explanation);
    }
}

/// The error for a question that is not answered from the zones; `None` if it is.
#[inline]
fn refusal(question: &Question<'_>) -> Option<(Rcode, Option<Explanation>)> {
    match (question.class, question.rtype) {
        (Class::IN, rtype) if !rtype.is_meta() => None,
        // Answered with one of the record sets at the name (RFC 8482 §4.1).
        (Class::IN, RecordType::ANY) => None,
        // Obsolete, like the record types that they stand for (RFC 1035 §3.2.3).
        (Class::IN, RecordType::MAILA | RecordType::MAILB) => {
            Some((Rcode::NOTIMP, Some(Explanation::NotSupported)))
        }
        (Class::IN, RecordType::AXFR | RecordType::IXFR) => {
            Some((Rcode::REFUSED, Some(Explanation::Prohibited)))
        }
        // These types occur in messages only, not in zones (RFC 6895 §3.1; for NXNAME: RFC 9824
        // §3.5).
        (Class::IN, _) => Some((Rcode::FORMERR, None)),
        // We are authoritative for class IN only; class `ANY` would ask for all classes (RFC 1035
        // §3.2.5).
        _ => Some((Rcode::REFUSED, Some(Explanation::NotAuthoritative))),
    }
}

/// Answers a query that has a TSIG record (RFC 8945 §5): checks the signature, answers the query
/// like any other, and signs the answer. A client without a valid key gets only an error. Such
/// queries are rare, and allocate.
#[cold]
#[inline(never)]
fn answer_signed(
    message: &[u8],
    query: &Query<'_>,
    out: &mut [u8],
    table: &Table,
    asker: &Asker,
    worker: &mut WorkerState,
) -> Option<usize> {
    let now = u64::from(worker.now);
    let room = limit(asker.transport, query.edns.as_ref()).min(out.len());
    let checked = check(message, table.zones().keys(), now);
    let answer = match checked {
        Checked::Good(mut signature) => {
            // The answer must leave room for our own signature.
            let room = room.checked_sub(signature.signer.octets())?;
            let len = reply(
                &signature.request,
                out.get_mut(..room)?,
                table,
                asker,
                worker,
            )?;
            let mut answer = out.get(..len)?.to_vec();

            // The answer gets the ID that the message came with, which may differ from the one that
            // was signed (RFC 8945 §5.2).
            answer
                .first_chunk_mut::<2>()?
                .copy_from_slice(message.get(..2)?);
            signature.signer.sign(&mut answer, now);
            answer
        }
        refused => {
            let rcode = if matches!(refused, Checked::Malformed) {
                Rcode::FORMERR
            } else {
                Rcode::NOTAUTH
            };
            let mut packer = Packer::new(&head(message, &query.question), room);
            packer.set_rcode(rcode);
            match judge(
                (Kind::Error, 0),
                table,
                asker,
                CookieStatus::Missing,
                worker,
            ) {
                RrlAction::Send => {}
                RrlAction::Slip => return slip(message, query, out, table, asker, worker),
                RrlAction::Drop => return None,
            }

            let mut answer = packer.finish(Ending::to(query.edns.as_ref(), false), 0);
            refused.refusal(&mut answer, now);
            worker.counts.add_rcode(rcode);
            answer
        }
    };

    out.get_mut(..answer.len())?.copy_from_slice(&answer);
    Some(answer.len())
}
