//! Runs this host's member of Pointsman's own etcd.
//!
//! The member has its own unit, user, ports and data, so it never touches another etcd.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_bundle::delegation::MemberRequest;
use pointsman_bundle::etcd_files::{ADMINISTRATOR, PEER, PEER_CA, SERVER};
use pointsman_bundle::membership::{JoinFacts, Joining, Predecessor, can_restart};
use pointsman_bundle::{EtcdPart, EtcdVersion};
use pointsman_config::EtcdStore;
use pointsman_io::Clock;
use pointsman_io::etcd::{Client, EtcdMember};
use pointsman_scaffold::{ETCD_CA, ETCD_CERTIFICATE, ETCD_KEY};

use super::etcd_cluster::{self, NO_QUORUM, RESTART_KEY, SeenCluster, as_administrator};
use super::etcd_program::EtcdProgram;
use super::files::ETCD_USER;
use super::host::{FILES, Host};
use super::network::{is_open, listen_address};
use super::plan::{Applied, Halt, InstallPlan};
use super::system::{has_failed, is_enabled, is_running, unit_has, within, write_unit};
use super::{authorities, etcd_delegation, etcd_predecessor, etcd_roles, etcd_witness};
use crate::disk::{self, write_public};
use crate::error::{FileOperation, InstallError, Result, refusal};
use crate::systemd::{quoted, systemctl};

pub(super) const ETCD_UNIT: &str = "pointsman-etcd.service";
pub(super) const ETCD_DATA: &str = "/var/lib/pointsman-etcd";
/// How the member finds the cluster. etcd ignores that once it has data.
const JOIN: &str = "/etc/pointsman/etcd/join.env";
/// The line of that file that lets the member start without data.
const MAY_JOIN: &str = "MAY_JOIN=true\n";
/// The variables with which root can use `etcdctl`.
pub(super) const ETCDCTL: &str = "/etc/pointsman/etcd/etcdctl.env";
/// The part in the record for the users of the cluster.
const ROLES: &str = "etcd roles";
/// The part in the record that shows that this member has served with its present data.
pub(super) const SERVED: &str = "etcd member";
/// The part in the record with the ID of the learner that a witness has started last.
const LEARNER: &str = "etcd learner";
/// The time for a start, an election, or the copy of a small database.
const STARTS_WITHIN: Duration = Duration::from_secs(30);

pub(super) struct Member<'a> {
    host: &'a Host,
    own: &'a EtcdPart,
    program: EtcdProgram,
    store: EtcdStore,
}

impl<'a> Member<'a> {
    /// `None` if the host gets no member.
    pub fn of(host: &'a Host) -> Result<Option<Self>> {
        etcd_witness::check_new_login(host)?;
        let Some(own) = &host.plan().etcd else {
            return Ok(None);
        };

        let mut servers = host.manifest().hosts().flat_map(|it| &it.servers);
        let has_guards = servers.any(|it| it.guard.is_some());
        let store = as_administrator(host, own)?;
        let named = host.record().options.etcd_program;
        let members = || host.runtime.block_on(etcd_cluster::versions(&store));
        let program = EtcdProgram::find(named.as_deref(), has_guards, ETCD_UNIT, members)?;

        for port in [own.client.port, own.peer.port] {
            if !is_running(ETCD_UNIT) && TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_err() {
                return Err(refusal!(
                    "another program uses port {port}, and is left alone. Choose another port in \
                     `store.etcd.endpoints`; the members also use the next one"
                ));
            }
        }

        Ok(Some(Self {
            host,
            own,
            program,
            store,
        }))
    }

    pub fn plan(&'a self, plan: &mut InstallPlan<'a>) {
        self.program.plan(plan);
        if self.own.is_delegated {
            etcd_witness::plan_deletion_of_earlier_keys(plan, self.host);
        }

        let seen = self.see();
        if seen.is_login_refused {
            self.plan_wait_for_role(plan);
            return;
        }

        self.plan_own_member(plan, &seen);
        if !self.own.is_delegated {
            self.plan_roles(plan);
            etcd_delegation::plan(plan, self.host, &self.store, self.own, &seen);
        }
        self.note_unplanned_members(plan, &seen);
    }

