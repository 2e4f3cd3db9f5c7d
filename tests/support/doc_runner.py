"""Run the offline examples of a manual, today's or a released one."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Callable, Sequence
from pathlib import Path
from types import ModuleType
from typing import Any
from unittest.mock import create_autospec

import pytest
import yaml

import meshlab
from fakes import amber, sample_evidence
from meshlab import Cluster
from meshlab.api.provisioning.plans import ClusterPlan
from meshlab.api.provisioning.runs import Run
from meshlab.commands import cli
from support.doc_snippets import ROOT, CodeBlock, ShellCommand, find_block, split_commands

NEEDS_SYSTEMS = {
    *("emulate", "plan", "doctor", "apply", "destroy", "drift", "status", "pause", "media", "snapshot"),
    *(
        "credentials",
        "backup",
        "restore",
        "share",
        "journal",
        "observe",
        "calibrate",
        "demo",
        "lab",
        "validate",
    ),
    *("incident collect", "incident watch", "incident serve", "incident incident"),
    *("--from-cluster", "--live", "--scheduler"),
}
"""Commands and options that need a cluster, a recording or a server.

Other test files run their examples in the guides. Their examples in `--help` are only parsed.
"""
FAST_ARGUMENTS = {
    "simulate": ("--replicates", "2"),
    "latency": ("--samples", "100"),
    "capacity": ("--samples", "100"),
    "cost": ("--samples", "100"),
    "explore": ("--samples", "200"),
    "report": ("--samples", "100"),
}
SMALL_SEARCH = ("--vary", "masters=3")
"""Replaces the default search over all design options."""


def add_fast_options(words: Sequence[str]) -> list[str]:
    """Append options that make a command finish in seconds."""
    command, *rest = words
    overrides = list(FAST_ARGUMENTS.get(command, ()))
    if command == "explore" and "--vary" not in rest:
        overrides += SMALL_SEARCH
    return [command, *rest, *overrides]


def find_parse_only_words(words: Sequence[str]) -> set[str]:
    """Return the entries of `NEEDS_SYSTEMS` that apply to a command."""
    options = [word for word in words if word.startswith("--")]
    return {*words[:1], " ".join(words[:2]), *options} & NEEDS_SYSTEMS


def select_runnable(block: CodeBlock) -> list[ShellCommand]:
    """Return a block's runnable commands. Python commands run only if nothing before them was skipped."""
    run = []
    skipped_any = False
    for shell_command in split_commands(block.text):
        is_runnable = shell_command.words[0] == "meshlab" and not find_parse_only_words(
            shell_command.words[1:]
        )
        python = shell_command.words[0] == "python" and shell_command.words[1:3] != ("-m", "venv")
        if is_runnable or shell_command.words[0] == "cd" or (python and not skipped_any):
            run.append(shell_command)
        else:
            skipped_any = True
    return run


TALCONFIG = """clusterName: prod
endpoint: https://192.168.1.10:6443
nodes:
  - {hostname: cp-1, ipAddress: 192.168.1.10, controlPlane: true, installDisk: /dev/sda}
"""


def write_reader_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Fill a folder with a reader's own files, and nothing from a checkout, and change to it."""
    shutil.copytree(ROOT / "data" / "scenarios", tmp_path / "scenarios")
    shutil.copy(ROOT / "data" / "reference.yaml", tmp_path / "cluster.yaml")
    shutil.copy(ROOT / "data" / "reference.yaml", tmp_path / "main.yaml")
    shutil.copy(ROOT / "tests" / "commands" / "own-design.yaml", tmp_path / "cheaper.yaml")
    shutil.copy(ROOT / "tests" / "data" / "design.md", tmp_path / "design.md")
    (tmp_path / "pair.yaml").write_text(find_block("yaml", "two-things-at-once").text)
    (tmp_path / "talconfig.yaml").write_text(TALCONFIG)
    (tmp_path / "cluster-template.yaml").write_text(amber.TEMPLATE)
    (tmp_path / "tfplan.json").write_text(amber.render_terraform_state(amber.make_terraform_resources()))
    (tmp_path / "cluster.json").write_text(amber.render_cluster_objects())
    for name in ("yesterday.zip", "now.zip"):
        with zipfile.ZipFile(tmp_path / name, "w") as archive:
            archive.write(tmp_path / "cluster.json", "cluster.json")
    sample_evidence.write_evidence(tmp_path / "saved")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path / "state"))


