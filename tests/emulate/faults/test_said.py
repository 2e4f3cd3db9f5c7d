"""What the embedded cluster is made to say is read as that fault, and what the table names can be typed."""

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
"""A fault of etcd's clients is one only where etcd is known to have a leader."""
WITH_IT = {"keeper-away": {"sealed"}, "other-keys": {"sealed"}, "client-fault": {"election"}}
"""What the lines tell of too: who does not get to unseal is sealed; and that leader was elected."""
INJECTIONS = {name: fault.injection for name, fault in FAULTS.items()}
COMMANDS = sorted({one for played in INJECTIONS.values() for one in (played.effect, played.symptoms) if one})


class Api:
    """As much of Kubernetes as events take."""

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
    """What `say` touches of an embedded world; its logs lie where they are collected to."""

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
    async def story() -> None:
        faults = Faults(world)
        await faults.inject({"fault": "say", "component": machine, "word": word})
        assert bool(faults.in_force) == bool(sayings()[word].every)
        await faults.inject({"fault": "heal"})

    asyncio.run(story())


def faults_in(bundle: Path) -> set[str]:
    return {one.fault or one.kind for one in gather([bundle], bundle.with_name("read")).findings}


@pytest.mark.parametrize("word", [word for word, saying in sayings().items() if not saying.every])
def test_what_is_said_is_read_as_that_fault_and_no_other(tmp_path: Path, word: str) -> None:
    world = World(tmp_path)
    say(world, *INJECTIONS[word].symptoms.split()[1:])
    if word == "client-fault":
        before = (datetime.now(UTC) - timedelta(minutes=1)).isoformat()
        world.file("etcd-master-2.log").write_text(json.dumps({"level": "info", "ts": before, "msg": LED}))
    assert faults_in(world.collected()) == {word} | WITH_IT.get(word, set())


@pytest.mark.parametrize("word", [word for word, saying in sayings().items() if saying.every])
def test_what_is_said_again_and_again_is_read_as_that_fault_once_it_has_lasted(
    tmp_path: Path, word: str
) -> None:
    world = World(tmp_path)
    saying = sayings()[word]
    now = datetime.now(UTC)
    say(world, word, "worker-1")
    lasted = max([60, *(one.min_seconds for one in FAULTS[word].signatures)]) + 10
    machine = world.site.machines["worker-1"]
    then = now - timedelta(seconds=lasted)
    (earlier,) = render(saying, then, machine="worker-1")
    if saying.by == "kernel":
        machine.kernel.lines.insert(0, f"user:     err: [{then:%Y-%m-%dT%H:%M:%S.%f}Z]: {earlier}\n")
    else:
        machine.services.logs[saying.by].appendleft(earlier)
    assert faults_in(world.collected()) == {word}


@pytest.mark.parametrize(
    ("word", "why"),
    [
        ("too-slow", "tron, which does not run on worker-1"),
        ("slow-answers", "etcd"),
        ("rain", "available: addresses"),
    ],
)
def test_what_nobody_on_a_machine_says_is_refused(tmp_path: Path, word: str, why: str) -> None:
    with pytest.raises(MeshlabError, match=why):
        say(World(tmp_path), word, "worker-1")


def test_the_table_names_every_word_that_can_be_said_and_each_has_its_source() -> None:
    named = {
        word: played.symptoms.split()[1]
        for word, played in INJECTIONS.items()
        if played.symptoms.startswith("inject-log ")
    }
    assert named == {word: word for word in words()}
    assert all(re.search(r"\S \[[SR]\]", saying.source) for saying in sayings().values())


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
