"""A killed runner leaves no plaintext secret on the machine, at any point in a step."""

from __future__ import annotations

import base64
import re
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.fake_operations import FakeCloud, make_plan, make_step
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.approval import approve, format_approval_phrase
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace

TOKEN_PATTERN = re.compile(rb"[0-9A-Za-z+/=_.-]{22,}")
PEM_HEADER_PATTERN = rb"-----BEGIN [A-Z0-9 ]+-----"


def collect_canaries(store: SecretStore) -> set[bytes]:
    """Return every long token and private key line in the store. Certificates are public and are skipped."""
    tokens = set()
    for name in sorted(set(store.names()) - {"ownership"}):  # resource ids are not secret
        for token in TOKEN_PATTERN.findall(store.require(name).reveal_bytes()):
            try:
                decoded = base64.b64decode(token, validate=True)
            except ValueError:
                decoded = b""
            if decoded.startswith(b"-----BEGIN CERTIFICATE"):
                continue
            tokens.add(token[:64])
            if re.match(PEM_HEADER_PATTERN, decoded):
                tokens |= set(TOKEN_PATTERN.findall(re.sub(rb"-----[^-]+-----", b"", decoded)))
    return tokens


def read_possible_leaks(*folders: Path) -> Iterator[tuple[str, bytes]]:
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


def build_secret_plan(fake_cloud: Path) -> Plan:
    template = make_step(fake_cloud, "secrets", "named")
    return make_plan(
        replace(template, operation="strongbox.talos-secrets"),
        replace(
            template,
            id="config",
            operation="strongbox.talosconfig",
            needs=("secrets",),
            settings={"endpoints": ["10.0.0.1"]},
        ),
        make_step(fake_cloud, "caller", "caller", "config"),
    )


@pytest.fixture
def short_tmp_path() -> Iterator[Path]:
    """A private temporary directory with a path short enough for a Unix socket."""
    with tempfile.TemporaryDirectory(prefix="m") as path:
        yield Path(path)


@pytest.mark.parametrize("boundary", ["after-intent", "inside-effect", "after-effect", "after-result"])
def test_killed_runner_leaves_no_plaintext_secret(
    boundary: str,
    fake_cloud: FakeCloud,
    cluster: Topology,
    target: Target,
    fake_runner: tuple[str, ...],
    tmp_path: Path,
    short_tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("TMPDIR", str(short_tmp_path))
    monkeypatch.setenv("MESHLAB_TEST_KILL", f"{boundary}:caller")
    monkeypatch.setenv("MESHLAB_TEST_KILL_MARK", str(tmp_path / "killed"))
    plan = build_secret_plan(fake_cloud.path)
    workspace = Workspace.ensure(target, plan.cluster)
    with Journal(workspace.journal) as journal:
        approval = approve(plan, format_approval_phrase(plan), journal)
    run = start_or_attach(plan, cluster, target, approval, runner=fake_runner)
    run.wait()
    assert (tmp_path / "killed").exists(), run.text
    assert run.outcome is Outcome.RUNNING

    tokens = collect_canaries(SecretStore(workspace.secret_store, workspace.secret_store_key))
    assert len(tokens) > 20
    leaks = [
        name
        for name, data in read_possible_leaks(tmp_path, short_tmp_path, Path("/dev/shm"))
        if any(token in data for token in tokens)
    ]
    assert leaks == []
