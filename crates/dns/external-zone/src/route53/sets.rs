//! Record sets in the format of Route 53's API.
//!
//! Listed sets are kept verbatim, because deleting a set requires its exact values, including those
//! that Pointsman does not know.

use std::ops::Range;

use pointsman_wire::ShowRdata;
use pointsman_zone::RecordSet;
use roxmltree::{Document, Node};

/// A record set that a hosted zone has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ExistingSet {
    /// Its name, as [`name`] writes names.
    pub name: String,
    /// The type of its records.
    pub rtype: String,
    /// Distinguishes the set from others of the same name and type.
    pub identifier: Option<String>,
    /// The set's weight, if it has one, and the position of the weight in `xml`.
    pub weight: Option<(u8, Range<usize>)>,
    /// The data of its first record; empty for an alias.
    pub value: String,
    /// The set as it was listed.
    pub xml: String,
}

impl ExistingSet {
    fn read(node: Node<'_, '_>) -> Option<Self> {
        let range = node.range();
        let weight = child(node, "Weight").and_then(|weight| {
            let at = weight.range();
            Some((
                weight.text()?.trim().parse().ok()?,
                at.start - range.start..at.end - range.start,
            ))
        });
        let value = node.descendants().find(|node| node.has_tag_name("Value"));
        Some(Self {
            name: listed(text(node, "Name")?),
            rtype: text(node, "Type")?.to_owned(),
            identifier: text(node, "SetIdentifier").map(str::to_owned),
            weight,
            value: value
                .and_then(|value| value.text())
                .unwrap_or_default()
                .to_owned(),
            xml: node.document().input_text()[range].to_owned(),
        })
    }

    /// The same set with another weight.
    pub fn weighing(&self, weight: u8) -> String {
        let mut xml = self.xml.clone();
        if let Some((_, at)) = &self.weight {
            xml.replace_range(at.clone(), &format!("<Weight>{weight}</Weight>"));
        }
        xml
    }
}

/// A part of the list of a zone's record sets.
#[derive(Debug)]
pub(super) struct Page {
    pub sets: Vec<ExistingSet>,
    /// Where the next part begins: its name, type and identifier.
    pub next: Option<(String, String, Option<String>)>,
}

impl Page {
    /// Reads an answer to `ListResourceRecordSets`.
    pub fn read(xml: &str) -> Option<Self> {
        let document = Document::parse(xml).ok()?;
        let root = document.root_element();
        let sets = child(root, "ResourceRecordSets")?;
        let sets = sets
            .children()
            .filter(Node::is_element)
            .map(ExistingSet::read);
        let next = text(root, "NextRecordName").map(|name| {
            let rtype = text(root, "NextRecordType").unwrap_or_default().to_owned();
            (
                name.to_owned(),
                rtype,
                text(root, "NextRecordIdentifier").map(str::to_owned),
            )
        });
        Some(Self {
            sets: sets.collect::<Option<_>>()?,
            next,
        })
    }
}

/// What an answer says of a change: its id, and whether all name servers have it.
pub(super) fn change(xml: &str) -> Option<(String, bool)> {
    let document = Document::parse(xml).ok()?;
    let info = child(document.root_element(), "ChangeInfo")?;
    let id = text(info, "Id")?.trim_start_matches("/change/").to_owned();
    Some((id, text(info, "Status")? == "INSYNC"))
}

/// The code and the message of an error response.
pub(super) fn refusal(xml: &str) -> Option<(String, String)> {
    let document = Document::parse(xml).ok()?;
    let root = document.root_element();
    let all = |tag: &str| {
        let found = root
            .descendants()
            .filter(|node| node.has_tag_name(tag))
            .filter_map(|node| node.text());
        found.map(str::trim).collect::<Vec<_>>().join("; ")
    };

    // A batch that is refused may come with a root of its own instead of a code.
    let code = Some(all("Code")).filter(|code| !code.is_empty());
    Some((
        code.unwrap_or_else(|| root.tag_name().name().to_owned()),
        all("Message"),
    ))
}

/// A set without identifier, with these records.
pub(super) fn written(owner: &str, set: &RecordSet<'_>) -> String {
    let rtype = set.rtype();
    let values = set
        .rdatas()
        .map(|rdata| octal(&ShowRdata { rtype, rdata }.to_string()));
    simple(owner, &rtype.to_string(), set.ttl(), values)
}

/// A set of a single TXT record.
pub(super) fn written_text(owner: &str, text: &str) -> String {
    simple(owner, "TXT", 0, std::iter::once(format!("\"{text}\"")))
}

fn simple(owner: &str, rtype: &str, ttl: u32, values: impl Iterator<Item = String>) -> String {
    let record = |value: String| {
        format!(
            "<ResourceRecord><Value>{}</Value></ResourceRecord>",
            escape(&value)
        )
    };
    let records: String = values.map(record).collect();
    format!(
        "<ResourceRecordSet><Name>{}</Name><Type>{rtype}</Type><TTL>{ttl}</TTL>\
         <ResourceRecords>{records}</ResourceRecords></ResourceRecordSet>",
        escape(owner)
    )
}

