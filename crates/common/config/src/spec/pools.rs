//! `pools`.

use crate::read::Placed;
use crate::yaml::Node;
use serde::Deserialize;

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Pool {
    pub addresses: Node,
    #[serde(default)]
    pub disabled: Vec<Placed<String>>,
    pub check: Node,
    pub at_least: Option<Node>,
    pub answer_at_most: Option<Placed<usize>>,
}
