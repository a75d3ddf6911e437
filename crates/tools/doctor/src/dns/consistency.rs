//! Compares the name servers with each other.

use std::collections::BTreeMap;

use pointsman_base::listed;
use pointsman_config::SwitchedBy;
use pointsman_wire::Rcode;

use super::ds::describe_keys;
use super::{Question, Survey};
use crate::Urgency::{Error, Note, Warning};
use crate::{Diagnosis, Kind};

/// Whether all servers that serve the zone have the same serial, keys and answers.
pub fn consistency(survey: &Survey) -> Vec<Diagnosis> {
    let expected = &survey.expected;
    let zone = &survey.expected.zone;
    let mut serials: Vec<_> = survey
        .servers
        .iter()
        .filter_map(|it| Some((it.serial(zone)?, it.to_string())))
        .collect();
    if serials.is_empty() {
        return survey.nothing_to_compare();
    }

    serials.extend(
        expected
            .serial
            .map(|serial| (serial, "this daemon".to_owned())),
    );
    let mut found = Vec::from_iter(difference(serials, u32::to_string).map(|how| {
        Diagnosis::new(
            Warning,
            Kind::SerialsDiffer,
            format!("the serials of {zone} differ: {how}"),
            "copy the zone file to every site and run `pointsman reload` there; check the \
             transfers of secondary servers",
        )
    }));
    let keys = survey
        .servers
        .iter()
        .filter_map(|it| Some((it.dnskeys(zone)?, it.to_string())));
    found.extend(difference(keys, describe_keys).map(|how| {
        Diagnosis::new(
            Error,
            Kind::KeysDiffer,
            format!("the DNSSEC keys of {zone} differ: {how}"),
            "give all sites the same `dnssec` settings and `store.etcd.secret`, or copy the key \
             files to them",
        )
    }));
    for server in survey
        .servers
        .iter()
        .filter(|it| it.keys.is_some() && it.dnskeys(zone).is_none())
    {
        found.push(Diagnosis::unchecked(
            format!("{server} does not answer for the keys of {zone}"),
            "let large DNS responses pass its firewall",
        ));
    }

    found.extend(
        expected
            .questions
            .iter()
            .enumerate()
            .flat_map(|(nth, question)| answers(survey, nth, question)),
    );
    if expected.questions_left_out > 0 {
        found.push(Diagnosis::new(
            Note,
            Kind::NotChecked,
            format!(
                "{} more answers of {zone} were not queried",
                expected.questions_left_out
            ),
            "`pointsman status` compares all services of sites that share etcd",
        ));
    }

    found
}

fn answers(
    survey: &Survey,
    nth: usize,
    Question {
        name,
        rtype,
        switched_by,
        varies,
    }: &Question,
) -> Vec<Diagnosis> {
    let mut found = Vec::new();
    let mut answers = Vec::new();
    for server in &survey.servers {
        match server.answers.get(nth) {
            Some(Ok(response)) if response.rcode() == Rcode::NOERROR => {
                answers.push((response.answer(name), server.to_string()));
            }
            Some(Ok(response)) => found.push(Diagnosis::new(
                Error,
                Kind::AnswerFails,
                format!("{server} answers {} for {name}", response.rcode()),
                "give that site the current files, and run `pointsman doctor` there",
            )),
            Some(Err(why)) => found.push(Diagnosis::unchecked(
                format!("{server} has stopped responding: {why}"),
                "try again, and check its `dns.rate_limit`",
            )),
            None => {}
        }
    }

    // Each site follows its own checks, but all sites must follow a workflow.
    let severity = if *switched_by == SwitchedBy::Workflow {
        Error
    } else {
        Warning
    };
    if !varies {
        found.extend(difference(answers, String::clone).map(|how| {
            let fix = format!(
                "give all sites the same files and a link to etcd; `pointsman explain \
                           {}` at each site shows its reason",
                pointsman_workflow::quoted(&name.to_string())
            );
            Diagnosis::new(
                severity,
                Kind::AnswersDiffer,
                format!("the answers for {name} {rtype} differ: {how}"),
                fix,
            )
        }));
    }

    found
}

/// Says which servers have which value, unless all have the same.
fn difference<T: Ord>(
    values: impl IntoIterator<Item = (T, String)>,
    show: impl Fn(&T) -> String,
) -> Option<String> {
    let mut groups: BTreeMap<T, Vec<String>> = BTreeMap::new();
    for (value, server) in values {
        groups.entry(value).or_default().push(server);
    }

    let each: Vec<_> = groups
        .iter()
        .map(|(value, servers)| format!("{} at {}", show(value), listed(servers)))
        .collect();
    (each.len() > 1).then(|| each.join("; "))
}
