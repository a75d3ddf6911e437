"""The scenarios. The right outcome follows from docs/reference/outages.md, never from what Pointsman does."""

from collections.abc import Callable
from dataclasses import dataclass, replace

import bundles
import credentials
import disks
import double_faults
import faults
import guards
import history
import lifecycle
import maintenance
import partitions
import powers
import synchronous
import units
import upgrades
import witness
from application import Health
from faults import Fault, briefly, cut_off, follower_site, link_cut, outer_site, powered_off
from guard_steps import Interruption, allow_longer_loss
from installation import Adaptation
from judge import Flag, Outcome
from lab import Lab
from layouts import SEPARATE_HOSTS, WITH_WITNESS, Layout, Node, Place
from limits import STANDBY_REGION_STALL, STANDBY_STALL
from lived_in import LivedIn
from mariadb import DefaultMariadb, Mariadb
from patroni_clusters import PatroniClusters
from postgresql import Postgresql, PostgresqlAlone, PostgresqlByAddress, PostgresqlPairs
from postgresql_rpm import PostgresqlRpm, without_package_and_polkit
from redis_sentinel import RedisSentinel
from synchronous import PostgresqlFastFence, PostgresqlSynchronous
from systems import System

# The right outcomes with and without guards. None omits a trial that would show nothing new.
RightOutcomes = tuple[Outcome | None, Outcome | None]


@dataclass(frozen=True)
class KnownFailure:
    """A fault of Pointsman that is not fixed yet. Other flags than these still fail the run."""

    cause: str
    flags: set[Flag]
    # Limits the entry to the trial with or without guards.
    guards: bool | None = None


@dataclass(frozen=True)
class Scenario:
    name: str
    fault: Fault
    right: RightOutcomes
    # A regular expression that a page must match; None if nobody needs to be paged at once.
    cause: str | None = None
    # The seed chooses one layout, unless `in_each_layout` is set, and one health endpoint.
    layouts: tuple[Layout, ...] = SEPARATE_HOSTS
    in_each_layout: bool = False
    health: tuple[Health, ...] = (Health.WEB, Health.LOCAL_DATABASE)
    # Events that follow the seeded history, and a harmless fault that is already present when `fault` begins.
    after: tuple[history.Event, ...] = ()
    during: Fault = faults.nothing
    # Changes the hosts' disks so that the fault is possible.
    before_boot: Callable[[Lab], None] | None = None
    # True if the customer cannot commit during a fault that is injected `briefly`. The judge allows for that time.
    interrupts: bool = False
    # Commands that must succeed at a site just before the fault.
    commands: tuple[str, ...] = ()
    # Adds the recipes of config/proxies as clients. Their reload replaces the history.
    proxies: bool = False
    # The customer connects through a PgBouncer that Pointsman pauses.
    pauses_pgbouncer: bool = False
    # The old writer works until the move, so its consumer and its replica must miss nothing.
    hands_over: bool = False
    # After the repair, every server must get its earlier role back without an operator.
    fails_back: bool = False
    system: type[System] = Postgresql
    # Adds a client that keeps a pool of connections to the database.
    pool: bool = False
    # True if the servers are only shut down cleanly, so that no commit may be lost.
    is_clean: bool = False
    # The default run plays one of the scenario's trials with every seed. It only samples the other scenarios.
    in_every_run: bool = False
    # False if it takes so much CPU or time that the default run leaves it out.
    is_sampled: bool = True
    known: tuple[KnownFailure, ...] = ()
    # Edits the directory that `init` has written.
    adapt: Adaptation | None = None
    # Installs with the manual steps instead of bundles.
    by_hand: bool = False
    # False if the fault installs bundles, which would undo the history's edits at the sites.
    has_history: bool = True
    # Begins with the package of an earlier release, and is played only if the run was given one.
    needs_earlier_release: bool = False
    # Hosts that have only the package.
    spare_hosts: tuple[Node, ...] = ()
    # The end of the line in which `check` prints the bound for this fault. Other faults get the longest bound.
    bound: str = ""
    # Without guards, `check` prints no bound for a whole failover. This one is for those that need no approval.
    unguarded_bound: float | None = None
    # How long commits may wait for a lost synchronous standby.
    stall: float | None = None


