"""Two operators use one shared state while runners die or sleep, and the bucket fails or goes back in time."""

from __future__ import annotations

import random
from collections import Counter
from contextlib import suppress
from itertools import groupby

import pytest

from fakes.team import TOPOLOGY, Team, make_lost_response, make_outage
from meshlab.model import MeshlabError
from meshlab.provision.run import handover
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.revision import StaleState
from meshlab.provision.state.shared import archive
from meshlab.provision.state.shared.encryption import Envelope

FAULTS = ("kill", "sleep", "contend", "outage", "lost response")
FAULT_PROBABILITY = 0.025
TURNS = 6


class Killed(BaseException):
    pass


class Schedule:
    """Injects faults at random calls. The other operator takes a whole turn inside a call of the first."""

    def __init__(self, team, seed):
        self.team = team
        self.random = random.Random(seed)
        self.active = []
        self.conditions = {}
        self.counts = Counter()
        self.violations = []
        self.is_calm = False
        team.on_event = self.on_event

    def take_turn(self, operator):
        self.active.append(operator)
        with suppress(Killed, MeshlabError):
            try:
                text = operator.apply("init", "reboot", "rekey").text
                if "AssertionError" in text:
                    self.violations.append("a step ran without the live key")
            except StaleState:
                self.counts["refused as stale"] += 1
                handover.share_state(TOPOLOGY, operator.target)
        self.conditions.pop(self.active.pop(), None)

    def on_event(self, name):
        if name == "key in use" and not self.is_in_bucket(self.team.live_key):
            self.violations.append("a key was used before it was uploaded")
        if self.is_calm:
            return
        operator = self.active[-1]
        is_hit = operator not in self.conditions and self.random.random() < FAULT_PROBABILITY
        fault = self.random.choice(FAULTS) if is_hit else ""
        if fault in ("kill", "outage"):
            self.counts[fault] += 1
            self.conditions[operator] = fault
        elif fault == "lost response" and name.startswith("after put"):
            self.counts[fault] += 1
            raise make_lost_response()
        elif fault in ("sleep", "contend") and len(self.active) == 1:
            self.counts[fault] += 1
            self.let_other_operator_in(operator, is_renewing=fault == "contend" and "lease" not in name)
        if self.conditions.get(operator) == "kill":
            raise Killed
        if self.conditions.get(operator) == "outage" and "_object" in name:
            raise make_outage()

    def let_other_operator_in(self, operator, is_renewing):
        team = self.team
        leases = list(team.leases) if is_renewing else []

        def renew():
            self.is_calm = True
            ownerships = [lease.try_acquire_or_renew() for lease in leases]
            self.is_calm = False
            return ownerships[:1] == ["ours"]

        is_holding = renew()
        sent = len(team.requests)
        team.on_wait = renew
        self.take_turn(team.bob if operator is team.alice else team.alice)
        team.on_wait = lambda: None
        if is_holding and len(team.requests) > sent:
            self.violations.append("a live runner was replaced")

    def is_in_bucket(self, key):
        body = self.team.versions["state"][-1]
        envelope = Envelope.open(body, self.team.alice.target.state, None, "hybrid")
        return key in archive.read_secrets(envelope.decrypt(body)).values()

    def run(self):
        operators = [self.team.alice, self.team.bob]
        for _ in range(TURNS):
            versions = self.team.versions.get("state", [])
            # Before the first key, the cluster has nothing by which to recognize its state.
            if self.team.live_key and self.random.random() < 0.2:
                self.counts["old version"] += 1
                versions.append(self.random.choice(versions[-8:]))
            self.take_turn(self.random.choice(operators))
        self.is_calm = True
        for discard_local in (False, True):  # what the refusals advise
            for operator in operators:
                with suppress(MeshlabError):
                    handover.share_state(TOPOLOGY, operator.target, discard_local=discard_local)
        for operator in operators:
            assert operator.apply("init", "reboot").outcome is Outcome.DONE


@pytest.mark.long
@pytest.mark.parametrize("seeds", [range(8), pytest.param(range(8, 100), marks=pytest.mark.nightly)], ids=str)
def test_no_steps_overlap_and_no_live_key_is_lost(seeds, tmp_path):
    counts = Counter()
    for seed in seeds:
        with pytest.MonkeyPatch.context() as patch:
            team = Team(tmp_path / str(seed), patch)
            schedule = Schedule(team, seed)
            print("seed", seed)
            schedule.run()
            assert schedule.violations == []
            assert schedule.is_in_bucket(team.live_key)
        runners = [runner for runner, _ in groupby(team.requests, key=lambda request: request[1])]
        assert len(runners) == len(set(runners)), "a runner sent a request after its successor"
        counts += schedule.counts
    print(counts)
    assert counts.keys() == {*FAULTS, "old version", "refused as stale"}
