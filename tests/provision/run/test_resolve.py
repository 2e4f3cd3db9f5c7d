"""Eventual consistency is handled correctly even when the probes themselves are slow."""

from __future__ import annotations

from dataclasses import dataclass, field

import pytest

from fakes.fake_operations import FakeCloud, make_plan, make_step
from meshlab.live.target import Target
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.run.resolve import Resolution, resolve
from meshlab.provision.systems.aws.calls import AwsWaitOperation
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from support.clock import ManualClock
from support.provision.operation_context import make_context


@dataclass
class SlowProbe:
    """A probe that takes `duration_s` and reports the state at the time it started."""

    clock: ManualClock
    visible_at: float
    duration_s: float
    start_times: list[float] = field(default_factory=list)

    def probe(self, _: OperationContext) -> Probe:
        now = self.clock.now()
        self.start_times.append(now)
        self.clock.sleep(self.duration_s)
        return Found(Result(resource_id="gateway-0")) if now >= self.visible_at else Absent("reads lag")


def resolve_with_slow_probe(
    fake_cloud: FakeCloud, target: Target, monkeypatch: pytest.MonkeyPatch, lag_fraction: float
) -> Resolution:
    """Resolve a creation that becomes visible after 80% of the allowed read lag."""
    clock = ManualClock()
    lag = target.timeouts.read_lag
    slow_probe = SlowProbe(clock, visible_at=clock.now() + 0.8 * lag, duration_s=lag_fraction * lag)
    operation = create_operation(make_plan(make_step(fake_cloud.path, "gateway", "lagging"))["gateway"])
    monkeypatch.setattr(operation, "probe", slow_probe.probe)
    resolution = resolve(operation, make_context(target), intended_at=0.0, clock=clock.now)
    assert len(slow_probe.start_times) <= 20
    return resolution


@pytest.mark.parametrize("lag_fraction", [0.1, 0.7, 3.0])
def test_probe_started_within_read_lag_is_not_final(
    fake_cloud: FakeCloud, target: Target, monkeypatch: pytest.MonkeyPatch, lag_fraction: float
) -> None:
    assert resolve_with_slow_probe(fake_cloud, target, monkeypatch, lag_fraction).verdict == "adopted"


def test_aws_failure_must_persist_beyond_read_lag(fake_cloud: FakeCloud, target: Target) -> None:
    """Two slow, stale responses that show a deleted resource must not fail a destroy's verification."""
    clock = ManualClock()
    lag = target.timeouts.read_lag

    class SlowAwsCheck(AwsWaitOperation):
        name = "aws.look"
        there = True
        takes_s = 0.0

        def check(self, context: OperationContext) -> Probe:
            clock.sleep(self.takes_s)
            return (
                self.fail_if_persistent(context, StepFailed("vpc-1", "needs-you")) if self.there else Found()
            )

    check = SlowAwsCheck()
    check._clock = clock.now
    for check.there, check.takes_s in ((True, 0.5 * lag), (True, 3 * lag), (False, 0.0), (True, 0.5 * lag)):
        assert check.probe(make_context(target)) == (Absent("vpc-1") if check.there else Found())
    clock.sleep(lag)
    with pytest.raises(StepFailed, match="vpc-1"):
        check.probe(make_context(target))
