"""The capacity plan: source links for every number, agreement between formats, and reproducibility."""

from __future__ import annotations

import csv
import io
import re
from dataclasses import replace
from pathlib import Path

import pytest
from report_page import find_markdown_numbers, find_numbers, parse_page

import meshlab
from meshlab.base.reporting.blocks import Basis, Number, to_plain_text
from meshlab.capacity.cost import monthly_cost
from meshlab.capacity.report import (
    Answers,
    Report,
    capacity_plan,
    compute_answers,
    html,
    markdown,
    numbered,
)
from meshlab.capacity.report.formatting import money, quantity, service, share, span
from meshlab.capacity.whatif import Change, apply_change
from meshlab.model import Topology
from meshlab.model.data_files import read_bundled_csv
from meshlab.model.resolved_design import resolve
from meshlab.model.spec import reference
from meshlab.simulate.availability import availability
from support.forecasts import forecast_with_growth
from support.message_values import extract_values
from support.report_tables import find_table

SAMPLES = 500
HORIZON_S = 2 * 31_557_600.0


@pytest.fixture(scope="module")
def analysis() -> Answers:
    return compute_answers(reference(), samples=SAMPLES, growth=1.5, load=50.0, horizon=HORIZON_S)


@pytest.fixture(scope="module")
def report(analysis: Answers) -> Report:
    return capacity_plan(analysis, design="reference.yaml")


@pytest.fixture(scope="module")
def page(report: Report) -> str:
    return html(report)


def test_every_number_is_linked(page: str) -> None:
    """Unlinked text may contain digits only in names (worker-3, p95) and prefix lengths (/24)."""
    assert find_numbers(" ".join(parse_page(page).unlinked_text)) == []


def test_numbers_link_to_method_and_source(page: str, report: Report) -> None:
    document = parse_page(page)
    assert len(document.ids) == len(set(document.ids))
    internal = [link for link in document.links if not link.target.startswith("https://")]
    assert {link.target[1:] for link in internal} <= set(document.ids)
    assert all(link.target.startswith("#") for link in internal)
    numbers = [link for link in document.links if link.number]
    assert len(numbers) > 200
    for target in {link.target[1:] for link in numbers}:
        hrefs = document.links_by_ancestor[target]
        assert any(href.startswith("#method-") for href in hrefs), target
        assert any(href.startswith("#source") for href in hrefs), target
    assert all(basis.sources for basis in report.bases())


def test_sources_resolve_to_tables_or_spec(report: Report) -> None:
    tables: dict[str, dict[str, str]] = {}
    for name, keys in {
        "prices.csv": [],
        "latency.csv": ["quantity"],
        "traffic.csv": ["quantity"],
        "explore.csv": ["quantity"],
        "growth.csv": [],
        "needs.csv": [],
        "parameters.csv": ["name"],
    }.items():
        with io.StringIO(read_bundled_csv(name)) as file:
            tables[f"data/{name}"] = {
                ", ".join(row[key] for key in keys) or format_row_label(row): row["source"]
                for row in csv.DictReader(file)
            }
    cited = [source for source in report.sources.values() if source.place.startswith("data/")]
    assert len(cited) > 40
    for source in cited:
        table, _, row = source.place.partition(": ")
        assert source.text.startswith(tables[table][row])
    others = [source.place for source in report.sources.values() if source not in cited]
    assert all(place.startswith(("reference.yaml: ", "plan setting: ")) for place in others)
    assert all(source.text for source in report.sources.values())


def format_row_label(row: dict[str, str]) -> str:
    """Return a label such as ``m6i.xlarge eu-west-1`` or ``ethereum/execution geth full, size``."""
    if "item" in row:
        return f"{row['item']} {row['region']}".strip()
    since = f"since {row['since']}" if row["since"] else ""
    return (
        f"{' '.join(filter(None, (row['workload'], row['client'], row['mode'], since)))}, {row['quantity']}"
    )