# In seconds; the longest one that `pointsman check` prints for the suite's installations.
LONGEST_BOUND = 44
FAIL_OVER = (Outcome.MOVE, Outcome.ASK)
STAY = (Outcome.STAY, Outcome.STAY)
SEVERAL_SITES = (Layout.THREE_SITES, Layout.TWO_DATA_CENTRES)

SILENT = r"[^,;\n]*(does not answer|silent|no (answer|connection)[^,;\n]* within)"
WRITER_REFUSES = r"(eu-west|db1)[^,;\n]*(refuses connections|[Cc]onnection refused|cannot start)"
WRITER_IS_SILENT = rf"(eu-west|db1){SILENT}"
WRITER_IS_DOWN = rf"{WRITER_REFUSES}|{WRITER_IS_SILENT}|(eu-west|db1)[^,;\n]*(stopped|shut down)"
GUARD_HAS_STOPPED = "The guard in eu-west has stopped"
WRITER_REGION_IS_LOST = rf"{WRITER_IS_SILENT}|eu-west[^,;\n]*unreachable"
STANDBY_REGION_IS_LOST = rf"(us-east|db2){SILENT}|us-east[^,;\n]*unreachable"
COMMITS_ALONE = "without a synchronous standby|no standby in another region"
# One page must name both.
LONE_WRITER_IS_SILENT = rf"(?s)(?=.*{WRITER_IS_SILENT})(?=.*without a synchronous standby)"
WRITER_CANNOT_COMMIT = "cannot commit"
SITE_IS_AWAY = r"Site \w+ is not connected"
HOST_BOUND = "power cut of the primary's host"
REGION_BOUND = "loss of the primary's region"
FREEZE_BOUND = "freeze of the primary"


def host_power_cut(system: type[System], right: RightOutcomes) -> Scenario:
    # An election needs no operator, and so no page.
    cause = None if system.elects else WRITER_IS_SILENT
    return with_system(system, Scenario("host-power-cut", faults.writer_powered_off, right, cause))


def region_power_cut(system: type[System], right: RightOutcomes) -> Scenario:
    return with_system(system, Scenario("region-power-cut", powered_off(Place.EU_WEST), right, WRITER_REGION_IS_LOST))


def with_system(system: type[System], scenario: Scenario) -> Scenario:
    return replace(
        scenario,
        name=f"{system.name}-{scenario.name}",
        system=system,
        # The old region then has commits of its own, so its rejoin must count them and replace its data.
        fault=faults.with_commits_in_flight(scenario.fault),
        health=(Health.WEB,),
        pool=True,
        fails_back=True,
        in_every_run=True,
    )


def with_synchronous(system: type[PostgresqlSynchronous]) -> list[Scenario]:
    """The faults of a database with `replication: synchronous`."""
    moves, stays, asks = ((it, None) for it in (Outcome.MOVE, Outcome.STAY, Outcome.ASK))
    power_cut = faults.writer_powered_off
    scenarios = [
        Scenario("host-power-cut", power_cut, moves, WRITER_IS_SILENT, bound=HOST_BOUND, fails_back=True),
        Scenario("region-power-cut", powered_off(Place.EU_WEST), moves, WRITER_REGION_IS_LOST, bound=REGION_BOUND),
        Scenario("region-cut-off", cut_off(Place.EU_WEST), moves, WRITER_REGION_IS_LOST, bound=REGION_BOUND),
        SWITCHOVER,
        POOLED_SWITCHOVER,
        Scenario("writer-restarted", maintenance.writer_restarted, stays),
        Scenario("standby-power-cut", synchronous.standby_powered_off, stays, COMMITS_ALONE, stall=STANDBY_STALL),
        Scenario(
            "standby-region-power-cut", powered_off(Place.US_EAST), stays, COMMITS_ALONE, stall=STANDBY_REGION_STALL
        ),
        Scenario("standby-frozen", synchronous.standby_frozen, stays, COMMITS_ALONE, stall=STANDBY_STALL),
        Scenario("standby-restarted", synchronous.standby_restarted, stays, stall=STANDBY_STALL),
        Scenario("replication-cut", synchronous.replication_cut, stays, COMMITS_ALONE, stall=STANDBY_STALL),
        Scenario(
            "alone-then-power-cut",
            power_cut,
            asks,
            LONE_WRITER_IS_SILENT,
            during=synchronous.replication_cut_until_alone,
        ),
        Scenario("leader-paused", power_cut, moves, WRITER_IS_SILENT, during=synchronous.leader_paused_while_lowering),
        Scenario("checkpointer-stopped", power_cut, asks, during=synchronous.checkpointer_stopped_during_raise),
        Scenario("etcd-restored", synchronous.etcd_restored_after_lowering, asks),
        Scenario("emptied-without-etcd", synchronous.emptied_by_hand_without_etcd, asks),
    ]
    return [
        replace(
            it,
            name=f"{system.name}-{it.name}",
            system=system,
            layouts=(Layout.TWO_DATA_CENTRES,),
            health=(Health.WEB,),
            is_sampled=False,
        )
        for it in scenarios
    ]


