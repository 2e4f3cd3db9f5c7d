"""The bill, the plan, the what-if panel and the explorer report the same numbers for one design."""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import product
from pathlib import Path

import pytest
from typer.testing import CliRunner

from meshlab.capacity.evaluated_design import Conditions, EvaluatedDesign
from meshlab.capacity.explore import Exploration, Limits, explore
from meshlab.capacity.explore.formatting import format_baseline_notes, format_design_row
from meshlab.commands.cli import app
from meshlab.model.resolved_design import resolve
from meshlab.model.spec import reference
from meshlab.simulate.availability import availability
from meshlab.simulate.latency import latency
from support.forecasts import forecast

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
    lines = plan.read_text(encoding="utf-8").splitlines()
    today = next(line for line in lines if line.startswith("| today |"))
    assert f"[{mid:,.0f}](" in today and f"([{low:,.0f}](" in today and f" to [{high:,.0f}](" in today


@pytest.fixture(scope="module")
def with_switch() -> Exploration:
    return explore(
        reference(), ["tor=shared,own", "spare-workers=0,1"], limits=Limits(horizon=12), samples=400
    )


def test_current_design_matches_standalone_models(with_switch: Exploration) -> None:
    today = with_switch.today.measures
    for kind, actual in today.latency.items():
        expected = latency(reference(), kind).p99
        assert (actual.p99, actual.low, actual.high) == pytest.approx(
            (expected.value, expected.low, expected.high)
        )
    exact = availability(reference())
    for name, down in today.downtime.items():
        assert down.point == pytest.approx(exact[name].unavailability, rel=1e-9)
    # A chain's own CPU and memory limits can be raised without a purchase, so they do not count.
    pod_limits = set(product(("solana", "ethereum", "tron"), ("cores", "memory")))
    within = [r.within_horizon for r in forecast(reference()) if (r.subject, r.resource) not in pod_limits]
    assert today.exhausted_within(24.0) >= max(within) - 0.001 > 0


def test_difference_is_added_to_baseline_cost(with_switch: Exploration) -> None:
    comparison = with_switch.recommendation.comparison
    assert comparison is not None and with_switch.recommendation.design == "spare-workers=1, tor=shared"
    chosen = with_switch[with_switch.recommendation.design]
    base = with_switch.base
    assert chosen.measures.cost_mid == pytest.approx(base.measures.cost_mid + comparison.costs.mid)
    assert comparison.costs.low < comparison.costs.mid < comparison.costs.high
    raw = float(base.measures.cost.mean()) - float(with_switch.today.measures.cost.mean())
    assert base.measures.cost_mid - with_switch.today.measures.cost_mid == pytest.approx(raw, rel=0.1)


def test_refined_baseline_cost_is_explained(with_switch: Exploration) -> None:
    """The spec models the switch as a free link. As a priced device it gets a separate row."""
    assert with_switch.today.design.topology == reference()
    assert with_switch.base.design.name == "tor=shared"
    assert format_design_row(with_switch.today, with_switch)[-2].startswith("at least 2,35")
    first, second = format_baseline_notes(with_switch)
    assert "tor=shared is the current design" in first and "switch" in first
    extra_cost = with_switch.base.measures.cost_mid - with_switch.today.measures.cost_mid
    assert 90 < extra_cost < 120 and f"{extra_cost:+,.0f} USD per month" in first
    assert second.endswith("relative to tor=shared")
    assert format_baseline_notes(explore(reference(), ["masters=3,5"], samples=300)) == []


def test_refined_baseline_is_never_recommended(with_switch: Exploration) -> None:
    assert with_switch.recommendation.baseline == "tor=shared"
    assert not any(alternative.design == "today" for alternative in with_switch.recommendation.alternatives)
    stays = explore(reference(), ["tor=shared,own"], limits=Limits(horizon=12), samples=400)
    assert stays.recommendation.design == "today"
    assert [alternative.differs for alternative in stays.recommendation.alternatives] == ["tor=own"]
