"""The capacity plan: source links for every number, agreement between formats, and reproducibility."""

from __future__ import annotations

import csv
import re
from dataclasses import replace

import pytest
from report_page import numbers_of, numbers_of_markdown, parsed

from meshlab import UnknownComponent
from meshlab.availability import availability
from meshlab.model import Topology
from meshlab.model.spec import data_file, reference
from meshlab.planning import monthly_cost
from meshlab.planning.explore import Limits, explore, limits
from meshlab.planning.report import (
    Answers,
    Report,
    Table,
    answers,
    capacity_plan,
    html,
    markdown,
    numbered,
)
from meshlab.planning.report.captions import find_table
from meshlab.planning.report.document import Basis, Number, plain
from meshlab.planning.report.formatting import money, quantity, service, share, span
from meshlab.planning.whatif import Change, changed, grown
from meshlab.views.tables import plan_table
from support.message_values import values

WORLDS = 500
YEARS = 2 * 31_557_600.0


@pytest.fixture(scope="module")
def found() -> Answers:
    cluster = reference()
    other = {"one more worker": changed(cluster, Change(workers=1))}
    return answers(cluster, samples=WORLDS, growth=1.5, load=50.0, horizon=YEARS, changed=other)


@pytest.fixture(scope="module")
def report(found: Answers) -> Report:
    exploration = explore(reference(), ["spare-workers=0,1"], asked=Limits(horizon=12), samples=WORLDS)
    return capacity_plan(found, design="reference.yaml", exploration=exploration)


@pytest.fixture(scope="module")
def page(report: Report) -> str:
    return html(report)


def test_no_number_stands_without_a_link(page: str) -> None:
    """Unlinked text may contain digits only in names (worker-3, p95) and prefix lengths (/24)."""
    assert numbers_of(" ".join(parsed(page).bare)) == []


def test_every_number_leads_to_a_method_and_a_source_that_are_there(page: str, report: Report) -> None:
    document = parsed(page)
    assert len(document.ids) == len(set(document.ids))
    internal = [link for link in document.links if not link.target.startswith("https://")]
    assert {link.target[1:] for link in internal} <= set(document.ids)
    assert all(link.target.startswith("#") for link in internal)
    numbers = [link for link in document.links if link.number]
    assert len(numbers) > 200
    for target in {link.target[1:] for link in numbers}:
        hrefs = document.held[target]
        assert any(href.startswith("#method-") for href in hrefs), target
        assert any(href.startswith("#source") for href in hrefs), target
    assert all(basis.sources for basis in report.bases())


