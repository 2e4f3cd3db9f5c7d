"""An unreachable resource is never treated as absent, and configuration drift never reveals secrets."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from fakes.fake_operations import FakeCloud, NamedOperation, make_plan, make_step, register_operation
from meshlab.live import kubernetes_streams
from meshlab.live.circuit_breaker import MAX_FAILURES, share_breaker
from meshlab.live.clients import Clients
from meshlab.live.errors import NoRouteError
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.omni.client import OmniClient, OmniError
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.secret import Secret
from meshlab.live.talos.errors import TalosError
from meshlab.live.target import Target
from meshlab.live.vault import VaultError, transport
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.compare import _probe_with_retry, compare
from meshlab.provision.plan.outcome import Absent, Probe, StepFailed, Unclear, Unreachable
from meshlab.provision.plan.plan import Action
from meshlab.provision.state.connections import Connections
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.kubernetes.secrets import VAULT_CERTIFICATE
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.talos.config_drift import diff_machine_config
from support.provision.operation_context import make_context


@register_operation("fake.silent")
class UnreachableOperation(NamedOperation):
    """An operation on a host that never responds."""

    def probe(self, context: OperationContext) -> Probe:
        raise StepFailed("no answer from 10.0.0.1", "retry", unresponsive=True)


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
        raise TalosError("UNAVAILABLE", "no answer within 4 s", "10.0.0.1", "Version", unresponsive=True)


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


def count_pod_streams(monkeypatch, error: KubernetesError) -> list[str]:
    """Make every exec and port-forward fail. Return the list of the pods that they were opened to."""
    pods = []

    def open_websocket(api, namespace, pod, *_):
        pods.append(pod)
        raise error

    monkeypatch.setattr(kubernetes_streams, "_open_websocket", open_websocket)
    monkeypatch.setattr(Connections, "kubernetes", SimpleNamespace(text=lambda *_: ""))
    return pods


@pytest.mark.parametrize(
    "error",
    [KubernetesError("no answer"), KubernetesError("error dialing backend: no route to host", 500)],
    ids=["timeout", "no route"],
)
def test_all_probes_of_a_pod_on_a_dead_machine_share_two_attempts(
    cluster, target, monkeypatch, error
) -> None:
    plan = plan_bringup(cluster, target, compare_live=False)
    attempts = count_pod_streams(monkeypatch, error)
    monkeypatch.setattr(transport, "RETRY_DELAYS_S", [0] * len(transport.RETRY_DELAYS_S))
    with share_breaker():
        for _ in range(2):  # A rollout compares the plan twice, with new connections.
            context = make_context(target)
            context.secret_store.put(VAULT_CERTIFICATE, Secret("certificate\0key"), replace=True)
            for name in ("vault/certificate-vault-0", "vault/saved"):
                assert isinstance(_probe_with_retry(plan[name], context), Unreachable)
            with pytest.raises(VaultError, match="vault-0"), context.connections.vault("vault-0") as client:
                client.health()
    assert attempts == ["vault-0"] * MAX_FAILURES


def test_a_missing_pod_is_never_called_unreachable(cluster, target, monkeypatch) -> None:
    step = plan_bringup(cluster, target, compare_live=False)["vault/certificate-vault-0"]
    attempts = count_pod_streams(monkeypatch, KubernetesError("not found", 404, "NotFound"))
    context = make_context(target)
    context.secret_store.put(VAULT_CERTIFICATE, Secret("certificate\0key"))
    with context.connections.probe_session():
        assert all(isinstance(create_operation(step).probe(context), Absent) for _ in range(4))
    assert len(attempts) == 4


def test_a_silent_omni_is_called_twice_also_for_its_machines(target, monkeypatch) -> None:
    calls = []

    def time_out(client, service, method, *_):
        calls.append(method)
        raise OmniError("DEADLINE_EXCEEDED", "no answer", method)

    def list_machines() -> None:
        with pytest.raises(OmniError), connections.omni() as client:
            client.machines()

    monkeypatch.setattr(OmniClient, "_call_once", time_out)
    monkeypatch.setattr(Connections, "talosconfig", SimpleNamespace(through_omni=True))
    machines = _PoweredOffMachines()
    with OmniClient("http://127.0.0.1:1", ServiceAccount.generate("meshlab")) as omni:
        connections = make_context(replace(target, clients=Clients(omni=omni))).connections
        monkeypatch.setattr(connections, "reach", machines)
        with connections.probe_session():
            for _ in range(5):
                list_machines()
            with pytest.raises(NoRouteError), connections.talos("10.0.0.1") as client:
                client.version()
        assert (len(calls), machines.request_count) == (MAX_FAILURES, 0)
        list_machines()
    assert len(calls) == MAX_FAILURES + 1
