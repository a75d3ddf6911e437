"""All that the judges excuse. Each is a limit that the manual states; docs/development/oracles.md has the places."""

# The default of `maximum_lag_time_on_failover`.
MAXIMUM_LAG = 10
# The loss is estimated from the last check and the last report, so the real one can be this much higher.
ESTIMATE_ERROR = 5
# A writer that is cut off from etcd commits until its guard stops it: `failover_after` + 3 s.
GUARD_STOPS_AFTER = 13
# A paused host commits for this long after it resumes.
RESUMED_WRITER = 0.25
# The time to fence an unguarded old writer after its return.
FENCE_TIME = 30
# A resolver needs some seconds to give up on a lost name server.
HARMLESS_PAUSE = 5
# How long commits may wait for a lost synchronous standby, and how long if the leader site is lost with it.
STANDBY_STALL = 8
STANDBY_REGION_STALL = 15
# How long a standby must keep up before commits wait for it again.
STANDBY_PROBATION = 30
