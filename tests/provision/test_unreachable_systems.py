"""An unreachable resource is never treated as absent, and configuration drift never reveals secrets."""

from __future__ import annotations

import pytest

from fakes.fake_operations import FakeCloud, NamedOperation, make_plan, make_step, register_operation
from meshlab.live.secret import Secret
from meshlab.live.talos.errors import TalosError
from meshlab.live.target import Target
from meshlab.provision.compare import compare
from meshlab.provision.plan.plan import Action
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.outcome import Absent, Probe, StepFailed, Unclear, Unreachable
from meshlab.provision.systems.talos.config_drift import diff_machine_config
from support.provision.operation_context import make_context


@register_operation("fake.silent")
class UnreachableOperation(NamedOperation):
    """An operation on a host that never responds."""

    def probe(self, context: OperationContext) -> Probe:
        raise StepFailed("no answer from 10.0.0.1", "retry", silent=True)


@register_operation("fake.not-yet")
class UnmetWait(WaitOperation):
    """A wait that is never satisfied."""

    def check(self, context: OperationContext) -> Probe:
        return Absent("1 of 3 are there")


@register_operation("fake.contradiction")
class AmbiguousOperation(NamedOperation):
    """An operation that finds two matching resources."""

    def probe(self, context: OperationContext) -> Probe:
        return Unclear("there are two of them")


def test_unreachable_step_is_not_planned_as_create(fake_cloud: FakeCloud, target: Target) -> None:
    plan = compare(make_plan(make_step(fake_cloud.path, "machine", "silent")), make_context(target))
    assert plan.actions == {"machine": Action.UNREACHABLE}
    assert plan.reasons == {"machine": "not checked (no answer from 10.0.0.1)"}
    assert [s.id for s in plan.unreachable_steps] == ["machine"]


def test_unreachable_step_needs_approval(fake_cloud: FakeCloud, target: Target) -> None:
    plan = compare(make_plan(make_step(fake_cloud.path, "machine", "silent")), make_context(target))
    assert not plan.empty and plan.monthly_cost == 0


def test_dependents_of_unreachable_step_are_probed(fake_cloud: FakeCloud, target: Target) -> None:
    fake_cloud.create("there")
    steps = (
        make_step(fake_cloud.path, "machine", "silent"),
        make_step(fake_cloud.path, "there", "named", "machine"),
        make_step(fake_cloud.path, "gone", "named", "machine"),
        make_step(fake_cloud.path, "voters", "not-yet", "machine"),
    )
    plan = compare(make_plan(*steps), make_context(target))
    assert plan.actions["there"] is Action.UNCHANGED
    assert plan.actions["gone"] is Action.CREATE
    assert plan.actions["voters"] is Action.UNREACHABLE
    assert "1 of 3 are there (depends on machine" in plan.reasons["voters"]


def test_unmet_wait_without_outage_is_pending(fake_cloud: FakeCloud, target: Target) -> None:
    plan = compare(make_plan(make_step(fake_cloud.path, "voters", "not-yet")), make_context(target))
    assert plan.actions == {"voters": Action.WAIT}


def test_destroy_does_not_skip_unreachable_machine(fake_cloud: FakeCloud, target: Target) -> None:
    plan = make_plan(make_step(fake_cloud.path, "machine", "silent", intent="remove"), purpose="destroy")
    assert compare(plan, make_context(target)).actions == {"machine": Action.UNREACHABLE}


def test_ambiguous_probe_raises(fake_cloud: FakeCloud, target: Target) -> None:
    with pytest.raises(StepFailed, match="two of them"):
        compare(make_plan(make_step(fake_cloud.path, "machine", "contradiction")), make_context(target))


CONFIG = "version: v1alpha1\nmachine: {{type: worker, token: {token}, ca: {{crt: Y2E=, key: {key}}}}}\n"


def wrap_config(value: str) -> Secret[str]:
    return Secret(value, name="a machine configuration")


def test_equal_configuration_has_no_drift() -> None:
    same = CONFIG.format(token="t", key="a2V5")
    assert diff_machine_config(wrap_config(same), wrap_config(same + "---\n")) == ()


def test_secrets_are_compared_and_never_shown() -> None:
    diffs = diff_machine_config(
        wrap_config(CONFIG.format(token="canary1", key="canary2")),
        wrap_config(CONFIG.format(token="canary3", key="canary4")),
    )
    assert list(map(str, diffs)) == [
        "machine.ca.key differs (value hidden)",
        "machine.token differs (value hidden)",
    ]


def test_missing_document_and_extra_field_are_reported() -> None:
    wanted = CONFIG.format(token="t", key="k") + "---\nkind: HostnameConfig\nhostname: worker-1\n"
    live = CONFIG.format(token="t", key="k").replace("type: worker", "type: worker, env: {PASS: canary}")
    missing, extra = diff_machine_config(wrap_config(wanted), wrap_config(live))
    assert (missing.path, missing.current) == ("document HostnameConfig", None)
    assert (extra.path, extra.desired) == ("machine.env.PASS", None)
    assert "canary" not in f"{extra} {extra!r}"


def test_unreachable_is_distinct_from_absent() -> None:
    assert not isinstance(Unreachable("no answer"), Absent)


class _PoweredOffMachines:
    """A fake route and Talos client on which every request times out."""

    def __init__(self) -> None:
        self.request_count = 0

    def talos(self, address: str, *_: object, **__: object) -> _PoweredOffMachines:
        return self

    def __enter__(self) -> _PoweredOffMachines:
        return self

    def __exit__(self, *_: object) -> None: ...

    def version(self) -> None:
        self.request_count += 1
        raise TalosError("UNAVAILABLE", "no answer within 4 s", "10.0.0.1", "Version", silent=True)


def test_probe_session_stops_after_two_timeouts(target, monkeypatch) -> None:
    connections = make_context(target).connections
    machines = _PoweredOffMachines()
    monkeypatch.setattr(connections, "reach", machines)

    def request_version() -> None:
        with pytest.raises(TalosError, match="no answer within 4 s"), connections.talos("10.0.0.1") as client:
            client.version()

    with connections.probe_session():
        for _ in range(5):
            request_version()
        assert machines.request_count == 2
    request_version()
    assert machines.request_count == 3
