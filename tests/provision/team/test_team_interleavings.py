"""Two operators use one shared state while runners die or sleep, and the bucket fails or goes back in time.

In between, they use a second cluster of the same name from the same directories, and follow what each refusal advises.
"""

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
from meshlab.provision.state.revision import ForeignState, StaleState, list_owners
from meshlab.provision.state.shared.sync import OWN_DIRECTORY_HINT

FAULTS = ("kill", "sleep", "contend", "outage", "short outage", "lost response")
FAULT_PROBABILITY = 0.025
TURNS = 10
SHORT_OUTAGE_S = 180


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
        self.outage_ends_at = 0
        team.on_event = self.on_event

    def take_turn(self, operator):
        Team.current = self.team
        self.active.append(operator)
        with suppress(Killed, MeshlabError):
            try:
                text = operator.apply("init", "reboot", "rekey").text
                if "AssertionError" in text:
                    self.violations.append("a step ran without the live key")
            except StaleState as refusal:
                self.follow_advice(operator, refusal)
        self.conditions.pop(self.active.pop(), None)

    def follow_advice(self, operator, refusal):
        """Run every command that a refusal names. Only a question about the cluster's keys is answered first."""
        advice = str(refusal)
        if isinstance(refusal, ForeignState):
            self.counts["refused as foreign"] += 1
            for discard_local in (False, True):  # what 0.4.0 advised
                with pytest.raises(ForeignState):
                    handover.share_state(TOPOLOGY, operator.target, discard_local=discard_local)
        else:
            self.counts["refused as stale"] += 1
        if "`meshlab share --discard-local`" in advice:
            if "If the cluster uses them" not in advice or self.is_in_bucket(self.team.live_key):
                handover.share_state(TOPOLOGY, operator.target, discard_local=True)
        elif "`meshlab share`" in advice:
            handover.share_state(TOPOLOGY, operator.target)
        elif OWN_DIRECTORY_HINT in advice:
            operator.use_own_directory()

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
        elif fault == "short outage":
            self.counts[fault] += 1
            self.outage_ends_at = self.team.clock.now() + SHORT_OUTAGE_S
        elif fault == "lost response" and name.startswith("after put"):
            self.counts[fault] += 1
            raise make_lost_response()
        elif fault in ("sleep", "contend") and len(self.active) == 1:
            self.counts[fault] += 1
            self.let_other_operator_in(operator, is_renewing=fault == "contend" and "lease" not in name)
        if self.conditions.get(operator) == "kill":
            raise Killed
        is_out = self.conditions.get(operator) == "outage" or self.team.clock.now() < self.outage_ends_at
        if is_out and "_object" in name:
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
        return key in self.team.read_secrets().values()

    def take_random_turn(self):
        versions = self.team.versions.get("state", [])
        # Before the first key, the cluster has nothing by which to recognize its state.
        if self.team.live_key and self.random.random() < 0.2:
            self.counts["old version"] += 1
            versions.append(self.random.choice(versions[-8:]))
        self.take_turn(self.random.choice([self.team.alice, self.team.bob]))

    def settle(self):
        """Without further faults, the advice must lead both operators to a working state."""
        Team.current = self.team
        self.is_calm = True
        operators = [self.team.alice, self.team.bob]
        for operator in operators * 2:
            with suppress(StaleState):
                try:
                    operator.plan("reboot")
                except StaleState as refusal:
                    self.follow_advice(operator, refusal)
        for operator in operators:
            assert operator.apply("init", "reboot").outcome is Outcome.DONE


def list_keys_and_owners(team):
    """Return what every version of a team's state has held."""
    versions = [team.read_secrets(index) for index in range(len(team.versions["state"]))]
    keys = {
        value for secrets in versions for name, value in secrets.items() if name.startswith(("key", "init"))
    }
    return keys.union(*map(list_owners, versions))


@pytest.mark.long
@pytest.mark.parametrize("seeds", [range(6), pytest.param(range(6, 50), marks=pytest.mark.nightly)], ids=str)
def test_no_steps_overlap_and_no_live_key_is_lost(seeds, tmp_path):
    counts = Counter()
    for seed in seeds:
        print("seed", seed)
        with pytest.MonkeyPatch.context() as patch:
            prod = Team(tmp_path / str(seed), patch)
            staging = Team(tmp_path / str(seed), patch, beside=prod)
            schedules = [Schedule(prod, seed), Schedule(staging, f"staging {seed}")]
            for schedule in random.Random(seed).choices(schedules, (2, 1), k=TURNS):
                schedule.take_random_turn()
            for schedule in schedules:
                schedule.settle()
                assert schedule.violations == []
                assert schedule.is_in_bucket(schedule.team.live_key)
                counts += schedule.counts
            assert list_keys_and_owners(prod).isdisjoint(list_keys_and_owners(staging))
        for team in (prod, staging):
            runners = [runner for runner, _ in groupby(team.requests, key=lambda request: request[1])]
            assert len(runners) == len(set(runners)), "a runner sent a request after its successor"
    print(counts)
    assert counts.keys() == {*FAULTS, "old version", "refused as stale", "refused as foreign"}