def test_every_listed_source_is_cited(page: str) -> None:
    document = parse_page(page)
    cited = {link.target[1:] for link in document.links}
    listed = {name for name in document.ids if re.match(r"source\d|method-|basis\d", name)}
    assert listed <= cited


def test_markdown_and_html_have_same_numbers(page: str, report: Report) -> None:
    text = markdown(report)
    shown = [(link.text, link.target[1:]) for link in parse_page(page).links if link.number]
    assert find_markdown_numbers(text) == shown
    anchors = re.findall(r'<a id="([^"]+)">', text)
    assert len(anchors) == len(set(anchors))
    assert set(re.findall(r"\]\(#([^)]+)\)", text)) == set(anchors)


def test_page_is_deterministic_per_seed(report: Report, page: str) -> None:
    cluster = reference()

    def render(seed: int) -> str:
        result = compute_answers(
            cluster, samples=SAMPLES, growth=1.5, load=50.0, horizon=HORIZON_S, seed=seed
        )
        return html(capacity_plan(result, design="reference.yaml"))

    assert render(0) == page
    assert render(1) != page


def test_page_loads_no_external_resources(page: str, report: Report) -> None:
    with_picture = html(report, {"availability": b"png"})
    assert "default-src 'none'" in page
    assert parse_page(page).resource_urls == []
    assert [src[:22] for src in parse_page(with_picture).resource_urls] == ["data:image/png;base64,"]
    assert "<script" not in page and "@import" not in page and "url(" not in page


def test_report_numbers_match_models(report: Report) -> None:
    """Recompute each number with the report's seed and sample count."""
    cells = {to_plain_text(row[0]): row for row in get_table_rows(report, "Expected downtime")}
    for name, result in availability(reference()).items():
        row = cells[service(name)]
        shown = float(to_plain_text(row[1]).removesuffix(" %"))
        assert 100 - shown == pytest.approx(100 * result.unavailability, rel=0.1)
        assert abs(float(to_plain_text(row[2])) - result.nines) <= 0.05
    total = monthly_cost(reference(), samples=SAMPLES)[-1]
    bill = {to_plain_text(row[0]): row for row in get_table_rows(report, "Monthly cost")}
    assert to_plain_text(bill["total"][2]) == f"at least {money(total.monthly.mid)}"  # Omni is unpriced


def test_report_dates_match_forecast(analysis: Answers) -> None:
    """The median matches exactly, and a forecast up to each percentile's date returns that percentile."""
    finite = [runout for runout in analysis.runouts if 0 < runout.p90 < float("inf")]
    assert len(finite) >= 3
    for runout in finite:
        assert runout.p50 == runout.resource.days_left.mid
        for probability, days in ((0.1, runout.p10), (0.5, runout.p50), (0.9, runout.p90)):
            by_then = forecast_with_growth(reference(), horizon=86_400 * days, growth=1.5, samples=SAMPLES)
            within = {(result.subject, result.resource): result.within_horizon for result in by_then}
            assert within[runout.resource.subject, runout.resource.resource] == pytest.approx(
                probability, abs=2 / SAMPLES
            )


def test_summary_explains_capacity_shortfall() -> None:
    cluster = reference()
    tron = replace(cluster.workload("tron"), machines=("worker-2",))
    plan = capacity_plan(compute_answers(cluster.with_component(tron), samples=200))
    answer = {row[0]: row for row in plan.summary.list_rows()}
    assert answer["Is it big enough?"][1] == "✖ no"
    # The one further shortfall is Tron's volume: on a shared disk, it is limited to its request.
    assert extract_values(answer["Is it big enough?"][2]) == ["18.15", "worker-2", "16", "1"]


def test_summary_names_saturated_stage() -> None:
    tron = replace(reference().workload("tron"), max_requests_per_second=100)
    plan = capacity_plan(compute_answers(reference().with_component(tron), load=350.0, samples=200))
    answer = {row[0]: row for row in plan.summary.list_rows()}
    assert "tron's replica on worker-3 saturates at 300 " in answer["Is it fast enough?"][2]
    assert parse_page(html(plan)).ids