    /// The cluster exists, so this witness must not found one, and can ask for nothing yet.
    fn plan_wait_for_role(&self, plan: &mut InstallPlan<'_>) {
        let command = etcd_witness::ask_for_other_site(self.host);
        let why = format!("etcd admits this witness once you {command}");
        plan.note(format!("etcd does not know this witness yet: {command}."));
        plan.add(self.describe(Joining::Add), || Err(Halt::Waits(why)));
    }

    fn plan_own_member(&'a self, plan: &mut InstallPlan<'a>, seen: &SeenCluster) {
        let joining = self.joining(seen);
        let is_current = unit_has(ETCD_UNIT, &self.unit()) && self.program.is_run_by(ETCD_UNIT);
        let is_up = joining == Joining::Resume && is_running(ETCD_UNIT);
        let is_only_member = self.store.endpoints.len() == 1;
        let listed = seen.own_member(self.own);

        // Releases up to 0.3.0 added the member, and left its predecessor.
        let mut predecessors = seen.predecessors();
        if listed.is_some()
            && let Some((member, _)) =
                predecessors.find(|(_, it)| it.predecessor == Some(Predecessor::Abandoned))
        {
            plan.add(
                format!("remove the etcd member {member}, which this site had at another address"),
                || self.remove_predecessors(),
            );
        }

        if !is_up {
            plan.add(self.describe(joining), || self.join());
        } else if !is_current && is_only_member {
            plan.note(format!(
                "etcd has one member, so restart {ETCD_UNIT} when it suits you"
            ));
        } else if !is_current {
            plan.add(
                "restart the etcd member, once the others have a quorum without it",
                || self.restart(),
            );
        } else if !is_enabled(ETCD_UNIT) || !self.is_joining_closed() {
            plan.add(format!("enable {ETCD_UNIT}"), || self.finish_start());
        }

        if is_up && fs::read_to_string(ETCDCTL).is_ok_and(|it| it != self.etcdctl_variables()) {
            plan.add(format!("update {ETCDCTL}"), || {
                Ok(write_public(Path::new(ETCDCTL), &self.etcdctl_variables())?)
            });
        }
        if self.needs_other_site(joining) {
            plan.note(format!(
                "Only another site can add this witness's member, so etcd has one member less until \
                 you {}.",
                etcd_witness::ask_for_other_site(self.host)
            ));
        }

        // A host with a new address resumes with its data while it reaches no quorum. This step then
        // waits, and a later round replaces the member.
        let may_lack_vote = !is_only_member && listed.is_none_or(|it| it.is_learner);
        let has_request = seen.requests.contains_key(&self.host.plan().name);
        if joining != Joining::Resume || !self.has_served() || may_lack_vote || has_request {
            plan.add("let the etcd member vote, once it has the data", || {
                self.await_vote()
            });
        }
    }

    fn plan_roles(&'a self, plan: &mut InstallPlan<'a>) {
        let roles = etcd_roles::roles(self.host.manifest(), self.own, &self.store.prefix);
        let input = format!("{} {roles:?}", self.own.cluster);
        if !self.host.is_set_up(ROLES, &input) {
            plan.add(
                "give the sites and the guards their roles in etcd",
                move || {
                    self.await_quorum()?;
                    let grant = || {
                        self.host
                            .runtime
                            .block_on(etcd_roles::grant(&self.store, &roles))
                    };

                    // Another site may be creating the same users.
                    within(STARTS_WITHIN / 3, grant).map_err(|why| {
                        Halt::Waits(format!("etcd gets its roles once it answers: {why}"))
                    })?;
                    Ok(self.host.mark_set_up(ROLES, &input)?)
                },
            );
        }
    }

    fn describe(&self, joining: Joining) -> String {
        let how = match joining {
            Joining::Resume => "with the data that it has",
            Joining::Found => "as one of the first members",
            Joining::Start => "in the cluster that expects it",
            Joining::Add => "as a new member of the cluster",
            Joining::Replace => "in place of its earlier member, whose data is gone",
            Joining::Succeed => "in place of its member at another address, which is removed",
            Joining::Wait => "once the other members have a quorum",
        };
        format!(
            "start {} as {ETCD_UNIT}, {how}",
            self.program.path.display()
        )
    }

