"""Injected symptoms are diagnosed as the intended fault, and the catalogue's injection commands are valid."""

from __future__ import annotations

import asyncio
import json
import re
from collections import deque
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import typer.main
from typer.testing import CliRunner

from meshlab.commands import cli
from meshlab.commands.emulate import EtcdMemberFault, app
from meshlab.emulate.control import SupervisorClient
from meshlab.emulate.faults.injector import COMPONENT_FAULTS, ClusterFaultInjector
from meshlab.emulate.faults.log_templates import list_injectable_logs, render
from meshlab.emulate.faults.recipes import recipe
from meshlab.emulate.faults.symptoms import list_symptoms
from meshlab.emulate.network.links import LinkPolicy
from meshlab.emulate.talos.log import KernelLog
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.pipeline import analyse_files
from meshlab.model import MeshlabError
from meshlab.model.spec import reference

CONTAINERS = {
    "master-1": {
        "vault": "vault-0",
        "kube-apiserver": "kube-apiserver-master-1",
        "kube-scheduler": "kube-scheduler-master-1",
    },
    "master-2": {"vault": "vault-1", "kube-apiserver": "kube-apiserver-master-2"},
    "worker-1": {"solana": "solana-0", "coredns": "coredns-1", "kube-proxy": "kube-proxy-x7k2p"},
    "worker-2": {"ethereum": "ethereum-0"},
    "worker-3": {"tron": "tron-0"},
}
LEADER_ELECTED_LINE = "raft.node: 2bf21d07e5a84c22 elected leader 2bf21d07e5a84c22 at term 8"
"""An etcd client fault is diagnosed only if etcd is known to have a leader."""
EXTRA_FINDINGS = {"keeper-away": {"sealed"}, "other-keys": {"sealed"}, "client-fault": {"election"}}
"""Other expected findings: a Vault that cannot unseal is sealed, and the leader line shows an election."""
INJECTIONS = {name: fault.injection for name, fault in FAULTS.items()}
COMMANDS = sorted(
    {
        command
        for injection in INJECTIONS.values()
        for command in (injection.effect, injection.symptoms)
        if command
    }
)


class FakeEventsApi:
    """The Kubernetes client methods that recording events needs."""

    def __init__(self) -> None:
        self.events: dict[str, dict[str, Any]] = {}

    async def get(self, resource: Any, namespace: str, name: str) -> dict[str, Any]:
        return {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}}

    async def list(self, resource: Any, query: Any) -> dict[str, Any]:
        metadata = {"name": "tron-0", "namespace": "chains", "ownerReferences": [{"kind": "StatefulSet"}]}
        return {"items": [{"apiVersion": "v1", "kind": "Pod", "metadata": metadata}]}

    async def create(self, resource: Any, item: dict[str, Any]) -> None:
        self.events[item["metadata"]["name"]] = {"apiVersion": "v1", "kind": "Event", **item}

    async def patch(self, resource: Any, namespace: str, name: str, body: dict[str, Any]) -> None:
        self.events[name] |= body

    async def close(self) -> None:
        pass


class FakeLoggingCluster(SimpleNamespace):
    """The parts of an `EmulatedCluster` that symptom injection uses. Logs go directly into an evidence bundle."""

    def __init__(self, folder: Path) -> None:
        self.bundle = folder / "bundle"
        self.api = FakeEventsApi()
        machines = {
            name: SimpleNamespace(
                name=name,
                hostname=name,
                powered=True,
                config=object(),
                etcd=object() if name.startswith("master") else None,
                kernel=KernelLog(),
                services=SimpleNamespace(logs={"kubelet": deque()}),
            )
            for name in CONTAINERS
        }
        super().__init__(
            topology=reference(),
            state=folder,
            site=SimpleNamespace(machines=machines),
            pods=SimpleNamespace(containers=self._containers),
            hooks=SimpleNamespace(
                api_servers=lambda: ("master-1",),
                create_admin_client=lambda machine: self.api,
                get_etcd_log_path=lambda machine: self.touch_file(f"etcd-{machine.name}.log"),
            ),
            base_policy=lambda a, b: LinkPolicy(),
            network=SimpleNamespace(link=lambda a, b: LinkPolicy()),
        )

    def touch_file(self, name: str) -> Path:
        (self.bundle / name).parent.mkdir(parents=True, exist_ok=True)
        (self.bundle / name).touch()
        return self.bundle / name

    def _containers(self, machine: str) -> list[tuple[str, SimpleNamespace]]:
        return [
            (
                f"some/{pod}",
                SimpleNamespace(
                    name=name,
                    kind=SimpleNamespace(value=name),
                    log=self.touch_file(f"{machine}/namespaces/some/v1/pod/{pod}/{name}/current.log"),
                ),
            )
            for name, pod in CONTAINERS.get(machine, {}).items()
        ]

    def write_bundle(self) -> Path:
        for name, machine in self.site.machines.items():
            self.touch_file(f"{name}/dmesg.log").write_text("".join(machine.kernel.lines))
            self.touch_file(f"{name}/service-logs/kubelet.log").write_text(
                "\n".join(machine.services.logs["kubelet"])
            )
        self.touch_file("kubernetes-events.json").write_text(
            "\n".join(map(json.dumps, self.api.events.values()))
        )
        return self.bundle


