"""Starting, controlling and stopping the emulator, including cleanup after a killed supervisor."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil
import pytest
from typer.testing import CliRunner

from meshlab.api import embedded
from meshlab.commands.emulate import app
from meshlab.emulate import lifecycle, running
from meshlab.emulate.aws.instances import Instance
from meshlab.emulate.cluster import World
from meshlab.emulate.control import Control, NotUp
from meshlab.emulate.processes import binaries
from meshlab.live.talos.client import TalosClient
from meshlab.live.talos.errors import TalosError
from meshlab.live.target import NoTarget, NotRunning, Target
from meshlab.model import LiveError, MeshlabError, Site, Topology
from meshlab.model.spec import load, parse
from support.addresses import dialled, network
from support.clock import PATIENCE_S

RACKS = network(5)
SPEC = f"""
meshlab: v1
name: tiny
sites: [{{name: dc, network: {RACKS}.0.0/24}}]
machines:
  - {{name: rack-1, role: worker, site: dc, address: {RACKS}.0.11}}
  - {{name: rack-2, role: worker, site: dc, address: {RACKS}.0.12}}
"""


@pytest.fixture(scope="module")
def spec(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("spec") / "tiny.yaml"
    path.write_text(SPEC)
    return path


@pytest.fixture(scope="module")
def world(spec: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The state directory of an emulator shared by this module. `control` heals it after each test."""
    folder = tmp_path_factory.mktemp("world") / "embedded"
    lifecycle.up(spec, state=folder)
    yield folder
    lifecycle.down(folder)


@pytest.fixture
def control(world: Path) -> Iterator[Control]:
    yield Control.of(world)
    Control.of(world).call("/fault", {"fault": "heal"})


def children_of(pid: int) -> list[psutil.Process]:
    return psutil.Process(pid).children(recursive=True)


def test_racked_machines_wait_in_maintenance_mode(world: Path) -> None:
    machines = lifecycle.status(world)["machines"]
    assert [(m["name"], m["stage"]) for m in machines] == [
        ("rack-1", "maintenance"),
        ("rack-2", "maintenance"),
    ]


def test_the_target_dials_loopback(world: Path) -> None:
    assert Target.embedded(world).dial(f"{RACKS}.0.11") == f"{dialled(RACKS)}.0.11"


def test_the_cloud_is_in_the_region_of_the_design(tmp_path: Path) -> None:
    """Planning a cluster outside us-east-1 needs the zones of its own region."""
    site = Site(name="frankfurt", place="aws-region", region="eu-central-1")
    assert World(Topology("x", [site]), tmp_path).cloud.settings.region == "eu-central-1"


def test_without_a_vpn_an_instance_without_a_public_address_is_reached_by_nobody(tmp_path: Path) -> None:
    spec = tmp_path / "elsewhere.yaml"
    spec.write_text(SPEC.replace(f"{RACKS}.0.", f"{RACKS}.9."))
    address = f"{RACKS}.9.11"

    async def scenario() -> None:
        cluster = World(load(spec), tmp_path / "state", private=False)
        try:
            await cluster._instance_running(Instance("i-1", "a", address, {}, b""))
            await cluster.site.machines["rack-1"].wait_for("maintenance", PATIENCE_S)
            with TalosClient(address, None, dial=cluster.target().dial, timeout_s=0.5) as client:
                with pytest.raises(TalosError) as caught:
                    await asyncio.to_thread(client.version)
                assert caught.value.silent
        finally:
            await cluster.site.machines["rack-1"].power_off()
            await cluster.fabric.close()

    asyncio.run(scenario())


def test_a_second_up_says_that_one_is_up(spec: Path, world: Path) -> None:
    with pytest.raises(MeshlabError, match="already running"):
        lifecycle.up(spec, state=world)


def test_start_attaches_after_a_day_two_edit_but_not_to_other_machines(
    world: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MESHLAB_STATE", str(world.parent))
    assert embedded.start(parse(SPEC + "versions: {talos: v1.13.8}")) == Target.embedded(world)
    with pytest.raises(running.EmulatorConflict, match="rack-3"):
        embedded.start(parse(SPEC.replace("rack-2", "rack-3")))
    with pytest.raises(running.EmulatorConflict, match="direct mode"):
        embedded.start(parse(SPEC), mode="omni")


def test_the_cluster_in_the_way_is_named_across_state_roots_and_left_running(
    world: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path))
    other = parse(SPEC.replace("tiny", "other"))
    with pytest.raises(running.EmulatorConflict, match="tiny") as caught:
        embedded.start(other)
    assert f"meshlab emulate down {world}" in str(caught.value)
    assert running.select(str(world)) == world
    assert not embedded.stop(other) and not embedded.stop(other, Target.embedded(world))
    assert (lifecycle.status(world)["spec"], running.directories()) == ("tiny", [])


