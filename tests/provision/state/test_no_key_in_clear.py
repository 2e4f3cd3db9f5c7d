"""A killed runner leaves no plaintext secret on the machine, at any point in a step."""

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
    """Return every long token and private key line in the store. Certificates are public and are skipped."""
    tokens = set()
    for name in sorted(set(box.names()) - {"ownership"}):  # resource ids are not secret
        for token in WORD.findall(box.need(name).reveal_bytes()):
            try:
                decoded = base64.b64decode(token, validate=True)
            except ValueError:
                decoded = b""
            if decoded.startswith(b"-----BEGIN CERTIFICATE"):
                continue
            tokens.add(token[:64])
            if re.match(BEGUN, decoded):
                tokens |= set(WORD.findall(re.sub(rb"-----[^-]+-----", b"", decoded)))
    return tokens


def everywhere(*folders: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the files in `folders`, and the environment and command line of every process."""
    files = [file for folder in folders for file in folder.rglob("*") if file.is_file()]
    files += [
        Path("/proc") / p.name / f for p in Path("/proc").glob("[0-9]*") for f in ("environ", "cmdline")
    ]
    for file in files:
        try:
            yield str(file), file.read_bytes()
        except OSError:  # the process has exited or belongs to another user
            continue


def secret_plan(world: Path) -> Plan:
    template = step(world, "secrets", "named")
    return plan_of(
        replace(template, operation="strongbox.talos-secrets"),
        replace(
            template,
            id="config",
            operation="strongbox.talosconfig",
            needs=("secrets",),
            settings={"endpoints": ["10.0.0.1"]},
        ),
        step(world, "caller", "caller", "config"),
    )


@pytest.fixture
def temporary() -> Iterator[Path]:
    """A private temporary directory with a path short enough for a Unix socket."""
    with tempfile.TemporaryDirectory(prefix="m") as path:
        yield Path(path)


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

    tokens = canaries(Strongbox(workspace.strongbox, workspace.strongbox_key))
    assert len(tokens) > 20
    leaks = [
        name
        for name, data in everywhere(tmp_path, temporary, Path("/dev/shm"))
        if any(token in data for token in tokens)
    ]
    assert leaks == []
