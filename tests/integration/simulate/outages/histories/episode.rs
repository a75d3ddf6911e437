//! What happens to the world in one episode of a history.

use fastrand::Rng;
use pointsman_testbed::database::Fault;

use crate::simulate::outages::installation::{EU, FRA, Host, Installation, LON, Layout, NYC};
use crate::simulate::outages::modelled::{Distortions, Modelled, Web};

/// A fault that the clients of the writer's region suffer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outage {
    Writer(Fault),
    /// The web server too, and the site in that region.
    Region(Fault),
    Application,
    /// The other region's application fails too, and recovers 5 s earlier.
    BothApplications,
    /// The writer is down for 12 s and up for 7 s.
    CrashLoop,
}

/// A fault that no client notices.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Distortion {
    CutFromHost(usize, Host),
    CutFromRegion(usize, usize),
    CutFromStore(usize),
    Unmeasured(usize),
    Stopped(usize),
    DiskHangs(usize),
    Throttled,
    Mistyped,
}

#[derive(Clone, Copy, Debug)]
pub struct Episode {
    pub layout: Layout,
    /// The writer's region at the beginning.
    pub home: usize,
    /// Begins first, and this many seconds before the outage.
    pub distortion: Option<Distortion>,
    pub lead: u64,
    pub outage: Option<Outage>,
    /// In seconds; `None`: until the clients have been moved.
    pub lasts: Option<u64>,
    /// A site that restarts, and in which second of the outage.
    pub restart: Option<(usize, u64)>,
}

impl Episode {
    pub fn random(rng: &mut Rng, layout: Layout, home: usize, leader: usize) -> Self {
        use {Distortion::*, Fault::*, Outage::*};
        let outages = [
            Writer(Crashed),
            Writer(PoweredOff),
            Writer(CutOff),
            Writer(Stuck),
            Region(PoweredOff),
            Region(CutOff),
            Application,
            BothApplications,
            CrashLoop,
        ];
        let outage = rng.choice(outages);
        let outage = if outage.is_some() && rng.u8(..4) > 0 {
            outage
        } else {
            None
        };
        let lasts = match outage {
            Some(CrashLoop) => None,
            None | Some(BothApplications) => Some(rng.u64(10..90)),
            Some(_) => rng.bool().then(|| rng.u64(2..45)),
        };

        // An outage can be survived only while a site that may lead still works.
        let site = match (layout, outage) {
            (Layout::TwoDataCentres, Some(Region(_))) => LON,
            _ if layout == Layout::OneSite || rng.bool() => leader,
            _ => rng.usize(..3),
        };
        let region = rng.usize(..2);
        let mut distortions = match outage {
            None => vec![Throttled, Mistyped, Unmeasured(site), DiskHangs(site)],
            // A throttled check cannot see the application fail.
            Some(Application | BothApplications) => Vec::new(),
            Some(_) => vec![Throttled],
        };

        // A single site cannot tell its own link from the region's.
        if layout != Layout::OneSite {
            let hosts =
                [Host::Web(region), Host::Database(region)].map(|host| CutFromHost(site, host));
            distortions.extend(hosts.into_iter().chain([
                CutFromRegion(site, region),
                CutFromStore(site),
                Unmeasured(site),
                Stopped(site),
                DiskHangs(site),
            ]));
        }

        let distortion = rng.choice(distortions);
        let distortion = if distortion.is_some() && (outage.is_none() || rng.bool()) {
            distortion
        } else {
            None
        };
        let restart = (distortion.is_none() && rng.u8(..3) == 0).then(|| (site, rng.u64(..50)));
        Self {
            layout,
            home,
            distortion,
            lead: rng.u64(..30),
            outage,
            lasts,
            restart,
        }
    }

    pub fn distort(&self, it: &mut Installation<Modelled>) {
        match self.distortion {
            Some(Distortion::CutFromHost(site, host)) => {
                it.distortions.cut.insert((site, host));
            }
            Some(Distortion::CutFromRegion(site, region)) => cut(it, site, region),
            Some(Distortion::CutFromStore(site)) => it.sites[site].links = (false, false),
            Some(Distortion::Unmeasured(site)) => it.distortions.unmeasured = Some(site),
            Some(Distortion::Stopped(site)) => it.sites[site].kill(true),
            Some(Distortion::DiskHangs(site)) => it.sites[site].disk_hangs = true,
            Some(Distortion::Throttled) => it.distortions.throttled = Some(self.home),
            Some(Distortion::Mistyped) => it.edit(&self.check("/"), &self.check("/missing")),
            None => {}
        }
    }

    /// Makes the changes that belong to this second of the outage.
    pub fn inflict(&self, it: &mut Installation<Modelled>, second: u64) {
        let home = self.home;
        match (self.outage, second) {
            (Some(Outage::Writer(fault)), 0) => it.database.set_fault(home, Some(fault)),
            (Some(Outage::Region(fault)), 0) => self.lose_region(it, fault),
            (Some(Outage::Application), 0) => it.web[home] = Web::Fails,
            (Some(Outage::BothApplications), 0) => it.web = [Web::Fails; 2],
            (Some(Outage::BothApplications), _) if Some(second + 5) == self.lasts => {
                it.web[1 - home] = Web::Serves;
            }
            (Some(Outage::CrashLoop), _) => {
                it.database
                    .set_fault(home, (second % 19 < 12).then_some(Fault::Crashed));
            }
            _ => {}
        }

        if let Some((site, _)) = self.restart.filter(|(_, at)| *at == second) {
            it.restart(site);
        }
    }

    fn lose_region(&self, it: &mut Installation<Modelled>, fault: Fault) {
        it.database.set_fault(self.home, Some(fault));
        it.web[self.home] = Web::Silent;
        let site = [FRA, NYC][self.home];
        match (self.layout, fault) {
            (Layout::TwoDataCentres, Fault::PoweredOff) => it.sites[site].kill(false),
            (Layout::TwoDataCentres, _) => {
                it.sites[site].links = (false, false);
                cut(it, site, 1 - self.home);
                it.distortions.inside = Some((site, self.home));
            }
            _ => {}
        }
    }

    pub fn repair(&self, it: &mut Installation<Modelled>) {
        it.database.set_fault(self.home, None);
        it.web = [Web::Serves; 2];
        it.distortions = Distortions::default();
        for site in 0..it.sites.len() {
            it.sites[site].links = (true, true);
            it.sites[site].disk_hangs = false;
            if it.sites[site].daemon.is_none() {
                it.restart(site);
            }
        }

        if self.distortion == Some(Distortion::Mistyped) {
            it.edit(&self.check("/missing"), &self.check("/"));
        }
    }

    /// The part of the configuration that has the path of the home region's check.
    fn check(&self, path: &str) -> String {
        format!(
            ".com{path}\", connect: \"{}",
            if self.home == EU { "192" } else { "198" }
        )
    }
}

fn cut(it: &mut Modelled, site: usize, region: usize) {
    it.distortions
        .cut
        .extend([(site, Host::Web(region)), (site, Host::Database(region))]);
}