def test_every_source_is_a_row_of_the_tables_or_named_in_the_design(report: Report) -> None:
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
        with data_file(name).open(newline="", encoding="utf-8") as file:
            tables[f"data/{name}"] = {
                ", ".join(row[key] for key in keys) or label(row): row["source"]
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


def label(row: dict[str, str]) -> str:
    """Return a label such as ``m6i.xlarge eu-west-1`` or ``ethereum/execution geth full, size``."""
    if "item" in row:
        return f"{row['item']} {row['region']}".strip()
    since = f"since {row['since']}" if row["since"] else ""
    return (
        f"{' '.join(filter(None, (row['workload'], row['client'], row['mode'], since)))}, {row['quantity']}"
    )


def test_every_source_that_is_listed_is_cited(page: str) -> None:
    document = parsed(page)
    cited = {link.target[1:] for link in document.links}
    listed = {name for name in document.ids if re.match(r"source\d|method-|basis\d", name)}
    assert listed <= cited


def test_markdown_and_html_hold_the_same_numbers(page: str, report: Report) -> None:
    text = markdown(report)
    shown = [(link.text, link.target[1:]) for link in parsed(page).links if link.number]
    assert numbers_of_markdown(text) == shown
    anchors = re.findall(r'<a id="([^"]+)">', text)
    assert len(anchors) == len(set(anchors))
    assert set(re.findall(r"\]\(#([^)]+)\)", text)) == set(anchors)


def test_the_same_seed_gives_the_same_page_and_another_one_does_not(report: Report, page: str) -> None:
    cluster = reference()

    def render(seed: int) -> str:
        result = answers(
            cluster,
            samples=WORLDS,
            growth=1.5,
            load=50.0,
            horizon=YEARS,
            seed=seed,
            changed={"one more worker": changed(cluster, Change(workers=1))},
        )
        exploration = explore(
            cluster, ["spare-workers=0,1"], asked=Limits(horizon=12), samples=WORLDS, seed=seed
        )
        return html(capacity_plan(result, design="reference.yaml", exploration=exploration))

    assert render(0) == page
    assert render(1) != page


def test_the_page_asks_nobody_for_anything(page: str, report: Report) -> None:
    with_picture = html(report, {"availability": b"png"})
    assert "default-src 'none'" in page
    assert parsed(page).loaded == []
    assert [src[:22] for src in parsed(with_picture).loaded] == ["data:image/png;base64,"]
    assert "<script" not in page and "@import" not in page and "url(" not in page


def test_the_numbers_are_those_of_the_models(report: Report) -> None:
    """Recompute each number with the report's seed and sample count."""
    cells = {plain(row[0]): row for row in rows(report, "Expected downtime")}
    for name, result in availability(reference()).items():
        row = cells[service(name)]
        shown = float(plain(row[1]).removesuffix(" %"))
        assert 100 - shown == pytest.approx(100 * result.unavailability, rel=0.1)
        assert abs(float(plain(row[2])) - result.nines) <= 0.05
    total = monthly_cost(reference(), samples=WORLDS)[-1]
    bill = {plain(row[0]): row for row in rows(report, "The bill")}
    assert plain(bill["total"][2]) == f"at least {money(total.monthly.mid)}"  # Omni is unpriced


def test_the_dates_are_the_forecasts_own(found: Answers) -> None:
    """The median matches exactly, and a forecast up to each percentile's date returns that percentile."""
    finite = [runout for runout in found.runouts if 0 < runout.p90 < float("inf")]
    assert len(finite) >= 3
    for runout in finite:
        assert runout.p50 == runout.resource.days_left.mid
        for probability, days in ((0.1, runout.p10), (0.5, runout.p50), (0.9, runout.p90)):
            by_then = grown(reference(), horizon=86_400 * days, growth=1.5, samples=WORLDS)
            within = {(result.subject, result.resource): result.within_horizon for result in by_then}
            assert within[runout.resource.subject, runout.resource.resource] == pytest.approx(
                probability, abs=2 / WORLDS
            )


def test_what_does_not_fit_is_told_first_and_why() -> None:
    cluster = reference()
    tron = replace(cluster.workload("tron"), machines=("worker-2",))
    plan = capacity_plan(answers(cluster.with_component(tron), samples=200))
    answer = {plain(row[0]): row for row in rows(plan, "Question by question")}
    assert plain(answer["Is it big enough?"][1]) == "✖ no"
    assert values(plain(answer["Is it big enough?"][2])) == ["18.15", "worker-2", "16"]


def test_a_station_that_cannot_keep_up_is_told() -> None:
    plan = capacity_plan(answers(reference(), load=600.0, samples=200))
    answer = {plain(row[0]): row for row in rows(plan, "Question by question")}
    assert "chain node saturates at 383 " in plain(answer["Is it fast enough?"][2])
    assert parsed(html(plan)).ids


@pytest.mark.parametrize("without", ["dc-1", "us-east-1", "omni", "etcd"])
def test_a_smaller_design_gets_its_plan_too(without: str) -> None:
    smaller = reference().without(without)
    plan = capacity_plan(answers(smaller, samples=200))
    page = parsed(html(plan))
    assert numbers_of(" ".join(page.bare)) == []
    assert {link.target[1:] for link in page.links if link.target.startswith("#")} <= set(page.ids)
    assert numbers_of_markdown(markdown(plan)) == [(x.text, x.target[1:]) for x in page.links if x.number]


def test_texts_of_a_design_cannot_break_the_page(found: Answers) -> None:
    evil = replace(found, topology=replace(found.topology, name="<script>x</script>|*"))
    plan = capacity_plan(evil, design="a<b>|c.yaml")
    assert "<script>" not in html(plan) and "<b>" not in html(plan)
    assert "<script>" not in markdown(plan) and "a<b>|c" not in markdown(plan)


def test_an_exploration_stands_after_the_changes(report: Report) -> None:
    titles = [section.title for section in report.sections]
    assert titles.index("Design search") == titles.index("Design comparison") + 1
    table, _ = [b for b in report.sections[-2].blocks if isinstance(b, Table)]
    assert [plain(row[0]) for row in table.rows] == ["today", "spare-workers=1"]
    assert plain(table.rows[1][-1]) == "recommended"


def test_the_plan_says_which_limits_bound_and_which_designs_each_rejected(found: Answers) -> None:
    constraints = limits(12, 2_300, ["etcd=0.99"], ["etcd-put=20ms"], ["etcd"])
    exploration = explore(
        reference(), ["masters=3,5", "zones=3,regions"], asked=constraints, load=100.0, samples=WORLDS
    )
    plan = capacity_plan(found, design="reference.yaml", exploration=exploration)
    limit = {plain(row[0]): [plain(cell) for cell in row[1:]] for row in rows(plan, "What every design")}
    assert limit["budget"] == ["at most 2,300 USD per month (median)", "2", "1", "1", "rejects designs"]
    assert limit["max-latency etcd-put"] == ["p99 at most 20 ms", "2", "2", "1", "rejects designs"]
    assert limit["min-availability etcd"][1:] == ["0", "0", "0", "met by all designs"]
    assert "100 requests" in limit["load api-write"][0]
    rejected = {
        plain(row[0]): [plain(cell) for cell in row[1:]] for row in rows(plan, "3 of 4 designs are rejected")
    }
    assert {name: (primary, others) for name, (primary, _, others) in rejected.items()} == {
        "masters=5": ("budget", ""),
        "zones=regions": ("max-latency etcd-put", ""),
        "masters=5, zones=regions": ("max-latency etcd-put", "budget"),
    }
    assert "budget of 2,300" in rejected["masters=5"][1]
    page = parsed(html(plan))
    assert numbers_of(" ".join(page.bare)) == []
    assert numbers_of_markdown(markdown(plan)) == [(x.text, x.target[1:]) for x in page.links if x.number]


def test_a_change_is_shown_beside_the_design(report: Report) -> None:
    comparison = {plain(row[0]): row for row in rows(report, "The same questions")}
    before, after = (plain(cell) for cell in comparison["tron, downtime per year"][1:])
    assert float(after.split()[0]) < float(before.split()[0])
    assert "etcd, downtime per year" not in comparison


def test_progress_counts_every_step() -> None:
    updates: list[tuple[int, int, str]] = []
    other = {"far": changed(reference(), Change(distance=2.0))}
    answers(reference(), samples=100, changed=other, progress=lambda *step: updates.append(step))
    *steps, last = updates
    assert [done for done, _, _ in steps] == list(range(len(steps)))
    assert {count for _, count, _ in updates} == {len(steps)} and last == (len(steps), len(steps), "")
    assert steps[0][2] == "latency of api-read" and steps[len(steps) // 2][2] == "far: latency of api-read"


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
    assert plain(line) == text


def test_words_round_honestly() -> None:
    assert [share(x) for x in (0, 0.0004, 0.104, 0.9996, 1)] == [
        "0 %",
        "under 0.1 %",
        "10.4 %",
        "over 99.9 %",
        "100 %",
    ]
    assert quantity(2e-5, 5e-5, 2e-4, "s") == "0.05 ms (0.02 to 0.2)"
    assert quantity(5, 5, 5, "USD") == "5 USD"
    assert span(YEARS) == "24 months"


def rows(report: Report, caption: str) -> tuple[tuple[tuple[str | Number, ...], ...], ...]:
    return find_table(report, caption).rows


@pytest.mark.parametrize(
    ("released", "current", "column"),
    [
        ("Question by question", "Key results", "answer"),
        ("Expected downtime", "Expected downtime", "nines"),
        ("Each kind of request", "End-to-end", "slowest hop"),
        ("Commit of etcd", "Commit latency of etcd", "dominated by"),
        ("What each machine", "Current demand", "pods"),
        ("What each machine's workloads ask for today", "Current demand", "pods"),
        ("What each workload needs", "Minimum workload", "runs"),
        ("When each resource", "Time until", "impact"),
        ("From the outage", "Time to catch up", "after"),
        ("The bill", "Monthly cost", "quantity"),
        ("The same questions", "Results by design", "one more worker"),
    ],
)
def test_captions_of_released_notebooks_select_the_same_tables(
    report: Report, released: str, current: str, column: str
) -> None:
    table = plan_table(report, released)
    assert column in table.columns and table.equals(plan_table(report, current))


def test_an_unknown_caption_lists_the_tables(report: Report) -> None:
    with pytest.raises(UnknownComponent, match="Monthly cost"):
        plan_table(report, "Invoice")


def test_the_topology_is_not_changed_by_a_plan() -> None:
    cluster: Topology = reference()
    answers(cluster, samples=100)
    assert cluster == reference()
