"""Replace and renumber workers on the emulator, running only the commands that meshlab prints."""

from __future__ import annotations

import io
import json
import re
import shlex
import sys
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass, field
from pathlib import Path
from subprocess import CompletedProcess

import pytest

import meshlab
from meshlab.commands import cli
from meshlab.emulate import lifecycle
from meshlab.emulate.control import SupervisorClient
from support.addresses import network
from support.clock import until

pytestmark = [pytest.mark.long, pytest.mark.embedded, pytest.mark.nightly]

SERVERS = {f"worker-{number}": f"{network(7)}.0.{20 + number}" for number in range(1, 8)}
"""The emulated hardware. The cluster starts with the first two."""
DISKS = [
    {"name": "sda", "size": "100GB", "medium": "ssd", "system": True},
    {"name": "nvme0n1", "size": "1TB"},
]


def write_spec(path, workers, replicas):
    machines = [
        {"name": name, "role": "control-plane" if name == "cp-1" else "worker", "site": "rack"}
        | {"address": address, "cores": 8, "memory": "16GiB", "disks": DISKS}
        for name, address in {"cp-1": f"{network(7)}.0.11", **workers}.items()
    ]
    tron = {"name": "tron", "role": "tron", "replicas": 2, "machines": replicas, "grace-period": "2s"}
    spec = {
        "meshlab": "v1",
        "name": "replacements",
        "versions": {"talos": "v1.13.9", "kubernetes": "v1.35.4"},
        "networks": {"pods": f"{network(8)}.0.0/16"},
        "sites": [{"name": "rack", "network": f"{network(7)}.0.0/24"}],
        "machines": machines,
        "orchestrator": {"name": "omni", "endpoint": "https://omni.example.com"},
        "raft-groups": [{"name": "etcd", "engine": "etcd", "voters": ["cp-1"]}],
        "workloads": [tron | {"image": "java-tron:1", "cores": 1, "memory": "1GiB", "storage": "100GiB"}],
    }
    path.write_text(json.dumps(spec))
    return path


def run(*words):
    """Run a command in this process, which saves importing meshlab each time."""
    with (
        pytest.MonkeyPatch.context() as patch,
        redirect_stdout(io.StringIO()) as stdout,
        redirect_stderr(io.StringIO()) as stderr,
        pytest.raises(SystemExit) as exit_info,
    ):
        patch.setattr(sys, "argv", ["meshlab", *map(str, words)])
        cli.main()
    return CompletedProcess(words, exit_info.value.code or 0, stdout.getvalue(), stderr.getvalue())


def find_commands(text):
    return re.findall(r"`(meshlab apply [^`]+)`", " ".join(text.split()))


def read_plan(command):
    preview = run("plan", *shlex.split(command)[2:], "--json")
    assert preview.returncode == 0, preview.stdout + preview.stderr
    return json.loads(preview.stdout)


@dataclass
class Operator:
    """Someone who keeps worker-1, and replaces the `second` worker, which is the emulated `server`."""

    spec: Path
    state: Path
    second: str = "worker-2"
    server: str = "worker-2"
    spares: list[str] = field(default_factory=lambda: list(SERVERS)[2:])

    @property
    def arguments(self):
        return self.spec, "--target", self.state / "target.json"

    def inject(self, fault):
        SupervisorClient.load(self.state).call("/fault", {"fault": fault, "component": self.server})

    def describe(self, name, server, **more_workers):
        self.second, self.server = name, server
        workers = {"worker-1": SERVERS["worker-1"], name: SERVERS[server], **more_workers}
        write_spec(self.spec, workers, ["worker-1", name])

    def read_refusal(self):
        """Return the commands that the refusal of an `apply` prints. It must not have started a run."""
        runs = set(self.state.glob("clusters/*/runs/*"))
        result = run("apply", *self.arguments, "--yes")
        assert result.returncode == 2, result.stdout + result.stderr
        assert runs and set(self.state.glob("clusters/*/runs/*")) == runs
        return find_commands(result.stderr)

    def follow(self, command):
        """Run a printed command with the approval that its plan asks for, and return that plan."""
        plan = read_plan(command)
        phrase = " ".join([plan["approve"], *(f"wipe {name}" for name in plan["last_copies"])])
        result = run(*shlex.split(command)[1:], "--approve", phrase)
        assert result.returncode == 0, result.stdout + result.stderr
        return plan

    def finish(self, command, verb):
        """Run the last command, and check that its plan announced the machine and left nothing to do."""
        cautions = [step.get("caution", "") for step in self.follow(command)["steps"]]
        assert any(caution.startswith(f"{self.second} is {verb}") for caution in cautions), cautions
        live = meshlab.load(self.spec).bind(self.state / "target.json")
        assert live.plan().empty
        assert live.status().to_frame().loc["tron", "state"] == "up"


