"""The life cycle of an emulated cluster: bring-up with runner crashes, verification, maintenance and destroy.

The tests share one cluster and run in order.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.control import SupervisorClient
from meshlab.live import yaml_text
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.kubernetes_streams import run as run_in
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.talos.errors import TalosError
from meshlab.live.target import Target
from meshlab.live.vault import VaultError
from meshlab.live.vault.archive import verify_snapshot
from meshlab.model import LiveError, State, Topology
from meshlab.model.spec import load
from meshlab.provision.bringup import DriftEntry, destroy, detect_drift, plan_bringup
from meshlab.provision.guard.rule import Refused
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.recovery.etcd import plan_recovery
from meshlab.provision.maintenance.rotation.ca import CaComponent, plan_rotation
from meshlab.provision.maintenance.upgrade import Software, plan_upgrade
from meshlab.provision.manifests.vault import build_rbac
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Action, Plan
from meshlab.provision.run.attach import RunHandle, start_or_attach
from meshlab.provision.state.approval import format_approval_phrase
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.chains.resync import describe_resyncs
from meshlab.provision.systems.interface import VerificationSubject
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault.keys import INIT_REPLY, get_current_keys
from meshlab.provision.systems.vault.verification import check_kubernetes_login
from support.clock import WAIT_TIMEOUT_S, until
from support.e2e_cluster import kill_runner_at, load_isolated_reference, start
from support.talos_calls import check_health

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]


@pytest.fixture(scope="module")
def topology(tmp_path_factory: pytest.TempPathFactory) -> Topology:
    """The reference cluster on the previous Talos patch release, so that there is an image to upgrade to."""
    path = Path(load_isolated_reference(tmp_path_factory.mktemp("spec")).origin)
    path.write_text(path.read_text().replace("v1.13.9", "v1.13.8"))
    return load(path)


@pytest.fixture(scope="module")
def embedded(topology: Topology, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    state = tmp_path_factory.mktemp("embedded") / "state"
    # No VPN and random API faults: the control plane is reachable only at its public addresses.
    yield lifecycle.up(Path(topology.origin), state=state, reach="public", api_fault_seed=11)
    lifecycle.down(state)


def initialise_and_discard_keys(embedded: Target, cluster: str) -> None:
    """Initialise Vault as if a killed runner's request had arrived and the response with the keys was lost."""
    with open_context(embedded, cluster) as context, context.connections.vault("vault-0") as client:

        def try_initialise() -> bool:
            with suppress(VaultError):  # API faults affect these calls too
                if client.read("sys/init")["initialized"]:
                    return True
                client.initialize(lambda reply: None)
            return False

        until(try_initialise, "an init whose answer nobody reads")
        assert INIT_REPLY not in context.secret_store


