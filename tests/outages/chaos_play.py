"""Plays one random history. chaos.py starts it in new namespaces.

Arguments: IMAGE LOGS SEED LAYOUT WITHOUT [PEER]
"""

import json
import logging
import pickle
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

import disks
import faults
from application import Health
from chaos_events import Effects
from chaos_history import Event, History, Kind, generate
from chaos_judge import FAILOVER_TIME, RULES_OF_PEERS, Finding, Rule, judge
from chaos_record import Occurrence, Record
from chaos_report import RESULT_FILE, Result
from chaos_watch import Watch, guard_stops, incidents_at
from commands import StepError, expect, until
from evidence import Page, Prediction
from lab import Lab
from layouts import DATABASES, Layout
from limits import STANDBY_PROBATION
from play import PEERS, SETTLING_TIME, Play, predict, prepare_namespaces
from scenarios import Scenario
from synchronous import CHAOS_SYSTEMS
from systems import System
from trials import Trial

# A state must have lasted this long before `workflow ready` has to know it.
STATE_SHOWS_WITHIN = 30
# The faults that `workflow ready` rehearses, and whether each is the loss of a region.
PREDICTED = {Kind.POWER_CUT: False, Kind.CUT_OFF: False, Kind.REGION_POWER_CUT: True, Kind.REGION_CUT_OFF: True}
# After the last repair or command, the automation gets this long before the operator does more.
PATIENCE = 75
COMMANDS_MAX = 4
# All must stay well for this long. It lets late failovers and the counts of lost commits show.
CALM = 20
# An operator who is told to repair a region also starts its stopped server.
START_ADVICE = ("Start the database server", *(f"Repair {region.value}." for region in DATABASES))
# The pauses between the attempts of a rejoin grow beyond `PATIENCE`.
REJOIN_RUNS = "a standby. No action is needed."
READ_ONLY = "status|probe|explain|doctor|history|query|database status|workflow (?:list|show|report|ready|plan)"
READ_ONLY_COMMAND = re.compile(rf"pointsman (?:{READ_ONLY})\b[^\n`]*")


def prepare_disks(lab: Lab) -> None:
    disks.intercept_fsync(lab)
    for server in lab.system.servers:
        disks.mount_small_disk(lab, server)


