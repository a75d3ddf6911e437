//! The arguments of `history`.

use clap::Args;
use pointsman_report::history::{Kind, LIMIT_DEFAULT, When};

#[derive(Args, Debug)]
pub struct HistoryArguments {
    /// Lists entries from this time on: how long ago, such as 2h, or a time such as
    /// 2026-03-01T14:05:00Z.
    #[arg(long, value_name = "TIME")]
    pub since: Option<When>,
    /// Lists entries up to this time.
    #[arg(long, value_name = "TIME")]
    pub until: Option<When>,
    /// Lists only entries about this region, and the dials of the services that use it.
    #[arg(long)]
    pub region: Option<String>,
    /// Lists only entries about this service, and the flips and overrides of the regions that it
    /// uses.
    #[arg(long)]
    pub service: Option<String>,
    /// Lists only these kinds, separated by commas: order, flip, reload, execution, site.
    #[arg(long, value_delimiter = ',')]
    pub kind: Vec<Kind>,
    /// Lists at most this many entries, the newest ones; at most 10000.
    #[arg(long, value_name = "N", default_value_t = LIMIT_DEFAULT)]
    pub limit: usize,
}
