"""Plays outages against the Debian package, on hosts with a running systemd. See docs/development/outages.md."""

import argparse
import os
import pickle
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatch
from pathlib import Path

import history
import lifecycle
import meeting
import real_clients
from commands import REPOSITORY, StepError, run
from goals import GOALS, judge_goals, timed_trials
from hosts import ENVIRONMENT, in_cgroup, mount_overlay, remove_cgroup
from judge import Flag, Verdict
from layouts import Layout
from lived_in import LivedIn
from pairs import judge_pairs, paired_trials
from play import PEERS, VERDICT_FILE
from report import Result, WebsiteResult, report
from scenarios import SYSTEMS
from trials import Trial, sample, select
from upgrades import EARLIER_PACKAGE
from website_scenarios import WEBSITE_LAYOUT, WebsiteScenario, select_websites

TRIAL_TIMEOUT = 20 * 60
# Booting takes much more CPU than the rest of a trial, so trials start one after the other.
START_INTERVAL = 25
# Timed trials measure nothing until all of their group have started.
TIMED_START_INTERVAL = 8
NAMESPACES = ["unshare", "--net", "--pid", "--cgroup", "--mount-proc", "--fork", "--kill-child"]


def build_image(binary: Path, earlier: Path | None, root: Path, directory: Path) -> str:
    """Packages the program and installs the package. Returns the layers of the hosts' disks."""
    program = directory / "pointsman"
    run("strip", "-o", program, binary)
    quickly = ["env", "DPKG_DEB_COMPRESSOR_TYPE=none", "DEB_BUILD_OPTIONS=noautodbgsym"]
    release = REPOSITORY / "deploy/release/release.py"
    run(*quickly, release, "--binary", program, "--out", directory / "packages", "--only", "packages", timeout=600)
    (package,) = directory.glob("packages/pointsman_*.deb")
    image = mount_overlay(str(root), directory)
    try:
        shutil.move(package, image)
        if earlier:
            shutil.copy(earlier, f"{image}{EARLIER_PACKAGE}")
        run("unshare", "--net", f"--root={image}", "env", "-i", *ENVIRONMENT, "dpkg", "--install", package.name)
    finally:
        run("umount", image)
    return f"{directory / 'changes'}:{root}"


def own_cgroup() -> Path:
    mounts = run("findmnt", "--noheadings", "--list", "--types=cgroup2", "--output=TARGET", check=False).split()
    if not mounts:
        raise StepError("the hosts need cgroup v2, which is not mounted")
    return Path(mounts[0] + Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip())