def test_a_second_cluster_runs_beside_the_first_and_is_selected_by_name(
    world: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MESHLAB_STATE", str(world.parent))
    other = parse(SPEC.replace("tiny", "other").replace(f"{RACKS}.0.", f"{RACKS}.8."))
    with pytest.raises(NoTarget, match="tiny"):
        running.target_for(other)
    target = embedded.start(other)
    cli = CliRunner()
    try:
        assert (running.target_for(other), running.target_for(parse(SPEC)).directory) == (target, world)
        assert isinstance(cli.invoke(app, ["down"]).exception, MeshlabError)
        assert cli.invoke(app, ["--name", "other", "kill", "rack-1"]).exit_code == 0
        first = json.loads(cli.invoke(app, ["status", "--json"]).stdout)
        assert [(status["spec"], len(status["faults"])) for status in (first, *first["others"])] == [
            ("tiny", 0),
            ("other", 1),
        ]
        assert cli.invoke(app, ["down", "other"]).exit_code == 0
        assert running.directories() == [world]
    finally:
        embedded.stop(other, target)


def test_faults_change_what_status_says_and_heal_takes_them_back(world: Path, control: Control) -> None:
    assert control.call("/fault", {"fault": "fail", "component": "rack-1"})["text"] == "rack-1 lost power"
    assert [m["powered"] for m in lifecycle.status(world)["machines"]] == [False, True]
    control.call("/fault", {"fault": "partition", "a": "rack-1", "b": "rack-2", "direction": "forward"})
    assert len(lifecycle.status(world)["faults"]) == 2
    control.call("/fault", {"fault": "heal"})
    status = lifecycle.status(world)
    assert (status["faults"], [m["powered"] for m in status["machines"]]) == ([], [True, True])


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"fault": "fail", "component": "rack-9"}, "did you mean"),
        ({"fault": "explode", "component": "rack-1"}, "available: fail"),
        ({"fault": "partition", "a": "rack-1", "b": "rack-1"}, "two different machines"),
    ],
)
def test_a_fault_that_makes_no_sense_is_refused(control: Control, body: dict[str, str], message: str) -> None:
    with pytest.raises(MeshlabError, match=message):
        control.call("/fault", body)


BAD_LINKS: list[tuple[dict[str, Any], str]] = [
    ({"loss": 2.0}, "loss .* got 200%"),
    ({"loss": 1.0}, "loss .* got 100%"),
    ({"loss": -0.1}, "loss .* got -10%"),
    ({"loss": "2%"}, "loss must be a number"),
    ({"loss": None}, "loss must be a number"),
    ({"latency": -0.005}, "latency .* got -5 ms"),
    ({"latency": 1e300}, "from 0 to 1 h"),
    ({"latency": True}, "latency must be a number"),
    ({"direction": "sideways"}, "direction .* 'sideways'"),
    ({"a": 5}, "name in 'a'"),
    ({"b": None}, "name in 'b'"),
]


@pytest.mark.parametrize(("overrides", "message"), BAD_LINKS)
def test_a_refused_link_fault_is_not_in_force_afterwards(
    world: Path, control: Control, overrides: dict[str, Any], message: str
) -> None:
    body = {"fault": "degrade", "a": "rack-1", "b": "rack-2", "latency": 0.001, "loss": 0.0}
    with pytest.raises(MeshlabError, match=message) as caught:
        control.call("/fault", body | overrides)
    assert type(caught.value) is MeshlabError  # HTTP 400, not an emulator failure
    assert lifecycle.status(world)["faults"] == []
    control.call("/fault", body)  # A valid request still works.
    assert len(lifecycle.status(world)["faults"]) == 1


def test_status_says_which_programs_run_their_versions_and_why(world: Path) -> None:
    programs = {program["name"]: program for program in lifecycle.status(world)["programs"]}
    etcd = binaries.etcd()
    assert programs["etcd"] == etcd.as_document()
    assert {"bao", "kubectl"} <= set(programs) or {"vault", "kubectl"} <= set(programs)
    assert all(program["why"] and Path(program["path"]).is_file() for program in programs.values())


def test_a_second_up_meanwhile_says_that_one_is_at_work(spec: Path, tmp_path: Path) -> None:
    state = tmp_path / "state"
    with lifecycle._starting(state):
        command = [sys.executable, "-m", "meshlab.cli", "emulate", "up", str(spec)]
        environment = {**os.environ, "MESHLAB_STATE": str(tmp_path)}
        (tmp_path / "embedded").symlink_to(state)
        with lifecycle._starting(tmp_path / "embedded"):
            result = subprocess.run(
                command, env=environment, capture_output=True, text=True, timeout=120, check=False
            )
        assert (result.returncode, "up` is running" in result.stderr) == (2, True), result.stderr
        with pytest.raises(MeshlabError, match="up` is running"):
            lifecycle.up(spec, state=state)
    assert not state.exists()


