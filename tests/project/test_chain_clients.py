"""A chain client consists of its own files and one entry in a table."""

from __future__ import annotations

import ast
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from meshlab.model import InputError, data_files
from meshlab.model.profiles import CHAIN_BY_PROGRAM, CHAINS
from meshlab.simulate.parameters import Parameters

ROOT = Path(__file__).parents[2]
SOURCE = ROOT / "src/meshlab"
CLIENT_NAME = re.compile(rf"(?<![a-z])(?:{'|'.join([*CHAINS, *CHAIN_BY_PROGRAM])})(?![a-z])", re.IGNORECASE)
OWN_FILES = {
    "model/profiles/table.py",
    "model/profiles/ethereum_options.py",
    "model/profiles/reth_snapshots.py",
    "model/profiles/tron_config.py",
    *(f"model/profiles/{program}.py" for program in CHAIN_BY_PROGRAM),
    "provision/maintenance/rotation/jwt.py",  # The plan of `--rotate-jwt`, an operation of Ethereum only.
    *(
        f"{folder}/{role}.py"
        for role in CHAINS
        for folder in ("model/profiles", "incident/parse/parsers/chains", "emulate/pods/chain")
    ),
}
PERMITTED_TEXT = (
    r"https://\S+",  # Citations.
    "solana-sysctls|kubernetes.solana-identity",  # Released ids of a review rule and an operation.
    "^(ethereum jwt|Ethereum engine JWT secret|Solana identity)$",  # Entries in users' secret stores.
    "JWT secret of the Ethereum clients",  # The help of `--rotate-jwt`.
    "^Image of Ethereum's consensus client.*",  # The help of `consensus-image`.
    "the Agave image, the addresses",  # A comment in the examples of earlier releases.
    "Solana, Ethereum and Tron",  # What `init` says that `hardened` runs.
    ".*bastion.*lighthouse.*",  # In a diagram, a lighthouse is the hub of a Nebula VPN.
)

USE_NEW_CHAIN = """
import json, pathlib
import meshlab
from meshlab.incident.pipeline import analyse_files
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.monitoring import describe_monitoring_gaps, find_monitored_cluster

cluster = meshlab.load("cluster.yaml")
plan = cluster.plan()
incident = analyse_files([pathlib.Path("node.log")], pathlib.Path("incident"))
monitored = find_monitored_cluster(PlanBuilder(cluster, meshlab.Target("here", pathlib.Path("state"))))
stated = cluster.update("quartz", software_faults="0.3/y")
print(json.dumps({
    "review": cluster.review().to_frame().reset_index().to_dict("records"),
    "capacity": cluster.capacity(samples=100).to_dict(),
    "availability": [each.availability("quartz").services["quartz"].to_dict() for each in (cluster, stated)],
    "steps": {step.id: dict(step.settings) for step in plan.plan},
    "alerts": json.dumps(monitored.build_rules()),
    "gaps": list(describe_monitoring_gaps(cluster.topology)),
    "causes": incident.to_dict()["ranking"]["causes"],
}, default=str))
"""


def find_client_names(source: str) -> list[int]:
    """Return the lines whose strings or imports name a chain or client. Docstrings may give them as examples."""
    if not CLIENT_NAME.search(source.replace(r"\b", " ")):
        return []
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    lines = []
    for node in nodes:
        if isinstance(node, ast.Constant) and node not in docstrings:
            text = re.sub("|".join([*PERMITTED_TEXT, r"\\b"]), " ", str(node.value))
        elif isinstance(node, ast.Import | ast.ImportFrom):
            text = ast.unparse(node)
        else:
            continue
        if CLIENT_NAME.search(text):
            lines.append(node.lineno)
    return lines


@pytest.mark.long
def test_clients_are_named_only_in_their_own_files() -> None:
    places = [
        f"{name}:{line}"
        for path in sorted(SOURCE.rglob("*.py"))
        if (name := path.relative_to(SOURCE).as_posix()) not in OWN_FILES
        for line in find_client_names(path.read_text(encoding="utf-8"))
    ]
    assert places == [], "read the value from a field of ChainProfile or EmulatedClient"


@pytest.mark.parametrize(
    ("source", "lines"),
    [
        ('role == "tron"', [1]),
        (r'pattern = r"vault|\bgeth\b"', [1]),
        ('text = f"{node} runs Lighthouse"', [1]),
        ("from meshlab.model.profiles.solana import SOLANA", [1]),
        ('"""Such as Solana."""\nword = "strong"', []),
    ],
)
def test_client_name_is_detected(source: str, lines: list[int]) -> None:
    assert find_client_names(source) == lines


@pytest.mark.parametrize("role", CHAINS)
def test_chain_has_the_parameters_that_simulation_needs(role: str) -> None:
    required = {
        f"{role}.{name}" for name in ("block-time", "catch-up", "health-limit", "warm-restart", "resync")
    }
    assert required | {CHAINS[role].resync_parameter} <= Parameters.defaults().rows.keys()


