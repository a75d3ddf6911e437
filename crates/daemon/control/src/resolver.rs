//! Queries recursive resolvers for the addresses of a name, following CNAME records.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use pointsman_decide::Resolved;
use pointsman_io::{Clock, Deadline, dns};
use pointsman_table::address;
use pointsman_wire::{Message, Name, Rcode, RecordType};

/// Time that one resolver has to answer, including a retry over TCP.
const RESOLVER_WAIT: Duration = Duration::from_secs(3);
/// Most queries for one lookup, if a resolver does not follow CNAME records itself.
const QUERIES_MAX: usize = 8;
/// Most CNAME records in a chain.
const LINKS_MAX: usize = 16;

/// The result of resolving one address family of a name.
pub(super) struct Resolution {
    pub result: Resolved,
    /// The names that CNAME records lead to, in order.
    pub via: Vec<Name>,
}

/// Asks the resolvers in order for a name's addresses of one type, until a resolver gives a
/// definite answer. If none does, the result holds the error of the last resolver.
pub(super) async fn resolve(
    name: &Name,
    rtype: RecordType,
    resolvers: &[SocketAddr],
) -> Resolution {
    let mut last_error =
        "there is no resolver to ask: neither `dns: {resolvers: …}` nor /etc/resolv.conf names one"
            .to_owned();
    for resolver in resolvers {
        match ask_resolver(*resolver, name, rtype, Clock.deadline(RESOLVER_WAIT)).await {
            Ok(resolution) => return resolution,
            Err(error) => last_error = error,
        }
    }

    Resolution {
        result: Resolved::Unknown(last_error),
        via: Vec::new(),
    }
}

/// Asks one resolver for the addresses of a name. If the resolver does not follow a chain of CNAME
/// records to its end, it is asked again for the last name in the chain.
async fn ask_resolver(
    resolver: SocketAddr,
    name: &Name,
    rtype: RecordType,
    deadline: Deadline,
) -> Result<Resolution, String> {
    let mut chain = Chain {
        names: vec![name.clone()],
        ttl: u32::MAX,
    };
    for _ in 0..QUERIES_MAX {
        let asked = chain.end().clone();
        let message = dns::ask_server(resolver, &asked, rtype, true, deadline).await?;
        let rcode = message.rcode();
        if !matches!(rcode, Rcode::NOERROR | Rcode::NXDOMAIN) {
            return Err(format!("{resolver} answers {rcode} for {asked} {rtype}"));
        }

        let addresses = chain.follow(&message, rtype)?;
        let end = chain.end();
        let result = if !addresses.is_empty() {
            Resolved::Addresses(addresses, chain.ttl)
        } else if rcode == Rcode::NXDOMAIN {
            Resolved::Nothing(format!("{end} does not exist, says {resolver}"))
        } else if *end == asked {
            Resolved::Nothing(format!("{end} has no address, says {resolver}"))
        } else {
            // The answer ends with a CNAME record: ask for its target.
            continue;
        };

        let via = chain.names.split_off(1);
        return Ok(Resolution { result, via });
    }

    Err(format!(
        "the CNAME chain of {name} is too long at {resolver}"
    ))
}

/// A name, followed by the names that its CNAME records lead to.
struct Chain {
    names: Vec<Name>,
    /// The lowest TTL of the records that were followed.
    ttl: u32,
}

impl Chain {
    fn end(&self) -> &Name {
        self.names.last().expect("it begins with the name itself")
    }

