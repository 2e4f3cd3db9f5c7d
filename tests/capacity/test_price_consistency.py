"""The bill, the plan, the what-if panel and the explorer report the same numbers for one design."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from typer.testing import CliRunner

from meshlab.capacity.evaluated_design import Conditions, EvaluatedDesign
from meshlab.commands.cli import app
from meshlab.model.resolved_design import resolve
from meshlab.model.spec import reference

ROOT = Path(__file__).parents[2]
SPEC = str(ROOT / "data" / "reference.yaml")
MONTH = 31_557_600.0 / 12


def run_json(*arguments: str) -> dict[str, object]:
    result = CliRunner().invoke(app, [*arguments, "--json"])
    assert result.exit_code == 0, result.output
    document: dict[str, object] = json.loads(result.stdout)
    return document


def collect_prices() -> Iterator[tuple[str, tuple[float, float, float]]]:
    """Yield the low, median and high monthly cost of the reference design from each entry point."""
    bill = run_json("cost", SPEC)["total"]
    yield "cost", (bill["low"], bill["mid"], bill["high"])  # type: ignore[index]
    panel = EvaluatedDesign(resolve(reference()), Conditions(24 * MONTH)).cost.monthly
    yield "what-if", (panel.low, panel.mid, panel.high)
    for arguments in ((), ("--vary", "masters=3,5"), ("--vary", "tor=shared,own"), ("--load", "100")):
        small_search = ("--samples", "300", "--vary", "zones=1,3")
        [today, *_] = run_json("explore", SPEC, *small_search, *arguments)["designs"]  # type: ignore[misc]
        cost = today["cost_per_month"]
        yield f"explore {' '.join(arguments)}", (cost["p05"], cost["p50"], cost["p95"])


@pytest.mark.long
def test_all_commands_report_same_price(tmp_path: Path) -> None:
    (_, bill), *others = collect_prices()
    for name, price in others:
        assert price == pytest.approx(bill, abs=0.01), name
    low, mid, high = bill
    shown = f"{mid:,.0f} ({low:,.0f} to {high:,.0f})"
    plan = tmp_path / "plan.md"
    answer = run_json("report", SPEC, "-o", str(plan), "--vary", "tor=shared,own")["answer"]
    summary = {question: line for question, _, line in answer}  # type: ignore[attr-defined]
    assert summary["At what price?"].startswith(f"at least {shown} USD")
