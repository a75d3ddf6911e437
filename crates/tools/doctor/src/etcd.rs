//! Whether the sites' etcd will keep working.

use pointsman_config::{EtcdStore, HostPort};
use pointsman_decide::Setup;
use pointsman_decide::view::Status;
use pointsman_etcd_protocol::{EtcdCensus, MembershipFault};

use crate::Urgency::{Error, Note, Warning};
use crate::finding::Part;
use crate::{Diagnosis, Kind};

/// The findings about etcd's members. The daemon uses one member, and does not notice the others.
pub fn members(setup: &Setup, census: &EtcdCensus) -> Vec<Diagnosis> {
    let mut found = Vec::new();
    for fault in census.faults() {
        let severity = match fault {
            MembershipFault::Down { .. } | MembershipFault::NoMember { .. } => Error,
            // `too_few_members` reports this.
            MembershipFault::FewVoters(_) if census.endpoints.len() < 3 => continue,
            _ if census.has_member_to_spare() => Warning,
            _ => Error,
        };
        let message = fault.to_string();
        let site = match &fault {
            MembershipFault::Down { url, .. } => site_at(setup, census, url),
            _ => None,
        };
        found.push(Diagnosis::new(severity, Kind::EtcdMember, message, fix(&fault)).about(site));
    }

    if let Some(Err(why)) = &census.members {
        found.push(Diagnosis::unchecked(
            format!("etcd does not list its members: {why}"),
            "try again; the sites' user must be allowed to run `etcdctl member list`",
        ));
    }
    found
}

/// The site on whose host an endpoint is: the member has the site's name, or the address of the
/// site's name server.
fn site_at(setup: &Setup, census: &EtcdCensus, url: &str) -> Option<Part> {
    let mut members = census.members.iter().flatten().flatten();
    let member = members.find(|it| it.is_at(url));
    let address = HostPort::of_url(url).and_then(|it| it.host.parse().ok());

    let has_address = |site: &str| {
        let zones = setup.config.zones.iter();
        let mut names = zones.filter_map(|zone| zone.name.child(site.as_bytes()).ok());
        names.any(|name| match (setup.image.addresses(&name), address) {
            (Some((all, _)), Some(address)) => all.contains(&address),
            _ => false,
        })
    };

    let mut sites = setup.config.sites.iter();
    let site =
        sites.find(|site| member.is_some_and(|it| it.name == **site) || has_address(site))?;
    Some(Part::Site(site.clone()))
}

fn fix(fault: &MembershipFault) -> String {
    match fault {
        MembershipFault::Down { .. } => {
            "start that member, or open its port to this site, and its peer port (2480 with bundles) \
             to the other members; without it, etcd may not survive the loss of a region. If a \
             witness was replaced, run `pointsman install` at another site"
                .to_owned()
        }
        MembershipFault::NoMember { .. } => "add a member there; with bundles, run `pointsman \
                                             install` at that site, and for a witness also at \
                                             another site. If the address is outdated, \
                                             correct `store.etcd.endpoints`"
            .to_owned(),
        MembershipFault::Learner(member) => format!(
            "with bundles, run `pointsman install` on that member's host, and for a witness also \
             at another site; otherwise start the member, and send `etcdctl member promote {:x}` to etcd's leader",
            member.id
        ),
        MembershipFault::Superseded(member) => format!(
            "with bundles, run `pointsman install` on the present host of {}; otherwise run \
             `etcdctl member remove {:x}`",
            member.name, member.id
        ),
        MembershipFault::Unlisted(member) => format!(
            "if that member is gone for good, run `etcdctl member remove {:x}`; otherwise start it, \
             and add the URL at which this site reaches it to `store.etcd.endpoints`",
            member.id
        ),
        MembershipFault::FewVoters(_) => {
            "run three members in three places, and list each in `endpoints`".to_owned()
        }
    }
}

/// The simulation assumes that etcd keeps its quorum when a region is lost.
pub fn too_few_members(store: &EtcdStore) -> Option<Diagnosis> {
    let message =
        "`store.etcd` lists fewer than three members; while etcd is down, no workflow runs";
    let fix = "run three members in three places, and list each in `endpoints`";
    (store.endpoints.len() < 3).then(|| Diagnosis::new(Warning, Kind::FewEtcdMembers, message, fix))
}

/// etcd does not report its settings, so only a compaction that has happened counts.
pub fn compaction(store: &EtcdStore, status: &Status) -> Vec<Diagnosis> {
    let Some(usage) = status.store_usage else {
        return vec![Diagnosis::unchecked(
            "etcd has not reported its size and history to the daemon",
            "try again in 5 s; the daemon must reach etcd, and be allowed to read its status",
        )];
    };

    let (severity, fix) = match store.retain_history {
        _ if usage.compacted => return Vec::new(),
        Some(_) => (
            Note,
            "wait for `store.etcd.compaction.retain`; if this stays, look for \
             `store.compaction_failed` in the leader's log",
        ),
        None => (
            Warning,
            "none if etcd runs with `--auto-compaction-retention=1h` and has started within the \
             last hour; otherwise add that option",
        ),
    };

    vec![Diagnosis::new(
        severity,
        Kind::NotCompacted,
        "etcd has not compacted its history yet; without that, it fills up and refuses writes",
        fix,
    )]
}
