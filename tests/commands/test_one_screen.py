"""By default, every command and result opens with its answer and fits on 25 lines of 120 columns."""

from __future__ import annotations

import json
import math
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pandas as pd
import pytest
import typer
from command_line import CliResult

from meshlab import compare, new_cluster, starter
from meshlab.api.result import Table
from meshlab.commands import cli
from meshlab.commands.screen import format_screen

Run = Callable[..., CliResult]
ROOT = Path(__file__).parents[2]
EXAMPLES = (
    "init project --from crowded.yaml",
    "import design.md -o imported.yaml",
    "show crowded.yaml",
    "review reference --fail-on never",
    "review crowded.yaml --fail-on never",
    "review starter --to talos=1.14,kubernetes=1.37",
    "check reference --against reference",
    "fail reference us-east-1a worker-1",
    "simulate starter --scenario rolling-upgrade --replicates 1",
    "simulate crowded.yaml --scenario lose-worker --replicates 1",
    "availability starter --mission 30d",
    "availability reference --service etcd",
    "availability reference --objective 99.9%",
    "availability reference hardened --objective 99.9%",
    "latency reference --samples 100 --without master-1",
    "cost reference --samples 100",
    "cost crowded.yaml --samples 100 --by workload",
    "rightsize reference",
    "headroom starter",
    "advise reference --down master-1,master-2",
    "advise starter --down cp-1,worker-1 --state cp-2=sealed",
    "calibrate starter --from cp-1.prom",
    "validate etcd",
    "availability crowded.yaml",
    "capacity starter --samples 100",
    "capacity reference --samples 100",
    "explore starter --samples 100",
    "explore starter --samples 100 --vary voters=all",
    "latency reference --samples 100 --control-plane-rtt 90ms",
    "report reference -o plan.html --samples 100",
)
LIVE_COMMANDS = {
    *("doctor", "plan", "apply", "destroy", "status", "pause", "drift", "media", "export", "credentials"),
    *("backup", "restore", "share", "journal", "snapshot", "triage", "diff", "observe", "demo", "lab"),
    *(f"incident {name}" for name in ("explain", "cause", "edit", "watch", "collect", "ingest")),
    *(f"incident {name}" for name in ("events", "serve", "keep", "recheck")),
    *(f"emulate {name}" for name in ("up", "status", "etcd", "down", "kill", "restart")),
    *(f"emulate {name}" for name in ("no-capacity", "api-faults", "skew", "lose-disk", "pull-disk", "fill")),
    *(
        f"emulate {name}"
        for name in ("pause", "throttle", "stall-disk", "fill-disk", "member", "delete-node")
    ),
    *(f"emulate {name}" for name in ("unlink", "hide-metrics", "cordon", "restrict", "halt", "inject-log")),
    *(f"emulate {name}" for name in ("seal", "remove-peer", "stop", "partition", "mtu-blackhole", "delay")),
    *(f"emulate {name}" for name in ("heal", "kubeconfig", "inject")),
}
"""The commands that need a cluster, an incident or a server, and so have no example here."""
FSYNC_METRICS = """\
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.001"} 100
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.002"} 600
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.004"} 950
etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 1000
etcd_disk_wal_fsync_duration_seconds_sum 2.1
etcd_disk_wal_fsync_duration_seconds_count 1000
"""


@pytest.fixture(scope="module")
def inputs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The examples' files. The crowded cluster has more machines and workloads than a screen has lines."""
    folder = tmp_path_factory.mktemp("inputs")
    spec = folder / "crowded.yaml"
    new_cluster("crowded", workers=26, cores=8, memory="32GiB", monthly_cost=100).save(spec)
    applications = [
        {"name": f"payment-gateway-{number}", "machines": ["worker-1"], "memory": "1GiB"}
        for number in range(26)
    ]
    spec.write_text(f"{spec.read_text()}\napplications: {json.dumps(applications)}\n")
    (folder / "design.md").write_text((ROOT / "tests/data/design.md").read_text())
    (folder / "cp-1.prom").write_text(FSYNC_METRICS)
    return folder


