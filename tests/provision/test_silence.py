"""An unreachable resource is never treated as absent, and configuration drift never reveals secrets."""

from __future__ import annotations

import pytest

from fakes.fake_world import Named, World, operation, plan_of, step
from meshlab.live.secret import Secret
from meshlab.live.talos.errors import TalosError
from meshlab.live.target import Target
from meshlab.provision.compare import compare
from meshlab.provision.plan.plan import Action
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Waiting
from meshlab.provision.systems.outcome import Absent, Probe, StepFailed, Unclear, Unreachable
from meshlab.provision.systems.talos.config_drift import config_drift
from support.provision.operation_context import context


@operation("fake.silent")
class Silent(Named):
    """An operation on a host that never responds."""

    def probe(self, context: Context) -> Probe:
        raise StepFailed("no answer from 10.0.0.1", "retry", silent=True)


@operation("fake.not-yet")
class NotYet(Waiting):
    """A wait that is never satisfied."""

    def look(self, context: Context) -> Probe:
        return Absent("1 of 3 are there")


@operation("fake.contradiction")
class Contradiction(Named):
    """An operation that finds two matching resources."""

    def probe(self, context: Context) -> Probe:
        return Unclear("there are two of them")


def test_who_does_not_answer_is_neither_there_nor_to_be_created(world: World, target: Target) -> None:
    plan = compare(plan_of(step(world.path, "machine", "silent")), context(target))
    assert plan.actions == {"machine": Action.UNREACHABLE}
    assert plan.reasons == {"machine": "not checked (no answer from 10.0.0.1)"}
    assert [s.id for s in plan.unseen] == ["machine"]


def test_what_was_not_seen_still_needs_an_approval(world: World, target: Target) -> None:
    plan = compare(plan_of(step(world.path, "machine", "silent")), context(target))
    assert not plan.empty and plan.monthly_cost == 0


def test_below_silence_what_answers_is_still_looked_at(world: World, target: Target) -> None:
    world.create("there")
    steps = (
        step(world.path, "machine", "silent"),
        step(world.path, "there", "named", "machine"),
        step(world.path, "gone", "named", "machine"),
        step(world.path, "voters", "not-yet", "machine"),
    )
    plan = compare(plan_of(*steps), context(target))
    assert plan.actions["there"] is Action.UNCHANGED
    assert plan.actions["gone"] is Action.CREATE
    assert plan.actions["voters"] is Action.UNREACHABLE
    assert "1 of 3 are there (depends on machine" in plan.reasons["voters"]


def test_a_wait_that_nothing_silent_explains_is_a_difference(world: World, target: Target) -> None:
    plan = compare(plan_of(step(world.path, "voters", "not-yet")), context(target))
    assert plan.actions == {"voters": Action.WAIT}


def test_a_dark_machine_is_not_gone_already_for_a_destroy(world: World, target: Target) -> None:
    plan = plan_of(step(world.path, "machine", "silent", intent="remove"), purpose="destroy")
    assert compare(plan, context(target)).actions == {"machine": Action.UNREACHABLE}


def test_a_contradiction_still_needs_a_person(world: World, target: Target) -> None:
    with pytest.raises(StepFailed, match="two of them"):
        compare(plan_of(step(world.path, "machine", "contradiction")), context(target))


CONFIG = "version: v1alpha1\nmachine: {{type: worker, token: {token}, ca: {{crt: Y2E=, key: {key}}}}}\n"


def text(value: str) -> Secret[str]:
    return Secret(value, name="a machine configuration")


def test_a_configuration_equal_to_the_plans_has_no_drift() -> None:
    same = CONFIG.format(token="t", key="a2V5")
    assert config_drift(text(same), text(same + "---\n")) == ()


def test_secrets_are_compared_and_never_shown() -> None:
    diffs = config_drift(
        text(CONFIG.format(token="canary1", key="canary2")),
        text(CONFIG.format(token="canary3", key="canary4")),
    )
    assert list(map(str, diffs)) == [
        "machine.ca.key differs (value hidden)",
        "machine.token differs (value hidden)",
    ]


def test_a_document_more_or_less_is_named_and_what_the_plan_does_not_set_is_not_shown() -> None:
    wanted = CONFIG.format(token="t", key="k") + "---\nkind: HostnameConfig\nhostname: worker-1\n"
    live = CONFIG.format(token="t", key="k").replace("type: worker", "type: worker, env: {PASS: canary}")
    missing, extra = config_drift(text(wanted), text(live))
    assert (missing.place, missing.there) == ("document HostnameConfig", None)
    assert (extra.place, extra.wanted) == ("machine.env", None)
    assert "canary" not in f"{extra} {extra!r}"


def test_silence_is_its_own_outcome_of_a_look() -> None:
    assert not isinstance(Unreachable("no answer"), Absent)


class _Dark:
    """A fake route and Talos client on which every request times out."""

    def __init__(self) -> None:
        self.asked = 0

    def talos(self, address: str, *_: object, **__: object) -> _Dark:
        return self

    def __enter__(self) -> _Dark:
        return self

    def __exit__(self, *_: object) -> None: ...

    def version(self) -> None:
        self.asked += 1
        raise TalosError("UNAVAILABLE", "no answer within 4 s", "10.0.0.1", "Version", silent=True)


def test_nobody_waits_a_third_time_for_a_silent_machine_in_one_look(target, monkeypatch) -> None:
    connections = context(target).connections
    machines = _Dark()
    monkeypatch.setattr(connections, "reach", machines)

    def request_version() -> None:
        with pytest.raises(TalosError, match="no answer within 4 s"), connections.talos("10.0.0.1") as client:
            client.version()

    with connections.one_look():
        for _ in range(5):
            request_version()
        assert machines.asked == 2
    request_version()
    assert machines.asked == 3
