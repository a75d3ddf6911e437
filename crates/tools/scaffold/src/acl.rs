//! The permissions of the users in Redis and Sentinel.

/// The permissions of the workflows at a Redis server.
pub const REDIS: &str = "+info +function|list +function|load +replicaof +bgsave +config|get \
     +config|set +config|rewrite +client|id +client|setname +client|list +client|kill \
     +pubsub|numsub +acl|dryrun";

/// The permissions of the checks at a Redis server.
pub const OF_CHECKS: &str = "+info +function|list";

/// The permissions of a region's Sentinels at its servers.
pub const OF_SENTINELS: &str = "allchannels +multi +exec +slaveof +replicaof +ping +info +role \
     +subscribe +publish +config|rewrite +client|setname +client|kill +script|kill";
/// The permissions of Pointsman at a Sentinel.
pub const AT_SENTINELS: &str = "+sentinel|masters +sentinel|monitor +sentinel|set \
     +sentinel|remove +sentinel|flushconfig +sentinel|config +acl|dryrun";