def replay_validation(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make `validate` report a recorded experiment instead of starting etcd."""

    async def load_recording(*_: object, **__: object) -> Any:
        return json.loads(min((ROOT / "data/validation").glob("etcd-3-kill-*.json")).read_text())

    monkeypatch.setattr("meshlab.validation.runner.measure_real_system", load_recording)


def test_every_command_is_listed() -> None:
    root: Any = typer.main.get_command(cli.app)
    registered = set()
    for name, command in root.commands.items():
        leaves = getattr(command, "commands", {"": command})
        registered |= {f"{name} {leaf}".strip() for leaf in leaves}
    assert registered == LIVE_COMMANDS | {example.split()[0] for example in EXAMPLES}


@pytest.mark.long
@pytest.mark.parametrize("example", EXAMPLES)
def test_default_output_fits_one_screen(
    meshlab: Run, inputs: Path, monkeypatch: pytest.MonkeyPatch, example: str
) -> None:
    monkeypatch.chdir(inputs)
    monkeypatch.setenv("COLUMNS", "120")
    arguments = example.split()
    if arguments[0] == "validate":
        replay_validation(monkeypatch)
        arguments += ["--simulations", "100"]
    result = meshlab(*arguments)
    text = result.stdout + result.stderr
    lines = text.splitlines()
    assert result.returncode == 0, text
    assert len(lines) <= 25 and max(map(len, lines)) <= 120, text
    assert lines[0] and "─" not in "".join(lines[:3]), "a table comes before the answer"


def test_rows_give_way_to_assumptions_and_the_next_action() -> None:
    rows = [[f"row-{number}"] for number in range(40)]
    notes = [f"assumption-{number}" for number in range(10)]
    short, full = (
        format_screen(["answer"], ["name"], rows, notes, closing=["action"], verbose=verbose).splitlines()
        for verbose in (False, True)
    )
    assert len(short) == 25 and {"answer", "row-14", "action"} <= set(short)
    assert [line for line in short if line in notes] == notes[:3]
    assert "25 more rows" in short[-1] and "7 more notes" in short[-1]
    assert {"row-39", *notes} <= set(full) and full[-1] == "action"


def test_capacity_folds_all_but_three_notes(meshlab: Run) -> None:
    command = ("capacity", "starter", "--samples", "100")
    *_, notes = meshlab(*command).stdout.split("\n\n")
    *shown, footer = notes.splitlines()
    caveats = json.loads(meshlab(*command, "--json").stdout)["notes"]
    assert len(shown) == 3 and "more notes" in footer
    assert caveats[-1][1:] not in notes and caveats[-1][1:] in meshlab(*command, "--verbose").stdout


def test_short_advice_keeps_every_prohibition(meshlab: Run) -> None:
    command = (
        "advise",
        "reference",
        "--down",
        "master-1,worker-1,worker-2,omni",
        "--state",
        "master-2=sealed",
    )
    groups = json.loads(meshlab(*command, "--json").stdout)["groups"]
    prohibitions = [rule["what"] for group in groups for rule in group["must_not"]]
    short = meshlab(*command).stdout
    assert prohibitions and all(prohibition in short for prohibition in prohibitions)


def test_a_wide_and_long_result_fits_one_screen() -> None:
    frame = pd.DataFrame({column: ["several words " * 6] * 50 for column in "abc"})
    lines = repr(Table("answer", frame, ["assumption"] * 30)).splitlines()
    assert sum(math.ceil(len(line) / 120) for line in lines) == len(lines) <= 25
    assert lines[0] == "answer" and any("several words" in line for line in lines)


@pytest.mark.parametrize(("replicas", "is_blocked"), [(2, False), (3, True)])
def test_capacity_names_replicas_that_placement_rules_keep_pending(replicas: int, is_blocked: bool) -> None:
    cluster = new_cluster("rack", workers=3, cores=8, memory="32GiB").add_workload(
        "edge", replicas=replicas, cores=1, memory="1GiB", anti_affinity=["node"]
    )
    notes = cluster.capacity(samples=100).notes
    assert any("Pending" in note and "edge" in note for note in notes) == is_blocked


@pytest.mark.long
@pytest.mark.parametrize("horizon", ["18mo", "36mo"], ids=["one lasts", "none lasts"])
def test_a_comparison_names_the_design_that_lasts_longest(horizon: str) -> None:
    title = compare({"full": starter(), "lean": starter().remove("jobs")}, horizon=horizon, samples=100).title
    capacity = title[title.index("N+1") :]
    assert "lean" in capacity and "full" not in capacity


def test_the_starter_meets_the_recommended_sizes() -> None:
    forecast = starter().capacity(horizon="1mo", samples=100).to_dict()
    assert forecast["below_recommendation"] == forecast["shortages"] == forecast["not_known"] == []
