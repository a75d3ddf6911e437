//! Limits for outgoing zone transfers: how many run at once, how many of them for one client, and
//! how slowly a client may read.
//!
//! Secondaries fetch many zones when they start: NSD over few connections, Knot over as many as it
//! has workers, BIND over two. Transfers on the same connection run one after the other and take
//! one slot.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

/// Transfers that may run at once. Further requests fail, so that the secondaries try again later.
pub(super) const TRANSFERS_MAX: usize = 32;
/// Transfers that one client may have open at once: the most that Knot starts
/// (`background-workers`).
pub(super) const TRANSFERS_PER_CLIENT_MAX: usize = 10;
/// Lowest average rate at which a client may read a zone.
const OCTETS_PER_SECOND_MIN: u64 = 16 * 1024;
/// How long a client may keep us waiting beyond the time that its data takes at that rate.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(30);

/// The transfers in progress, in total and per client.
#[derive(Debug, Default)]
pub(super) struct TransferSlots {
    taken: usize,
    clients: HashMap<IpAddr, usize>,
}

impl TransferSlots {
    /// Takes a slot, or says why none is available.
    pub(super) fn take(&mut self, client: IpAddr) -> Result<(), &'static str> {
        let of_client = self.clients.get(&client).copied().unwrap_or_default();
        if of_client >= TRANSFERS_PER_CLIENT_MAX {
            return Err("the client has reached its limit of concurrent transfers");
        }
        if self.taken >= TRANSFERS_MAX {
            return Err("too many transfers at once");
        }

        self.taken += 1;
        self.clients.insert(client, of_client + 1);
        Ok(())
    }

    /// Frees a slot that this client had.
    pub(super) fn give_back(&mut self, client: IpAddr) {
        if let Some(of_client) = self.clients.get_mut(&client) {
            self.taken -= 1;
            *of_client -= 1;
            if *of_client == 0 {
                self.clients.remove(&client);
            }
        }
    }
}

/// How fast a client reads a zone. Only the time that we wait for the client counts, not the time
/// that we take to produce messages.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TransferPace {
    pub(super) octets: u64,
    pub(super) waited: Duration,
}

impl TransferPace {
    /// How long the client may take to read this many more octets.
    pub(super) fn time_limit(&self, octets: usize) -> Duration {
        let due =
            Duration::from_millis((self.octets + octets as u64) * 1000 / OCTETS_PER_SECOND_MIN);
        (WAIT_MAX + due).saturating_sub(self.waited)
    }

    /// Records that the client read this many octets, and how long we waited for it.
    pub(super) fn add(&mut self, octets: usize, waited: Duration) {
        self.octets += octets as u64;
        self.waited += waited;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_limited_and_freed() {
        let mut transfer_slots = TransferSlots::default();
        let client = |nth: u8| IpAddr::from([192, 0, 2, nth]);
        let all = |transfer_slots: &mut TransferSlots, nth| {
            (0..)
                .take_while(|_| transfer_slots.take(client(nth)).is_ok())
                .count()
        };
        assert_eq!(all(&mut transfer_slots, 1), TRANSFERS_PER_CLIENT_MAX);
        let rest: usize = (2..50).map(|nth| all(&mut transfer_slots, nth)).sum();
        assert_eq!(rest, TRANSFERS_MAX - TRANSFERS_PER_CLIENT_MAX);

        // A client without a slot cannot free one.
        transfer_slots.give_back(client(200));
        assert!(transfer_slots.take(client(200)).is_err());
        transfer_slots.give_back(client(1));
        assert!(
            transfer_slots.take(client(200)).is_ok() && transfer_slots.take(client(1)).is_err()
        );
        transfer_slots.give_back(client(200));
        (0..TRANSFERS_PER_CLIENT_MAX).for_each(|_| transfer_slots.give_back(client(1)));
        assert!(
            !transfer_slots.clients.contains_key(&client(1)),
            "who left is forgotten"
        );
    }

    #[test]
    fn a_fast_enough_transfer_has_no_time_limit() {
        let second = Duration::from_secs(1);
        let mut pace = TransferPace::default();
        for _ in 0..100_000 {
            pace.add(OCTETS_PER_SECOND_MIN as usize, second);
        }

        assert_eq!(pace.time_limit(0), WAIT_MAX);
        assert_eq!(
            pace.time_limit(OCTETS_PER_SECOND_MIN as usize),
            WAIT_MAX + second
        );

        // At half the required rate, the allowance lasts twice as long.
        let mut waits = 0;
        while pace.time_limit(0) > Duration::ZERO {
            pace.add(OCTETS_PER_SECOND_MIN as usize / 2, second);
            waits += 1;
        }

        assert_eq!(waits, 60);
    }
}
