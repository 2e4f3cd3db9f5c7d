"""Without extras, every command either works or names the extra it needs."""

from __future__ import annotations

import ast
import json
import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import typer

from fakes.probe_samples import write_leader_failure
from meshlab.base.environment.extras import (
    MissingExtra,
    install_command,
    require_modules,
    to_missing_extra_error,
)
from meshlab.commands import cli

pytestmark = pytest.mark.long


ROOT = Path(__file__).parents[3]
SPEC = "data/reference.yaml"
BASE_COMMANDS = {
    "advise": [SPEC],
    "availability": [SPEC],
    "calibrate": [SPEC, "--from", "INCIDENT"],
    "capacity": [SPEC],
    "cost": [SPEC],
    "diff": ["nodes.json", "nodes.json"],
    "explore": [SPEC, "--vary", "zones=1,3"],
    "headroom": ["data/starter.yaml"],
    "import": ["tests/data/design.md", "-o", "imported.yaml"],
    "incident explain": ["INCIDENT", "--report", "incident.html"],
    "incident ingest": ["INCIDENT/logs/etcd-master-2.log", "-o", "night"],
    "incident events": ["night"],
    "incident cause": ["night", "--text", "A rehearsal"],
    "incident edit": ["night", "--owner", "Platform"],
    "incident keep": ["night", "--cause", "nothing"],
    "incident recheck": ["night"],
    "init": ["project", "--from", "tests/data/design.md"],
    "latency": [SPEC],
    "export": ["backed-up.yaml", "-o", "exported"],
    "report": [SPEC, "-o", "plan.html", "--samples", "100"],
    "review": [SPEC, "--fail-on", "never", "--to", "talos=1.14"],
    "rightsize": ["data/starter.yaml"],
    "check": ["upgraded.yaml", "--against", "data/hardened.yaml"],
    "plan": ["data/hardened.yaml"],
    "fail": [SPEC, "master-1"],
    "show": [SPEC],
    "simulate": [SPEC, "--scenario", "data/scenarios/lose-master.yaml", "--replicates", "5"],
    "triage": [SPEC],
}
"""Commands that need no extra, with their arguments."""
COMMANDS_BY_EXTRA = {
    "live": {
        "plan": ["backed-up.yaml", "--target", "live"],
        "apply": ["backed-up.yaml", "--target", "live"],
        "destroy": [SPEC, "--target", "live"],
        "doctor": [SPEC, "--target", "live"],
        "drift": [SPEC, "--target", "live"],
        "media": [SPEC, "--target", "live"],
        "incident collect": [SPEC, "--target", "live"],
        "incident watch": [SPEC, "--target", "live"],
        "observe": [SPEC, "--target", "live"],
        "snapshot": ["-o", "snapshot.zip"],
        "status": [SPEC, "--target", "live"],
    },
    "emulate": {
        "demo": [],
        "incident serve": ["INCIDENT"],
        "validate": ["etcd"],
        "emulate up": [],
        "emulate status": [],
        "emulate etcd": [],
        "emulate down": [],
        "emulate kill": ["master-1"],
        "emulate restart": ["master-1"],
        "emulate lose-disk": ["worker-1"],
        "emulate pull-disk": ["worker-1"],
        "emulate no-capacity": ["us-east-1a"],
        "emulate fill": ["etcd"],
        "emulate skew": ["worker-1"],
        "emulate api-faults": ["7"],
        "emulate partition": ["us-east-1", "dc-1"],
        "emulate delay": ["us-east-1", "dc-1", "50ms"],
        "emulate pause": ["master-1"],
        "emulate stall-disk": ["master-1"],
        "emulate fill-disk": ["master-1"],
        "emulate mtu-blackhole": ["master-1", "worker-1"],
        "emulate member": ["remove", "master-1"],
        "emulate unlink": ["worker-1"],
        "emulate hide-metrics": ["master-1"],
        "emulate delete-node": ["worker-1"],
        "emulate throttle": ["etcd", "master-1"],
        "emulate cordon": ["worker-1"],
        "emulate restrict": ["worker-1"],
        "emulate remove-peer": ["master-1"],
        "emulate halt": ["solana"],
        "emulate inject-log": ["oom-kill", "master-1"],
        "emulate inject": ["oom-kill"],
        "emulate seal": [],
        "emulate stop": ["master-1"],
        "emulate heal": [],
        "emulate kubeconfig": [],
    },
    "lab": {"lab": []},
    "dask": {"simulate": [*BASE_COMMANDS["simulate"], "--scheduler", "tcp://127.0.0.1:1"]},
}
WORKSPACE_COMMANDS = {
    "pause": [SPEC],
    "credentials": [SPEC],
    "backup": [SPEC],
    "restore": [SPEC, "--lost"],
    "share": [SPEC],
    "journal": ["verify", SPEC],
}
"""Commands that check the workspace before importing any extra."""


def list_commands() -> set[str]:
    """Return all command names, with subcommands prefixed by their group."""
    names = set()
    for name, command in typer.main.get_command(cli.app).commands.items():
        subcommands = getattr(command, "commands", None)
        names |= {name} if subcommands is None else {f"{name} {subcommand}" for subcommand in subcommands}
    return names


@pytest.fixture(scope="module")
def incident(tmp_path_factory: pytest.TempPathFactory) -> Path:
    from meshlab import reference
    from meshlab.incident.pipeline import analyse_recording

    folder = write_leader_failure(tmp_path_factory.mktemp("incident"))
    analyse_recording(folder, reference(), "night")
    return folder


