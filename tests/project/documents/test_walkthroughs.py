"""Follow the README and docs/core.md from top to bottom, as a reader does, and compare the outputs that they show."""

from __future__ import annotations

import json
import re
import socket
from pathlib import Path
from typing import Any

import pytest

import meshlab
from support.doc_runner import run_command
from support.doc_snippets import ROOT, ShellCommand, assert_matches, find_blocks, split_commands

pytestmark = pytest.mark.timeout(900)  # Kernels compile on first use.
CORE = (
    *("load", "update", "chains", "size_workers", "availability", "fail", "simulate", "check"),
    *("bind", "plan", "status", "load_incident"),
)


@pytest.fixture
def follow(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]) -> Any:
    """A function that runs a page's blocks in order, in one folder and one namespace, and returns the namespace."""
    monkeypatch.chdir(tmp_path)

    def run_page(page: str) -> dict[str, Any]:
        namespace: dict[str, Any] = {}
        for block in (block for block in find_blocks() if block.document == page):
            if block.language == "sh":
                for command in split_commands(block.text):
                    run_shell_command(command)
            elif block.language == "python":
                exec(compile(block.text, block.name, "exec"), namespace)
            else:
                assert_matches(block.text, capfd.readouterr().out)
        return namespace

    def run_shell_command(command: ShellCommand) -> None:
        if command.words[0] in ("pip", "make"):  # test_standalone_examples.py runs these.
            return
        options = ("--allow-root",) if command.words == ("meshlab", "lab") else ()
        run_command(ShellCommand((*command.words, *options)), monkeypatch, capfd)

    return run_page


@pytest.mark.long
def test_readme_works_on_the_project_that_it_creates(
    follow: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    server_arguments: list[str] = []
    monkeypatch.setattr(
        "meshlab.commands.getting_started.run_server",
        lambda command, _: server_arguments.extend(command) or 0,
    )
    cluster = follow("README.md")["cluster"]

    project = tmp_path.resolve() / "my-cluster"
    assert Path(cluster.origin).resolve() == project / "cluster.yaml"
    assert f"--ServerApp.root_dir={project}" in server_arguments
    linked = set(re.findall(r"\(notebooks/([\w.-]+)\)", (ROOT / "README.md").read_text()))
    assert linked == {notebook.name for notebook in (project / "notebooks").iterdir()}


@pytest.mark.long
def test_core_page_works_without_a_project(
    follow: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The reader's kubeconfig leads to a port that refuses connections."""
    monkeypatch.setenv("HOME", str(tmp_path))
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        server = f"https://127.0.0.1:{closed_port.getsockname()[1]}"
        kubeconfig = {
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": {"server": server}}],
            "users": [{"name": "test", "user": {"token": "example"}}],
        }
        (tmp_path / ".kube").mkdir()
        (tmp_path / ".kube/config").write_text(json.dumps(kubeconfig))
        status = follow("docs/core.md")["status"]
    assert status.to_frame().loc["worker-2", "state"] == "unknown"


def test_every_entry_point_leads_with_the_same_core() -> None:
    examples = "".join(block.text for block in find_blocks("python") if block.document == "docs/core.md")
    readme = (ROOT / "README.md").read_text()
    for name in CORE:
        assert f".{name}(" in examples
        assert f"`{name}`" in readme
        assert f"{name}`" in meshlab.Cluster.__doc__