class ChaosPlay:
    def __init__(self, history: History, system: type[System], peer: str | None, image: str, logs: Path) -> None:
        health = (Health.WEB, Health.LOCAL_DATABASE)
        scenario = Scenario(
            "chaos", faults.nothing, (None, None), health=health, before_boot=prepare_disks, system=system
        )
        trial = Trial(scenario, guards=not peer, right=None, layout=history.layout, seed=history.seed, peer=peer)
        self.play = (PEERS[peer] if peer else Play)(trial, image, logs)
        self._history, self._is_peer, self._lab = history, bool(peer), self.play.lab
        self._effects = Effects(self._lab)
        self._occurrences: list[Occurrence] = []
        self._changed_at = self._served_at = 0.0

    def run(self) -> Record:
        self.play.set_up()
        self._lab.until_calm()
        time.sleep(SETTLING_TIME)
        watch = Watch(self._lab, has_sites=not self._is_peer)

        began = self._served_at = time.monotonic()
        if any(it.kind is Kind.RESTORE for it in self._history.events):
            self._effects.take_snapshots()
        self._play_events()
        logging.info("ALL IS REPAIRED")
        unprotected = self._recover()

        end, ledger = time.monotonic(), list(self.play.clients.ledger)
        watch.stop()
        return Record(
            began=began,
            end=end,
            occurrences=self._occurrences,
            ledger=ledger,
            rows=self.play.rows(),
            loses_nothing=self._lab.system.loses_nothing,
            pages=self._pages(began),
            actions=self.play.operator.actions,
            guard_stops=guard_stops(self._lab),
            forecasts=watch.forecasts,
            without_quorum=watch.without_quorum,
            without_site=watch.without_site,
            failed_commands=self._try_printed_commands(began),
            unprotected=unprotected,
        )

    def _pages(self, since: float) -> list[Page]:
        return [it for it in self.play.pages_since(since) if not it.from_prometheus]

    def _play_events(self) -> None:
        """The gaps count from the real beginning of the previous event, so that a prediction does not reorder them."""
        with ThreadPoolExecutor(len(self._history.events) or 1) as pool:
            playing, previous = [], None
            for event in self._history.events:
                self._attend_until(time.monotonic() + (event.begins - previous.begins if previous else 0))
                playing.append(pool.submit(self._play_event, event, self._predict(event)))
                self._changed_at, previous = time.monotonic(), event
            while not all(it.done() for it in playing):
                self._attend_until(time.monotonic() + 1)
            for it in playing:
                it.result()

    def _attend_until(self, end: float) -> None:
        while (now := time.monotonic()) < end:
            if self.play.clients.writer():
                self._served_at = now
            elif self._history.is_attended and len(self.play.operator.actions) < COMMANDS_MAX:
                # The site may lose its power while the operator types.
                with suppress(StepError):
                    pages = self._pages(self._served_at - SETTLING_TIME)
                    self.play.operator.attend(pages, is_overdue=now - self._served_at > FAILOVER_TIME)
            time.sleep(min(0.2, max(0, end - time.monotonic())))

    def _predict(self, event: Event) -> Prediction | None:
        """None unless the event is a loss of the writer that `workflow ready` can have rehearsed."""
        writer, asked = self.play.clients.writer(), time.monotonic()
        if self._is_peer or event.kind not in PREDICTED or not writer or event.target not in (writer, writer.place):
            return None
        if asked - self._changed_at < STATE_SHOWS_WITHIN:
            return None

        with suppress(StepError, json.JSONDecodeError):
            sites = [it for it in self._lab.sites if incidents_at(it.node) is not None]
            prediction = predict(sites, is_region_lost=PREDICTED[event.kind])
            # The result `unknown` promises nothing.
            if self._changed_at < asked and prediction.result in ("recovers", "asks", "fails"):
                return prediction
        return None

    def _play_event(self, event: Event, prediction: Prediction | None) -> None:
        power, hosts = self._effects.power, self._effects.shells_of(event)
        with ExitStack() as fault:
            try:
                with power.hold(hosts) as are_running:
                    expect("its host to run", are_running)
                    logging.info("EVENT %s", event)
                    began = self._changed_at = time.monotonic()
                    fault.enter_context(self._effects.of(event))
            except StepError as error:
                logging.info("EVENT %s is left out: %s", event, error)
                return
            time.sleep(max(0, began + event.lasts - time.monotonic()))

            # A repair on a host waits until that host runs again.
            while True:
                with power.hold(hosts) as are_running:
                    if are_running:
                        logging.info("EVENT %s %s", event, "is repaired" if event.lasts else "is done")
                        ended = time.monotonic() if event.lasts else began
                        fault.close()
                        break
                time.sleep(0.5)
        self._changed_at = time.monotonic()
        self._occurrences.append(Occurrence(event, began, ended, self._changed_at, prediction))

    def _check_protected(self) -> bool:
        roles = self._lab.system.roles()
        writers = [name for name, role in roles.items() if role.is_writer]
        standbys = [name for name, role in roles.items() if role.upstream in writers]
        described = "; ".join(f"{name}: {role.summary}" for name, role in roles.items()) or "no running server"
        expect(f"one writer with its standby, but found {described}", len(writers) == len(standbys) == 1)
        expect("the customer to commit", self.play.clients.writer())
        return self._lab.check_calm()

    def _recover(self) -> str | None:
        """Follows Pointsman's advice until the database stays protected. Otherwise returns why it is not."""
        tried: set[str] = set()
        while True:
            try:
                self._until_protected()
                return None
            except StepError as error:
                self.play.record_status()
                if self._is_peer or len(tried) == COMMANDS_MAX or not self._follow_advice(tried):
                    return str(error)

    def _until_protected(self) -> None:
        def stays_protected() -> bool:
            self.play.operator.attend(self._pages(self._changed_at - FAILOVER_TIME), is_overdue=False)
            self._check_protected()
            time.sleep(CALM)
            return self._check_protected()

        probation = STANDBY_PROBATION if self._lab.system.loses_nothing else 0
        until("a protected database", stays_protected, seconds=PATIENCE + probation, interval=3)

    def _follow_advice(self, tried: set[str]) -> bool:
        """Takes the first new choice of an incident that changes something. Pages refer to `status` for these."""
        incidents = [(site, it) for site in self._lab.sites for it in incidents_at(site.node) or []]
        if REJOIN_RUNS not in tried and any(REJOIN_RUNS in " ".join(it["actions"]) for _, it in incidents):
            tried.add(REJOIN_RUNS)
            return True

        for site, choice in ((site, choice) for site, it in incidents for choice in it["choices"]):
            command = choice.get("command", "")
            order = command.partition(" --reason")[0] or choice["what"]
            if order in tried:
                continue

            if command.startswith("pointsman") and not READ_ONLY_COMMAND.match(command):
                self.play.operator.follow(site, Page(time.monotonic(), command), command)
            elif choice["what"].startswith(START_ADVICE):
                logging.info("operator: %s", choice["what"])
                for host in self._lab.system.server_hosts:
                    host.shell(self._lab.start_server_command)
            else:
                continue
            tried.add(order)
            return True
        return False

    def _try_printed_commands(self, since: float) -> list[str]:
        """The exit status 1 alone is no failure, because it also reports an unhealthy region."""
        failures = []
        for command in sorted({it for page in self._pages(since) for it in READ_ONLY_COMMAND.findall(page.text)}):
            output = self._lab.sites[0].shell(f"timeout 60 {command} 2>&1 >/dev/null || echo exit status $?")
            if re.search(r"^error|exit status (?!1$)", output, re.MULTILINE):
                failures.append(f"`{command}` failed: {output.strip()}")
        return failures


def main(
    image: str, directory: str, seed: str, layout: str, without: str, system: str, peer: str | None = None
) -> None:
    prepare_namespaces()
    logs = Path(directory)
    history = generate(int(seed), Layout(layout), tuple(map(int, without.split())), is_peer=bool(peer))
    chaos = ChaosPlay(history, CHAOS_SYSTEMS[system], peer, image, logs)
    try:
        record = chaos.run()
        result = Result(history, [it for it in judge(record) if not peer or it.rule in RULES_OF_PEERS], record)
    except StepError as error:
        result = Result(history, [Finding(Rule.ERROR, time.monotonic(), str(error))])
    finally:
        chaos.play.clients.stop()
        chaos.play.save_logs(logs)
    for finding in result.findings:
        logging.info("%s: %s", finding.rule, finding.text)
    (logs / RESULT_FILE).write_bytes(pickle.dumps(result))


if __name__ == "__main__":
    main(*sys.argv[1:])