def run_command(
    shell_command: ShellCommand, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> str:
    """Run a command and return its stdout. meshlab runs in-process."""
    program, *rest = shell_command.words
    if program == "cd":
        os.chdir(*rest)
        return ""
    if program == "python":
        return subprocess.run([sys.executable, *rest], check=True, capture_output=True, text=True).stdout
    monkeypatch.setattr(sys, "argv", ["meshlab", *add_fast_options(rest)])
    capfd.readouterr()
    with pytest.raises(SystemExit) as exit_info:
        cli.main()
    out, err = capfd.readouterr()
    # The reference design has a deliberate error, so `review` exits with 1.
    allowed_codes = (0, 1) if rest[:1] == ["review"] else (0,)
    assert exit_info.value.code in allowed_codes, f"{' '.join(shell_command.words)}\n{err[-2000:]}"
    if shell_command.output:
        Path(shell_command.output).write_text(out)
    return out


def run_shell_block(block: CodeBlock, run: Callable[[ShellCommand], str]) -> None:
    """Run the commands of a block that need no cluster."""
    if "incident cause" in block.text:
        run(ShellCommand(("meshlab", "incident", "ingest", "saved", "-o", "night")))
    for shell_command in select_runnable(block):
        run(shell_command)


def run_snippet(block: CodeBlock, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run a Python block. Its plans are offline, and only the signatures of a run are checked."""
    run = create_autospec(Run, instance=True)
    run.resume.return_value = run
    monkeypatch.setattr(Cluster, "emulate", lambda cluster: cluster)
    monkeypatch.setattr(ClusterPlan, "apply", create_autospec(ClusterPlan.apply, return_value=run))
    # A dataclass looks up its module.
    module = ModuleType("snippet")
    monkeypatch.setitem(sys.modules, module.__name__, module)
    exec(compile(block.text, block.name, "exec"), vars(module))


BASE_SPECS = {"vpc-id": "examples/existing-vpc.yaml", "BondConfig": "examples/colocation.yaml"}
"""The spec that an example with this word belongs to. All others extend the reference."""
NAMED_FILES = {
    "patches/kubelet.yaml": "machine: {kubelet: {extraConfig: {maxPods: 200}}}",
    "patches/api-server.yaml": "cluster: {apiServer: {extraArgs: {event-ttl: 2h}}}",
    "cilium-manifests.yaml": "{apiVersion: v1, kind: Namespace, metadata: {name: cilium}}",
}


def merge(base: Any, fragment: Any) -> Any:
    """Merge mappings by key, and lists of components by name. Any other value is replaced."""
    if isinstance(base, dict):
        return base | {key: merge(base.get(key), value) for key, value in fragment.items()}
    if isinstance(base, list) and all(isinstance(item, dict) and "name" in item for item in base + fragment):
        by_name = [{item["name"]: item for item in items} for items in (base, fragment)]
        return list(merge(*by_name).values())
    return fragment


def check_yaml_example(block: CodeBlock, tmp_path: Path) -> None:
    """Load a block as a statement, a scenario or part of a spec. Patches are planned in both modes and layouts."""
    fragment = yaml.safe_load(block.text)
    file = tmp_path / "example.yaml"
    if "period" in fragment:
        file.write_text(block.text)
        scenario = meshlab.load_incident([], "hardened").with_statement(file).scenario
        assert len(scenario.faults) == len(fragment["faults"])
        return
    if "faults" in fragment:
        file.write_text(block.text)
        assert len(meshlab.load_scenario(file, meshlab.reference()).faults) == len(fragment["faults"])
        return
    if "cluster" in fragment:
        fragment = {
            "versions": {"cni": "cilium"},
            "groups": [{"name": "control-plane", "patches": [fragment]}],
        }
    (tmp_path / "patches").mkdir()
    for name, text in NAMED_FILES.items():
        (tmp_path / name).write_text(text)
    base = next((spec for word, spec in BASE_SPECS.items() if word in block.text), "reference.yaml")
    spec = merge(yaml.safe_load((ROOT / "data" / base).read_text()), fragment)
    file.write_text(yaml.safe_dump(spec))
    meshlab.load(file)
    if block.document == "docs/patches.md":  # only a plan reads patches
        for mode, talos in (
            ("direct", "v1.13.9"),
            ("direct", "v1.14.1"),
            ("omni", "v1.13.9"),
            ("omni", "v1.14.1"),
        ):
            spec["versions"]["talos"] = talos
            file.write_text(yaml.safe_dump(spec))
            assert len(meshlab.load(file).plan(mode=mode).to_frame()) > 0