    /// Such a member counts towards the size of the quorum.
    fn note_unplanned_members(&self, plan: &mut InstallPlan<'_>, seen: &SeenCluster) {
        let planned = self.host.manifest().hosts();
        let planned = Vec::from_iter(planned.filter_map(|it| Some((&it.name, it.etcd.as_ref()?))));
        let is_joined = seen.own_member(self.own).is_some();

        let place = if self.own.is_delegated {
            format!("at {}", etcd_witness::administrators(self.host))
        } else {
            "here".to_owned()
        };

        for (member, facts) in seen.with_facts() {
            let request = seen.requests.get(&member.name);
            if request.is_some_and(|it| it.remove.contains(&member.id)) {
                continue;
            }

            let mut parts = planned.iter().map(|(_, part)| part);
            if parts.any(|it| member.peer_urls.contains(&it.peer_url())) {
                continue;
            }

            let fix = match facts.predecessor {
                Some(Predecessor::Answers) if is_joined => {
                    "Run `pointsman uninstall` on whichever of the two hosts is outdated."
                        .to_owned()
                }
                // The plan replaces it.
                Some(_) => continue,
                None if planned.iter().any(|(name, _)| **name == member.name) => format!(
                    "Install the newest bundle on the present host of {}, which replaces it.",
                    member.name
                ),
                None => format!(
                    "Run `pointsman uninstall` on its host. If that is lost, run {place}, with the \
                     `etcdctl` of etcd's release:\n\
                     env $(cat {ETCDCTL}) etcdctl member remove {:x}",
                    member.id
                ),
            };
            plan.note(format!(
                "etcd has the member {member}, which the bundle lacks. {fix}"
            ));
        }
    }

    fn see(&self) -> SeenCluster {
        etcd_cluster::see_from(self.host, &self.store, self.own)
    }

    fn remove_predecessors(&self) -> Applied {
        if self.own.is_delegated {
            return self.ask_for_member(&self.see(), None);
        }
        etcd_predecessor::remove_all(self.host, &self.store, self.own)
    }

    fn needs_other_site(&self, joining: Joining) -> bool {
        let is_change = matches!(joining, Joining::Add | Joining::Replace | Joining::Succeed);
        self.own.is_delegated && is_change
    }

    /// Stops this witness's member for good, and asks the other sites for a new one.
    fn ask_to_join(&self, seen: &SeenCluster) -> Applied {
        etcd_predecessor::next_removal(seen)?;
        if is_running(ETCD_UNIT) && !seen.listed.as_deref().is_some_and(can_restart) {
            return Err(Halt::Waits(
                "the etcd member is replaced once the others have a quorum without it".to_owned(),
            ));
        }

        // The cluster exists, so a later round must not found one if it reaches no member.
        self.record_membership()?;
        self.set_data_aside()?;
        self.ask_for_member(seen, seen.own_member(self.own))
    }

    /// Asks for one member at this host's address, in place of `earlier` and of all predecessors.
    fn ask_for_member(&self, seen: &SeenCluster, earlier: Option<&EtcdMember>) -> Applied {
        let Some(connection) = &seen.client else {
            return Err(Halt::Waits(NO_QUORUM.to_owned()));
        };
        let abandoned = seen
            .predecessors()
            .filter(|(_, it)| it.predecessor == Some(Predecessor::Abandoned));
        let unwanted = abandoned.map(|(member, _)| member).chain(earlier);
        let request = MemberRequest {
            remove: unwanted.map(|it| it.id).collect(),
            join_at: Some(self.own.peer_url()),
        };

        let name = &self.host.plan().name;
        if seen.requests.get(name) != Some(&request) {
            let stored = connection.store_request(name, Some(&request));
            self.host.runtime.block_on(stored).map_err(|why| {
                Halt::Waits(format!(
                    "etcd does not accept this witness's request yet: {why}"
                ))
            })?;
        }
        Err(Halt::Waits(format!(
            "etcd changes this witness's member once you {}",
            etcd_witness::ask_for_other_site(self.host)
        )))
    }

