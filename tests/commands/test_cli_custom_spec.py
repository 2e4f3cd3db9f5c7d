"""The commands on a spec unlike the reference: other names, two regions, two Solana nodes, Vault on workers."""

from __future__ import annotations

import sys
from collections.abc import Callable
from itertools import combinations
from pathlib import Path

import pytest
from command_line import CliResult

from meshlab import load
from meshlab.views.text_table import text_table

SPEC = Path(__file__).parent / "own-design.yaml"
MASTERS = ("m1", "m2", "m3", "m4", "m5")


def test_renamed_workloads_appear_in_all_results(meshlab: Callable[..., CliResult]) -> None:
    available = meshlab("availability", str(SPEC), "--json").document["services"]
    assert {"sol", "vault", "ethereum", "tron"} <= set(available)
    resources = meshlab("capacity", str(SPEC), "--json").document["resources"]
    pairs = {(entry["subject"], entry["resource"]) for entry in resources}
    assert {("w1", "disk space"), ("w2", "memory"), ("secrets", "volume")} <= pairs
    items = {entry["item"]: entry for entry in meshlab("cost", str(SPEC), "--json").document["items"]}
    assert items["IP transit of the chains"]["count"] > 2 * 268


def test_forecasts_report_their_growth_basis(meshlab: Callable[..., CliResult]) -> None:
    resources = meshlab("capacity", str(SPEC), "--json").document["resources"]
    kinds = {"sourced", "partly estimated", "estimate", "no growth"}
    assert {entry["rests_on"] for entry in resources} == kinds
    assert all(bool(entry["growth_source"]) == (entry["rests_on"] != "no growth") for entry in resources)
    assert "partly estimated" in meshlab("capacity", str(SPEC), "--verbose").stdout


@pytest.mark.long
def test_advice_covers_every_control_plane_failure(meshlab: Callable[..., CliResult]) -> None:
    for count in range(len(MASTERS) + 1):
        for lost in combinations(MASTERS, count):
            result = meshlab("advise", str(SPEC), "--down", ",".join(lost), "--json")
            etcd = result.document["groups"][0]
            assert result.returncode == 0
            assert f"etcd has {5 - count} of 5 voters" in etcd["verdict"], lost


def test_advice_omits_degenerate_risk_interval(meshlab: Callable[..., CliResult]) -> None:
    """Rounding must not produce text such as 9.9e-05 (0.0001 to 0.0001)."""
    output = meshlab("advise", str(SPEC), "--down", "m1", "--verbose").stdout
    assert "risk of losing quorum" in output
    assert "(0.0001 to 0.0001)" not in output
    assert "(6e-05 to 6e-05)" not in output


