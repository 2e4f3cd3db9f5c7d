"""Tests for the table and JSON output of `meshlab availability --crews`."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest

from meshlab import cli

SPEC = str(Path(__file__).parents[3] / "data" / "reference.yaml")


def run_cli(monkeypatch: pytest.MonkeyPatch, *options: str) -> int:
    monkeypatch.setattr(sys, "argv", ["meshlab", "availability", SPEC, "--service", "solana", *options])
    with pytest.raises(SystemExit) as exit_info:
        cli.main()
    return int(exit_info.value.code or 0)


def test_json_reports_exact_method_and_state_count(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    options = ("--crews", "1", "--repair-order", "site,machine", "--inspection", "30m", "--mission", "30d")
    assert run_cli(monkeypatch, *options, "--json") == 0
    solana = json.loads(capsys.readouterr().out)["services"]["solana"]
    crews = solana["crews"]
    assert (crews["count"], crews["order"], crews["method"]) == (1, "priority", "exact")
    assert crews["why"].endswith(" states")
    low, high = crews["interval"]
    assert solana["unavailability"] < low <= crews["unavailability"] <= high  # an inspection takes time
    assert 0 < crews["mission"]["unavailability"] < crews["unavailability"]  # a mission starts all up


def test_table_compares_limited_and_unlimited_crews(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_cli(monkeypatch, "--crews", "1") == 0
    table = capsys.readouterr().out.partition("repair crews: 1, order: first come")[2]
    assert "with unlimited crews" in table
    assert "exact: " in table
