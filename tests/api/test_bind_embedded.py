"""A bound emulated cluster in both modes: read through its target, then read and operated through user clients."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import hvac
import pytest
from kubernetes import config
from typer.testing import CliRunner

import meshlab
from fakes import user_clients
from meshlab.commands.bringup.credentials import credentials
from meshlab.commands.cli import app
from meshlab.emulate import lifecycle
from meshlab.emulate.control import SupervisorClient
from meshlab.live.aws.credentials import AwsCredentials
from meshlab.live.omni.accounts import require_account
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.provision.state.connections import Connections
from meshlab.provision.systems.vault import keys
from support.clock import until
from support.e2e_cluster import load_isolated_reference

state = user_clients.state
pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]


@pytest.fixture(params=["direct", "omni"])
def live(request: pytest.FixtureRequest, tmp_path: Path, state: Path) -> Iterator[Any]:
    spec = Path(load_isolated_reference(tmp_path).origin)
    lifecycle.up(spec, state=state / "embedded", mode=request.param)
    try:
        yield meshlab.load(spec).bind("embedded")
    finally:
        lifecycle.down(state / "embedded")


def apply_plan(plan: Any) -> None:
    run = plan.apply(approve=plan.approval).wait()
    assert run.state == "done", run


def wait_until_up(live: Any) -> None:
    def up() -> bool:
        return set(live.status().to_frame().state) == {"up"}

    until(up, "every component to be up", pause_s=2)


def assert_commands_agree(live: Any) -> None:
    """Compare `status` and `drift` on the command line with Python, for a machine whose clock is ahead."""

    def run(command: str, spec: str) -> Any:
        return json.loads(CliRunner().invoke(app, [command, spec, "--json"]).stdout)

    control = SupervisorClient.load(live.binding.target.directory)
    control.call("/fault", {"fault": "skew", "component": "worker-1", "seconds": 300.0})
    reports = []

    def is_skew_reported() -> bool:
        reports[:] = [live.status(timeout=60), run("status", live.origin)]
        return all("worker-1" in item["clocks_ahead_s"] for item in (reports[0].to_dict(), reports[1]))

    until(is_skew_reported, "the clock of worker-1")
    status, printed = reports
    expected = status.to_dict()
    assert any("sync_clocks=True" in note for note in status.notes)
    assert printed.keys() == expected.keys()
    for document in (printed, expected):
        assert document["clocks_ahead_s"]["worker-1"] == pytest.approx(300.0, abs=30.0)
        assert "/var" in document["volumes_used"]["worker-1"]
    for key in ("run", "authorities_end", "vault_certificate", "access"):
        assert printed[key] == json.loads(json.dumps(expected[key])), key
        is_held_by_omni = key == "authorities_end" and live.binding.target.mode == "omni"
        assert bool(printed[key]) != is_held_by_omni, key
    assert printed["chains"].keys() == expected["chains"].keys() != set()
    control.call("/fault", {"fault": "heal", "component": "worker-1"})

    # Only the snapshot shows a Node's version.
    newer = live.origin.replace(".yaml", "-newer.yaml")
    replace(live, versions=replace(live.versions, talos="v1.13.10")).save(newer)
    for document in (run("drift", newer), meshlab.load(newer).bind("embedded").drift(timeout=60).to_dict()):
        assert ("worker-1", "Talos version") in [(row["step"], row["title"]) for row in document["drift"]]


def build_user_clients(live: Any, target: Target, folder: Path) -> dict[str, Any]:
    credentials(Path(live.origin), str(target.directory / "target.json"), folder)
    return {
        "aws": user_clients.make_aws_session(folder, target.aws_endpoint, AwsCredentials.load(target))[0],
        "talos": folder / "talosconfig",
        "kubernetes": config.new_client_from_config(str(folder / "kubeconfig")),
        "omni": (target.omni_endpoint, require_account(target).environment_value().reveal()),
    }


def test_status_drift_and_plans_follow_the_cluster(live: Any, tmp_path: Path) -> None:
    target = live.binding.target
    assert live.status()["etcd"].state == "not-built"
    assert live.drift(timeout=60).to_frame().actual["master-1"] == "missing"
    assert live.binding.observe(live).down == ()
    assert not target.cluster_directory(live.name).exists()

    apply_plan(live.plan())
    wait_until_up(live)
    assert set(live.binding.observe(live).leaders) == {"etcd", "vault"}
    assert not live.drift(timeout=60)
    assert_commands_agree(live)

    clients = build_user_clients(live, target, tmp_path)
    elsewhere = replace(target, directory=tmp_path / "elsewhere")
    with Connections.read_only(target, live.name) as connections, connections.vault("vault-0") as pod:
        token = keys.get_current_keys(connections.secret_store).root_token.reveal()
        paths = []
        clients["vault"] = hvac.Client(pod.url, token=token, session=pod._session)
        pod._session.hooks["response"].append(lambda response, **_: paths.append(response.request.path_url))
        reader = dict(clients)
        if not connections.through_omni:
            endpoints = [f"{live.control_plane[0].address}:50000"]
            reader["talos"] = Talosconfig.issue(
                connections.talos_secrets, "x", endpoints=endpoints, roles=["os:reader"]
            )
        foreign = live.bind(elsewhere, **reader)
        wait_until_up(foreign)
        assert not foreign.drift(timeout=60)
        saved = meshlab.load_snapshot(foreign.snapshot().save(tmp_path / "snapshot.zip"))
        assert [len(saved.get_records(kind)) for kind in ("EtcdMember", "VaultMember", "EC2Instance")] == [
            3,
            3,
            3,
        ]
        assert saved.find("TalosService", "worker-1", "kubelet").health.state == "up"
        assert set(replace(live, captured=saved).status().to_frame().state) == {"up"}
        assert saved.cluster().status()["etcd"].state == "up"
        assert meshlab.connect(tmp_path / "kubeconfig").drift().differences == ()
        assert live.import_workloads().plan().empty
        assert not elsewhere.directory.exists()

        paths.clear()
        assert live.bind(target, **clients).plan().empty
        assert "/v1/sys/audit" in paths
        apply_plan(live.bind(elsewhere, **clients).plan(reboot="worker-3"))

    SupervisorClient.load(target.directory).call("/fault", {"fault": "fail", "component": "master-3"})
    until(lambda: "master-3" in live.binding.observe(live).down, "master-3 to be down", pause_s=2)
    until(lambda: live.status()["etcd"].state == "degraded", "etcd to have a leader", pause_s=2)
    assert live.fail("master-2").to_frame().state["etcd"] == "no-quorum"
