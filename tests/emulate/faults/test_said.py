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

from meshlab import cli
from meshlab.commands.emulate import Harm, app
from meshlab.emulate.control import Control
from meshlab.emulate.faults.in_force import OTHERS, Faults
from meshlab.emulate.faults.recipes import recipe
from meshlab.emulate.faults.said import render, sayings
from meshlab.emulate.faults.told import words
from meshlab.emulate.network.fabric import LinkPolicy
from meshlab.emulate.talos.log import KernelLog
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.pipeline import gather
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
LED = "raft.node: 2bf21d07e5a84c22 elected leader 2bf21d07e5a84c22 at term 8"
"""An etcd client fault is diagnosed only if etcd is known to have a leader."""
WITH_IT = {"keeper-away": {"sealed"}, "other-keys": {"sealed"}, "client-fault": {"election"}}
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


class Api:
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


class World(SimpleNamespace):
    """The parts of an `EmulatedCluster` that symptom injection uses. Logs go directly into an evidence bundle."""

    def __init__(self, folder: Path) -> None:
        self.bundle = folder / "bundle"
        self.api = Api()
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
                admin=lambda machine: self.api,
                etcd_log=lambda machine: self.file(f"etcd-{machine.name}.log"),
            ),
            base_policy=lambda a, b: LinkPolicy(),
            fabric=SimpleNamespace(link=lambda a, b: LinkPolicy()),
        )

    def file(self, name: str) -> Path:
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
                    log=self.file(f"{machine}/namespaces/some/v1/pod/{pod}/{name}/current.log"),
                ),
            )
            for name, pod in CONTAINERS.get(machine, {}).items()
        ]

    def collected(self) -> Path:
        for name, machine in self.site.machines.items():
            self.file(f"{name}/dmesg.log").write_text("".join(machine.kernel.lines))
            self.file(f"{name}/service-logs/kubelet.log").write_text(
                "\n".join(machine.services.logs["kubelet"])
            )
        self.file("kubernetes-events.json").write_text("\n".join(map(json.dumps, self.api.events.values())))
        return self.bundle


def say(world: World, word: str, machine: str) -> None:
    async def scenario() -> None:
        faults = Faults(world)
        await faults.inject({"fault": "say", "component": machine, "word": word})
        assert bool(faults.in_force) == bool(sayings()[word].every)
        await faults.inject({"fault": "heal"})

    asyncio.run(scenario())


def faults_in(bundle: Path) -> set[str]:
    return {finding.fault or finding.kind for finding in gather([bundle], bundle.with_name("read")).findings}


@pytest.mark.parametrize(
    "symptom", [symptom for symptom, template in sayings().items() if not template.every]
)
def test_what_is_said_is_read_as_that_fault_and_no_other(tmp_path: Path, symptom: str) -> None:
    cluster = World(tmp_path)
    say(cluster, *INJECTIONS[symptom].symptoms.split()[1:])
    if symptom == "client-fault":
        before = (datetime.now(UTC) - timedelta(minutes=1)).isoformat()
        cluster.file("etcd-master-2.log").write_text(json.dumps({"level": "info", "ts": before, "msg": LED}))
    assert faults_in(cluster.collected()) == {symptom} | WITH_IT.get(symptom, set())


@pytest.mark.parametrize("symptom", [symptom for symptom, template in sayings().items() if template.every])
def test_what_is_said_again_and_again_is_read_as_that_fault_once_it_has_lasted(
    tmp_path: Path, symptom: str
) -> None:
    cluster = World(tmp_path)
    template = sayings()[symptom]
    now = datetime.now(UTC)
    say(cluster, symptom, "worker-1")
    duration_s = max([60, *(signature.min_seconds for signature in FAULTS[symptom].signatures)]) + 10
    machine = cluster.site.machines["worker-1"]
    started_at = now - timedelta(seconds=duration_s)
    (earlier,) = render(template, started_at, machine="worker-1")
    if template.by == "kernel":
        machine.kernel.lines.insert(0, f"user:     err: [{started_at:%Y-%m-%dT%H:%M:%S.%f}Z]: {earlier}\n")
    else:
        machine.services.logs[template.by].appendleft(earlier)
    assert faults_in(cluster.collected()) == {symptom}


@pytest.mark.parametrize(
    ("symptom", "message"),
    [
        ("too-slow", "tron, which does not run on worker-1"),
        ("slow-answers", "etcd"),
        ("rain", "available: addresses"),
    ],
)
def test_what_nobody_on_a_machine_says_is_refused(tmp_path: Path, symptom: str, message: str) -> None:
    with pytest.raises(MeshlabError, match=message):
        say(World(tmp_path), symptom, "worker-1")


def test_the_table_names_every_word_that_can_be_said_and_each_has_its_source() -> None:
    injected_symptoms = {
        symptom: injection.symptoms.split()[1]
        for symptom, injection in INJECTIONS.items()
        if injection.symptoms.startswith("inject-log ")
    }
    assert injected_symptoms == {symptom: symptom for symptom in words()}
    assert all(re.search(r"\S \[[SR]\]", template.source) for template in sayings().values())


@pytest.mark.parametrize("command", COMMANDS)
def test_each_command_of_the_table_can_be_typed(command: str) -> None:
    name, *arguments = command.split()
    typer.main.get_group(app).commands[name].make_context(name, arguments)


def test_each_harm_to_a_member_is_a_fault() -> None:
    assert {harm.value for harm in Harm} <= OTHERS.keys()


def test_inject_logs_the_lines_and_then_causes_the_effect(monkeypatch: pytest.MonkeyPatch) -> None:
    control = SimpleNamespace(call=lambda path, body: {"text": "", "sent": body})
    monkeypatch.setattr("meshlab.emulate.running.select", lambda name: name)
    monkeypatch.setattr(Control, "of", {"lab": control}.__getitem__)
    result = CliRunner().invoke(cli.app, "emulate --name lab inject kubelet-config w-7 --json")
    assert [step["sent"] for step in json.loads(result.stdout)["steps"]] == [
        {"fault": "say", "component": "w-7", "word": "kubelet-config"},
        {"fault": "fail", "component": "kubelet", "machine": "w-7"},
    ]


@pytest.mark.parametrize(("fault", "hint"), [("nic-hung", "'nic-hang'"), ("nospace", "fill etcd")])
def test_an_impossible_injection_is_refused_with_a_hint(fault: str, hint: str) -> None:
    with pytest.raises(MeshlabError, match=hint):
        recipe(fault, "worker-1")
