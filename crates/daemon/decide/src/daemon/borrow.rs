//! Lends groups of the daemon's fields to its parts. A method would borrow the whole daemon, so
//! that no part could change its own state meanwhile.

macro_rules! situation {
    ($daemon:ident) => {
        crate::Situation {
            setup: &$daemon.setup,
            health_tracker: &$daemon.health_tracker,
            traffic: &$daemon.traffic,
            readings: &$daemon.readings,
            engine: &$daemon.engine,
            writers: &$daemon.writers,
            nodes: &$daemon.nodes,
            positions: &$daemon.positions,
            arming: &$daemon.arming,
            outside: &$daemon.outside,
            storage: &$daemon.storage,
            sites: $daemon.storage.sites(),
            off: $daemon.off.as_ref(),
            stopping: $daemon.stopping,
            scope: None,
        }
    };
}

macro_rules! planner {
    ($daemon:ident) => {
        crate::Planner {
            situation: situation!($daemon),
            balancer: &$daemon.balancer,
            oversight: &$daemon.oversight,
        }
    };
}

/// Calls a method of `TrafficEditor`, and queues the resulting events.
macro_rules! edit_traffic {
    ($daemon:ident, $method:ident $arguments:tt) => {{
        let mut editor = crate::traffic::editor::TrafficEditor {
            setup: &$daemon.setup,
            outside: &$daemon.outside,
            health_tracker: &$daemon.health_tracker,
            traffic: &mut $daemon.traffic,
            writers: &mut $daemon.writers,
            off: &mut $daemon.off,
            storage: &mut $daemon.storage,
            events: Vec::new(),
        };
        let result = editor.$method $arguments;
        $daemon.events.extend(editor.events);
        result
    }};
}
