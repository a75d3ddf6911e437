//! Response rate limiting. With queries that carry a forged source address, an attacker can have a
//! DNS server flood the owner of that address. Responses over UDP are therefore counted by the
//! network that they go to and by what they are about, as in BIND (ISC-TN-2012-1):
//!
//! ```text
//!                               not before `now`                 now + 1 s   now + 1 s + window
//!  a response moves the account  ├───────────── send ─────────────┤──── withhold ────┤ no further
//!  by 1/rate seconds to the right
//!
//!  withheld ├─ 1 of slip ─► TC=1: a real client asks again over TCP
//!           └─ the rest ──► nothing
//! ```
//! An account is one timestamp: the time up to which the responses sent so far have used up the
//! rate. Responses are sent as long as it is no more than a second ahead of the clock. Beyond that
//! they are withheld, and a continuing flood keeps the account there. (This is the generic cell
//! rate algorithm of ITU-T I.371, with a clock of whole seconds.)
//!
//! Each response is charged to two accounts. The first belongs to the network and to the subject of
//! the response: the name that the records come from (for a wildcard, the wildcard itself, so that
//! random names share an account), the zone that lacks the name, or errors in general. The second
//! belongs to the network alone, and limits clients that ask for many names. What the first account
//! withholds is not charged to the second; otherwise a flood about one name would cost its victim
//! the answers about all others.
//!
//! All threads share one table of accounts. The kernel hands each flow to a single thread, so with
//! a table per thread a client with only one port would get only that thread's share of the rate.
//! An account is one 64-bit word, changed by compare-and-exchange: no thread waits, and while a
//! flood stays at the limit, nothing is written at all. The table has a fixed size. When it is
//! full, the account that was idle the longest is replaced: queries spread over that many networks
//! flood none of them.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use fastrand::Rng;
use pointsman_config::RateLimit;

/// Accounts in the table, which takes 1 MiB.
const ACCOUNTS_MAX: usize = SETS * WAYS;
/// The table is divided into this many sets. The hash of an account selects its set.
const SETS: usize = 1 << 14;
/// Accounts per set: one cache line.
const WAYS: usize = 8;
/// Maximum compare-and-exchange attempts on a contended account. Each failure means that another
/// thread has succeeded. After the last attempt, the last value seen decides, and the response is
/// not counted.
const TRIES_MAX: usize = 8;

/// Units per second of the times in accounts. The highest rate that can be configured is met within
/// 4 %, a thousand per second within a millionth.
const SECOND: u64 = 1 << 28;
/// Times in accounts wrap around after this many units, twelve days. A time too far ahead to be
/// real counts as long past.
const MOMENTS: u64 = 1 << 48;
/// If the clock is set back by no more than this, accounts stay as they are; if by more, they count
/// as past.
const SET_BACK_MAX: u64 = 60 * SECOND;

/// What a response is about. Responses of the same kind and subject share an account.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub(super) enum Kind {
    /// Errors, whatever was asked.
    Error,
    /// Records of a name, or the absence of a record type there.
    Name,
    /// Referrals to the same name servers.
    Referral,
    /// Names that do not exist in a zone.
    Absent,
    /// Differences between versions of a zone.
    Transfer,
    /// All responses to a network.
    All,
}

/// What the rate limit does with a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RrlAction {
    /// Send it.
    Send,
    /// Send a truncated reply instead, so that a real client asks again over TCP.
    Slip,
    /// Send nothing.
    Drop,
}

/// The accounts of the rate limit. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Limiter {
    accounts: Arc<OnceLock<Accounts>>,
}

#[derive(Debug)]
struct Accounts {
    sets: Box<[Set]>,
    /// Random hash keys. An attacker who knew them could choose queries that push the accounts of
    /// others out.
    keys: [u64; 3],
}

/// The accounts of one set. The upper 16 bits of a word are a tag that identifies the account
/// within the set (0: no account), the rest is the time until which it has used up its rate.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Set([AtomicU64; WAYS]);