class Launcher:
    """Runs scripts in new namespaces, which end all hosts and clients when the script exits."""

    def __init__(self, image: str) -> None:
        self._image = image
        self._starting = threading.Lock()
        self.interrupted = threading.Event()

    def run(self, script: str, logs: Path, arguments: list[str], start_interval: float) -> None:
        """The next script starts no sooner than `start_interval` after this one."""
        group = own_cgroup() / f"outages-{os.getpid()}-{logs.name}"
        command = [sys.executable, "-B", str(Path(__file__).with_name(script)), self._image, str(logs), *arguments]
        try:
            with self._starting, (logs / "timeline.log").open("a") as log:
                # Not earlier, because a systemd that `make test` starts removes empty groups.
                prefix = [*in_cgroup(group), "timeout", "--signal=KILL", str(TRIAL_TIMEOUT), *NAMESPACES]
                process = subprocess.Popen(
                    [*prefix, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
                )
                self.interrupted.wait(start_interval)
            while process.poll() is None and not self.interrupted.wait(1):
                pass
            process.kill()
            process.wait()
        finally:
            remove_cgroup(group)


class Runner:
    def __init__(self, image: str, logs: Path) -> None:
        self._launcher, self._logs = Launcher(image), logs

    def play_all(
        self, trials: list[Trial], websites: list[WebsiteScenario], parallel: int
    ) -> tuple[list[Result], list[WebsiteResult]]:
        with ThreadPoolExecutor(parallel) as pool:
            try:
                longest_first = sorted(trials, key=lambda it: (not it.scenario.pool, history.failback not in it.events))
                results = pool.map(self._play, longest_first)
                website_results = pool.map(self._play_website, websites)
                return sorted(results, key=lambda result: trials.index(result.trial)), list(website_results)
            finally:
                self._launcher.interrupted.set()

    def play_in_groups(self, trials: list[Trial], size: int) -> list[Result]:
        groups = (trials[start : start + size] for start in range(0, len(trials), size))
        return [result for group in groups for result in self._play_group(group)]

    def _play_group(self, trials: list[Trial]) -> list[Result]:
        for trial in trials:
            shutil.rmtree(self._logs_of(trial), ignore_errors=True)
        with ThreadPoolExecutor(len(trials)) as pool:
            plays = {self._logs_of(trial): pool.submit(self._play, trial) for trial in trials}
            try:
                while not all(play.done() for play in plays.values()):
                    meeting.release(list(plays), lambda logs: plays[logs].done())
                    time.sleep(0.5)
            except KeyboardInterrupt:
                self._launcher.interrupted.set()
                raise
            return [play.result() for play in plays.values()]

    def _logs_of(self, trial: Trial) -> Path:
        return self._logs / f"{trial.name}.{trial.layout.value}.{trial.seed}"

    def _play(self, trial: Trial) -> Result:
        logs = self._logs_of(trial)
        mode = "timed" if trial.is_timed else "paired" if trial.is_paired else "judged"
        arguments = [str(trial.seed), trial.name, trial.layout.value, mode, *([trial.peer] if trial.peer else [])]
        start_interval = TIMED_START_INTERVAL if trial.is_timed else START_INTERVAL
        result = Result(trial, self._play_in_namespaces("play.py", logs, arguments, start_interval), logs)
        print(f"outages: {trial.name} in {trial.layout.value}: {result.summary}", file=sys.stderr)
        return result

    def _play_website(self, scenario: WebsiteScenario) -> WebsiteResult:
        logs = self._logs / scenario.name
        verdict = self._play_in_namespaces("website_play.py", logs, [scenario.name], START_INTERVAL)
        result = WebsiteResult(scenario, verdict, logs)
        print(f"outages: {scenario.name}: {result.summary}", file=sys.stderr)
        return result

    def _play_in_namespaces(self, script: str, logs: Path, arguments: list[str], start_interval: float) -> Verdict:
        shutil.rmtree(logs, ignore_errors=True)
        logs.mkdir(parents=True)
        self._launcher.run(script, logs, arguments, start_interval)
        if not (logs / VERDICT_FILE).exists():
            return Verdict({Flag.ERROR: "the trial has crashed or timed out; see timeline.log"})

        verdict: Verdict = pickle.loads((logs / VERDICT_FILE).read_bytes())
        if not verdict.findings and os.environ.get("POINTSMAN_TEST_KEEP") != "1":
            shutil.rmtree(logs)
        return verdict


def matching_trials(arguments: argparse.Namespace, patterns: list[str]) -> list[Trial]:
    if arguments.layout == WEBSITE_LAYOUT:
        return []
    return select(arguments.seed, patterns, arguments.layout and Layout(arguments.layout), arguments.peer)


def matching_websites(arguments: argparse.Namespace, patterns: list[str]) -> list[WebsiteScenario]:
    needs_database = arguments.system or arguments.peer or arguments.goals or arguments.pairs
    if needs_database or arguments.layout not in (None, WEBSITE_LAYOUT):
        return []
    return select_websites(patterns)


def choose_trials(arguments: argparse.Namespace, patterns: list[str]) -> list[Trial]:
    """The trials with a database. Exits if a pattern matches neither such a trial nor a website's."""
    for pattern in patterns:
        if not matching_trials(arguments, [pattern]) and not matching_websites(arguments, [pattern]):
            available = [it.scenario.name for it in matching_trials(arguments, ["*"])]
            available += [it.name for it in matching_websites(arguments, ["*"])]
            names = "".join(f"\n  {name}" for name in dict.fromkeys(available))
            sys.exit(f"error: no scenario matches `{pattern}`; choose from:{names}")
    trials = matching_trials(arguments, patterns)
    if not trials:
        return []

    if not arguments.earlier:
        trials = [it for it in trials if not it.scenario.needs_earlier_release]
        if not trials:
            sys.exit("error: these scenarios need EARLIER, the Debian package of an earlier release")
    if arguments.system:
        trials = [it for it in trials if it.scenario.system.name == arguments.system]
        if not trials:
            sys.exit(f"error: none of the chosen scenarios uses `{arguments.system}`; omit SYSTEM, or ONLY and PEER")
    elif not arguments.only.split() and not arguments.peer:
        trials = sample(trials, arguments.seed)
    return trials


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="the program to package")
    parser.add_argument("--earlier", type=Path, help="the Debian package from which the scenarios `upgrade-*` begin")
    parser.add_argument("--root", type=Path, required=True, help="the directory that make-root.sh prints")
    parser.add_argument("--logs", type=Path, required=True, help="the directory for the logs of failed trials")
    parser.add_argument(
        "--seed", type=int, default=1, help="chooses the sample, layouts, health endpoints and histories"
    )
    parser.add_argument("--only", default="", help="names of scenarios or shell patterns, separated by spaces")
    parser.add_argument("--system", choices=SYSTEMS, help="plays only the trials of this database system")
    layouts = [*(layout.value for layout in Layout), WEBSITE_LAYOUT]
    parser.add_argument("--layout", choices=layouts, help="replaces the seed's choice")
    parser.add_argument("--parallel", type=int, default=6, help="trials at a time")
    parser.add_argument("--peer", choices=list(PEERS), help="measures this program instead of Pointsman")
    parser.add_argument("--goals", type=int, default=0, help="measures each goal in this many trials instead")
    parser.add_argument("--pairs", action="store_true", help="compares pairs of faults with Patroni instead")
    arguments = parser.parse_args()
    if arguments.parallel < 1:
        sys.exit("error: PARALLEL must be at least 1")
    if arguments.layout == WEBSITE_LAYOUT and (arguments.system or arguments.peer or arguments.goals):
        sys.exit(f"error: the layout `{WEBSITE_LAYOUT}` has no database; omit SYSTEM, PEER and GOALS")

    patterns = arguments.only.split() or ["*"]
    goals = [it for it in GOALS if any(fnmatch(it.scenario, pattern) for pattern in patterns)]
    if arguments.goals:
        trials = timed_trials(goals, arguments.seed, arguments.goals, arguments.peer)
    elif arguments.pairs:
        trials = paired_trials(patterns, arguments.seed)
        if not trials:
            sys.exit("error: no pair matches ONLY; a pair has a name such as `standby+writer~witness`")
    else:
        trials = choose_trials(arguments, patterns)
    websites = matching_websites(arguments, patterns)
    count = len(trials) + len(websites)
    if not count:
        sys.exit(f"error: no goal matches ONLY; choose from: {', '.join(it.scenario for it in GOALS)}")

    os.umask(0o022)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if any(issubclass(it.scenario.system, LivedIn) for it in trials):
        # A trial has no route to the libraries' registries.
        real_clients.build_drivers()
    if any(lifecycle.major_upgrade in it.events for it in trials):
        lifecycle.fetch_new_version()

    started = time.monotonic()
    print(f"outages: {count} trials of seed {arguments.seed}, {arguments.parallel} at a time", file=sys.stderr)
    with tempfile.TemporaryDirectory(prefix="outages-image-", dir=arguments.root.parent) as directory:
        image = build_image(arguments.binary, arguments.earlier, arguments.root, Path(directory))
        runner = Runner(image, arguments.logs.resolve())
        website_results: list[WebsiteResult] = []
        if arguments.goals:
            results = runner.play_in_groups(trials, arguments.parallel)
        else:
            results, website_results = runner.play_all(trials, websites, arguments.parallel)
    print(report(results, website_results, time.monotonic() - started))

    has_failed = any(result.unexpected_flags for result in results)
    has_failed |= any(result.verdict.findings for result in website_results)
    if arguments.goals:
        table, are_met = judge_goals(goals, results)
        print(f"\n{table}")
        has_failed |= not are_met
    if arguments.pairs:
        table, are_met = judge_pairs(results)
        print(f"\n{table}")
        has_failed |= not are_met
    sys.exit(has_failed)


if __name__ == "__main__":
    try:
        main()
    except StepError as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("outages: interrupted")
