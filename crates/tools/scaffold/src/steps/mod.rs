//! The steps from the files to a verified failover, and back.

mod bundles;
mod database;

pub use self::bundles::BundleTarget;
pub use self::database::rewind_under_patroni;

use crate::blueprint::{Blueprint, DaemonRunner};
use crate::configuration::KUBECONFIGS;
use crate::file_names::{CHANNEL_SECRET, CONFIGURATION, DELEGATION, WORKFLOW};
use crate::files::{File, Reader, secrets_of};
use crate::values::{DatabaseServer, Label, NameServer};
use crate::{etcd, zone};

/// Something that the user does next.
#[derive(Debug, serde::Serialize)]
pub struct UserStep {
    /// What to do.
    pub text: String,
    /// The site at which to do it.
    pub site: Option<Label>,
    /// The database host on which to do it. Without a site or a host, do it anywhere.
    pub host: Option<String>,
    /// A shell command, to be run in the directory of the files.
    pub command: Option<String>,
    /// The statements or records that the step applies, without secrets.
    pub content: Option<String>,
    /// Lines for the configuration file of another program.
    pub settings: Option<String>,
}

impl UserStep {
    fn manual(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            site: None,
            host: None,
            command: None,
            content: None,
            settings: None,
        }
    }

    fn run(text: impl Into<String>, command: String) -> Self {
        Self {
            command: Some(command),
            ..Self::manual(text)
        }
    }

    fn on(server: &DatabaseServer, text: &str, command: String) -> Self {
        let host = &server.address.host;
        Self {
            host: Some(host.clone()),
            ..Self::run(format!("On {host}, {text}"), command)
        }
    }

    fn at(site: &Label, text: &str, command: String) -> Self {
        Self {
            site: Some(site.clone()),
            ..Self::run(format!("At {site}, {text}"), command)
        }
    }
}

impl Blueprint {
    /// The steps that install these files, in order. Only `DaemonRunner::Installer` has `bundles`.
    pub fn steps(&self, files: &[File], bundles: &[BundleTarget]) -> Vec<UserStep> {
        let mut steps = if self.has_bundles() {
            bundles.iter().map(BundleTarget::install).collect()
        } else {
            self.install_by_hand(files)
        };

        let delegate = format!(
            "Add the records in {DELEGATION} to the parent zone of {zone}. They hide every \
             existing record at or below {zone}, so first copy those into the new zone file.",
            zone = self.zone
        );
        steps.push(UserStep {
            content: Some(zone::name_servers(self)),
            ..UserStep::manual(delegate)
        });

        if self.answers.channel.is_some() {
            steps.push(self.order("send a test notification.", "channel test on-call"));
        }

        steps.push(self.order("check the installation.", "doctor"));
        steps.extend(self.point_name_to_service());
        steps.extend(self.has_bundles().then(|| self.open_console()));
        if self.answers.has_separate_sites() {
            steps.push(self.drain_at_all_sites());
        } else {
            steps.extend(self.first_test());
        }
        steps
    }

    fn install_by_hand(&self, files: &[File]) -> Vec<UserStep> {
        let mut steps = Vec::from_iter(self.copy_outside_files());
        if let Some(database) = self.database() {
            steps.extend(self.prepare_database(database));
            steps.extend(self.prepare_hosts(database, files));
        }

        if self.is_in_pods() {
            steps.push(self.prepare_clusters());
            steps.extend(
                self.answers
                    .name_servers
                    .iter()
                    .map(|server| self.install_chart(server)),
            );
        } else {
            steps.extend((!self.answers.etcd.endpoints.is_empty()).then(|| self.prepare_sites()));
            if self.answers.has_separate_sites() {
                steps.push(UserStep::manual("Copy this directory to the other sites."));
            }
            steps.extend(self.answers.sites().map(|site| self.start(site, files)));
        }

        if let Some(database) = self.database()
            && self.has_guards()
        {
            steps.extend(
                database
                    .servers
                    .iter()
                    .map(|server| self.install_guard(database, server)),
            );
        }
        steps
    }

