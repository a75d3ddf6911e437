//! Remembers that a diverged server has got new data. The daemon keeps the rewind on record until
//! the stage ends, and a later attempt must not copy the data again.

use std::{fs, io};

use pointsman_promotion::ServerId;
use pointsman_workflow::DatabaseOp;

use super::directory::{Directory, Layout, write};

const FILE: &str = "rebuilt";

impl<L: Layout> Directory<'_, L> {
    /// Call it after the new data is in place.
    pub fn note_rebuilt(
        self,
        execution: &str,
        op: &DatabaseOp,
        (id, writer): (ServerId, ServerId),
    ) -> io::Result<()> {
        if !op.have_diverged(id, writer) {
            return Ok(());
        }
        let servers = op.addresses();
        write(
            &self.work.join(FILE),
            &format!("{execution}\n{} from {}", servers[id], servers[writer]),
        )
    }

    /// The value of the output [`REBUILT`](pointsman_workflow::REBUILT), if this execution has
    /// rebuilt the server.
    pub fn rebuilt_by(self, execution: &str) -> Option<String> {
        let text = fs::read_to_string(self.work.join(FILE)).ok()?;
        text.split_once('\n')
            .filter(|(by, _)| *by == execution)
            .map(|(_, output)| output.to_owned())
    }
}