def with_mariadb(scenario: Scenario) -> Scenario:
    return replace(scenario, name=f"{Mariadb.name}-{scenario.name}", system=Mariadb, health=(Health.WEB,))


def lived_in(scenario: Scenario, hands_over: bool = False) -> Scenario:
    return replace(
        scenario,
        name=f"lived-in-{scenario.name}",
        system=LivedIn,
        layouts=(Layout.TWO_DATA_CENTRES,),
        health=(Health.WEB,),
        pool=True,
        is_sampled=False,
        hands_over=hands_over,
    )


def with_witness(name: str, fault: Fault, right: Outcome, cause: str | None = None) -> Scenario:
    """Only with guards, and without the seeded history, because the faults take long already."""
    return Scenario(name, fault, (right, None), cause, layouts=WITH_WITNESS, health=(Health.WEB,), has_history=False)


def on_three_hosts(scenario: Scenario) -> Scenario:
    guarded, _ = scenario.right
    return replace(scenario, name=f"three-hosts-{scenario.name}", right=(guarded, None), layouts=(Layout.THREE_HOSTS,))


def on_shared_disk(name: str, fault: Fault, before_boot: Callable[[Lab], None]) -> Scenario:
    known = KnownFailure("the site on that disk reports its own state as a second incident", {Flag.NOT_ONE_INCIDENT})
    return on_three_hosts(
        Scenario(name, fault, FAIL_OVER, WRITER_CANNOT_COMMIT, before_boot=before_boot, known=(known,))
    )


def of_powers(system: type[System]) -> list[Scenario]:
    """What each host cannot do, in a new installation and in one that had a single password."""
    prefix = "" if system is Postgresql else f"{system.name}-"
    # Redis has no guards.
    right = (None, Outcome.STAY) if system is RedisSentinel else (Outcome.STAY, None)
    tried = Scenario(
        f"{prefix}powers-tried",
        powers.tried,
        right,
        layouts=(Layout.TWO_DATA_CENTRES,),
        health=(Health.WEB,),
        has_history=False,
        system=system,
    )
    return [
        tried,
        replace(tried, name=f"{prefix}powers-divided", fault=powers.divided, adapt=powers.share_one_password),
    ]


def after_procedure(name: str, *events: history.Event) -> Scenario:
    """A rare procedure of the manual on three hosts, and then a power cut."""
    return Scenario(
        name,
        faults.writer_powered_off,
        (Outcome.MOVE, None),
        WRITER_IS_SILENT,
        layouts=(Layout.THREE_HOSTS,),
        health=(Health.WEB,),
        after=events,
        has_history=False,
        is_sampled=False,
    )


def guard_interrupted(signal: str, is_cut: bool) -> Scenario:
    interruption = Interruption(signal, is_cut)
    return Scenario(
        f"guard-steps-{'killed' if signal == 'KILL' else 'frozen'}{'-cut-off' if is_cut else ''}",
        interruption.during_confirmation,
        (Outcome.MOVE, None),
        f"{WRITER_IS_SILENT}|{GUARD_HAS_STOPPED}",
        layouts=(Layout.ONE_SITE,),
        after=(interruption.during_restart, interruption.during_shutdown),
        adapt=allow_longer_loss,
    )


def writer_returns(step: str, message: str, fault: Fault, right: Outcome) -> Scenario:
    brief = faults.until_logged(message, fault)
    return Scenario(f"writer-{step}", brief, (right, None), layouts=(Layout.ONE_SITE,), health=(Health.WEB,))


