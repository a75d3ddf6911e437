//! The kinds of faults, and which of them a seed uses.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    Crash,
    /// All servers of a region die.
    Outage,
    /// A region is cut off from the daemon, from other regions, or from both.
    Partition,
    Congestion,
    PausedReplay,
    Filter,
    /// A server restarts without the last entries of its log.
    LostTail,
    /// A server is restored from a backup. PostgreSQL may begin a timeline then.
    Restore,
    ManualPromotion,
    UndoneFence,
    /// A standby is pointed at any other server.
    Repoint,
    PrivilegedWriter,
    DaemonCrash,
    /// The daemon is down for a long time, while a server that is cut off from other regions works
    /// and then dies.
    Blackout,
    /// Roles are disarmed or automation is switched off, or the reverse.
    Switch,
    /// The Kubernetes API of a region stops answering.
    ApiAway,
}

/// The faults of one seed. Servers can always crash.
pub(super) fn choose_faults(rng: &mut fastrand::Rng) -> Vec<Fault> {
    use Fault::*;
    let optional = [
        Outage,
        Partition,
        Partition,
        Congestion,
        PausedReplay,
        Filter,
        LostTail,
        Restore,
        ManualPromotion,
        UndoneFence,
        Repoint,
        PrivilegedWriter,
        DaemonCrash,
        DaemonCrash,
        Blackout,
        Switch,
    ];
    optional
        .into_iter()
        .filter(|_| rng.u32(..3) == 0)
        .chain([Crash])
        .collect()
}
