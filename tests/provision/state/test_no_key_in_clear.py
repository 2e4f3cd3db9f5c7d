"""No secret of a cluster is in clear anywhere on the machine, at whatever moment its runner is killed."""

from __future__ import annotations

import base64
import re
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.fake_world import World, plan_of, step
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.approval import approve, phrase
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.state.workspace import Workspace

WORD = re.compile(rb"[0-9A-Za-z+/=_.-]{22,}")
BEGUN = rb"-----BEGIN [A-Z0-9 ]+-----"


def canaries(box: Strongbox) -> set[bytes]:
    """Every long word in the strongbox, and each line of the keys in it; but no certificates, which are public."""
    found = set()
    for name in sorted(set(box.names()) - {"ownership"}):  # resource ids are not secret
        for word in WORD.findall(box.need(name).reveal_bytes()):
            try:
                inside = base64.b64decode(word, validate=True)
            except ValueError:
                inside = b""
            if inside.startswith(b"-----BEGIN CERTIFICATE"):
                continue
            found.add(word[:64])
            if re.match(BEGUN, inside):
                found |= set(WORD.findall(re.sub(rb"-----[^-]+-----", b"", inside)))
    return found


def everywhere(*folders: Path) -> Iterator[tuple[str, bytes]]:
    """Everything that a killed process may have left: files, and what its relatives were started with."""
    files = [file for folder in folders for file in folder.rglob("*") if file.is_file()]
    files += [
        Path("/proc") / p.name / f for p in Path("/proc").glob("[0-9]*") for f in ("environ", "cmdline")
    ]
    for file in files:
        try:
            yield str(file), file.read_bytes()
        except OSError:  # it ended, or is not ours
            continue


def secret_plan(world: Path) -> Plan:
    made = step(world, "secrets", "named")
    return plan_of(
        replace(made, operation="strongbox.talos-secrets"),
        replace(
            made,
            id="config",
            operation="strongbox.talosconfig",
            needs=("secrets",),
            settings={"endpoints": ["10.0.0.1"]},
        ),
        step(world, "caller", "caller", "config"),
    )


@pytest.fixture
def temporary() -> Iterator[Path]:
    """A temporary folder of the test's own, with a name so short that a socket in it can have one."""
    with tempfile.TemporaryDirectory(prefix="m") as made:
        yield Path(made)


@pytest.mark.parametrize("boundary", ["after-intent", "inside-effect", "after-effect", "after-result"])
def test_a_killed_runner_leaves_no_secret_in_clear(
    boundary: str,
    world: World,
    cluster: Topology,
    target: Target,
    fake_runner: tuple[str, str],
    tmp_path: Path,
    temporary: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("TMPDIR", str(temporary))
    monkeypatch.setenv("MESHLAB_TEST_KILL", f"{boundary}:caller")
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(tmp_path / "killed"))
    plan = secret_plan(world.path)
    workspace = Workspace.of(target, plan.cluster)
    with Journal(workspace.journal) as journal:
        approval = approve(plan, phrase(plan), journal)
    run = start_or_attach(plan, cluster, target, approval, runner=fake_runner)
    run.wait()
    assert (tmp_path / "killed").exists(), run.text
    assert run.outcome is Outcome.RUNNING

    wanted = canaries(Strongbox(workspace.strongbox, workspace.strongbox_key))
    assert len(wanted) > 20
    seen = [
        name
        for name, data in everywhere(tmp_path, temporary, Path("/dev/shm"))
        if any(word in data for word in wanted)
    ]
    assert seen == []
