"""After a power loss at any point in a step, the run resumes from the data that reached the disk."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest
from power_loss_disk import LoopDisk, mount_loop_disk

from fakes.fake_operations import CANARY, FakeCloud, lose_power, make_fast_target, make_small_plan, make_step
from meshlab.model import MeshlabError, Topology
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.seal import verify
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace
from support.clock import until
from support.provision.crash_points import BOUNDARIES, STEPS, approve_and_start

pytestmark = [pytest.mark.long, pytest.mark.nightly]


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[LoopDisk]:
    with mount_loop_disk(tmp_path) as mounted:
        yield mounted


def test_disk_loses_unsynced_data(disk: LoopDisk) -> None:
    (disk.folder / "written").write_text("a")
    with (disk.folder / "synced").open("w") as file:
        file.write("b")
        file.flush()
        os.fsync(file.fileno())
    lose_power(disk.folder)
    disk.power_on()
    assert {file.name: file.read_text() for file in disk.folder.glob("[sw]*") if file.stat().st_size} == {
        "synced": "b"
    }


@pytest.mark.parametrize("killed", ["keys", *STEPS])
@pytest.mark.parametrize("boundary", BOUNDARIES)
def test_power_loss_repeats_no_step_and_loses_no_key(
    boundary: str,
    killed: str,
    disk: LoopDisk,
    fake_cloud: FakeCloud,
    cluster: Topology,
    fake_runner: tuple[str, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("MESHLAB_TEST_KILL", f"{boundary}:{killed}")
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(tmp_path / "killed"))
    monkeypatch.setenv("MESHLAB_TEST_POWER", str(disk.folder))
    monkeypatch.setenv("MESHLAB_KEYS", str(disk.folder / "home/keys"))
    # Use a real target, which stores its key outside the state directory.
    target = replace(make_fast_target(disk.folder / "home/state"), real=True, aws_endpoint="", dial_rules=())
    first, *rest = make_small_plan(fake_cloud.path)
    plan = replace(
        make_small_plan(fake_cloud.path),
        steps=(make_step(fake_cloud.path, "keys", "kept"), replace(first, needs=("keys",)), *rest),
    )
    with suppress(MeshlabError, OSError):  # this process loses the same disk
        approve_and_start(plan, cluster, target, fake_runner).wait()
    until((tmp_path / "killed").exists, "the power to go")
    disk.power_on()

    resumed = start_or_attach(plan, cluster, target, runner=fake_runner)

    assert resumed.wait() is Outcome.DONE, resumed.text
    assert {s.id: fake_cloud.count_creations(s.id) for s in plan} == {s.id: 1 for s in plan}
    workspace = Workspace.ensure(target, plan.cluster)
    assert SecretStore.for_workspace(workspace).require("kept").reveal_text() == CANARY
    with Journal(workspace.journal) as journal:
        verify(journal, SecretStore.for_workspace(workspace))