@pytest.mark.parametrize("command", ["up", "down"])
def test_a_folder_that_up_did_not_make_is_left_as_it_is(spec: Path, tmp_path: Path, command: str) -> None:
    user_file = tmp_path / "embedded" / "src" / "important.c"
    user_file.parent.mkdir(parents=True)
    user_file.write_text("int main() {}")
    argv = [
        sys.executable,
        "-m",
        "meshlab.cli",
        "emulate",
        command,
        *([str(spec)] if command == "up" else []),
    ]
    environment = {**os.environ, "MESHLAB_STATE": str(tmp_path)}
    result = subprocess.run(argv, env=environment, capture_output=True, text=True, timeout=120, check=False)
    assert (result.returncode, "not created by" in result.stderr) == (2, True), result.stderr
    assert user_file.read_text() == "int main() {}"


def test_state_without_a_marker_is_removed_only_if_it_holds_nothing_else(tmp_path: Path) -> None:
    state = tmp_path / "embedded"
    (state / "processes").mkdir(parents=True)
    for name in ("supervisor.json", "supervisor.log", "moto.log", "notes.txt"):
        (state / name).touch()
    with pytest.raises(MeshlabError, match="not created by"):
        lifecycle.down(running.select(str(state)))
    (state / "notes.txt").unlink()
    assert lifecycle.down(running.select(str(state))) and not state.exists()


def test_a_link_in_place_of_the_folder_is_not_followed(tmp_path: Path) -> None:
    (tmp_path / "mine").mkdir()
    (tmp_path / "mine" / lifecycle.MADE_HERE).write_text("")
    (tmp_path / "state").symlink_to(tmp_path / "mine")
    with pytest.raises(MeshlabError, match="not created by"):
        lifecycle.down(tmp_path / "state")
    assert (tmp_path / "mine" / lifecycle.MADE_HERE).exists()


def test_the_control_port_needs_its_token(control: Control) -> None:
    with pytest.raises(LiveError, match="token"):
        Control(control.url, "wrong").call("/status")


def test_a_world_that_cannot_start_says_why_and_leaves_nothing(tmp_path: Path) -> None:
    spec = tmp_path / "wrong.yaml"
    state = tmp_path / "state"
    spec.write_text(SPEC.replace(f"{RACKS}.0", "203.0.113"))
    with pytest.raises(LiveError, match=r"10\.0\.0\.0/8"):
        lifecycle.up(spec, state=state)
    assert not state.exists()


def test_commands_without_a_cluster_say_how_to_start_one(tmp_path: Path) -> None:
    with pytest.raises(NotUp, match="meshlab emulate up"):
        lifecycle.status(tmp_path)


@pytest.mark.long
def test_down_ends_every_process_and_removes_every_file(spec: Path, tmp_path: Path, world: Path) -> None:
    lifecycle.down(world)
    lifecycle.up(spec, state=tmp_path / "state")
    pid = lifecycle.supervisor_pid(tmp_path / "state")
    assert pid is not None
    started = [*children_of(pid), psutil.Process(pid)]
    assert len(started) > 1
    assert lifecycle.down(tmp_path / "state")
    assert not (tmp_path / "state").exists()
    _, alive = psutil.wait_procs(started, timeout=PATIENCE_S)
    assert not [p for p in alive if p.status() != psutil.STATUS_ZOMBIE]


@pytest.mark.long
def test_after_kill_9_of_the_supervisor_a_later_up_cleans_up(spec: Path, tmp_path: Path, world: Path) -> None:
    lifecycle.down(world)
    state = tmp_path / "state"
    lifecycle.up(spec, state=state)
    pid = lifecycle.supervisor_pid(state)
    assert pid is not None
    started = children_of(pid)
    assert started
    supervisor = psutil.Process(pid)
    os.kill(pid, signal.SIGKILL)
    psutil.wait_procs([supervisor], timeout=PATIENCE_S)
    with pytest.raises(NotRunning, match="not running"):
        Target.embedded(state)
    for arguments in (
        ["plan", str(spec)],
        ["observe", str(spec), "--for", "1s", "-o", str(tmp_path / "incident")],
    ):
        command = [sys.executable, "-m", "meshlab.cli", *arguments, "--target", str(state / "target.json")]
        result = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        assert (result.returncode, "is not running" in " ".join(result.stderr.split())) == (3, True), (
            result.stderr
        )
    lifecycle.up(spec, state=state)
    _, alive = psutil.wait_procs(started, timeout=PATIENCE_S)
    assert not [p for p in alive if p.status() != psutil.STATUS_ZOMBIE]
    assert lifecycle.supervisor_pid(state) not in (None, pid)
    lifecycle.down(state)
