//! Sends a query to a name server and judges the answer.

use pointsman_check::Finding;
use pointsman_config::{DnsCheck, DnsRecords, ExpectedRecord};
use pointsman_io::{Clock, Contact, Failure, Net, dns, show};
use pointsman_wire::{Class, Message, RecordType, ShowRdata};
use pointsman_zone as zone;

use super::finding::finding;

/// The AA bit (RFC 1035 §4.1.1).
const AUTHORITATIVE: u16 = 1 << 10;
/// Records of an answer that are shown to people.
const SHOWN_RECORDS_MAX: usize = 4;

pub(super) async fn probe(net: &Net, check: &DnsCheck, contact: &mut Contact) -> Finding {
    ask(net, check, contact).await.unwrap_or_else(finding)
}

async fn ask(net: &Net, check: &DnsCheck, contact: &mut Contact) -> Result<Finding, Failure> {
    let question = (&check.name, check.rtype);
    let dns::Answered { message, over_tcp } =
        dns::query(contact, net, &check.server, question, check.recursion).await?;
    contact.heard_at(Clock.mono());
    contact.note("answer", || message.to_string().trim_end().to_owned());
    Ok(match judge(check, &message) {
        Err(why) => Finding::Fail(why),
        Ok(found) => {
            let over = if over_tcp { "TCP" } else { "UDP" };
            Finding::Pass(format!("{found} in {} (over {over})", show(contact.took())))
        }
    })
}

/// Describes the answer if it is as expected; otherwise returns what is wrong with it.
fn judge(check: &DnsCheck, message: &Message) -> Result<String, String> {
    let expect = &check.expect;
    let records = answers(message, check.rtype);
    let found_records = describe_records(check.rtype, &records);
    if message.rcode() != expect.rcode {
        return Err(format!("{}, wanted {}", message.rcode(), expect.rcode));
    }

    let is_authoritative = message.flags & AUTHORITATIVE != 0;
    if let Some(wanted) = expect
        .authoritative
        .filter(|wanted| *wanted != is_authoritative)
    {
        let not = if wanted { "not " } else { "" };
        return Err(format!(
            "the answer is {not}authoritative ({found_records})"
        ));
    }

    let lacks = |wanted: &[ExpectedRecord]| {
        let missing = wanted
            .iter()
            .find(|wanted| !records.contains(&wanted.rdata));
        missing.map_or(Ok(()), |missing| {
            Err(format!("there is no `{}`: {found_records}", missing.text))
        })
    };

    match &expect.records {
        DnsRecords::Whatever => {}
        DnsRecords::Some if records.is_empty() => {
            return Err(format!(
                "{} without any {} record",
                message.rcode(),
                check.rtype
            ));
        }
        DnsRecords::Some => {}
        DnsRecords::Contains(wanted) => lacks(wanted)?,
        DnsRecords::Equals(wanted) => {
            lacks(wanted)?;
            if records
                .iter()
                .any(|record| !wanted.iter().any(|wanted| wanted.rdata == *record))
            {
                return Err(format!(
                    "there are more records than expected: {found_records}"
                ));
            }
        }
    }

    Ok(format!("{}, {found_records}", message.rcode()))
}

/// Data of the records of the requested type, with names in lower case as in the configuration. The
/// owner name is not compared: after a CNAME chain it differs from the name in the query.
fn answers(message: &Message, rtype: RecordType) -> Vec<Vec<u8>> {
    let [answer, ..] = &message.sections;
    let of_type = answer
        .iter()
        .filter(|record| record.rtype == rtype && record.class == Class::IN);
    of_type
        .map(|record| canonical(rtype, &record.rdata))
        .collect()
}

fn canonical(rtype: RecordType, rdata: &[u8]) -> Vec<u8> {
    let text = ShowRdata { rtype, rdata }.to_string();
    zone::parse_rdata(rtype, &text, &[0]).unwrap_or_else(|_| rdata.to_vec())
}

fn describe_records(rtype: RecordType, records: &[Vec<u8>]) -> String {
    let mut shown: Vec<String> = records
        .iter()
        .take(SHOWN_RECORDS_MAX)
        .map(|rdata| ShowRdata { rtype, rdata }.to_string())
        .collect();
    if records.len() > SHOWN_RECORDS_MAX {
        shown.push(format!("{} more", records.len() - SHOWN_RECORDS_MAX));
    }

    if shown.is_empty() {
        format!("no {rtype} record")
    } else {
        format!("{rtype} {}", shown.join(", "))
    }
}