@pytest.mark.parametrize("without", ["dc-1", "us-east-1", "omni", "etcd"])
def test_partial_topology_gets_valid_report(without: str) -> None:
    smaller = reference().without(without)
    plan = capacity_plan(compute_answers(smaller, samples=200))
    page = parse_page(html(plan))
    assert find_numbers(" ".join(page.unlinked_text)) == []
    assert {link.target[1:] for link in page.links if link.target.startswith("#")} <= set(page.ids)
    assert find_markdown_numbers(markdown(plan)) == [(x.text, x.target[1:]) for x in page.links if x.number]


def test_spec_text_is_escaped(analysis: Answers) -> None:
    evil = replace(analysis, design=resolve(replace(analysis.topology, name="<script>x</script>|*")))
    plan = capacity_plan(evil, design="a<b>|c.yaml")
    assert "<script>" not in html(plan) and "<b>" not in html(plan)
    assert "<script>" not in markdown(plan) and "a<b>|c" not in markdown(plan)


def test_comparison_shows_only_changed_metrics(tmp_path: Path) -> None:
    other = {"one more worker": apply_change(reference(), Change(workers=1))}
    [written] = meshlab.reference().report(tmp_path / "plan.html", against=other, samples=100).pages
    rows = {to_plain_text(row[0]): row for row in get_table_rows(written.report, "Results by design")}
    [(_, before, after)] = (row for name, row in rows.items() if name.startswith("tron: down"))
    assert float(to_plain_text(after).removeprefix("● ")) < float(to_plain_text(before))
    assert not [name for name in rows if name.startswith("etcd")]
    assert find_numbers(" ".join(parse_page(html(written.report)).unlinked_text)) == []


def test_progress_counts_every_step() -> None:
    updates: list[tuple[int, int, str]] = []
    compute_answers(reference(), samples=100, progress=lambda *step: updates.append(step))
    *steps, last = updates
    completed = [done for done, _, _ in steps]  # a long step repeats its number
    step_count = last[1]
    assert completed == sorted(completed) and set(completed) == set(range(step_count))
    assert {count for _, count, _ in updates} == {step_count} and last == (step_count, step_count, "")
    assert steps[0][2] == "latency of api-read"


@pytest.mark.parametrize(
    ("text", "numbers"),
    [
        ("worker-3 has 16 GiB", ["16"]),
        ("p95 of us-east-1a at 2.5 ms, then 1,886 USD", ["2.5", "1,886"]),
        ("12.5 % or 99.9 %", ["12.5 %", "99.9 %"]),
        ("24mo of m6i.xlarge in a /24", ["24mo"]),
        ("from 0.0.0.0/0 to 10.40.0.14:6443 in 3 s", ["3"]),
        ("min = max = 1, sealedcode=204, worker-memory=1x,1.5x: 2 of them", ["2"]),
    ],
)
def test_numbers_in_running_text_are_found(text: str, numbers: list[str]) -> None:
    line = numbered(text, Basis("asked", ()))
    assert [piece.text for piece in line if isinstance(piece, Number)] == numbers
    assert to_plain_text(line) == text


def test_formatting_avoids_misleading_rounding() -> None:
    assert [share(x) for x in (0, 0.0004, 0.104, 0.9996, 1)] == [
        "0 %",
        "under 0.1 %",
        "10.4 %",
        "over 99.9 %",
        "100 %",
    ]
    assert quantity(2e-5, 5e-5, 2e-4, "s") == "0.05 ms (0.02 to 0.2)"
    assert quantity(5, 5, 5, "USD") == "5 USD"
    assert span(HORIZON_S) == "24 months"


def get_table_rows(report: Report, caption: str) -> tuple[tuple[tuple[str | Number, ...], ...], ...]:
    return find_table(report, caption).rows


def test_report_does_not_modify_topology() -> None:
    cluster: Topology = reference()
    compute_answers(cluster, samples=100)
    assert cluster == reference()
