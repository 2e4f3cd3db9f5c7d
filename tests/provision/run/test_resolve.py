"""Eventual consistency is handled correctly even when the probes themselves are slow."""

from __future__ import annotations

from dataclasses import dataclass, field

import pytest

from fakes.fake_world import World, plan_of, step
from meshlab.live.target import Target
from meshlab.provision.run.resolve import Resolution, resolve
from meshlab.provision.systems.aws.calls import AwsLook
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found, Probe, StepFailed
from support.clock import HandClock
from support.provision.operation_context import context


@dataclass
class SlowLooks:
    """A probe that takes `duration_s` and reports the state at the time it started."""

    clock: HandClock
    visible_at: float
    takes_s: float
    begun: list[float] = field(default_factory=list)

    def probe(self, _: Context) -> Probe:
        now = self.clock.now()
        self.begun.append(now)
        self.clock.sleep(self.takes_s)
        return Found({"id": "gateway-0"}) if now >= self.visible_at else Absent("reads lag")


def resolved(world: World, target: Target, monkeypatch: pytest.MonkeyPatch, takes_s: float) -> Resolution:
    """Resolve a creation that becomes visible after 80% of the allowed read lag."""
    clock = HandClock()
    lag = target.patience.read_lag
    slow_probe = SlowLooks(clock, visible_at=clock.now() + 0.8 * lag, takes_s=takes_s * lag)
    operation = operation_for(plan_of(step(world.path, "gateway", "lagging"))["gateway"])
    monkeypatch.setattr(operation, "probe", slow_probe.probe)
    resolution = resolve(operation, context(target), intended_at=0.0, clock=clock.now)
    assert len(slow_probe.begun) <= 20
    return resolution


@pytest.mark.parametrize("lag_fraction", [0.1, 0.7, 3.0])
def test_a_look_that_began_before_reads_had_time_does_not_settle_it(
    world: World, target: Target, monkeypatch: pytest.MonkeyPatch, lag_fraction: float
) -> None:
    assert resolved(world, target, monkeypatch, lag_fraction).verdict == "adopted"


def test_what_aws_shows_is_final_only_if_looks_that_began_far_enough_apart_all_saw_it(
    world: World, target: Target
) -> None:
    """Two slow, stale responses that show a deleted resource must not fail a destroy's verification."""
    clock = HandClock()
    lag = target.patience.read_lag

    class SlowAwsCheck(AwsLook):
        name = "aws.look"
        there = True
        takes_s = 0.0

        def look(self, context: Context) -> Probe:
            clock.sleep(self.takes_s)
            return self.lasting(context, StepFailed("vpc-1", "needs-you")) if self.there else Found()

    check = SlowAwsCheck(plan_of(step(world.path, "proof", "lagging"))["proof"], clock.now)
    for check.there, check.takes_s in ((True, 0.5 * lag), (True, 3 * lag), (False, 0.0), (True, 0.5 * lag)):
        assert check.probe(context(target)) == (Absent("vpc-1") if check.there else Found())
    clock.sleep(lag)
    with pytest.raises(StepFailed, match="vpc-1"):
        check.probe(context(target))