/// The rate that applies to an account, and the current time.
#[derive(Clone, Copy)]
struct Terms {
    now: u64,
    /// How far one response moves the account's time.
    cost: u64,
    /// How far ahead of `now` the account's time can get.
    ahead_max: u64,
}

impl Terms {
    #[inline]
    fn new(responses_per_second: u32, window: u32, now: u32) -> Self {
        Self {
            now: u64::from(now) * SECOND % MOMENTS,
            cost: (SECOND / u64::from(responses_per_second.max(1))).max(1),
            ahead_max: (u64::from(window) + 1) * SECOND,
        }
    }

    /// How far the account's time is ahead of now.
    #[inline]
    fn ahead(&self, account: u64) -> u64 {
        let ahead = account.wrapping_sub(self.now) % MOMENTS;
        if ahead <= self.horizon() { ahead } else { 0 }
    }

    /// A time that seems to be further ahead than this lies in the past, because times wrap around.
    #[inline]
    fn horizon(&self) -> u64 {
        self.ahead_max + SET_BACK_MAX
    }

    /// Whether a response is sent that moves the account this far ahead.
    #[inline]
    fn permit(ahead: u64) -> bool {
        ahead <= SECOND
    }
}

impl Limiter {
    /// Allocates the accounts, once. Before that, nothing is limited.
    pub fn prepare(&self, rng: &mut Rng) {
        self.accounts.get_or_init(|| {
            debug_assert_eq!(size_of::<Set>() * SETS, ACCOUNTS_MAX * 8);
            Accounts {
                sets: (0..SETS).map(|_| Set::default()).collect(),
                keys: [rng.u64(..) | 1, rng.u64(..) | 1, rng.u64(..) | 1],
            }
        });
    }

    /// Whether [`Limiter::prepare`] was called.
    #[inline]
    pub fn is_ready(&self) -> bool {
        self.accounts.get().is_some()
    }

    /// Counts a response and decides what to do with it. `subject` is the number of the node that
    /// it is about. Which of the withheld responses slip is random, so that the choice cannot keep
    /// step with a pattern of queries.
    #[inline]
    pub(super) fn judge(
        &self,
        rules: &RateLimit,
        client: IpAddr,
        (kind, subject): (Kind, u32),
        now: u32,
        rng: &mut Rng,
    ) -> RrlAction {
        let Some(accounts) = self.accounts.get() else {
            return RrlAction::Send;
        };

        // Exempt clients are not counted, because they would use up the rate of other clients in
        // their network.
        if is_exempt(rules, client) {
            return RrlAction::Send;
        }

        let network = network(rules, client);
        let alike = Terms::new(rules.responses_per_second, rules.window, now);
        let all = Terms::new(rules.all_per_second, rules.window, now);
        if accounts.charge(accounts.hash(network, kind, subject), alike)
            && accounts.charge(accounts.hash(network, Kind::All, 0), all)
        {
            return RrlAction::Send;
        }

        if rules.slip > 0 && rng.u32(..rules.slip) == 0 {
            RrlAction::Slip
        } else {
            RrlAction::Drop
        }
    }

    /// Whether [`Limiter::judge`] would withhold a response now. Counts nothing.
    pub(super) fn withholds(
        &self,
        rules: &RateLimit,
        client: IpAddr,
        (kind, subject): (Kind, u32),
        now: u32,
    ) -> bool {
        let Some(accounts) = self.accounts.get() else {
            return false;
        };

        let network = network(rules, client);
        let alike = Terms::new(rules.responses_per_second, rules.window, now);
        let all = Terms::new(rules.all_per_second, rules.window, now);
        (accounts.is_spent(accounts.hash(network, kind, subject), alike)
            || accounts.is_spent(accounts.hash(network, Kind::All, 0), all))
            && !is_exempt(rules, client)
    }
}

