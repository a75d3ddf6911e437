//! The keys and the timing that the guards of databases, promotions and the sites share.

use std::time::Duration;

/// The default of `guard --lease`.
pub const DEFAULT_LEASE: Duration = Duration::from_secs(20);
/// Follows a region's prefix in the key that registers a guard; the guard's name follows.
pub const RECORDS: &str = "guard/";
/// Follows a region's prefix in the key that ends with a guard's lease; the guard's name follows.
pub const LEASES: &str = "lease/";
/// Follows a region's prefix in the key that forbids the region to run the writer.
pub const BARRED: &str = "barred";

/// A guard's clock may run slower than etcd's clock by at most 1/`CLOCK_RATE`.
const CLOCK_RATE: u32 = 10;
/// Time that a promotion waits in addition.
const MARGIN: Duration = Duration::from_secs(1);

/// How long a guard may still run after etcd has ended its lease.
pub fn margin(lease: Duration) -> Duration {
    lease / CLOCK_RATE + MARGIN
}

/// The prefix of all keys about the guards of a cluster. `prefix`: that of the installation.
pub fn of_cluster(prefix: &str, cluster: &str) -> String {
    format!("{prefix}guards/{cluster}/")
}

/// The prefix of all keys about the guards of a cluster in a region.
pub fn of_region(prefix: &str, cluster: &str, region: &str) -> String {
    format!("{}{region}/", of_cluster(prefix, cluster))
}