    /// Follows the CNAME records in an answer, and returns the addresses at their end.
    fn follow(&mut self, message: &Message, rtype: RecordType) -> Result<Vec<IpAddr>, String> {
        let [answer, ..] = &message.sections;
        loop {
            let end = self.end().as_wire();
            let mut records = answer
                .iter()
                .filter(|record| record.owner.eq_ignore_ascii_case(end));

            let address_records = records.clone().filter(|record| record.rtype == rtype);
            let lowest_ttl = address_records.clone().map(|record| record.ttl).min();
            let addresses: Vec<IpAddr> = address_records
                .filter_map(|record| address(&record.rdata))
                .collect();
            if !addresses.is_empty() {
                self.ttl = self.ttl.min(lowest_ttl.unwrap_or_default());
                return Ok(addresses);
            }

            let Some(cname) = records.find(|record| record.rtype == RecordType::CNAME) else {
                return Ok(Vec::new());
            };
            let target = Name::from_wire(&cname.rdata)
                .map_err(|why| format!("a CNAME record has an invalid target: {why}"))?;
            self.ttl = self.ttl.min(cname.ttl);

            if self.names.contains(&target) || self.names.len() > LINKS_MAX {
                return Err(format!(
                    "the CNAME records of {} form a loop or too long a chain",
                    self.names[0]
                ));
            }
            self.names.push(target);
        }
    }
}

#[cfg(test)]
mod tests {
    use pointsman_wire::{Class, MessageRecord};

    use super::*;

    /// An answer with these records: owner, TTL, and an address or the target of a CNAME record.
    fn answer(records: &[(&str, u32, &str)]) -> Message {
        let record = |(owner, ttl, data): &(&str, u32, &str)| {
            let (rtype, rdata) = match data.parse::<IpAddr>() {
                Ok(IpAddr::V4(address)) => (RecordType::A, address.octets().to_vec()),
                Ok(IpAddr::V6(address)) => (RecordType::AAAA, address.octets().to_vec()),
                Err(_) => (
                    RecordType::CNAME,
                    Name::parse(data).unwrap().as_wire().to_vec(),
                ),
            };

            let owner = Name::parse(owner).unwrap().as_wire().to_ascii_uppercase();
            MessageRecord {
                owner,
                rtype,
                class: Class::IN,
                ttl: *ttl,
                rdata,
            }
        };

        let sections = [records.iter().map(record).collect(), Vec::new(), Vec::new()];
        Message {
            id: 0,
            flags: 0,
            questions: Vec::new(),
            sections,
            opt: None,
        }
    }

    /// The addresses in an answer about `a.test`, the names on the way, and the TTL.
    fn read(records: &[(&str, u32, &str)]) -> Result<(usize, String, u32), String> {
        let mut chain = Chain {
            names: vec![Name::parse("a.test").unwrap()],
            ttl: u32::MAX,
        };
        let addresses = chain.follow(&answer(records), RecordType::A)?;
        let names: Vec<_> = chain.names.iter().map(ToString::to_string).collect();
        Ok((addresses.len(), names.join(" "), chain.ttl))
    }

    #[test]
    fn a_chain_lasts_as_long_as_its_shortest_link() {
        let records = [
            ("c.test", 50, "192.0.2.1"),
            ("b.test", 20, "c.test"),
            ("a.test", 60, "b.test"),
        ];
        assert_eq!(
            read(&records),
            Ok((1, "a.test. b.test. c.test.".to_owned(), 20))
        );
        let others = [
            ("a.test", 60, "2001:db8::1"),
            ("b.test", 5, "192.0.2.1"),
            ("a.test", 60, "192.0.2.2"),
        ];
        assert_eq!(read(&others), Ok((1, "a.test.".to_owned(), 60)));
    }

    #[test]
    fn a_chain_may_be_incomplete_but_not_a_loop() {
        assert_eq!(
            read(&[("a.test", 60, "b.example")]),
            Ok((0, "a.test. b.example.".to_owned(), 60))
        );
        let round = read(&[("a.test", 60, "b.test"), ("b.test", 60, "a.test")]);
        assert!(
            round
                .as_ref()
                .is_err_and(|why| why.contains("form a loop or too long a chain")),
            "{round:?}"
        );
        let names: Vec<String> = (0..40).map(|nth| format!("n{nth}.test")).collect();
        let mut long = vec![("a.test", 60, "n0.test")];
        long.extend(
            names
                .windows(2)
                .map(|pair| (pair[0].as_str(), 60, pair[1].as_str())),
        );
        assert!(read(&long).is_err());
    }
}
