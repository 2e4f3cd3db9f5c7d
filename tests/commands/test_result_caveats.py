"""Incomplete answers are flagged: missing failure rates, no services, outages cut off by the horizon."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from meshlab.api.result import format_seconds

ETCD = "raft-groups: [{name: etcd, engine: etcd, voters: [node]}]"
RATE = ", fails: 1/y, repair: 1h"


def write_spec(folder: Path, services: str = ETCD, machine: str = "", site: str = "") -> str:
    file = folder / "cluster.yaml"
    file.write_text(
        f"meshlab: v1\nname: small\nsites: [{{name: hall{site}}}]\n"
        f"machines: [{{name: node, role: control-plane, site: hall{machine}}}]\n{services}\n"
    )
    return str(file)


def find_row(text: str, service: str) -> list[str]:
    return next(line.split() for line in text.splitlines()[1:] if line.startswith(service))


def test_a_spec_without_services_is_refused(meshlab, tmp_path: Path) -> None:
    result = meshlab("availability", write_spec(tmp_path, ""), "--mission", "1d")
    assert result.returncode == 2 and "raft-groups" in result.stderr and not result.stdout


@pytest.mark.parametrize(
    ("machine", "site", "unrated", "expected"),
    [("", "", ["node", "hall"], "unknown"), (RATE, "", ["hall"], "≤99.989"), (RATE, RATE, [], "99.977")],
)
def test_missing_failure_rates_are_flagged(meshlab, tmp_path: Path, machine, site, unrated, expected) -> None:
    file = write_spec(tmp_path, ETCD, machine, site)
    document = json.loads(meshlab("availability", file, "--json").stdout)
    assert document["services"]["etcd"]["unrated"] == unrated
    text = meshlab("availability", file).stdout
    assert find_row(text, "etcd")[1] == expected and "inf" not in find_row(text, "etcd")
    assert ("Set `fails`" in text) == ("notes" in document) == bool(unrated)


@pytest.mark.parametrize(("horizon", "truncated"), [("10m", True), ("4h", False)])
def test_an_outage_at_the_horizon_is_a_lower_bound(meshlab, horizon: str, truncated: bool) -> None:
    command = (
        "simulate",
        "reference",
        "--scenario",
        "cut-datacentre",
        "--replicates=2",
        "--horizon",
        horizon,
    )
    mesh = json.loads(meshlab(*command, "--json").stdout)["services"]["mesh"]
    assert (mesh["truncated"], mesh["recovered"]) == (truncated, 0.0 if truncated else 1.0)
    text = meshlab(*command).stdout
    assert find_row(text, "mesh")[1].startswith("≥") == ("bound" in text) == truncated


def test_lost_redundancy_is_shown_as_time_degraded(meshlab) -> None:
    command = ("simulate", "reference", "--scenario", "lose-zone", "--replicates=2", "--horizon=10m")
    etcd = json.loads(meshlab(*command, "--json").stdout)["services"]["etcd"]
    assert etcd["degraded_p50_s"] + etcd["downtime_s"]["p50"] == pytest.approx(300.0)
    assert (etcd["recovered"], etcd["still_degraded"]) == (1.0, 1.0)
    row = " ".join(find_row(meshlab(*command).stdout, "etcd"))
    assert row.endswith(f"≥{format_seconds(etcd['degraded_p50_s'])}")