def test_bring_up_survives_three_runner_kills(
    topology: Topology,
    embedded: Target,
    fake_runner: tuple[str, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    plan = plan_bringup(topology, embedded)
    kill_runner_at(start(plan, topology, embedded), "aws/master-2")
    assert plan_bringup(topology, embedded).hash == plan.hash
    kill_runner_at(start_or_attach(plan, topology, embedded), "talos/bootstrap")
    # The runner kills itself between intent and request. An external kill could arrive after the response.
    monkeypatch.setenv("MESHLAB_TEST_KILL", "after-intent:vault/init")
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(tmp_path / "killed"))
    start_or_attach(plan, topology, embedded, runner=fake_runner).wait()
    assert (tmp_path / "killed").exists()
    initialise_and_discard_keys(embedded, topology.name)
    run = start_or_attach(plan, topology, embedded)
    assert run.wait() is Outcome.DONE, run.text
    checks = run.results()["verify/claims"].to_stored()["claims"]
    assert isinstance(checks, list) and len(checks) >= 20
    assert all(check["holds"] for check in checks)


def test_plan_is_empty_and_no_drift_after_apply(topology: Topology, embedded: Target) -> None:
    # API faults can make a probe fail or wait, but must never make it report a change.
    plans = []
    until(lambda: plans.append(plan_bringup(topology, embedded)) or plans[-1].empty, "an empty plan")
    changes = {
        (step.id, plan.actions[step.id], plan.reasons.get(step.id)) for plan in plans for step in plan.changes
    }
    assert [item for item in changes if item[1] not in (Action.WAIT, Action.UNREACHABLE)] == []
    until(lambda: not detect_drift(topology, embedded), "no drift")


def test_no_plaintext_secrets_on_disk(topology: Topology, embedded: Target) -> None:
    with open_context(embedded, topology.name) as context:
        vault_keys = get_current_keys(context.secret_store)
        canaries = [key.reveal_bytes() for key in vault_keys.unseal_keys] + [
            vault_keys.root_token.reveal_bytes()
        ]
        assert INIT_REPLY in context.secret_store
    for path in embedded.cluster_directory(topology.name).rglob("*"):
        if path.is_file():
            content = path.read_bytes()
            assert not any(canary in content for canary in canaries), path
            assert b"PRIVATE KEY" not in content, path


def test_vault_audit_logs_and_snapshots_have_volumes(embedded: Target) -> None:
    machines = embedded.directory / "machines"
    saved = sorted(machines.rglob("u-vault-snapshots/vault-*.snap"))
    assert len({file.parent for file in saved}) == 3
    assert all(verify_snapshot([file.read_bytes()]).index > 0 for file in saved)
    logs = [file.read_text() for file in machines.rglob("u-vault-audit/audit.log")]
    assert any('"auth/keeper/login"' in log for log in logs)


def test_token_is_not_sent_to_unverified_pod(
    topology: Topology, embedded: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An impostor, even the API server, has no certificate from Vault's CA."""
    other = pki.create_ca("ecdsa", organization="vault").certificate
    with open_context(embedded, topology.name) as context:
        token = get_current_keys(context.secret_store).root_token
        original_get = context.secret_store.get
        monkeypatch.setattr(
            context.secret_store,
            "get",
            lambda name: Secret(other) if name == VAULT_AUTHORITY else original_get(name),
        )

        def is_refused() -> bool:
            try:
                with context.connections.vault("vault-0", token) as client:
                    assert client.health().initialized, "that much anybody may say"
                    client.policies()
            except LiveError as error:  # may be an injected API fault instead
                return "no secret was sent" in str(error)
            pytest.fail("the token was sent")

        until(is_refused, "a pod that is not trusted")


def test_vault_login_requires_token_review_permission(topology: Topology, embedded: Target) -> None:
    subject = VerificationSubject([], {"vault": ["vault-0", "vault-1", "vault-2"], "chains": ["some"]})
    (review_binding,) = (item for item in build_rbac() if item["kind"] == "ClusterRoleBinding")
    with open_context(embedded, topology.name) as context:
        api = context.connections.kubernetes
        assert b"Sealed  " in retry_call(lambda: run_in(api, "vault", "vault-0", "vault", ["bao", "status"]))

        def try_login() -> str:
            try:
                return next(check_kubernetes_login(context, subject)).measured
            except (StepFailed, LiveError) as error:
                return str(error)

        retry_call(lambda: api.remove(review_binding))
        until(lambda: "permission denied" in try_login(), "a sign-in that is refused")
        retry_call(lambda: api.apply(review_binding))
        until(lambda: try_login() == "policies: chains, default", "a sign-in")


def run_cli(target: Target, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [
        sys.executable,
        "-m",
        "meshlab.commands.cli",
        *arguments,
        "--target",
        str(target.directory / "target.json"),
    ]
    return subprocess.run(command, capture_output=True, text=True, timeout=4 * WAIT_TIMEOUT_S, check=False)


def test_status_reports_chain_lag(topology: Topology, embedded: Target) -> None:
    expected = {"solana-0", "ethereum-0", "tron-0"}
    chains: dict[str, Any] = {}

    def all_report_lag() -> bool:
        chains.clear()
        chains.update(json.loads(run_cli(embedded, "status", topology.origin, "--json").stdout)["chains"])
        return {name for name, node in chains.items() if node["behind_s"] is not None} == expected

    until(all_report_lag, "every chain node's word: in bad weather one may not be heard")


def retry_call[T](call: Callable[[], T]) -> T:
    """Repeat a call until no injected fault interrupts it."""
    results: list[T] = []

    def try_call() -> bool:
        with suppress(TalosError, KubernetesError):
            results.append(call())
        return bool(results)

    until(try_call, "an answer of a machine")
    return results[0]


def test_talos_health_check_detects_cordoned_node(topology: Topology, embedded: Target) -> None:
    with (
        open_context(embedded, topology.name) as context,
        context.connections.talos(topology.control_plane[0].address) as client,
    ):
        lines = list(check_health(client, wait_s=int(WAIT_TIMEOUT_S)))
        assert lines[-1] == "waiting for all k8s nodes to report schedulable: OK"
        retry_call(lambda: context.connections.kubernetes.cordon("worker-1"))
        checks = check_health(client, wait_s=int(WAIT_TIMEOUT_S))
        assert any(line.endswith("some nodes are not schedulable: [worker-1]") for line in checks)
        retry_call(lambda: context.connections.kubernetes.cordon("worker-1", on=False))


def test_machine_config_change_is_drift(topology: Topology, embedded: Target) -> None:
    address = topology.machine("worker-2").address
    with open_context(embedded, topology.name) as context, context.connections.talos(address) as client:
        before = retry_call(client.machine_configuration).reveal()
        documents = yaml_text.load_all(before)
        documents[0]["machine"]["sysctls"] = {"vm.swappiness": "1"}
        changed = yaml_text.dump_all(documents)
        retry_call(lambda: client.apply_configuration(changed))
        deadline = time.monotonic() + WAIT_TIMEOUT_S
        configs: list[DriftEntry] = []
        # A machine can be briefly unreachable while it applies a config.
        while not configs and time.monotonic() < deadline:
            report = detect_drift(topology, embedded)
            configs = [
                diff
                for diff in report.differences
                if diff.step.startswith("talos/") and diff.step.endswith("-config")
            ]
        retry_call(lambda: client.apply_configuration(before))
    assert len(configs) == 1, report
    (difference,) = configs
    assert difference.step == "talos/worker-2-config"
    assert "machine.sysctls.vm.swappiness is set" in difference.text


def test_down_node_is_unseen_and_blocks_peer_reboot(topology: Topology, embedded: Target) -> None:
    control = SupervisorClient.load(embedded.directory)
    spec = topology.origin
    reboot = ("--reboot", "master-2")
    control.call("/fault", {"fault": "fail", "component": "master-1"})

    process = run_cli(embedded, "drift", spec, "--json")
    report = json.loads(process.stdout)
    address = topology.machine("master-1").address
    # Vault's peers soon report the missing voter. That is an observation, so it counts as drift.
    assert {row["step"] for row in report["drift"]} <= {"vault/voters"}, process.stdout
    assert process.returncode == (1 if report["drift"] else 3), process.stdout
    config = next(row for row in report["unseen"] if row["step"] == "talos/master-1-config")
    assert config["reason"].endswith(f"(no response from {address})")

    plan = plan_reboot(topology, embedded, ["master-2"])
    refused = run_cli(embedded, "apply", spec, *reboot, "--approve", format_approval_phrase(plan))
    assert refused.returncode == 2
    assert "No answer from master-1" in " ".join(refused.stderr.split())
    assert f"override {plan.short}" in refused.stderr
    control.call("/fault", {"fault": "heal", "component": "master-1"})


def plan_upgrade_with_retries(newer: Topology, embedded: Target, software: Software) -> Plan:
    plans: list[Plan] = []

    def try_plan() -> bool:
        with suppress(LiveError):
            plans.append(plan_upgrade(newer, embedded, software))
        return bool(plans)

    until(try_plan, "a plan of the upgrade")
    return plans[0]


def test_talos_upgrade_survives_runner_kill(topology: Topology, embedded: Target) -> None:
    # The previous test left a Vault pod sealed. API faults can hide a machine and make the guard refuse, so retry.
    runs: list[RunHandle] = []

    def try_start() -> bool:
        with suppress(Refused):
            runs.append(start(plan_bringup(topology, embedded), topology, embedded))
        return bool(runs)

    until(try_start, "a plan that the guard lets pass")
    assert runs[0].wait() is Outcome.DONE, runs[0].text
    newer = replace(topology, versions=replace(topology.versions, talos="v1.13.9"))
    plan = plan_upgrade_with_retries(newer, embedded, "talos")
    second = [step.id for step in plan if step.operation == "talos.upgrade"][1]
    kill_runner_at(start(plan, newer, embedded), second)
    assert plan_upgrade(newer, embedded, "talos").hash == plan.hash
    run = start_or_attach(plan, newer, embedded)
    assert run.wait() is Outcome.DONE, run.text
    states = [interval.state for interval in run.timeline().get_intervals("master-2")]
    assert State.BOOTING in states and states[-1] is State.UP
    assert run.results()["vault/voters-after-master-2"].to_stored()["voters"]
    assert plan_upgrade_with_retries(newer, embedded, "talos").empty


def test_kubernetes_upgrade(topology: Topology, embedded: Target) -> None:
    newer = replace(topology, versions=replace(topology.versions, talos="v1.13.9", kubernetes="v1.36.4"))
    run = start(plan_upgrade_with_retries(newer, embedded, "kubernetes"), newer, embedded)
    assert run.wait() is Outcome.DONE, run.text
    assert plan_upgrade_with_retries(newer, embedded, "kubernetes").empty


@pytest.mark.parametrize("component", ["talos", "kubernetes"])
def test_ca_rotation_survives_runner_kill(
    topology: Topology, embedded: Target, component: CaComponent
) -> None:
    plans: list[Plan] = []

    def try_plan() -> bool:
        with suppress(CannotPlan):  # API faults can hide a machine
            plans.append(plan_rotation(topology, embedded, component))
        return bool(plans)

    until(try_plan, "a plan of the rotation")
    kill_runner_at(start(plans[0], topology, embedded), f"talos/{component}-issuing-master-2")
    assert plan_rotation(topology, embedded, component).hash == plans[0].hash
    run = start_or_attach(plans[0], topology, embedded)
    assert run.wait() is Outcome.DONE, run.text


def with_running_versions(topology: Topology, embedded: Target) -> Topology:
    """Return the spec with the versions that the earlier tests upgraded to."""
    with open_context(embedded, topology.name) as context:
        node = retry_call(lambda: context.connections.kubernetes.get("v1", "Node", "master-1"))["status"][
            "nodeInfo"
        ]
    talos = node["osImage"].removeprefix("Talos (").removesuffix(")")
    return replace(
        topology, versions=replace(topology.versions, talos=talos, kubernetes=node["kubeletVersion"])
    )


def test_replaced_worker_restores_its_chain_node(topology: Topology, embedded: Target) -> None:
    plans: list[Plan] = []
    topology = with_running_versions(topology, embedded)

    def try_reset() -> bool:
        with (
            suppress(TalosError),  # an API fault, or the machine was already reset
            open_context(embedded, topology.name) as context,
            context.connections.talos(topology.machine("worker-3").address) as client,
        ):
            client.reset(graceful=False, reboot=True)
        plans.append(plan_bringup(topology, embedded))
        return plans[-1].actions["talos/worker-3-config"] is Action.CREATE

    until(try_reset, "a machine at its place that has nothing")
    (notice,) = describe_resyncs(plans[-1], topology)
    assert notice.startswith("tron keeps its data only if its old disk is now in worker-3")
    run = start(plans[-1], topology, embedded)
    assert run.wait() is Outcome.DONE, run.text


def test_etcd_recovery_from_last_survivor(topology: Topology, embedded: Target) -> None:
    control = SupervisorClient.load(embedded.directory)
    for name in ("master-2", "master-3"):
        control.call("/fault", {"fault": "fail", "component": name})
    plans: list[Plan] = []

    def try_plan() -> bool:
        with suppress(CannotPlan):  # etcd takes a moment to see that it has no quorum
            plans.append(plan_recovery(topology, embedded, ["master-2", "master-3"]))
        return bool(plans)

    until(try_plan, "a plan of the recovery")
    run = start(plans[0], topology, embedded)
    assert run.wait() is Outcome.DONE, run.text

    def has_vault_namespace() -> bool:
        with suppress(KubernetesError):  # a request can time out under load
            return context.connections.kubernetes.find("v1", "Namespace", "vault") is not None
        return False

    with open_context(embedded, topology.name) as context:
        until(has_vault_namespace, "what etcd held before")


def test_destroy_leaves_nothing(topology: Topology, embedded: Target) -> None:
    run = start(destroy(topology, embedded), topology, embedded)
    assert run.wait() is Outcome.DONE, run.text
    assert run.results()["verify/nothing-left"].to_stored()["holds"] is True
