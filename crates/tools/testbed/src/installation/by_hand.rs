//! What operators do to the servers without Pointsman.

use pointsman_guard::ServerEnding;

use super::Installation;
use super::layout::REGIONS;
use crate::database::server::Server;

/// A copy of a server's data.
#[derive(Debug)]
pub struct DataSnapshot {
    region: usize,
    server: Server,
}

impl Installation {
    /// `pg_ctl promote`, or its equivalent for MariaDB. The operator thereby accepts a second writer
    /// only if the old one accepts commits at this moment.
    pub fn promote_by_hand(&mut self, region: usize) {
        self.note(format_args!(
            "OPERATOR promotes the server in {}",
            REGIONS[region]
        ));
        self.note_promotion_by_hand(region);
        self.cluster.promote(region);
        self.cluster.open(region);
    }

    /// Copies the data of a server.
    pub fn snapshot_of(&self, region: usize) -> DataSnapshot {
        DataSnapshot {
            region,
            server: self.cluster.servers[region].clone(),
        }
    }

    /// Stops a server, replaces its data, and asks for its start, all in one instant.
    pub fn restore(&mut self, snapshot: &DataSnapshot) {
        let region = snapshot.region;
        self.note(format_args!(
            "OPERATOR restores the server in {}",
            REGIONS[region]
        ));
        self.end_server(region, ServerEnding::Deliberate);

        let current = &mut self.cluster.servers[region];
        *current = Server {
            power: current.power,
            starts: current.starts,
            connection: None,
            ..snapshot.server.clone()
        };
        self.request_start(region);
    }
}