def test_availability_omits_degenerate_interval(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    # The default rate of client faults has an interval.
    spec = load(SPEC).update("sol", software_faults="0/y").save(tmp_path / "cluster.yaml")
    output = meshlab("availability", str(spec), "--service", "sol").stdout
    assert "510 (510 to 510)" not in output
    assert " 510 " in output


def test_unroutable_request_has_zero_throughput(meshlab: Callable[..., CliResult]) -> None:
    result = meshlab("latency", str(SPEC), "--request", "api-read", "--without", ",".join(MASTERS), "--json")
    [entry] = result.document["requests"]
    assert entry["failing"] == 1
    assert entry["most"] == 0
    busy = meshlab("latency", str(SPEC), "--request", "api-read", "--load", "1e6", "--json").document[
        "requests"
    ][0]
    assert busy["saturated"] and busy["most"] > 0


def test_each_region_uses_regional_prices(meshlab: Callable[..., CliResult]) -> None:
    result = meshlab("cost", str(SPEC), "--verbose")
    assert "EC2 m6i.xlarge, eu-central-1" in result.stdout and "EC2 m6i.xlarge, eu-west-1" in result.stdout
    assert "using us-east-1" not in result.stdout


@pytest.mark.long
def test_default_search_skips_infeasible_designs(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    """The control plane cannot be spread over three regions, because latencies from eu-central-1 are unknown."""
    spec = tmp_path / "no-chains.yaml"  # With chains, the default search varies only those.
    load(SPEC).remove("sol").remove("ethereum").remove("tron").save(spec)
    result = meshlab("explore", str(spec), "--samples", "200", "--json")
    assert result.returncode == 0
    names = [entry["name"] for entry in result.document["designs"]]
    varied = [set(name.split(", ")) for name in names]
    assert any("zones=1" in entry for entry in varied)
    assert all({"zones=1", "zones=3"} & entry for entry in varied if "masters=3" in entry)
    explicit = meshlab("explore", str(SPEC), "--vary", "masters=3", "--vary", "zones=regions")
    assert explicit.returncode == 2
    assert "from eu-central-1 to two other regions" in explicit.stderr


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("capacity", "--horizon", "0"), "--horizon"),
        (("capacity", "--horizon", "-3mo"), "--horizon: must be a positive duration, got -3mo"),
        (("capacity", "--horizon", "0s"), "--horizon: must be a positive duration, got 0s"),
        (("report", "--horizon", "0s", "-o", "never.html"), "--horizon: must be a positive duration, got 0s"),
        (("report", "--growth", "inf", "-o", "never.html"), "--growth: must be a finite number"),
        (("latency", "--load", "inf"), "--load: must be a finite number"),
        (("latency", "--load", "-1"), "'--load'"),
        (("latency", "--without", "m9"), "unknown component 'm9'"),
        (("availability", "--mission", "3x"), "--mission: unknown unit 'x'"),
        (("availability", "--mission", "-3d"), "--mission: must be a positive duration, got -3d"),
        (("availability", "--mission", ""), "--mission: '' is not a duration"),
        (("availability", "--service", "solan"), "did you mean 'sol'"),
        (("advise", "--down", "m9"), "unknown component 'm9'"),
        *((("--seed", "-1", command), "'--seed'") for command in ("capacity", "latency", "cost", "explore")),
        (("report", "--seed", "-1", "-o", "never.html"), "'--seed'"),
        (("availability", "--seed", "-1"), "'--seed'"),
    ],
)
def test_error_names_the_invalid_input(
    meshlab: Callable[..., CliResult], args: tuple[str, ...], message: str
) -> None:
    command = next(word for word in args if word.isalpha() and word != "inf")
    rest = [word for word in args if word != command]
    result = meshlab(command, str(SPEC), *rest)
    assert result.returncode == 2
    assert message in result.stderr
    assert "Traceback" not in result.stderr
    assert result.stdout == ""


def test_folder_is_rejected_as_spec(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    result = meshlab("capacity", str(tmp_path))
    assert result.returncode == 2
    assert "is a folder, not a file" in result.stderr
    assert "Errno" not in result.stderr


@pytest.mark.parametrize("width", [80, 100, 140])
def test_row_labels_are_not_wrapped(monkeypatch: pytest.MonkeyPatch, width: int) -> None:
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True, raising=False)
    monkeypatch.setenv("COLUMNS", str(width))
    long_cell = "etcd quorum (disks and network)"
    columns = ["request", "p50", "p95", "p99", "p99 before", "mostly", "WireGuard (mean)", "at most", "note"]
    rows = [["vault-write", "9 ms", "9 ms", "9 ms", "9 ms", long_cell, "221 µs (12.6%)", "5,854", long_cell]]
    output = text_table("", columns, rows)
    assert "vault-write" in output
    if width >= 100:
        assert "WireGuard" in output and "network)" in output  # no word is split if all of them fit
    assert all(len(line) <= width for line in output.splitlines())


@pytest.fixture
def undersized_spec(tmp_path: Path) -> Path:
    """The spec with Tron moved to a machine that is too small for it."""
    spec = tmp_path / "small.yaml"
    text = SPEC.read_text()
    assert text.count("  - w4\n") == 1
    spec.write_text(text.replace("  - w4\n", "  - w5\n"))
    return spec


def test_shortage_is_reported_once(meshlab: Callable[..., CliResult], undersized_spec: Path) -> None:
    output = meshlab("capacity", str(undersized_spec), "--verbose").stdout
    assert output.count("cores, w5 has 8") == 1
    assert "secrets, tron need 12.65 cores, w5 has 8" in output
    assert "0 s (0 s" not in output
    assert ["w5", "cores", "0", "s"] in [line.split()[:4] for line in output.splitlines()]


@pytest.mark.parametrize("path", ["nowhere/diagram", "."])
def test_unwritable_output_exits_with_2(meshlab: Callable[..., CliResult], tmp_path: Path, path: str) -> None:
    file = str(tmp_path / path)
    for args in (
        ("show", str(SPEC), "--format", "mermaid", "-o", file),
        ("show", str(SPEC), "--format", "png", "-o", file),
    ):
        result = meshlab(*args)
        assert result.returncode == 2, args
        assert "cannot be written" in result.stderr
        assert "Traceback" not in result.stderr
