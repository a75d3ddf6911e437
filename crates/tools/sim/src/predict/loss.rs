//! What can be lost, and how operators name it.

use std::net::IpAddr;

use pointsman_base::{ClusterId, GroupId, PoolId, RegionId, no_such};
use pointsman_config::Config;

const FORMS: &str = "write a region's name, `address:IP`, `pool:NAME`, `site:NAME`, \
                     `cluster:NAME[/REGION]`, `quorum:NAME[/REGION]` or `store`";

/// Something that is lost.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Loss {
    /// Nothing in the region responds any more, and its sites stop.
    Region(RegionId),
    /// The address does not respond any more, in all pools that have it.
    Address(IpAddr),
    /// No address of the pool responds to the pool's check.
    Pool(PoolId),
    /// The site's daemon stops.
    Site(String),
    /// The cluster's members refuse connections: all, or those in one region.
    Members(ClusterId, Option<RegionId>),
    /// Enough voters of the group refuse connections that the others are not a majority.
    Quorum(GroupId),
    /// The store that workflows use: the shared etcd, or else the embedded one.
    Store,
}

impl Loss {
    /// Reads the name of a loss.
    ///
    /// # Errors
    /// The configuration has no such thing.
    pub fn parse(config: &Config, text: &str) -> Result<Self, String> {
        let region = |name: &str| {
            let names: Vec<_> = config.regions.names().collect();
            config
                .regions
                .id(name)
                .ok_or_else(|| no_such("region", name, &names))
        };

        let cluster = |name: &str| {
            let names: Vec<_> = config.clusters.names().collect();
            config
                .clusters
                .id(name)
                .ok_or_else(|| no_such("cluster", name, &names))
        };

        let Some((kind, name)) = text.split_once(':') else {
            return match text {
                "store" if config.regions.id(text).is_none() => Ok(Self::Store),
                "store" => {
                    Err("`store` is also a region: write `region:store` or `store:`".to_owned())
                }
                _ => region(text)
                    .map(Self::Region)
                    .map_err(|why| format!("{why}; {FORMS}")),
            };
        };

        let (first, within) = name
            .split_once('/')
            .map_or((name, None), |(first, rest)| (first, Some(rest)));
        match kind {
            "store" if name.is_empty() => Ok(Self::Store),
            "region" => region(name).map(Self::Region),
            "address" => {
                let address = name
                    .parse()
                    .ok()
                    .filter(|it| config.pools.values().any(|pool| pool.has(*it)));
                address
                    .map(Self::Address)
                    .ok_or_else(|| format!("no pool has the address `{name}`"))
            }
            "pool" => {
                let names: Vec<_> = config.pools.names().collect();
                config
                    .pools
                    .id(name)
                    .map(Self::Pool)
                    .ok_or_else(|| no_such("pool", name, &names))
            }
            "site" if config.sites.iter().any(|site| site == name) => {
                Ok(Self::Site(name.to_owned()))
            }
            "site" => Err(no_such("site", name, &config.sites)),
            "cluster" => members(config, cluster(first)?, within.map(region).transpose()?),
            "quorum" => quorum(config, cluster(first)?, within.map(region).transpose()?),
            _ => Err(format!("`{text}` is nothing that can be lost: {FORMS}")),
        }
    }

    /// The name that [`Self::parse`] reads.
    pub fn name(&self, config: &Config) -> String {
        match self {
            Self::Region(region) => config.regions.name(*region).to_string(),
            Self::Address(address) => format!("address:{address}"),
            Self::Pool(pool) => format!("pool:{}", config.pools.name(*pool)),
            Self::Site(site) => format!("site:{site}"),
            Self::Members(cluster, None) => format!("cluster:{}", config.clusters.name(*cluster)),
            Self::Members(cluster, Some(region)) => {
                format!(
                    "cluster:{}/{}",
                    config.clusters.name(*cluster),
                    config.regions.name(*region)
                )
            }
            Self::Quorum(group) => format!("quorum:{}", config.groups.name(*group)),
            Self::Store => "store".to_owned(),
        }
    }

    /// Whether this stops a site's daemon.
    pub(super) fn stops(&self, config: &Config, site: &str) -> bool {
        match self {
            Self::Region(region) => config.site_regions.get(site) == Some(region),
            Self::Site(name) => name == site,
            Self::Address(_)
            | Self::Pool(_)
            | Self::Members(..)
            | Self::Quorum(_)
            | Self::Store => false,
        }
    }
}

fn members(config: &Config, cluster: ClusterId, region: Option<RegionId>) -> Result<Loss, String> {
    let mut members = config.clusters[cluster]
        .groups
        .iter()
        .flat_map(|group| &config.groups[*group].members);
    match region {
        Some(region) if !members.any(|member| member.region == region) => Err(format!(
            "`{}` has no member in {}",
            config.clusters.name(cluster),
            config.regions.name(region)
        )),
        _ => Ok(Loss::Members(cluster, region)),
    }
}

fn quorum(config: &Config, id: ClusterId, region: Option<RegionId>) -> Result<Loss, String> {
    let name = config.clusters.name(id);
    let cluster = &config.clusters[id];
    let instead = format!("`cluster:{name}/REGION` loses its members in one region");
    if cluster.kind.profile().voters.count(&[]).is_none() {
        return Err(format!(
            "`{name}` does not decide by a majority of its members; {instead}"
        ));
    }

    let group = cluster
        .groups
        .iter()
        .find(|group| config.groups[**group].inside == region);
    group.map(|group| Loss::Quorum(*group)).ok_or_else(|| {
        let names = cluster
            .groups
            .iter()
            .map(|group| format!("`quorum:{}`", config.groups.name(*group)));
        format!(
            "`{name}` has no such group of voters: write {}; {instead}",
            names.collect::<Vec<_>>().join(" or ")
        )
    })
}