    /// The files that options have named are not in the directory that the other steps copy.
    fn copy_outside_files(&self) -> Option<UserStep> {
        let etcd = &self.answers.etcd;
        let identity = etcd.identity.iter().flat_map(|(cert, key)| [cert, key]);
        let of_database = self.database().into_iter().flat_map(|database| {
            let patroni = database.patroni.iter().flat_map(|it| &it.ca);
            database.ca.iter().chain(patroni)
        });
        let paths = etcd.ca.iter().chain(identity).chain(of_database);
        let paths = Vec::from_iter(paths.map(|path| format!("{}\n", path.display())));

        (!paths.is_empty()).then(|| UserStep {
            content: Some(paths.concat()),
            ..UserStep::manual(
                "Put these files at the same paths on every site and database host. The services \
                 must be able to read them, so they cannot be below /root or /home.",
            )
        })
    }

    fn drain_at_all_sites(&self) -> UserStep {
        let [from, to] = self.answers.regions.each_ref().map(|it| &it.name);
        let hosts = Vec::from_iter(self.answers.site_hosts()).join(" ");
        let program = self.program();
        let place = if self.runner == DaemonRunner::Shell {
            " (adjust the path after -c)"
        } else {
            ""
        };

        UserStep::run(
            format!(
                "Without etcd, an order applies only to the site that gets it. To send all clients \
                 to {to} for five minutes, drain {from} at every site{place}."
            ),
            format!(
                "for host in {hosts}; do\n  \
                 ssh root@$host \"{program} region drain {from} --expires 5m --reason 'first \
                 test'\"\ndone"
            ),
        )
    }

    fn program(&self) -> String {
        match self.runner {
            _ if self.is_in_pods() => {
                "kubectl exec -n dns pointsman-0 -- /usr/bin/pointsman".to_owned()
            }
            DaemonRunner::Installer | DaemonRunner::Systemd => "pointsman".to_owned(),
            DaemonRunner::Shell => format!("pointsman -c {CONFIGURATION}"),
        }
    }

    /// A command for the daemon of the first site.
    fn order(&self, text: &str, arguments: &str) -> UserStep {
        let sudo = if self.has_bundles() { "sudo " } else { "" };
        UserStep::at(
            &self.answers.name_servers[0].site,
            text,
            format!("{sudo}{} {arguments}", self.program()),
        )
    }

    fn first_test(&self) -> Vec<UserStep> {
        let [from, to] = self.answers.regions.each_ref().map(|it| &it.name);
        let order = |text: String, action: String| {
            self.order(&text, &format!("{action} --reason 'first test'"))
        };
        if self.database().is_none() {
            let drill = format!("workflow drill failover --whole --expires 5m --from {from}");
            return vec![order(
                format!("send all clients to {to} for five minutes."),
                drill,
            )];
        }

        let switch_to = |region| format!("switchover --to {region}");
        let moves = format!("switch over. This really moves the primary to {to}");
        if !self.rejoins() {
            return vec![order(
                format!("{moves}; the old primary must rejoin before you can move back."),
                switch_to(to),
            )];
        }

        let otherwise = self
            .failback()
            .map(|time| format!(" Otherwise that happens at {time} UTC, as after every failover."));
        let otherwise = otherwise.unwrap_or_default();
        vec![
            order(
                format!("{moves}, and {from} then rejoins as a standby."),
                switch_to(to),
            ),
            order(
                format!(
                    "switch back once `pointsman status` shows the database as protected.{otherwise}"
                ),
                switch_to(from),
            ),
        ]
    }

    fn prepare_sites(&self) -> UserStep {
        let settings = etcd::settings(&self.answers.etcd, self.answers.sites().count());
        let place = if self.answers.has_several_sites() {
            "Copy this directory to the other sites. Run an etcd member at each"
        } else {
            "Run etcd at the site"
        };
        let mut text = format!("{place}, with --auto-compaction-retention=1h.");
        if self.has_guards() {
            text += " Guards need etcd 3.4.31, 3.5.13 or later.";
        }
        if settings.is_some() {
            text += " For a new cluster, put these lines into /etc/default/etcd, and restart all \
                     members together.";
        }

        UserStep {
            settings,
            ..UserStep::manual(text)
        }
    }