impl Accounts {
    /// Counts a response and returns whether it may be sent.
    #[inline]
    fn charge(&self, hash: u64, terms: Terms) -> bool {
        let (Set(set), tag) = self.place(hash);
        let mut ahead = 0;
        for _ in 0..TRIES_MAX {
            let (account, was) = find(set, tag, &terms);
            let before = if was >> 48 == tag {
                terms.ahead(was)
            } else {
                0
            };
            ahead = before + terms.cost;
            let moment = (terms.now + ahead.min(terms.ahead_max)) % MOMENTS;
            let after = (tag << 48) | moment;

            // Relaxed order is enough: an account guards no other memory.
            if after == was
                || account
                    .compare_exchange_weak(was, after, Ordering::Relaxed, Ordering::Relaxed)
                    .is_ok()
            {
                break;
            }
        }

        Terms::permit(ahead)
    }

    /// Whether the next response would be withheld.
    fn is_spent(&self, hash: u64, terms: Terms) -> bool {
        let (Set(set), tag) = self.place(hash);
        let known = set
            .iter()
            .map(|account| account.load(Ordering::Relaxed))
            .find(|word| word >> 48 == tag);
        known.is_some_and(|account| !Terms::permit(terms.ahead(account) + terms.cost))
    }

    /// The set that an account belongs to, and its tag there.
    #[inline]
    fn place(&self, hash: u64) -> (&Set, u64) {
        (&self.sets[hash as usize % SETS], hash >> 48 | 1)
    }

    /// A fast keyed hash, unfit for protecting secrets. An attacker who knows neither the keys nor
    /// the result can only guess which accounts collide.
    #[inline]
    fn hash(&self, network: u128, kind: Kind, subject: u32) -> u64 {
        let [a, b, c] = self.keys;
        let fold = |x: u64, y: u64| {
            let product = u128::from(x) * u128::from(y);
            product as u64 ^ (product >> 64) as u64
        };
        let what = u64::from(subject) << 8 | kind as u64;
        let half = fold(network as u64 ^ a, (network >> 64) as u64 ^ b);
        fold(half ^ c, what.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ a)
    }
}

/// The account with this tag and its value; if there is none, the account to replace, which was
/// quiet for longest.
#[inline]
fn find<'s>(set: &'s [AtomicU64; WAYS], tag: u64, terms: &Terms) -> (&'s AtomicU64, u64) {
    let mut quietest = (&set[0], 0, u64::MAX);
    for account in set {
        let word = account.load(Ordering::Relaxed);
        if word >> 48 == tag {
            return (account, word);
        }

        // Free places first, then accounts whose time has passed, the oldest first, then the
        // others.
        let rank = match word {
            0 => 0,
            _ => {
                word.wrapping_sub(terms.now)
                    .wrapping_sub(terms.horizon() + 1)
                    % MOMENTS
                    + 1
            }
        };

        if rank < quietest.2 {
            quietest = (account, word, rank);
        }
    }

    (quietest.0, quietest.1)
}

#[inline]
fn is_exempt(rules: &RateLimit, client: IpAddr) -> bool {
    rules.exempt.iter().any(|exempt| exempt.contains(client))
}