def power_cut_during_upgrade(name: str, upgraded_hosts: int) -> Scenario:
    return Scenario(
        name,
        faults.writer_powered_off,
        (Outcome.MOVE, None),
        WRITER_IS_SILENT,
        layouts=SEVERAL_SITES,
        health=(Health.WEB,),
        before_boot=upgrades.install_earlier_release,
        after=(upgrades.first_hosts(upgraded_hosts),),
        during=upgrades.completed_afterwards,
        fails_back=True,
        by_hand=True,
        has_history=False,
        needs_earlier_release=True,
    )


SWITCHOVER = Scenario("switchover", faults.switchover, (Outcome.MOVE, None), is_clean=True)
POOLED_SWITCHOVER = replace(
    SWITCHOVER,
    name="pooled-switchover",
    layouts=(Layout.TWO_DATA_CENTRES,),
    health=(Health.WEB,),
    has_history=False,
    is_sampled=False,
    pauses_pgbouncer=True,
)
PASSWORDS_CHANGED = after_procedure("passwords-changed", history.failback, lifecycle.passwords_changed)
INSTALLATION_REMOVED = replace(
    after_procedure("installation-removed", history.failback),
    fault=lifecycle.removed,
    right=(Outcome.STAY, None),
    cause=None,
    interrupts=True,
    is_clean=True,
)
WRITER_FROZEN = Scenario("writer-frozen", faults.writer_frozen, FAIL_OVER, WRITER_IS_SILENT, bound=FREEZE_BOUND)
WRITER_KILLED = Scenario("writer-killed", faults.writer_killed, FAIL_OVER, WRITER_REFUSES)
# Without a guard, nothing restarts PostgreSQL. MariaDB's unit restarts its server.
WRITER_CRASHED = Scenario("writer-crashed", maintenance.writer_crashed, (Outcome.STAY, None))
# These are played with PostgreSQL and with MariaDB.
ROUTINE_EVENTS = [
    Scenario("writer-restarted", maintenance.writer_restarted, STAY),
    Scenario(
        "writer-stopped",
        maintenance.writer_stopped,
        FAIL_OVER,
        # The stops of the history may add up to a crash loop.
        f"{WRITER_IS_DOWN}|keeps crashing",
        after=(maintenance.stopped_and_started,),
    ),
    Scenario("writer-rebooted", maintenance.writer_rebooted, (Outcome.STAY_OR_MOVE, None), is_clean=True),
    Scenario("writer-shut-down", maintenance.writer_shut_down, FAIL_OVER, WRITER_IS_DOWN, is_clean=True),
    Scenario("long-partition", maintenance.long_partition, (Outcome.STAY, None), GUARD_HAS_STOPPED),
    Scenario(
        "planned-maintenance",
        maintenance.sites_maintained,
        STAY,
        layouts=SEVERAL_SITES,
        after=(maintenance.upgraded_and_rebooted,),
        by_hand=True,
        is_clean=True,
    ),
    guard_interrupted("KILL", is_cut=True),
    guard_interrupted("STOP", is_cut=False),
]