    /// A request that stayed could remove the member the next time that it is down.
    fn withdraw_request(&self) -> Applied {
        let seen = self.see();
        let name = &self.host.plan().name;
        let Some(connection) = &seen.client else {
            return Err(Halt::Waits(NO_QUORUM.to_owned()));
        };
        if !seen.requests.contains_key(name) || seen.predecessors().next().is_some() {
            return Ok(());
        }

        let deleted = self
            .host
            .runtime
            .block_on(connection.store_request(name, None));
        deleted.map_err(|why| Halt::Waits(format!("etcd keeps this witness's request: {why}")))
    }

    fn data(&self) -> PathBuf {
        Path::new(ETCD_DATA).join(&self.own.cluster)
    }

    fn has_served(&self) -> bool {
        self.host.is_set_up(SERVED, &self.own.cluster)
    }

    fn has_data(&self) -> bool {
        self.data().join("member/wal").is_dir()
    }

    fn joining(&self, seen: &SeenCluster) -> Joining {
        let memberships = self.host.record().etcd_memberships;
        let mut has_served_here = self.has_served();
        let mut has_had_data = memberships.contains(&self.own.cluster);

        // A site adds, starts and promotes its learner in one step. For a witness, several rounds
        // lie between those, and none may take the learner for a member that has lost its data.
        if self.own.is_delegated
            && let Some(member) = seen.own_member(self.own)
        {
            let is_started = self.host.is_set_up(LEARNER, &member.id.to_string());
            has_served_here |= is_started;
            has_had_data &= is_started || !member.is_learner;
        }

        Joining::decide(&JoinFacts {
            has_data: self.has_data(),
            has_served_here,
            has_had_data,
            may_found: self.own.may_found,
            members: seen.listed.as_deref(),
            has_quorum: seen.client.is_some(),
        })
    }

    /// Decides again, because the cluster may have changed while the operator read the plan.
    fn join(&self) -> Applied {
        let mut seen = self.see();

        // The last member of an earlier cluster would keep the founders from creating the new one.
        if seen.client.is_none() && !self.has_data() && is_running(ETCD_UNIT) {
            systemctl(&["stop", ETCD_UNIT])?;
            seen = self.see();
        }

        if seen.is_login_refused {
            return Err(Halt::Waits(NO_QUORUM.to_owned()));
        }
        if self.needs_other_site(self.joining(&seen)) {
            return self.ask_to_join(&seen);
        }

        if self.joining(&seen) == Joining::Succeed {
            self.remove_predecessors()?;
            self.set_data_aside()?;

            // The removed member may have been the leader. If the election takes too long, the
            // decision below waits.
            let _ = within(STARTS_WITHIN, || {
                seen = self.see();
                (self.joining(&seen) == Joining::Add)
                    .then_some(())
                    .ok_or(())
            });
        }

        let joining = self.joining(&seen);
        let members = match (joining, &seen.client) {
            (Joining::Found, _) => None,
            (Joining::Resume, _) => Some(Vec::new()),
            (Joining::Start, _) => seen.members.clone(),
            (Joining::Add | Joining::Replace, Some(connection)) => {
                Some(self.add(connection.client(), seen.own_member(self.own))?)
            }
            _ => {
                let why = "the etcd member starts once this host reaches a quorum of the others. If \
                           most members have lost their data, follow \"Recover etcd\" in the \
                           manual's page \"Manage the hosts\"";
                return Err(Halt::Waits(why.to_owned()));
            }
        };

        if joining != Joining::Resume || !Path::new(JOIN).exists() {
            self.write_join(members.as_deref())?;
        }
        write_unit(ETCD_UNIT, &self.unit())?;
        systemctl(&["restart", ETCD_UNIT])?;

        if within(STARTS_WITHIN, || self.has_data().then_some(()).ok_or(())).is_err() {
            systemctl(&["stop", ETCD_UNIT])?;
            return Err(Halt::Fails(has_failed(ETCD_UNIT)));
        }

        if joining == Joining::Start
            && let Some(learner) = seen.own_member(self.own).filter(|it| it.is_learner)
        {
            self.host.mark_set_up(LEARNER, &learner.id.to_string())?;
        }
        self.finish_start()
    }