    /// This moves real clients, so it follows the check of the installation.
    fn point_name_to_service(&self) -> Option<UserStep> {
        let name = &self.answers.name;
        let service = &self.service;
        let text = format!("Once that check passes, replace the records of {name} with this one.");
        let content = Some(format!("{name}. 300 IN CNAME {service}.\n"));
        (name != service).then(|| UserStep {
            content,
            ..UserStep::manual(text)
        })
    }

    fn start(&self, site: &Label, files: &[File]) -> UserStep {
        let needs_name = self.answers.has_several_sites();
        if self.runner == DaemonRunner::Shell {
            let name = if needs_name {
                format!(" --site {site}")
            } else {
                String::new()
            };
            return UserStep::at(
                site,
                "start the daemon as root, and leave it running.",
                format!("pointsman -c {CONFIGURATION}{name} serve"),
            );
        }

        let mut commands = Vec::new();
        let secrets = secrets_of(files, Reader::Daemon);
        if !secrets.is_empty() {
            commands.extend([
                format!("chgrp pointsman {secrets}"),
                format!("chmod 640 {secrets}"),
            ]);
        }

        if needs_name {
            let directory = "/etc/systemd/system/pointsman.service.d";
            commands.push(format!("mkdir -p {directory}"));
            commands.push(format!(
                "printf '[Service]\\nEnvironment=POINTSMAN_SITE={site}\\n' >> \
                 {directory}/site.conf"
            ));
            commands.push("systemctl daemon-reload".to_owned());
        }

        commands.push("systemctl enable pointsman && systemctl restart pointsman".to_owned());
        UserStep::at(site, "start the service as root.", commands.join(" &&\n  "))
    }

    fn prepare_clusters(&self) -> UserStep {
        let [first, second] = self.answers.regions.each_ref().map(|it| &it.name);
        UserStep::run(
            format!(
                "Set DEPLOY to the directory `deploy` of Pointsman's source, and IMAGE to the \
                 repository of your image. Run this in the cluster of each region. Then save \
                 kubeconfigs for the new service accounts as {first}.kubeconfig and \
                 {second}.kubeconfig."
            ),
            "kubectl create namespace pointsman && kubectl create serviceaccount -n pointsman \
             pointsman &&\n  \
             kubectl apply -f \"$DEPLOY/helm/pointsman/crds\" -f \
             \"$DEPLOY/kubernetes-watch-rbac.yaml\""
                .to_owned(),
        )
    }

    fn install_chart(&self, NameServer { site, address, .. }: &NameServer) -> UserStep {
        let mut secrets = self
            .answers
            .regions
            .each_ref()
            .map(|it| format!(" --from-file {}.kubeconfig", it.name))
            .concat();
        secrets.extend(
            self.answers
                .channel
                .as_ref()
                .map(|_| format!(" --from-file {CHANNEL_SECRET}")),
        );
        let mut options = vec![
            format!("--set image.repository=\"$IMAGE\" --set 'secrets={{{KUBECONFIGS}}}'"),
            format!("--set 'service.sites[0].loadBalancerIP={address}'"),
            format!("--set-file config={CONFIGURATION}"),
        ];
        options.extend(
            [&self.zone_file(), WORKFLOW]
                .map(|file| format!("--set-file 'files.{}={file}'", file.replace('.', "\\."))),
        );
        options.extend(
            address
                .is_ipv6()
                .then(|| "--set 'service.ipFamilies={IPv6}'".to_owned()),
        );
        options.extend(
            self.answers
                .has_several_sites()
                .then(|| format!("--set-string siteName={site}")),
        );
        let command = format!(
            "kubectl create namespace dns\n\
             kubectl create secret generic -n dns {KUBECONFIGS}{secrets}\n\
             helm install pointsman \"$DEPLOY/helm/pointsman\" -n dns \\\n  {}",
            options.join(" \\\n  ")
        );
        UserStep::at(site, "install the chart.", command)
    }
}