@pytest.fixture(scope="module", params=["omni", "direct"])
def operator(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("replacements")
    operator = Operator(folder / "cluster.yaml", folder / "state")
    hardware = write_spec(folder / "hardware.yaml", SERVERS, ["worker-1", "worker-2"])
    lifecycle.up(hardware, state=operator.state, mode=request.param)
    try:
        operator.describe("worker-2", "worker-2")
        operator.follow(shlex.join(["meshlab", "apply", *map(str, operator.arguments)]))
        yield operator
    finally:
        lifecycle.down(operator.state)


def test_advice_replaces_a_server_at_the_same_address(operator):
    operator.inject("fail")
    advice = run("advise", *operator.arguments, "--for", "1s")
    retire, apply = list(dict.fromkeys(find_commands(advice.stdout)))
    assert operator.follow(retire)["last_copies"] == ["chains/data-tron-1-0"]
    operator.inject("replace-hardware")
    operator.inject("heal")
    operator.finish(apply, "replaced")


@pytest.mark.parametrize("operator", ["omni"], indirect=True)
def test_a_server_that_dies_before_its_installation_is_removed_from_omni(operator):
    apply = shlex.join(["meshlab", "apply", *map(str, operator.arguments)])
    operator.inject("fail")
    operator.follow(f"{apply} --retire {operator.second} --lost {operator.second}")
    operator.inject("replace-hardware")
    operator.inject("fail")
    operator.inject("replace-hardware")

    def list_removals():
        return [step["id"] for step in read_plan(apply)["steps"] if step["id"].endswith("-stale")]

    until(list_removals, "Omni to show the first new server as disconnected")
    assert list_removals() == [f"omni/{operator.second}-stale"]
    operator.finish(apply, "replaced")
    assert list_removals() == []


def test_a_new_name_in_the_chain_is_refused_until_the_lost_worker_is_gone(operator):
    operator.inject("fail")
    lost, spare = {operator.second: SERVERS[operator.server]}, operator.spares.pop(0)
    operator.describe(spare, spare, **lost)
    retire, apply = operator.read_refusal()
    operator.follow(retire)
    assert operator.read_refusal() == [apply]  # The lost worker is still in the spec.
    operator.describe(spare, spare)
    operator.finish(apply, "added")


def test_a_lost_worker_is_retired_after_the_spec_has_dropped_it(operator):
    operator.inject("fail")
    spare = operator.spares.pop(0)
    operator.describe(spare, spare)
    retire, apply = operator.read_refusal()
    assert operator.follow(retire)["last_copies"], "the data guard did not see the dropped worker"
    operator.finish(apply, "added")


def test_a_running_worker_is_retired_after_the_spec_has_dropped_it(operator):
    dropped, spare = operator.second, operator.spares.pop(0)
    operator.describe(spare, spare)
    preview = run("plan", *operator.arguments)  # Omni mode refuses, and direct mode leaves it to the user.
    [retire] = [text for text in find_commands(preview.stdout + preview.stderr) if "--retire" in text]
    assert retire.endswith(dropped)
    operator.follow(retire)
    operator.finish(retire.partition(" --retire")[0], "added")


@pytest.mark.parametrize("is_lost", [True, False], ids=["lost", "running"])
def test_the_same_name_at_a_new_address(operator, is_lost):
    if is_lost:
        operator.inject("fail")
    operator.describe(operator.second, operator.spares.pop(0))
    retire, apply = operator.read_refusal()
    assert ("--lost" in retire) == is_lost
    operator.follow(retire)
    expected = (
        f"{operator.second} is replaced: Talos is installed on the machine at {SERVERS[operator.server]}"
    )
    assert expected in [step.get("caution") for step in read_plan(apply)["steps"]]
    operator.finish(apply, "replaced")