/// A name of a master file as Route 53 lists it.
pub(super) fn name(name: &str) -> String {
    listed(&octal(name))
}

/// Absolute, in lower case, and with `*` as an escape: AWS lists names so, and other servers of its
/// API not always.
pub(super) fn listed(name: &str) -> String {
    let name = name.to_ascii_lowercase().replace('*', "\\052");
    if name.ends_with('.') {
        name
    } else {
        format!("{name}.")
    }
}

/// Writes escapes with the octal digits of Route 53 in place of a master file's decimal ones.
fn octal(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('\\') {
        out.push_str(before);
        out.push('\\');
        let digits = after
            .get(..3)
            .filter(|digits| digits.bytes().all(|digit| digit.is_ascii_digit()));
        let octet = digits.and_then(|digits| digits.parse::<u8>().ok());
        let (escaped, left) = match octet {
            Some(octet) => (format!("{octet:03o}"), &after[3..]),
            None => {
                let end = after.chars().next().map_or(0, char::len_utf8);
                (after[..end].to_owned(), &after[end..])
            }
        };

        out.push_str(&escaped);
        rest = left;
    }

    out + rest
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

fn child<'a, 'i>(node: Node<'a, 'i>, tag: &str) -> Option<Node<'a, 'i>> {
    node.children().find(|child| child.has_tag_name(tag))
}

fn text<'a>(node: Node<'a, '_>, tag: &str) -> Option<&'a str> {
    child(node, tag)?.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = r#"<?xml version="1.0"?>
<ListResourceRecordSetsResponse xmlns="https://route53.amazonaws.com/doc/2013-04-01/"><ResourceRecordSets>
<ResourceRecordSet><Name>\052.example.org.</Name><Type>A</Type><SetIdentifier>eu</SetIdentifier><Weight>100</Weight><AliasTarget><HostedZoneId>Z9</HostedZoneId><DNSName>lb.example.</DNSName><EvaluateTargetHealth>true</EvaluateTargetHealth></AliasTarget><HealthCheckId>h&amp;1</HealthCheckId></ResourceRecordSet>
<ResourceRecordSet><Name>www.example.org.</Name><Type>TXT</Type><TTL>60</TTL><ResourceRecords><ResourceRecord><Value>"a &lt; b"</Value></ResourceRecord></ResourceRecords></ResourceRecordSet>
</ResourceRecordSets><IsTruncated>true</IsTruncated><MaxItems>2</MaxItems><NextRecordName>x.example.org.</NextRecordName><NextRecordType>A</NextRecordType></ListResourceRecordSetsResponse>"#;

    #[test]
    fn a_set_keeps_unknown_elements() {
        let page = Page::read(LIST).unwrap();
        assert_eq!(
            page.next,
            Some(("x.example.org.".to_owned(), "A".to_owned(), None))
        );
        let [weighted, simple] = &page.sets[..] else {
            panic!("{page:?}")
        };

        assert_eq!(
            (weighted.name.as_str(), weighted.identifier.as_deref()),
            (name("*.Example.org").as_str(), Some("eu"))
        );
        assert_eq!(
            (simple.value.as_str(), &simple.weight, &simple.identifier),
            ("\"a < b\"", &None, &None)
        );
        assert!(
            LIST.contains(&simple.xml) && simple.xml.contains("a &lt; b"),
            "{}",
            simple.xml
        );
        assert_eq!(
            weighted.weighing(0),
            weighted.xml.replace("<Weight>100<", "<Weight>0<")
        );
        assert!(
            weighted
                .weighing(0)
                .ends_with("<HealthCheckId>h&amp;1</HealthCheckId></ResourceRecordSet>")
        );
    }

    #[test]
    fn escapes_are_octal() {
        assert_eq!(name("*.a\\032b.Example.org."), "\\052.a\\040b.example.org.");
        assert_eq!(octal(r#""\\032 \"x\195\164""#), r#""\\032 \"x\303\244""#);
    }

    #[test]
    fn a_refusal_has_a_code_in_either_form() {
        let both = [
            "<ErrorResponse \
             xmlns='x'><Error><Type>Sender</Type><Code>InvalidChangeBatch</Code><Message>no</Message></Error></ErrorResponse>",
            "<InvalidChangeBatch \
             xmlns='x'><Messages><Message>no</Message></Messages></InvalidChangeBatch>",
        ];
        for xml in both {
            assert_eq!(
                refusal(xml),
                Some(("InvalidChangeBatch".to_owned(), "no".to_owned()))
            );
        }

        assert_eq!(refusal("<html><p>"), None);
    }
}