def inject_and_heal(cluster: FakeLoggingCluster, symptom: str, machine: str) -> None:
    async def scenario() -> None:
        faults = ClusterFaultInjector(cluster)
        await faults.inject({"fault": "say", "component": machine, "word": symptom})
        assert bool(faults.active) == bool(list_injectable_logs()[symptom].every)
        await faults.inject({"fault": "heal"})

    asyncio.run(scenario())


def diagnose_bundle(bundle: Path) -> set[str]:
    return {
        finding.fault or finding.kind
        for finding in analyse_files([bundle], bundle.with_name("read")).findings
    }


@pytest.mark.parametrize(
    "symptom", [symptom for symptom, template in list_injectable_logs().items() if not template.every]
)
def test_symptom_is_diagnosed_as_its_fault(tmp_path: Path, symptom: str) -> None:
    cluster = FakeLoggingCluster(tmp_path)
    inject_and_heal(cluster, *INJECTIONS[symptom].symptoms.split()[1:])
    if symptom == "client-fault":
        before = (datetime.now(UTC) - timedelta(minutes=1)).isoformat()
        cluster.touch_file("etcd-master-2.log").write_text(
            json.dumps({"level": "info", "ts": before, "msg": LEADER_ELECTED_LINE})
        )
    assert diagnose_bundle(cluster.write_bundle()) == {symptom} | EXTRA_FINDINGS.get(symptom, set())


@pytest.mark.parametrize(
    "symptom", [symptom for symptom, template in list_injectable_logs().items() if template.every]
)
def test_repeating_symptom_is_diagnosed_once_sustained(tmp_path: Path, symptom: str) -> None:
    cluster = FakeLoggingCluster(tmp_path)
    template = list_injectable_logs()[symptom]
    now = datetime.now(UTC)
    inject_and_heal(cluster, symptom, "worker-1")
    duration_s = max([60, *(signature.min_seconds for signature in FAULTS[symptom].signatures)]) + 10
    machine = cluster.site.machines["worker-1"]
    started_at = now - timedelta(seconds=duration_s)
    (earlier,) = render(template, started_at, machine="worker-1")
    if template.by == "kernel":
        machine.kernel.lines.insert(0, f"user:     err: [{started_at:%Y-%m-%dT%H:%M:%S.%f}Z]: {earlier}\n")
    else:
        machine.services.logs[template.by].appendleft(earlier)
    assert diagnose_bundle(cluster.write_bundle()) == {symptom}


@pytest.mark.parametrize(
    ("symptom", "message"),
    [
        ("too-slow", "tron, which does not run on worker-1"),
        ("slow-answers", "etcd"),
        ("rain", "available: addresses"),
    ],
)
def test_inapplicable_symptom_is_rejected(tmp_path: Path, symptom: str, message: str) -> None:
    with pytest.raises(MeshlabError, match=message):
        inject_and_heal(FakeLoggingCluster(tmp_path), symptom, "worker-1")


def test_catalogue_lists_every_symptom_with_source() -> None:
    injected_symptoms = {
        symptom: injection.symptoms.split()[1]
        for symptom, injection in INJECTIONS.items()
        if injection.symptoms.startswith("inject-log ")
    }
    assert injected_symptoms == {symptom: symptom for symptom in list_symptoms()}
    assert all(re.search(r"\S \[[SR]\]", template.source) for template in list_injectable_logs().values())


@pytest.fixture(scope="module")
def emulate_group() -> typer.core.TyperGroup:
    return typer.main.get_group(app)


@pytest.mark.parametrize("command", COMMANDS)
def test_catalogue_command_parses(command: str, emulate_group: typer.core.TyperGroup) -> None:
    name, *arguments = command.split()
    emulate_group.commands[name].make_context(name, arguments)


def test_every_cli_etcd_fault_has_a_handler() -> None:
    assert {harm.value for harm in EtcdMemberFault} <= COMPONENT_FAULTS.keys()


def test_inject_sends_symptoms_before_effect(monkeypatch: pytest.MonkeyPatch, tmp_path) -> None:
    control = SimpleNamespace(call=lambda path, body: {"text": "", "sent": body})
    monkeypatch.setattr("meshlab.emulate.running.select", lambda name: tmp_path / name)
    monkeypatch.setattr(SupervisorClient, "load", {tmp_path / "lab": control}.__getitem__)
    result = CliRunner().invoke(cli.app, "emulate --name lab inject kubelet-config w-7 --json")
    assert [step["sent"] for step in json.loads(result.stdout)["steps"]] == [
        {"fault": "say", "component": "w-7", "word": "kubelet-config"},
        {"fault": "fail", "component": "kubelet", "machine": "w-7"},
    ]


@pytest.mark.parametrize(("fault", "hint"), [("nic-hung", "'nic-hang'"), ("nospace", "fill etcd")])
def test_invalid_injection_is_rejected_with_hint(fault: str, hint: str) -> None:
    with pytest.raises(MeshlabError, match=hint):
        recipe(fault, "worker-1")