    /// From now on, a member without data must fail instead of creating another cluster.
    fn finish_start(&self) -> Applied {
        let text = fs::read_to_string(JOIN).map_err(FileOperation::Read.failed_on(JOIN))?;
        write_public(Path::new(JOIN), &text.replace(MAY_JOIN, ""))?;
        systemctl(&["enable", ETCD_UNIT])?;
        write_public(Path::new(ETCDCTL), &self.etcdctl_variables())?;

        self.record_membership()?;
        Ok(self.host.update_record(|record| {
            record.options.etcd_program = Some(self.program.path.clone());
        })?)
    }

    fn record_membership(&self) -> Result<()> {
        let cluster = self.own.cluster.clone();
        self.host.update_record(|record| {
            record.etcd_memberships.retain(|it| *it != cluster);
            record.etcd_memberships.push(cluster);
        })
    }

    fn etcdctl_variables(&self) -> String {
        let [certificate, key] = if self.own.is_delegated {
            [ETCD_CERTIFICATE, ETCD_KEY].map(str::to_owned)
        } else {
            ["pem", "key"].map(|it| format!("{ADMINISTRATOR}.{it}"))
        };
        format!(
            "ETCDCTL_ENDPOINTS={}\nETCDCTL_CACERT={FILES}/{ETCD_CA}\n\
             ETCDCTL_CERT={FILES}/{certificate}\nETCDCTL_KEY={FILES}/{key}\n",
            self.own.client_url()
        )
    }

    fn is_joining_closed(&self) -> bool {
        fs::read_to_string(JOIN).map_or(true, |text| !text.contains(MAY_JOIN))
    }

    /// Stops the member, and keeps the data of its earlier membership under another name.
    fn set_data_aside(&self) -> Applied {
        if is_running(ETCD_UNIT) {
            systemctl(&["stop", ETCD_UNIT])?;
        }
        self.host
            .update_record(|record| drop(record.parts.remove(SERVED)))?;
        if self.data().exists() {
            let time = Clock.now().wall.strftime("%Y%m%dT%H%M%SZ");
            disk::rename(&self.data(), &format!("{}-until-{time}", self.own.cluster))?;
        }
        Ok(())
    }

    /// Adds this host as a learner, which cannot cost the others their quorum.
    fn add(&self, client: &Client, earlier: Option<&EtcdMember>) -> Result<Vec<EtcdMember>, Halt> {
        self.set_data_aside()?;

        // etcd refuses a change for some seconds after a member has connected or left.
        let runtime = &self.host.runtime;
        let refused = |why| Halt::Waits(format!("etcd does not accept this member yet: {why}"));
        if let Some(earlier) = earlier {
            within(STARTS_WITHIN, || {
                runtime.block_on(client.remove_member(earlier.id))
            })
            .map_err(refused)?;
        }
        within(STARTS_WITHIN, || {
            runtime.block_on(client.add_learner(&self.own.peer_url()))
        })
        .map_err(refused)
    }

    /// `members`: those of the running cluster; `None` to create one.
    fn write_join(&self, members: Option<&[EtcdMember]>) -> Result<()> {
        let manifest = self.host.manifest();
        let planned = manifest
            .hosts()
            .filter_map(|it| Some((it.name.clone(), it.etcd.as_ref()?.peer_url())));
        let planned = Vec::from_iter(planned);

        let mut peers = Vec::new();
        for member in members.unwrap_or_default() {
            for url in &member.peer_urls {
                let name = planned.iter().find(|(_, known)| known == url);
                let name = name.map_or(format!("m{:x}", member.id), |(name, _)| name.clone());
                peers.push((name, url.clone()));
            }
        }
        let peers = if peers.is_empty() { planned } else { peers };

        let cluster = Vec::from_iter(peers.iter().map(|(name, url)| format!("{name}={url}")));
        let text = format!(
            "ETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_CLUSTER_STATE={}\nETCD_INITIAL_CLUSTER_TOKEN={}\n\
             {MAY_JOIN}",
            cluster.join(","),
            if members.is_some() { "existing" } else { "new" },
            self.own.cluster
        );
        write_public(Path::new(JOIN), &text)
    }