@pytest.mark.parametrize("role", CHAINS)
def test_profile_and_replay_rate_match_the_block_time(role: str) -> None:
    parameters = Parameters.defaults()
    assert CHAINS[role].block_interval == parameters.value(f"{role}.block-time")
    assert parameters[f"{role}.catch-up"].low > 1 / CHAINS[role].block_interval


@pytest.mark.parametrize("text", ["", "client,part,images,mode\n"])
def test_chain_table_with_another_header_is_rejected(text: str, tmp_path: Path, monkeypatch) -> None:
    path = tmp_path / "clients.csv"
    path.write_text(text)
    find = data_files.bundled_path
    monkeypatch.setattr(data_files, "bundled_path", lambda name: path if "chains/" in name else find(name))
    with pytest.raises(InputError, match=re.escape(str(path))):
        data_files.read_bundled_csv.__wrapped__("clients.csv")


def install_with_example_chain(package: Path) -> None:
    """Copy meshlab, add the files of an invented chain, and register it."""
    shutil.copytree(SOURCE, package, ignore=shutil.ignore_patterns("*.pyc.*"))  # bytecode being written
    shutil.copytree(ROOT / "data", package / "data")
    shutil.copytree(ROOT / "pods", package / "pods")
    shutil.copytree(ROOT / "tests/data/example-chain", package, dirs_exist_ok=True)
    table = package / "model/profiles/table.py"
    entries = "CHAINS = {chain.name: chain for chain in ("
    table.write_text(table.read_text().replace(entries, f"from .quartz import QUARTZ\n{entries}QUARTZ, "))


def use_example_chain(folder: Path) -> dict[str, Any]:
    """Replace Tron in `hardened` with the example chain, and return what meshlab answers."""
    spec = (ROOT / "data/hardened.yaml").read_text()
    spec = re.sub(r"tronprotocol/java-tron:[\w.-]+", "example/quartzd:v1.9.0", spec)
    spec = spec.replace("role: tron\n    mode: full", "role: tron\n    mode: pruned")
    (folder / "cluster.yaml").write_text(re.sub(r"\btron\b", "quartz", spec))
    (folder / "node.log").write_text("QZ|2026-05-02T03:04:05.120Z|lattice cracked at 7411\n")

    environment = os.environ | {"PYTHONPATH": str(folder)}
    output = subprocess.check_output([sys.executable, "-c", USE_NEW_CHAIN], cwd=folder, env=environment)
    return json.loads(output)


@pytest.mark.long
def test_new_chain_without_a_height_metric_is_planned_without_its_alerts(tmp_path: Path) -> None:
    install_with_example_chain(tmp_path / "meshlab")
    (tmp_path / "meshlab/data/chains/quartz/metrics.csv").unlink()

    answers = use_example_chain(tmp_path)

    assert "kubernetes/quartz-0-statefulset" in answers["steps"]
    assert "chain-ethereum" in answers["alerts"] and "chain-quartz" not in answers["alerts"]
    assert any(gap.startswith("quartz ") for gap in answers["gaps"])


@pytest.mark.long
def test_new_chain_is_reviewed_sized_planned_and_triaged(tmp_path: Path) -> None:
    install_with_example_chain(tmp_path / "meshlab")
    answers = use_example_chain(tmp_path)

    rules = {finding["rule"] for finding in answers["review"] if "quartz" in finding["components"]}
    assert "chain-client-too-old" in rules

    needs = {row["workload"]: row for row in answers["capacity"]["needs"]}
    assert needs["quartz"]["memory"]["least"] == 741e9
    assert ("worker-3", "memory") in {
        (row["machine"], row["resource"]) for row in answers["capacity"]["does_not_fit"]
    }

    steps = answers["steps"]
    [container] = steps["kubernetes/quartz-0-statefulset"]["manifest"]["spec"]["template"]["spec"][
        "containers"
    ]
    assert container["args"] == ["-datadir=/data", "-metrics=7412"]
    assert [port["containerPort"] for port in container["ports"]] == [7411, 7412, 7410]
    assert container["startupProbe"]["httpGet"] == {"path": "/status", "port": 7411}
    assert json.dumps(steps["omni/cluster"]["nodes"]).count('"fs.file-max": "741100"') == 2
    assert "quartz_height" in answers["alerts"]

    # The chain has no `software-faults` parameter, so only the spec can give the rate.
    unknown, stated = answers["availability"]
    assert (unknown["software_min_per_year"], unknown["unrated"]) == (None, ["quartzd fault (quartz)"])
    assert stated["upgraded"]["software_min_per_year"] > 0 and not stated["unrated"]

    cause = answers["causes"][0]
    assert (cause["fault"], cause["components"]) == ("damaged-chain", ["quartz"])