/// The network part of the client's address, and a bit for the address family.
#[inline]
fn network(rules: &RateLimit, client: IpAddr) -> u128 {
    match client.to_canonical() {
        IpAddr::V4(address) => {
            let host_bits = 32 - u32::from(rules.ipv4_prefix.min(32));
            u128::from(u64::from(address.to_bits()) >> host_bits) << 1
        }
        IpAddr::V6(address) => {
            let host_bits = 128 - u32::from(rules.ipv6_prefix.min(128));
            address.to_bits().checked_shr(host_bits).unwrap_or_default() << 1 | 1
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u32 = 1_800_000_000;
    const CLIENT: &str = "192.0.2.1";

    fn rules(slip: u32) -> RateLimit {
        RateLimit {
            responses_per_second: 10,
            all_per_second: 100,
            slip,
            window: 3,
            ipv4_prefix: 24,
            ipv6_prefix: 56,
            exempt: vec!["198.51.100.0/24".parse().unwrap()],
        }
    }

    struct Flood {
        limiter: Limiter,
        rules: RateLimit,
        rng: Rng,
    }

    impl Flood {
        fn new(slip: u32) -> Self {
            let limiter = Limiter::default();
            let mut rng = Rng::with_seed(1);
            limiter.prepare(&mut rng);
            Self {
                limiter,
                rules: rules(slip),
                rng,
            }
        }

        fn judge(&mut self, client: IpAddr, about: (Kind, u32), now: u32) -> RrlAction {
            self.limiter
                .judge(&self.rules, client, about, now, &mut self.rng)
        }

        /// Judges this many responses within one second. Returns how many are sent, slipped and
        /// dropped.
        fn of(&mut self, count: usize, client: &str, subject: u32, now: u32) -> [usize; 3] {
            let client = client.parse().unwrap();
            let mut outcomes = [0; 3];
            for _ in 0..count {
                outcomes[self.judge(client, (Kind::Name, subject), now) as usize] += 1;
            }
            outcomes
        }
    }

    #[test]
    fn sends_the_rate_and_slips_some_of_the_rest() {
        let mut flood = Flood::new(2);
        assert_eq!(flood.of(10, CLIENT, 1, NOW), [10, 0, 0]);
        assert_eq!(flood.of(10, CLIENT, 1, NOW)[0], 0);

        // With 5000 random decisions, five standard deviations are 177 for one in two, and 106 for
        // one in ten.
        for (slip, slipped, spread) in [(0, 0, 0), (1, 5000, 0), (2, 2500, 177), (10, 500, 106)] {
            let outcomes = Flood::new(slip).of(5010, CLIENT, 1, NOW);
            assert_eq!(outcomes[0], 10, "slip {slip}");
            assert!(
                outcomes[1].abs_diff(slipped) <= spread,
                "slip {slip}: {outcomes:?}"
            );
        }
    }

    #[test]
    fn rates_are_met() {
        for rate in [1, 3, 7, 10, 999] {
            let mut flood = Flood::new(0);
            flood.rules.responses_per_second = rate;
            flood.rules.all_per_second = 10_000_000;
            for second in 0..5 {
                let sent = flood.of(rate as usize, CLIENT, 1, NOW + second)[0];
                assert_eq!(sent, rate as usize, "{rate}");
            }
            assert_eq!(flood.of(1, CLIENT, 1, NOW + 4)[0], 0, "{rate}");
        }

        // The rate that is applied differs by at most a thousandth, except for the highest rates.
        let sent = |rate: u32| SECOND / Terms::new(rate, 1, NOW).cost;
        assert!(
            (1..100_000).all(|rate| sent(rate).abs_diff(rate.into()) <= u64::from(rate) / 1000)
        );
        assert!((10_000_000..10_400_000).contains(&sent(10_000_000)));
    }

    #[test]
    fn a_flood_is_limited_until_it_ends() {
        let mut flood = Flood::new(0);
        for second in 0..20 {
            let sent = flood.of(100, CLIENT, 1, NOW + second)[0];
            assert_eq!(sent, if second == 0 { 10 } else { 0 }, "second {second}");
        }

        // After the flood the account is three seconds behind, the length of the window; the fourth
        // sends again.
        let one = |flood: &Flood, second| {
            let client = CLIENT.parse().unwrap();
            !flood
                .limiter
                .withholds(&flood.rules, client, (Kind::Name, 1), NOW + second)
        };
        assert!(one(&flood, 23) && !one(&flood, 22));

        // After a long pause the full rate is available again.
        assert_eq!(flood.of(12, CLIENT, 1, NOW + 40), [10, 0, 2]);

        // A client that stays within the rate is never limited.
        let mut steady = Flood::new(0);
        assert!((0..100).all(|second| steady.of(10, CLIENT, 1, NOW + second)[0] == 10));
    }

    #[test]
    fn accounts_tolerate_clock_changes() {
        let mut flood = Flood::new(0);
        assert_eq!(flood.of(10, CLIENT, 1, NOW)[0], 10);

        // If the clock is set back a little, accounts stay as they are; if by much, they start
        // afresh.
        assert_eq!(flood.of(1, CLIENT, 1, NOW - 50)[0], 0);
        assert_eq!(flood.of(1, CLIENT, 1, NOW + 20)[0], 1);
        assert_eq!(flood.of(10, CLIENT, 1, NOW - 1_000_000)[0], 10);

        // An account may be quiet for any number of days, also while the 32-bit clock overflows.
        for start in [NOW, u32::MAX - 3 * 86_400] {
            for days in 1..=400 {
                let mut flood = Flood::new(0);
                flood.of(1000, CLIENT, 1, start);
                assert_eq!(
                    flood.of(11, CLIENT, 1, start.wrapping_add(days * 86_400))[0],
                    10,
                    "{days}"
                );
            }
        }
    }

    #[test]
    fn what_will_be_withheld_is_known_before_it_is_counted() {
        for client in [CLIENT, "198.51.100.7"] {
            let mut flood = Flood::new(2);
            let address: IpAddr = client.parse().unwrap();
            let mut withheld = 0;
            for (second, count) in [(0, 15), (1, 15), (2, 3), (2, 0), (30, 12), (0, 5)] {
                for _ in 0..count {
                    let now = NOW + second;
                    let outcomes =
                        flood
                            .limiter
                            .withholds(&flood.rules, address, (Kind::Name, 1), now);
                    let sent = flood.of(1, client, 1, now)[0] == 1;
                    assert_eq!(outcomes, !sent, "{client} in second {second}");
                    withheld += u32::from(outcomes);
                }
            }

            assert_eq!(withheld > 0, client == CLIENT);
        }
    }

    #[test]
    fn networks_and_subjects_have_accounts_of_their_own() {
        let mut flood = Flood::new(0);
        assert_eq!(flood.of(11, "192.0.2.1", 1, NOW), [10, 0, 1]);
        for (client, subject, shares) in [
            ("192.0.2.254", 1, true),
            ("192.0.3.1", 1, false),
            ("192.0.2.1", 2, false),
            ("::ffff:192.0.2.9", 1, true),
            ("2001:db8::1", 1, false),
        ] {
            assert_eq!(
                flood.of(1, client, subject, NOW)[0] == 0,
                shares,
                "{client} {subject}"
            );
        }

        flood.of(20, "2001:db8:0:f00::1", 1, NOW);
        assert_eq!(flood.of(1, "2001:db8:0:fff::1", 1, NOW)[0], 0);
        assert_eq!(flood.of(1, "2001:db8:0:e00::1", 1, NOW)[0], 1);
        let client = "192.0.2.1".parse().unwrap();
        for kind in [Kind::Error, Kind::Referral, Kind::Absent] {
            assert_eq!(flood.judge(client, (kind, 1), NOW), RrlAction::Send);
        }
    }

    #[test]
    fn queries_for_many_names_share_one_account() {
        let mut flood = Flood::new(0);
        let address: IpAddr = CLIENT.parse().unwrap();
        let mut sent = 0;
        for name in 0..1000 {
            let outcomes = flood
                .limiter
                .withholds(&flood.rules, address, (Kind::Name, name), NOW);
            let got = flood.of(1, CLIENT, name, NOW)[0];
            assert_eq!(outcomes, got == 0, "name {name}");
            sent += got;
        }

        assert_eq!(sent, 100);

        // Other clients of the same network are limited too, other networks are not.
        assert_eq!(flood.of(1, "192.0.2.99", 5000, NOW)[0], 0);
        assert_eq!(flood.of(1, "192.0.3.1", 5000, NOW)[0], 1);
        assert_eq!(flood.of(1000, "198.51.100.7", 5000, NOW)[0], 1000);

        // Some of the withheld responses are replaced by truncated ones.
        let mut slipping = Flood::new(2);
        let slipped: usize = (0..1000)
            .map(|name| slipping.of(1, CLIENT, name, NOW)[1])
            .sum();
        assert!((400..500).contains(&slipped), "{slipped}");
    }

    #[test]
    fn a_flood_about_one_name_leaves_its_victim_the_others() {
        let mut flood = Flood::new(0);
        for second in 0..20 {
            assert!(flood.of(5000, CLIENT, 1, NOW + second)[0] <= 10);
            assert_eq!(flood.of(10, CLIENT, 2, NOW + second)[0], 10);
        }
    }

    #[test]
    fn exempt_networks_are_not_limited() {
        assert_eq!(Flood::new(2).of(1000, "198.51.100.7", 1, NOW), [1000, 0, 0]);
        assert_eq!(
            Flood::new(2).of(1000, "::ffff:198.51.100.7", 1, NOW),
            [1000, 0, 0]
        );
    }

    #[test]
    fn what_exempt_clients_are_sent_is_not_counted_on_their_neighbours() {
        let mut flood = Flood::new(0);
        flood.rules.exempt = vec!["192.0.2.9/32".parse().unwrap()];
        assert_eq!(flood.of(1000, "192.0.2.9", 1, NOW), [1000, 0, 0]);
        assert_eq!(flood.of(11, CLIENT, 1, NOW), [10, 0, 1]);
        assert_eq!(flood.of(1000, "192.0.2.9", 1, NOW), [1000, 0, 0]);
    }

    #[test]
    fn threads_share_accounts() {
        let flood = Flood::new(0);
        let sent: usize = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..4)
                .map(|seed| {
                    let limiter = flood.limiter.clone();
                    let rules = rules(0);
                    let rng = Rng::with_seed(seed);
                    let mut own = Flood {
                        limiter,
                        rules,
                        rng,
                    };
                    scope.spawn(move || own.of(10_000, CLIENT, 1, NOW)[0])
                })
                .collect();
            threads
                .into_iter()
                .map(|thread| thread.join().unwrap())
                .sum()
        });

        // If four threads keep colliding, one may run out of tries and go by an outdated value.
        assert!((10..=12).contains(&sent), "{sent}");
    }

    #[test]
    fn memory_is_bounded_and_a_flood_from_everywhere_is_outlived() {
        let mut flood = Flood::new(0);
        for network in 0..1_000_000u32 {
            let client = IpAddr::from((network << 8).to_be_bytes());
            flood.judge(client, (Kind::Name, 1), NOW);
        }

        assert_eq!(
            size_of_val(&*flood.limiter.accounts.get().unwrap().sets),
            ACCOUNTS_MAX * 8
        );
        assert_eq!(flood.of(1, CLIENT, 1, NOW)[0], 1);

        // An account that is still in use stays in the table, because it is not the quietest.
        let mut forgotten = 0;
        for second in 1..=20 {
            forgotten += flood.of(20, CLIENT, 1, NOW + second)[0];
            for network in 0..2000u32 {
                let client = IpAddr::from((network << 8 | second << 24).to_be_bytes());
                flood.judge(client, (Kind::Name, 1), NOW + second);
            }
        }

        assert!(forgotten <= 20, "{forgotten} of 400 were sent");
    }

    #[test]
    fn accounts_are_spread_over_all_sets() {
        let flood = Flood::new(0);
        let accounts = flood.limiter.accounts.get().unwrap();
        let mut sets = vec![0u32; SETS];
        for network in 0..(SETS as u32 * 4) {
            let client = IpAddr::from((network << 8).to_be_bytes());
            let hash = accounts.hash(super::network(&rules(0), client), Kind::Name, 1);
            sets[hash as usize % SETS] += 1;
        }

        // Poisson with mean 4: 1.8 % empty, and 20 in one set once in ten million.
        let empty = sets.iter().filter(|count| **count == 0).count();
        assert!(
            empty < SETS / 30 && sets.iter().all(|count| *count < 20),
            "{empty} of {SETS} are empty"
        );
    }

    #[test]
    fn nothing_is_limited_before_it_is_ready() {
        let idle = Limiter::default();
        let mut rng = Rng::with_seed(1);
        assert!(!idle.is_ready());
        for _ in 0..100 {
            let action = idle.judge(
                &rules(2),
                CLIENT.parse().unwrap(),
                (Kind::Name, 1),
                NOW,
                &mut rng,
            );
            assert_eq!(action, RrlAction::Send);
        }
    }
}