    /// Promotes a learner, and waits until the member serves.
    fn await_vote(&self) -> Applied {
        if !is_running(ETCD_UNIT) {
            return Ok(());
        }
        self.await_quorum()?;
        if self.joining(&self.see()) == Joining::Succeed {
            return Err(Halt::Waits(
                "the etcd member votes once it has replaced the one at the earlier address"
                    .to_owned(),
            ));
        }

        let votes = || {
            let seen = self.see();
            if let (Some(own), Some(connection)) = (seen.own_member(self.own), &seen.client)
                && own.is_learner
            {
                if self.own.is_delegated {
                    let command = etcd_witness::ask_for_other_site(self.host);
                    return Err(refusal!("only another site can promote it, so {command}"));
                }
                let promotion = connection.client().promote_member(&self.store, own.id);
                self.host.runtime.block_on(promotion)?;
            }
            seen.is_own_healthy()
                .then_some(())
                .ok_or(has_failed(ETCD_UNIT))
        };
        within(STARTS_WITHIN, votes).map_err(|why: InstallError| {
            Halt::Waits(format!("the etcd member does not vote yet: {why}"))
        })?;
        self.host.mark_set_up(SERVED, &self.own.cluster)?;

        if self.own.is_delegated {
            self.withdraw_request()?;
        }
        Ok(())
    }

    fn restart(&self) -> Applied {
        let waits = || {
            Halt::Waits(
                "the etcd member restarts once the others have a quorum without it".to_owned(),
            )
        };
        let runtime = &self.host.runtime;

        // Two hosts may be waiting for the same member to return, and would then restart together.
        let turn = runtime.block_on(etcd_cluster::take(
            &self.store,
            RESTART_KEY,
            3 * STARTS_WITHIN,
        ));
        let (client, lease) = turn.ok().flatten().ok_or_else(waits)?;
        let restarted = if self
            .see()
            .listed
            .is_some_and(|members| members.iter().any(|it| it.is_here) && can_restart(&members))
        {
            self.restart_now()
        } else {
            Err(waits())
        };

        // If this fails, the lease expires.
        let _ = runtime.block_on(client.revoke(lease));
        restarted
    }

    fn restart_now(&self) -> Applied {
        write_unit(ETCD_UNIT, &self.unit())?;
        systemctl(&["restart", ETCD_UNIT])?;

        let is_back = || self.see().is_own_healthy().then_some(()).ok_or(());
        within(STARTS_WITHIN, is_back).map_err(|()| has_failed(ETCD_UNIT))?;
        self.finish_start()
    }

    /// Waits for an election, unless too few members run.
    fn await_quorum(&self) -> Applied {
        let others = self.host.manifest().others.iter().flat_map(|it| &it.etcd);
        let running = 1 + others.filter(|it| is_open(&it.peer)).count();
        let limit = if running > self.store.endpoints.len() / 2 {
            STARTS_WITHIN
        } else {
            Duration::ZERO
        };

        let connected = within(limit, || {
            self.host.runtime.block_on(Client::connect(&self.store))
        });
        connected
            .map(drop)
            .map_err(|_| Halt::Waits(NO_QUORUM.to_owned()))
    }

    fn unit(&self) -> String {
        let skip_address = if self.program.version < EtcdVersion::V3_6 {
            "ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION"
        } else {
            "ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION"
        };
        let unit = format!(
            include_str!("etcd.service"),
            program = quoted(&self.program.path.to_string_lossy()),
            join = JOIN,
            name = self.host.plan().name,
            data = self.data().display(),
            client_listener = listen_address(&self.own.client),
            client = self.own.client_url(),
            peer_listener = listen_address(&self.own.peer),
            peer = self.own.peer_url(),
            server_files = format_args!("{FILES}/{SERVER}"),
            ca = format_args!("{FILES}/{ETCD_CA}"),
            peer_files = format_args!("{FILES}/{PEER}"),
            peer_ca = format_args!("{FILES}/{PEER_CA}"),
            skip_address = skip_address,
            user = ETCD_USER,
        );
        unit + &authorities::comment_on_trust(self.host)
    }
}
