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
from meshlab.emulate.aws.instances import EmulatedInstance
from meshlab.emulate.cluster import EmulatedCluster, _build_hardware
from meshlab.emulate.control import EmulatorNotRunningError, SupervisorClient
from meshlab.emulate.processes import binaries
from meshlab.live.talos.client import TalosClient
from meshlab.live.talos.errors import TalosError
from meshlab.live.target import NoTarget, NotRunning, Target
from meshlab.model import LiveError, MeshlabError, Site, Topology
from meshlab.model.spec import load, parse
from support.addresses import network, to_loopback_prefix
from support.clock import WAIT_TIMEOUT_S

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
def running_state_dir(spec: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The state directory of an emulator shared by this module. `control` heals it after each test."""
    folder = tmp_path_factory.mktemp("world") / "embedded"
    lifecycle.up(spec, state=folder)
    yield folder
    lifecycle.down(folder)


@pytest.fixture
def control(running_state_dir: Path) -> Iterator[SupervisorClient]:
    yield SupervisorClient.load(running_state_dir)
    SupervisorClient.load(running_state_dir).call("/fault", {"fault": "heal"})


def list_children(pid: int) -> list[psutil.Process]:
    return psutil.Process(pid).children(recursive=True)


def test_bare_metal_machines_start_in_maintenance(running_state_dir: Path) -> None:
    machines = lifecycle.status(running_state_dir)["machines"]
    assert [(m["name"], m["stage"]) for m in machines] == [
        ("rack-1", "maintenance"),
        ("rack-2", "maintenance"),
    ]


def test_target_dials_loopback(running_state_dir: Path) -> None:
    assert Target.embedded(running_state_dir).dial(f"{RACKS}.0.11") == f"{to_loopback_prefix(RACKS)}.0.11"


def test_aws_region_follows_spec(tmp_path: Path) -> None:
    """Planning a cluster outside us-east-1 needs the zones of its own region."""
    site = Site(name="frankfurt", place="aws-region", region="eu-central-1")
    assert EmulatedCluster(Topology("x", [site]), tmp_path).cloud.settings.region == "eu-central-1"


def test_new_instance_has_the_disk_size_of_its_launch(spec: Path) -> None:
    topology = load(spec)
    instance = EmulatedInstance("i-1", "a", f"{RACKS}.0.11", {}, b"", root_volume_bytes=200 * 2**30)
    (disk,) = _build_hardware(topology, topology.machine("rack-1"), instance).disks
    assert disk.size == 200 * 2**30


def test_private_instance_is_unreachable_without_vpn(tmp_path: Path) -> None:
    spec = tmp_path / "elsewhere.yaml"
    spec.write_text(SPEC.replace(f"{RACKS}.0.", f"{RACKS}.9."))
    address = f"{RACKS}.9.11"

    async def scenario() -> None:
        cluster = EmulatedCluster(load(spec), tmp_path / "state", private=False)
        try:
            await cluster._on_instance_running(EmulatedInstance("i-1", "a", address, {}, b""))
            await cluster.site.machines["rack-1"].wait_for("maintenance", WAIT_TIMEOUT_S)
            with TalosClient(address, None, dial=cluster.target().dial, timeout_s=0.5) as client:
                with pytest.raises(TalosError) as caught:
                    await asyncio.to_thread(client.version)
                assert caught.value.unresponsive
        finally:
            await cluster.site.machines["rack-1"].power_off()
            await cluster.network.close()

    asyncio.run(scenario())


def test_second_up_reports_already_running(spec: Path, running_state_dir: Path) -> None:
    with pytest.raises(MeshlabError, match="already running"):
        lifecycle.up(spec, state=running_state_dir)


def test_start_attaches_only_to_compatible_emulator(
    running_state_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MESHLAB_STATE", str(running_state_dir.parent))
    assert embedded.start(parse(SPEC + "versions: {talos: v1.13.8}")) == Target.embedded(running_state_dir)
    with pytest.raises(running.EmulatorConflict, match="rack-3"):
        embedded.start(parse(SPEC.replace("rack-2", "rack-3")))
    with pytest.raises(running.EmulatorConflict, match="direct mode"):
        embedded.start(parse(SPEC), mode="omni")


def test_conflict_across_state_roots_is_reported(
    running_state_dir: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path))
    other = parse(SPEC.replace("tiny", "other"))
    with pytest.raises(running.EmulatorConflict, match="tiny") as caught:
        embedded.start(other)
    assert f"meshlab emulate down {running_state_dir}" in str(caught.value)
    assert running.select(str(running_state_dir)) == running_state_dir
    assert not embedded.stop(other) and not embedded.stop(other, Target.embedded(running_state_dir))
    assert (lifecycle.status(running_state_dir)["spec"], running.list_state_dirs()) == ("tiny", [])


def test_second_cluster_is_selected_by_name(running_state_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESHLAB_STATE", str(running_state_dir.parent))
    other = parse(SPEC.replace("tiny", "other").replace(f"{RACKS}.0.", f"{RACKS}.8."))
    with pytest.raises(NoTarget, match="tiny"):
        running.target_for(other)
    target = embedded.start(other)
    cli = CliRunner()
    try:
        assert (running.target_for(other), running.target_for(parse(SPEC)).directory) == (
            target,
            running_state_dir,
        )
        assert isinstance(cli.invoke(app, ["down"]).exception, MeshlabError)
        assert cli.invoke(app, ["--name", "other", "kill", "rack-1"]).exit_code == 0
        first = json.loads(cli.invoke(app, ["status", "--json"]).stdout)
        assert [(status["spec"], len(status["faults"])) for status in (first, *first["others"])] == [
            ("tiny", 0),
            ("other", 1),
        ]
        assert cli.invoke(app, ["down", "other"]).exit_code == 0
        assert running.list_state_dirs() == [running_state_dir]
    finally:
        embedded.stop(other, target)


def test_status_reflects_faults_and_healing(running_state_dir: Path, control: SupervisorClient) -> None:
    assert control.call("/fault", {"fault": "fail", "component": "rack-1"})["text"] == "rack-1 lost power"
    assert [m["powered"] for m in lifecycle.status(running_state_dir)["machines"]] == [False, True]
    control.call("/fault", {"fault": "partition", "a": "rack-1", "b": "rack-2", "direction": "forward"})
    assert len(lifecycle.status(running_state_dir)["faults"]) == 2
    control.call("/fault", {"fault": "heal"})
    status = lifecycle.status(running_state_dir)
    assert (status["faults"], [m["powered"] for m in status["machines"]]) == ([], [True, True])


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"fault": "fail", "component": "rack-9"}, "did you mean"),
        ({"fault": "explode", "component": "rack-1"}, "available: fail"),
        ({"fault": "partition", "a": "rack-1", "b": "rack-1"}, "two different machines"),
    ],
)
def test_invalid_fault_is_rejected(control: SupervisorClient, body: dict[str, str], message: str) -> None:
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
def test_rejected_link_fault_is_not_recorded(
    running_state_dir: Path, control: SupervisorClient, overrides: dict[str, Any], message: str
) -> None:
    body = {"fault": "degrade", "a": "rack-1", "b": "rack-2", "latency": 0.001, "loss": 0.0}
    with pytest.raises(MeshlabError, match=message) as caught:
        control.call("/fault", body | overrides)
    assert type(caught.value) is MeshlabError  # HTTP 400, not an emulator failure
    assert lifecycle.status(running_state_dir)["faults"] == []
    control.call("/fault", body)  # A valid request still works.
    assert len(lifecycle.status(running_state_dir)["faults"]) == 1


def test_status_lists_selected_binaries(running_state_dir: Path) -> None:
    programs = {program["name"]: program for program in lifecycle.status(running_state_dir)["programs"]}
    etcd = binaries.select_etcd()
    assert programs["etcd"] == etcd.as_document()
    assert {"bao", "kubectl"} <= set(programs) or {"vault", "kubectl"} <= set(programs)
    assert all(program["why"] and Path(program["path"]).is_file() for program in programs.values())


def test_concurrent_up_is_rejected(spec: Path, tmp_path: Path) -> None:
    state = tmp_path / "state"
    with lifecycle._lock_startup(state):
        command = [sys.executable, "-m", "meshlab.commands.cli", "emulate", "up", str(spec)]
        environment = {**os.environ, "MESHLAB_STATE": str(tmp_path)}
        (tmp_path / "embedded").symlink_to(state)
        with lifecycle._lock_startup(tmp_path / "embedded"):
            result = subprocess.run(
                command, env=environment, capture_output=True, text=True, timeout=120, check=False
            )
        assert (result.returncode, "up` is running" in result.stderr) == (2, True), result.stderr
        with pytest.raises(MeshlabError, match="up` is running"):
            lifecycle.up(spec, state=state)
    assert not state.exists()


@pytest.mark.parametrize("command", ["up", "down"])
def test_unrelated_directory_is_left_untouched(spec: Path, tmp_path: Path, command: str) -> None:
    user_file = tmp_path / "embedded" / "src" / "important.c"
    user_file.parent.mkdir(parents=True)
    user_file.write_text("int main() {}")
    argv = [
        sys.executable,
        "-m",
        "meshlab.commands.cli",
        "emulate",
        command,
        *([str(spec)] if command == "up" else []),
    ]
    environment = {**os.environ, "MESHLAB_STATE": str(tmp_path)}
    result = subprocess.run(argv, env=environment, capture_output=True, text=True, timeout=120, check=False)
    assert (result.returncode, "not created by" in result.stderr) == (2, True), result.stderr
    assert user_file.read_text() == "int main() {}"


def test_legacy_state_is_removed_only_without_other_files(tmp_path: Path) -> None:
    state = tmp_path / "embedded"
    (state / "processes").mkdir(parents=True)
    for name in ("supervisor.json", "supervisor.log", "moto.log", "notes.txt"):
        (state / name).touch()
    with pytest.raises(MeshlabError, match="not created by"):
        lifecycle.down(running.select(str(state)))
    (state / "notes.txt").unlink()
    assert lifecycle.down(running.select(str(state))) and not state.exists()


def test_symlinked_state_dir_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "mine").mkdir()
    (tmp_path / "mine" / lifecycle.MARKER_FILE).write_text("")
    (tmp_path / "state").symlink_to(tmp_path / "mine")
    with pytest.raises(MeshlabError, match="not created by"):
        lifecycle.down(tmp_path / "state")
    assert (tmp_path / "mine" / lifecycle.MARKER_FILE).exists()


def test_control_api_requires_token(control: SupervisorClient) -> None:
    with pytest.raises(LiveError, match="token"):
        SupervisorClient(control.url, "wrong").call("/status")


def test_failed_start_reports_reason_and_leaves_no_state(tmp_path: Path) -> None:
    spec = tmp_path / "wrong.yaml"
    state = tmp_path / "state"
    spec.write_text(SPEC.replace(f"{RACKS}.0", "203.0.113"))
    with pytest.raises(LiveError, match=r"10\.0\.0\.0/8"):
        lifecycle.up(spec, state=state)
    assert not state.exists()


def test_status_without_emulator_suggests_up(tmp_path: Path) -> None:
    with pytest.raises(EmulatorNotRunningError, match="meshlab emulate up"):
        lifecycle.status(tmp_path)


@pytest.mark.long
def test_down_removes_all_processes_and_files(spec: Path, tmp_path: Path, running_state_dir: Path) -> None:
    lifecycle.down(running_state_dir)
    lifecycle.up(spec, state=tmp_path / "state")
    pid = lifecycle.supervisor_pid(tmp_path / "state")
    assert pid is not None
    started = [*list_children(pid), psutil.Process(pid)]
    assert len(started) > 1
    assert lifecycle.down(tmp_path / "state")
    assert not (tmp_path / "state").exists()
    _, alive = psutil.wait_procs(started, timeout=WAIT_TIMEOUT_S)
    assert not [p for p in alive if p.status() != psutil.STATUS_ZOMBIE]


@pytest.mark.long
def test_up_cleans_up_after_killed_supervisor(spec: Path, tmp_path: Path, running_state_dir: Path) -> None:
    lifecycle.down(running_state_dir)
    state = tmp_path / "state"
    lifecycle.up(spec, state=state)
    pid = lifecycle.supervisor_pid(state)
    assert pid is not None
    started = list_children(pid)
    assert started
    supervisor = psutil.Process(pid)
    os.kill(pid, signal.SIGKILL)
    psutil.wait_procs([supervisor], timeout=WAIT_TIMEOUT_S)
    with pytest.raises(NotRunning, match="not running"):
        Target.embedded(state)
    for arguments in (
        ["plan", str(spec)],
        ["observe", str(spec), "--for", "1s", "-o", str(tmp_path / "incident")],
    ):
        command = [
            sys.executable,
            "-m",
            "meshlab.commands.cli",
            *arguments,
            "--target",
            str(state / "target.json"),
        ]
        result = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        assert (result.returncode, "is not running" in " ".join(result.stderr.split())) == (3, True), (
            result.stderr
        )
    lifecycle.up(spec, state=state)
    _, alive = psutil.wait_procs(started, timeout=WAIT_TIMEOUT_S)
    assert not [p for p in alive if p.status() != psutil.STATUS_ZOMBIE]
    assert lifecycle.supervisor_pid(state) not in (None, pid)
    lifecycle.down(state)