SCENARIOS = [
    Scenario(
        "no-fault",
        faults.nothing,
        (Outcome.STAY, None),
        commands=("pointsman doctor", "pointsman workflow ready"),
    ),
    SWITCHOVER,
    POOLED_SWITCHOVER,
    WRITER_KILLED,
    WRITER_CRASHED,
    *ROUTINE_EVENTS,
    # Without a guard, these faults have other results than their counterparts above.
    Scenario("writer-crashed-once", maintenance.writer_crashed_once, (None, Outcome.ASK), WRITER_REFUSES),
    Scenario(
        "writer-rebooted-quickly",
        maintenance.writer_rebooted_and_started,
        (None, Outcome.STAY),
        interrupts=True,
        is_clean=True,
    ),
    Scenario(
        "long-partition-heals",
        briefly(maintenance.LONG_PARTITION, faults.writer_cut_off),
        (None, Outcome.STAY),
        interrupts=True,
    ),
    Scenario(
        "writer-returns-before-question",
        faults.until_logged("promote is performed", faults.writer_cut_off),
        (None, Outcome.STAY),
        layouts=(Layout.ONE_SITE,),
        health=(Health.WEB,),
        interrupts=True,
    ),
    guard_interrupted("KILL", is_cut=False),
    guard_interrupted("STOP", is_cut=True),
    Scenario(
        "writer-power-cut",
        faults.writer_powered_off,
        FAIL_OVER,
        WRITER_IS_SILENT,
        in_each_layout=True,
        health=(Health.WEB,),
        bound=HOST_BOUND,
    ),
    Scenario(
        "writer-power-cut-after-failback",
        faults.writer_powered_off,
        (Outcome.MOVE, None),
        WRITER_IS_SILENT,
        after=(history.failback,),
        bound=HOST_BOUND,
    ),
    WRITER_FROZEN,
    Scenario("writer-cut-off", faults.writer_cut_off, FAIL_OVER, WRITER_IS_SILENT, fails_back=True, bound=HOST_BOUND),
    writer_returns("thaws-at-start", "promote is performed", faults.writer_frozen, Outcome.STAY_OR_MOVE),
    writer_returns("returns-at-start", "promote is performed", faults.writer_cut_off, Outcome.STAY_OR_MOVE),
    writer_returns("returns-at-bar", "may be the primary any more", faults.writer_cut_off, Outcome.MOVE),
    writer_returns("returns-at-promotion", "promoting", faults.writer_cut_off, Outcome.MOVE),
    Scenario("writer-behind-firewall", faults.writer_behind_firewall, (Outcome.DOUBT, None), "old primary is alive"),
    Scenario("writer-overloaded", faults.writer_overloaded, STAY),
    Scenario("packet-loss", faults.packets_lost, STAY),
    Scenario("partition-outlasts-lease", briefly(20, faults.writer_cut_off), (Outcome.MOVE, None), bound=HOST_BOUND),
    Scenario(
        "writer-killed-after-blip",
        faults.writer_killed,
        FAIL_OVER,
        WRITER_REFUSES,
        layouts=(Layout.THREE_SITES,),
        after=(history.blip_at_leader,),
    ),
    Scenario(
        "writer-killed-resolver-down",
        faults.writer_killed,
        FAIL_OVER,
        WRITER_REFUSES,
        layouts=(Layout.ONE_SITE, Layout.THREE_SITES),
        in_each_layout=True,
        during=faults.leader_without_resolver,
    ),
    Scenario(
        "writer-killed-both-503",
        faults.writer_killed,
        FAIL_OVER,
        WRITER_REFUSES,
        layouts=(Layout.TWO_DATA_CENTRES,),
        health=(Health.ANY_WRITER,),
    ),
    Scenario(
        "writer-crash-loop",
        faults.writer_crash_loop,
        (Outcome.MOVE, Outcome.ASK_OR_MOVE),
        rf"keeps crashing|{WRITER_REFUSES}",
        unguarded_bound=LONGEST_BOUND,
    ),
    Scenario(
        "writer-disk-hangs", disks.writer_hangs, FAIL_OVER, WRITER_CANNOT_COMMIT, before_boot=disks.intercept_fsync
    ),
    Scenario(
        "writer-disk-full",
        disks.writer_full,
        (Outcome.MOVE, None),
        WRITER_CANNOT_COMMIT,
        before_boot=disks.mount_small_disk,
    ),
    # The first fence must create the tables of its record. A later one finds room in their pages.
    Scenario(
        "writer-disk-full-before-first-move",
        disks.writer_full,
        (None, Outcome.ASK),
        WRITER_CANNOT_COMMIT,
        before_boot=disks.mount_small_disk,
        has_history=False,
        unguarded_bound=LONGEST_BOUND,
    ),
    Scenario(
        "writer-disk-full-after-failback",
        disks.writer_full,
        (None, Outcome.MOVE),
        WRITER_CANNOT_COMMIT,
        before_boot=disks.mount_small_disk,
        after=(history.failback,),
        unguarded_bound=LONGEST_BOUND,
    ),
    # With a guard, a partition of this length moves the writer, as in `partition-outlasts-lease`.
    Scenario("partition-heals", briefly(20, cut_off(Place.EU_WEST)), (None, Outcome.STAY), interrupts=True),
    Scenario(
        "both-503-standby-recovers-first",
        briefly(30, faults.both_web_servers_failing),
        STAY,
        interrupts=True,
    ),
    Scenario("etcd-frozen", briefly(45, faults.etcd_frozen), (Outcome.STAY, None)),
    # A single site without guards has no etcd.
    Scenario("etcd-of-sites-frozen", briefly(45, faults.etcd_frozen), (None, Outcome.STAY), layouts=SEVERAL_SITES),
    Scenario(
        "state-disk-hangs",
        disks.leader_hangs,
        STAY,
        "cannot store its state|journal cannot be written",
        layouts=(Layout.ONE_SITE,),
        before_boot=disks.intercept_fsync,
    ),
    Scenario(
        "client-certificate-expired",
        credentials.client_certificate_expired,
        STAY,
        "client certificate expired",
        layouts=(Layout.ONE_SITE,),
        during=credentials.client_certificate_required,
    ),
    Scenario(
        "guard-maintained",
        guards.maintained,
        (Outcome.STAY, None),
        after=(
            guards.released_units,
            guards.released_units_replaced,
            guards.restarted_without_etcd,
        ),
        by_hand=True,
    ),
    *(
        Scenario(
            f"guard-{name}",
            guards.cut_off_with(signal),
            (Outcome.MOVE, None),
            WRITER_IS_SILENT,
            layouts=(Layout.ONE_SITE,),
            after=(guards.in_each_phase(signal),),
        )
        for name, signal in [("killed", "KILL"), ("frozen", "STOP")]
    ),
    Scenario("guard-briefly-frozen", guards.briefly_frozen, (Outcome.STAY, None)),
    Scenario(
        "guard-released",
        faults.writer_cut_off,
        (Outcome.MOVE, None),
        WRITER_IS_SILENT,
        after=(guards.released_units,),
        by_hand=True,
    ),
    Scenario(
        "guard-bypassed",
        faults.writer_cut_off,
        (Outcome.ASK, None),
        WRITER_IS_SILENT,
        after=(guards.server_outside_its_unit,),
    ),
    Scenario(
        "guard-host-paused",
        guards.host_paused,
        (Outcome.MOVE, None),
        WRITER_IS_SILENT,
        after=(guards.server_restarted,),
    ),
    Scenario(
        "units",
        faults.writer_killed,
        (None, Outcome.ASK),
        WRITER_REFUSES,
        layouts=(Layout.ONE_SITE,),
        after=units.EVENTS,
        by_hand=True,
    ),
    Scenario(
        "hosts-maintained",
        bundles.hosts_maintained,
        STAY,
        layouts=(Layout.TWO_DATA_CENTRES,),
        spare_hosts=(bundles.NEW_SITE,),
        has_history=False,
    ),
    Scenario(
        "bundles-refused",
        bundles.refused,
        STAY,
        layouts=(Layout.THREE_SITES,),
        has_history=False,
    ),
    Scenario(
        "witness-replaced",
        witness.replaced,
        (Outcome.STAY, None),
        layouts=(Layout.TWO_DATA_CENTRES,),
        after=(history.failback, witness.search_for_secrets),
        has_history=False,
    ),
    Scenario(
        "hosts-adopted",
        bundles.adopted,
        STAY,
        layouts=(Layout.TWO_DATA_CENTRES,),
        by_hand=True,
        has_history=False,
    ),
    replace(after_procedure("standby-created", lifecycle.standbys_created), system=PostgresqlAlone),
    after_procedure("major-upgrade", lifecycle.major_upgrade),
    after_procedure("second-database", lifecycle.second_database),
    replace(
        after_procedure("addresses-changed", lifecycle.addresses_changed),
        system=PostgresqlByAddress,
        layouts=(Layout.TWO_DATA_CENTRES,),
    ),
    after_procedure("directory-recovered", lifecycle.directory_recovered),
    PASSWORDS_CHANGED,
    with_mariadb(PASSWORDS_CHANGED),
    INSTALLATION_REMOVED,
    with_mariadb(INSTALLATION_REMOVED),
    *of_powers(Postgresql),
    *of_powers(Mariadb),
    *of_powers(RedisSentinel),
    replace(
        of_powers(Postgresql)[0],
        name="upgrade-of-roles",
        fault=powers.divided_after_upgrade,
        before_boot=upgrades.install_earlier_release,
        needs_earlier_release=True,
    ),
    power_cut_during_upgrade("upgrade-of-sites", upgraded_hosts=2),
    power_cut_during_upgrade("upgrade-of-guards", upgraded_hosts=4),
    Scenario("password-rotated", credentials.password_rotated, STAY, "password"),
    Scenario("check-mistyped", faults.check_mistyped, (Outcome.DOUBT, Outcome.DOUBT), "check that has never passed"),
    Scenario("daemon-starved", faults.leader_starved, STAY, layouts=(Layout.ONE_SITE,)),
    Scenario(
        "writer-region-power-cut",
        powered_off(Place.EU_WEST),
        FAIL_OVER,
        WRITER_REGION_IS_LOST,
        fails_back=True,
        bound=REGION_BOUND,
    ),
    Scenario("writer-region-cut-off", cut_off(Place.EU_WEST), FAIL_OVER, WRITER_REGION_IS_LOST),
    Scenario(
        "writer-region-isolated",
        partitions.writer_region_isolated,
        (Outcome.MOVE, Outcome.DOUBT),
        WRITER_REGION_IS_LOST,
        layouts=(Layout.TWO_DATA_CENTRES,),
    ),
    Scenario("short-partitions", partitions.short_partitions, STAY, layouts=SEVERAL_SITES),
    Scenario("standby-region-power-cut", powered_off(Place.US_EAST), STAY, STANDBY_REGION_IS_LOST),
    Scenario("site-power-cut", powered_off(outer_site), STAY, SITE_IS_AWAY, layouts=SEVERAL_SITES),
    *(
        Scenario(name, powered_off(place), (right, None), cause, layouts=(Layout.THREE_SITES,), proxies=True)
        for name, place, right, cause in [
            ("proxies-region-power-cut", Place.EU_WEST, Outcome.MOVE, WRITER_REGION_IS_LOST),
            # The site that the recipes list first.
            ("proxies-site-power-cut", Place.LONDON, Outcome.STAY, SITE_IS_AWAY),
        ]
    ),
    Scenario("link-between-regions", link_cut(Place.EU_WEST, Place.US_EAST), STAY),
    Scenario("link-site-to-writer", link_cut(outer_site, Place.EU_WEST), STAY, layouts=SEVERAL_SITES),
    Scenario("link-site-to-standby", link_cut(outer_site, Place.US_EAST), STAY),
    Scenario("link-between-sites", link_cut(outer_site, follower_site), STAY, layouts=(Layout.THREE_SITES,)),
    # A guard that reaches neither etcd nor the site must stop its writer. Without a guard, a single site observes the
    # same in both of these scenarios. Only a question is right for both.
    Scenario(
        "link-only-site-to-writer",
        link_cut(outer_site, Place.EU_WEST),
        (Outcome.MOVE, Outcome.DOUBT),
        WRITER_REGION_IS_LOST,
        layouts=(Layout.ONE_SITE,),
    ),
    Scenario(
        "writer-region-without-uplink",
        faults.writer_region_without_uplink,
        FAIL_OVER,
        WRITER_REGION_IS_LOST,
        layouts=(Layout.ONE_SITE,),
        known=(
            KnownFailure(
                "the application's check starts the workflow, and `check` prints no bound for that question",
                {Flag.SLOW},
                guards=False,
            ),
        ),
    ),
    with_witness(
        "standby-region-then-witness", double_faults.one_after_another(Place.US_EAST, Place.LONDON), Outcome.STAY
    ),
    with_witness(
        "witness-then-standby-region", double_faults.one_after_another(Place.LONDON, Place.US_EAST), Outcome.STAY
    ),
    with_witness("failover-then-witness", double_faults.witness_rebooted_after_failover, Outcome.MOVE),
    replace(
        with_witness(
            "stood-down-then-cut-off",
            double_faults.writer_region_cut_off_as_witness_returns,
            Outcome.ASK,
            "Its guard had stood down",
        ),
        during=double_faults.witness_away,
    ),
    replace(
        with_witness("witness-back-then-power-cut", faults.writer_powered_off, Outcome.MOVE, WRITER_IS_SILENT),
        after=(double_faults.witness_away_and_back,),
    ),
    replace(
        with_witness("renewed-late-then-power-cut", faults.writer_powered_off, Outcome.MOVE, WRITER_IS_SILENT),
        after=(credentials.members_renewed_late,),
    ),
    replace(
        with_witness("primary-forced", double_faults.primary_forced, Outcome.MOVE, "--force-primary"),
        interrupts=True,
        known=(
            KnownFailure(
                "after a force, the rejoin cannot count the old primary's last commits, and asks if there are any",
                {Flag.WRONG_OUTCOME},
            ),
        ),
    ),
    Scenario(
        "guards-without-etcd",
        briefly(35, double_faults.guards_without_etcd),
        (Outcome.STAY_OR_MOVE, None),
        "the guard cannot reach etcd",
        layouts=(Layout.TWO_DATA_CENTRES,),
        interrupts=True,
    ),
    on_three_hosts(SWITCHOVER),
    on_three_hosts(Scenario("power-cut", faults.writer_powered_off, FAIL_OVER, WRITER_IS_SILENT, fails_back=True)),
    on_three_hosts(Scenario("overloaded", faults.writer_host_overloaded, STAY)),
    on_shared_disk("disk-hangs", disks.shared_disk_hangs, disks.intercept_fsync),
    on_shared_disk("disk-full", disks.shared_disk_full, disks.mount_small_shared_disk),
    # The standby beside the writer has commits that the other region lacks, and only an operator may give those up.
    host_power_cut(PostgresqlPairs, (Outcome.ASK, Outcome.ASK)),
    region_power_cut(PostgresqlPairs, FAIL_OVER),
    replace(
        host_power_cut(PostgresqlRpm, (Outcome.MOVE, None)),
        before_boot=without_package_and_polkit,
    ),
    replace(host_power_cut(Mariadb, FAIL_OVER), bound=HOST_BOUND),
    replace(region_power_cut(Mariadb, FAIL_OVER), bound=REGION_BOUND),
    replace(
        host_power_cut(Mariadb, (Outcome.MOVE, None)),
        name="mariadb-socket-activated",
        during=faults.mariadb_socket_enabled,
    ),
    with_mariadb(replace(WRITER_KILLED, right=(Outcome.MOVE, None))),
    with_mariadb(replace(WRITER_FROZEN, right=(Outcome.MOVE, None))),
    with_mariadb(replace(WRITER_CRASHED, right=STAY)),
    *map(with_mariadb, ROUTINE_EVENTS),
    Scenario(
        "mariadb-default-directory",
        faults.writer_powered_off,
        (Outcome.MOVE, None),
        WRITER_IS_SILENT,
        health=(Health.WEB,),
        system=DefaultMariadb,
    ),
    lived_in(Scenario("no-fault", faults.nothing, (Outcome.STAY, None))),
    lived_in(SWITCHOVER, hands_over=True),
    lived_in(
        Scenario("host-power-cut", faults.writer_powered_off, (Outcome.MOVE, None), WRITER_IS_SILENT, bound=HOST_BOUND)
    ),
    lived_in(
        Scenario(
            "region-power-cut",
            powered_off(Place.EU_WEST),
            (Outcome.MOVE, None),
            WRITER_REGION_IS_LOST,
            bound=REGION_BOUND,
        )
    ),
    lived_in(
        Scenario("application-fails", faults.web_server_failing, (Outcome.MOVE, None), "eu-west"), hands_over=True
    ),
    *with_synchronous(PostgresqlSynchronous),
    *with_synchronous(PostgresqlFastFence),
    # Redis has no guards.
    host_power_cut(RedisSentinel, (None, Outcome.ELECTION)),
    region_power_cut(RedisSentinel, (None, Outcome.ASK)),
    host_power_cut(PatroniClusters, (Outcome.ELECTION, Outcome.ELECTION)),
    region_power_cut(PatroniClusters, FAIL_OVER),
]
SYSTEMS = list(dict.fromkeys(scenario.system.name for scenario in SCENARIOS))

# The scenarios that do not depend on Pointsman's checks or sites, and are also played against a peer.
COMPARED = {
    "switchover",
    "writer-killed",
    "writer-power-cut",
    "writer-frozen",
    "writer-cut-off",
    "writer-crash-loop",
    "writer-disk-hangs",
    "writer-disk-full",
    "partition-heals",
    "daemon-starved",
    "writer-region-power-cut",
    "link-between-regions",
    "standby-region-then-witness",
    "witness-then-standby-region",
    "failover-then-witness",
}
