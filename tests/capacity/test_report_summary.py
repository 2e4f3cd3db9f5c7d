"""A capacity plan opens with the N+1 date, its fix and the main risks, and ends with what the input lacks."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest
from report_page import find_numbers, parse_page

import meshlab
from meshlab.base.reporting.blocks import to_plain_text
from meshlab.capacity.forecast import fits
from meshlab.capacity.report import Report, Table, capacity_plan, compute_answers, html, markdown
from meshlab.capacity.report.answers import MAX_DRAWN_MACHINES
from meshlab.capacity.report.chapters import tables
from meshlab.capacity.report.chapters.findings import MISSING_INPUT_TITLE
from meshlab.capacity.report.chapters.risks import rank_risks
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.document import RULES_BY_CONSEQUENCE, Consequence
from meshlab.capacity.report.text import format_summary
from meshlab.model.resolved_design import resolve
from meshlab.review.table import RULES
from meshlab.views.plots.plan_figures import get_figure_factories, plot_latency
from support.generated_designs import generate_design
from support.report_tables import find_table

SAMPLES = 200
GROWTH = [{"workload": "shop", "quantity": "memory-growth", "value": "50 %/year"}]


def make_lab(replicas: int, workers: int = 3) -> meshlab.Cluster:
    """Return a cluster whose workers hold two pods each, and about which much is assumed."""
    lab = meshlab.new_cluster("lab", workers=workers, cores=8, memory="16GiB", monthly_cost=40)
    return lab.add_workload("shop", replicas=replicas, cores=1, memory="6GiB")


def build_plan(cluster: meshlab.Cluster) -> Report:
    return capacity_plan(compute_answers(cluster, samples=SAMPLES))


@pytest.fixture(scope="module")
def full_plan() -> Report:
    return build_plan(make_lab(6))


def test_every_form_opens_with_the_date_resource_fix_and_price() -> None:
    cluster = make_lab(4).with_inputs(growth=GROWTH)
    report = cluster.report(samples=SAMPLES)
    headroom = report.sizing.headroom
    fix = report.sizing.fix
    assert (headroom.status, headroom.resource) == ("ends", "memory")
    plan = build_plan(cluster)
    openings = {
        "terminal": " ".join(format_summary(plan.summary)[:2]),
        "repr": " ".join(repr(report).splitlines()[:2]),
        "notebook": "".join(report._repr_html_().split("</p>")[:2]),
        "frame": " ".join(report.to_frame()["answer"].iloc[:2]),
        "page": re.sub("<[^>]+>", "", "".join(html(plan).split("<h2>")[1].split("</p>")[:2])),
        "markdown": re.sub(
            r"\[|\]\(#\w+\)", "", " ".join(markdown(plan).split("\n## ")[1].split("\n\n")[:3])
        ),
    }
    for form, text in openings.items():
        assert all(part in text for part in (str(headroom.date), "memory", fix.description, fix.price)), form
    assert report.actions().to_frame()["monthly_cost"].iloc[0] == f"{fix.monthly:+,.0f}"


def test_a_cluster_without_n_plus_one_does_not_have_enough_capacity(full_plan: Report) -> None:
    verdicts = {question: mark for question, mark, _ in full_plan.summary.list_rows()}
    assert (
        verdicts["Is there N+1 capacity?"]
        == verdicts["Is it big enough?"]
        == verdicts["Until when?"]
        == "✖ no"
    )


def test_assumed_inputs_are_not_confirmed() -> None:
    verdicts = make_lab(2).report(samples=SAMPLES).to_frame()["verdict"]
    assert verdicts[["Is it fast enough?", "Until when?"]].tolist() == ["▲ assumed", "▲ unknown"]


def test_findings_about_missing_input_are_only_in_the_last_section(full_plan: Report) -> None:
    *earlier_sections, last_section = full_plan.sections
    assert last_section.title == MISSING_INPUT_TITLE
    rules = {to_plain_text(row[1]) for row in find_table(full_plan, "Checks that need more input").rows}
    assert {"api-public", "no-worker-firewall"} <= rules
    earlier_text = " ".join(map(to_plain_text, replace(full_plan, sections=tuple(earlier_sections)).lines()))
    assert "firewall" not in earlier_text.lower()


def test_risks_are_ranked_by_consequence_and_not_by_rule_name() -> None:
    cluster = meshlab.reference().update("master-1", not_ready=True)
    risks = rank_risks(compute_answers(cluster, samples=SAMPLES), Sources(cluster, "reference"))
    ranks = [risk.consequence.rank for risk in risks]
    urgent_count = sum(risk.is_urgent for risk in risks)
    assert ranks == sorted(ranks[:urgent_count]) + sorted(ranks[urgent_count:]) and len(set(ranks)) > 3
    assert risks[0].consequence is Consequence.BROKEN and "master-1" in to_plain_text(risks[0].problem)


def test_a_cluster_without_a_quorum_is_not_available() -> None:
    cluster = meshlab.reference().update("master-1", not_ready=True).update("master-2", not_ready=True)
    verdicts = cluster.report(samples=SAMPLES).to_frame()["verdict"]
    assert set(verdicts[["Is it available?", "Is a quorum safe?", "Is it fast enough?"]]) == {"✖ no"}


def test_a_pending_placeholder_is_no_shortfall() -> None:
    def has_shortfall(priority: int) -> bool:
        cluster = make_lab(2).add_workload("spare", replicas=9, cores=1, memory="6GiB", priority=priority)
        return not all(fit.fits for fit in fits(cluster))

    assert has_shortfall(0) and not has_shortfall(-10)


def test_ranked_rules_exist() -> None:
    ranked_rules = {rule for rules in RULES_BY_CONSEQUENCE.values() for rule in rules}
    assert ranked_rules <= {rule.id for rule in RULES}


def test_pages_show_code_spans_and_no_blockchain_wording(full_plan: Report) -> None:
    page = html(full_plan)
    assert "<code>meshlab simulate</code>" in page and "`" not in page
    assert "`meshlab simulate`" in markdown(full_plan) and "\\`" not in markdown(full_plan)
    assert not re.search("chain|block replay", page, re.IGNORECASE)
    assert find_numbers(" ".join(parse_page(page).unlinked_text)) == []


def test_text_in_backticks_stays_text() -> None:
    plan = capacity_plan(compute_answers(make_lab(2), samples=SAMPLES), design="`<img src=x>|`.yaml")
    assert "<img src=x>" not in html(plan) and "<img src=x>" not in markdown(plan)


def test_pools_exceptions_and_autoscalers_are_listed() -> None:
    cluster = make_lab(2).update("shop", max_replicas=12).update("worker-1", labels={"disk": "hdd"})
    cluster = cluster.add_workload("stale", cores=1, memory="1GiB", node_selector={"disk": "ssd"})
    plan = build_plan(cluster)

    def read_table(caption: str) -> list[list[str]]:
        return [[to_plain_text(cell) for cell in row] for row in find_table(plan, caption).rows]

    assert [row[1:3] for row in read_table("N+1 capacity by node pool")] == [["3", "● holds today"]]
    assert [row[:3] for row in read_table("Exceptions")] == [["stale", "already pending", "1"]]
    assert read_table("Autoscalers") == [["shop", "2", "12"]]
    assert Consequence.EXHAUSTION in {risk.consequence for risk in plan.summary.risks}


def test_long_tables_say_what_they_leave_out_and_cells_stay_short() -> None:
    plan = build_plan(make_lab(40, workers=40))
    table = find_table(plan, "Current demand")
    assert len(table.rows) == tables.MAX_ROWS and "30 of 4" in to_plain_text(table.caption)
    plan_tables = (block for section in plan.sections for block in section.blocks if isinstance(block, Table))
    assert max(len(to_plain_text(cell)) for table in plan_tables for row in table.rows for cell in row) < 400


def test_the_plan_of_a_large_cluster_says_that_it_has_no_figures() -> None:
    small = compute_answers(make_lab(2), samples=SAMPLES)
    large = replace(small, design=resolve(make_lab(2, workers=MAX_DRAWN_MACHINES).topology))
    assert get_figure_factories(small) and not get_figure_factories(large)
    subtitles = [to_plain_text(capacity_plan(results).subtitle) for results in (small, large)]
    assert ["plot()" in subtitle for subtitle in subtitles] == [False, True]


def test_the_report_and_the_search_agree_on_the_downtime() -> None:
    cluster = make_lab(4)
    today = cluster.explore(masters=[3, 5], samples=SAMPLES).to_frame().loc["today"]
    shop = compute_answers(cluster, samples=SAMPLES).services["shop"]
    assert shop.downtime_minutes_per_year == pytest.approx(today["downtime_min_per_year"])


def test_failed_requests_are_a_risk_and_a_failed_verdict() -> None:
    cluster = meshlab.reference().update("us-east-1--dc-1", loss="90%")
    results = compute_answers(cluster, samples=SAMPLES)
    failing = {request.request for request in results.requests if request.failing >= 0.01}
    assert "kubelet-api" in failing and "etcd-put" not in failing
    plan = capacity_plan(results)
    assert {row[0]: row[1] for row in plan.summary.list_rows()}["Is it fast enough?"] == "✖ no"
    assert plan.summary.risks[0].consequence is Consequence.BROKEN
    rows = find_table(plan, "End-to-end").rows
    assert {to_plain_text(row[0]) for row in rows if to_plain_text(row[1]).startswith("✖")} == failing
    labels = {
        label.get_text() for ax in plot_latency(results.requests).axes for label in ax.get_yticklabels()
    }
    assert labels == {request.request for request in results.requests}
    assert find_numbers(" ".join(parse_page(html(plan)).unlinked_text)) == []


@pytest.mark.long
def test_the_fix_may_change_a_workload_that_starts_later() -> None:
    assert generate_design(8101, 6).report(samples=100).title