@pytest.fixture(scope="module")
def command_results(
    unpacked_wheel: Path, incident: Path, tmp_path_factory: pytest.TempPathFactory
) -> dict[tuple[str, str], tuple[int, str, str]]:
    """Each command's exit code, stdout and stderr when run from the wheel without extras."""
    folder = tmp_path_factory.mktemp("alone")
    (folder / "notebooks").mkdir()
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-1"}}
    (folder / "nodes.json").write_text(json.dumps(node))
    hardened = (ROOT / "data/hardened.yaml").read_text()
    (folder / "upgraded.yaml").write_text(re.sub(r"(?<=hashicorp/vault:)[\d.]+", "2.99.0", hardened))
    (folder / "backed-up.yaml").write_text(hardened + "backups: {url: s3://acme/prod, region: us-east-1}\n")
    for name in ("data", "tests"):
        (folder / name).symlink_to(ROOT / name)
    kinds = {"base": BASE_COMMANDS, **COMMANDS_BY_EXTRA, "workspace": WORKSPACE_COMMANDS}
    invocations = {
        (kind, name): words for kind, commands in kinds.items() for name, words in commands.items()
    }
    lines = [
        [*name.split(), *(word.replace("INCIDENT", str(incident)) for word in words)]
        for (_, name), words in invocations.items()
    ]
    # Without the bucket's key, a plan could name that instead of the extra.
    keys = {"MESHLAB_BACKUP_KEY_ID": "alice", "MESHLAB_BACKUP_SECRET_KEY": "made-up"}
    result = subprocess.run(
        [sys.executable, str(Path(__file__).with_name("base_only.py"))],
        input=json.dumps(lines),
        cwd=folder,
        env={**os.environ, **keys, "PYTHONPATH": str(unpacked_wheel), "MESHLAB_STATE": str(folder / "state")},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    return dict(zip(invocations, map(tuple, json.loads(result.stdout)), strict=True))


def test_wheel_contains_data_and_notebooks(unpacked_wheel: Path) -> None:
    files = [*(ROOT / "data").rglob("*.*"), *(ROOT / "notebooks").glob("source/*.py")]
    assert [
        file for file in files if not (unpacked_wheel / "meshlab" / file.relative_to(ROOT)).exists()
    ] == []


def test_every_command_is_covered() -> None:
    tables = [set(BASE_COMMANDS), *map(set, COMMANDS_BY_EXTRA.values()), set(WORKSPACE_COMMANDS)]
    assert set().union(*tables) == list_commands()


@pytest.mark.parametrize("name", sorted(BASE_COMMANDS))
def test_base_command_succeeds(
    name: str, command_results: dict[tuple[str, str], tuple[int, str, str]]
) -> None:
    code, out, err = command_results["base", name]
    assert code == 0, err
    assert out or err


@pytest.mark.parametrize(
    ("extra", "name"), [(extra, name) for extra, commands in COMMANDS_BY_EXTRA.items() for name in commands]
)
def test_command_names_missing_extra(
    extra: str, name: str, command_results: dict[tuple[str, str], tuple[int, str, str]]
) -> None:
    code, _, err = command_results[extra, name]
    assert code == 2, err
    assert f"is not installed; it is part of meshlab[{extra}]." in err
    assert re.match("  (uv )?pip install ", err.splitlines()[-1])
    assert "Traceback" not in err


def test_workspace_commands_fail_cleanly(
    command_results: dict[tuple[str, str], tuple[int, str, str]],
) -> None:
    for name in WORKSPACE_COMMANDS:
        code, _, err = command_results["workspace", name]
        assert code == 2, err
        assert "Traceback" not in err


def test_unknown_module_error_is_reraised() -> None:
    error = ModuleNotFoundError("No module named 'nowhere'", name="nowhere.inside")
    with pytest.raises(ModuleNotFoundError) as raised:
        to_missing_extra_error(error)
    assert raised.value is error


def test_require_accepts_installed_modules() -> None:
    require_modules("numpy", "typer")


@pytest.mark.parametrize(
    ("package", "extra"), [("live", "live"), ("emulate", "emulate"), ("provision", "live"), ("views", "live")]
)
def test_importing_package_selects_extra(package: str, extra: str) -> None:
    code = compile("import hvac", f"{package}.py", "exec")
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(sys.modules, "hvac", None)
        with pytest.raises(ModuleNotFoundError) as raised:
            exec(code, {"__name__": f"meshlab.{package}.something"})
    error = to_missing_extra_error(raised.value)
    assert isinstance(error, MissingExtra)
    assert str(error).endswith(install_command(extra))


def test_imported_packages_are_declared() -> None:
    """A transitive dependency can disappear with any upgrade."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    lists = [project["dependencies"], *project["optional-dependencies"].values()]
    declared = {
        re.split(r"[\[<>=~!; ]", requirement)[0].replace("-", "_") for names in lists for requirement in names
    }
    distribution_names = {
        "IPython": "ipython",
        "celpy": "cel_python",
        "google": "protobuf",
        "grpc": "grpcio",
        "markdown_it": "markdown_it_py",
        "pydantic_core": "pydantic",
        "re2": "google_re2",
        "ruamel": "ruamel.yaml",
        "websocket": "websocket_client",
        "yaml": "pyyaml",
    }
    imported = set()
    for path in (ROOT / "src").rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Import):
                imported |= {alias.name.partition(".")[0] for alias in node.names}
            elif isinstance(node, ast.ImportFrom) and node.module:
                imported.add(node.module.partition(".")[0])
    third_party = {
        distribution_names.get(name, name) for name in imported - sys.stdlib_module_names - {"meshlab"}
    }
    assert third_party - declared == set()
