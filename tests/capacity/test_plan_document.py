"""The capacity plan as a decision document: recommendations first, then reasons and traceable sources."""

from __future__ import annotations

import csv
import io
import re
from dataclasses import replace
from datetime import date
from pathlib import Path

import pytest
from report_page import parse_page

from meshlab.base.reporting.blocks import to_plain_text
from meshlab.capacity.provenance import describe, split_source
from meshlab.capacity.report import (
    Answers,
    Report,
    Sentence,
    Signature,
    Table,
    capacity_plan,
    compute_answers,
    html,
    markdown,
)
from meshlab.capacity.report.chapters.actions import MAX_ACTIONS, PLACE_ORDERS
from meshlab.capacity.report.chapters.risks import rank_risks
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.model.data_files import read_bundled_csv
from meshlab.model.spec import data_file, reference
from meshlab.model.tables.loading import SourceDocument, load_source_documents
from meshlab.views.plots.plan_figures import get_figure_factories
from meshlab.views.plots.plan_files import write_plans


@pytest.fixture(scope="module")
def analysis() -> Answers:
    return compute_answers(reference(), samples=300)


@pytest.fixture(scope="module")
def plan(analysis: Answers) -> Report:
    return capacity_plan(
        analysis,
        design="reference.yaml",
        signed=Signature(date(2026, 3, 5), "A. Ng"),
    )


def test_header_has_date_author_and_version(plan: Report, analysis: Answers) -> None:
    line = "5 March 2026, prepared by A. Ng with meshlab "
    assert line in html(plan) and line.replace(".", "\\.").replace("\\.", ".") in markdown(plan)
    assert "Prepared with meshlab " in html(capacity_plan(analysis))
    assert "<b>" not in html(capacity_plan(analysis, signed=Signature(date(2026, 3, 5), "<b>")))


def test_summary_leads_with_fix_gain_and_cost(plan: Report, analysis: Answers) -> None:
    answer, fix = plan.sections[0].blocks[:2]
    assert isinstance(fix, Sentence) and fix.lead
    assert to_plain_text(answer.line) == f"{analysis.sizing.headroom.answer}."
    assert f"{analysis.schedule.orders[-1].usd_per_month:,.0f}" in to_plain_text(
        plan.summary.orders.rows[-1][-1]
    )
    assert min(order.order_by for order in analysis.schedule.orders) == analysis.schedule.day
    assert analysis.schedule.urgent.brief in to_plain_text(fix.line)


def test_changes_list_fix_then_risks(plan: Report, analysis: Answers) -> None:
    section = plan.sections[2]
    assert section.title == "Recommended changes"
    [table] = [block for block in section.blocks if isinstance(block, Table)]
    rows = [[to_plain_text(cell) for cell in row] for row in table.rows]
    assert [row[0] for row in rows] == [str(n) for n in range(1, MAX_ACTIONS + 1)]
    assert rows[0][1] == PLACE_ORDERS
    assert analysis.findings[0].message in rows[1][2] and rows[1][3] == "not priced"
    risks = rank_risks(analysis, Sources(analysis.topology, "reference.yaml"))
    assert f"; {1 + len(risks) - MAX_ACTIONS} more " in to_plain_text(table.caption)


def test_report_has_no_internal_jargon(plan: Report) -> None:
    text = " ".join(to_plain_text(line) for line in plan.lines())
    assert "Omni (management plane)" in text
    for word in (r"(?<!\()\bmanagement is\b", "way out", r"the tip\b", "alone;"):
        assert not re.search(word, text), word


def test_single_region_quorum_gets_warning(plan: Report, analysis: Answers) -> None:
    tables = [block for block in plan.sections[1].blocks if isinstance(block, Table)]
    rows = {to_plain_text(row[0]): row for table in tables for row in table.rows}
    assert any(group.now.critical_components for group in analysis.advice)
    assert to_plain_text(rows["Quorum is safe"][1]) == "▲ at risk"
    text = to_plain_text(rows["Quorum is safe"][2])
    assert "any 1 of its 3 voters" in text and "loses quorum if us-east-1" in text


def test_every_source_key_has_document() -> None:
    known = load_source_documents()
    code = re.compile(r"\b[A-Z]\.[a-z0-9]{2,}(?: [a-z][a-z0-9_]*_[a-z0-9_]+)?")
    texts = []
    for name in ("prices", "growth", "latency", "traffic", "explore", "parameters", "regions"):
        with io.StringIO(read_bundled_csv(f"{name}.csv")) as file:
            texts += [row["source"] for row in csv.DictReader(file)]
    texts.append(data_file("reference.yaml").read_text(encoding="utf-8"))
    cited = {key for text in texts for key in code.findall(text)}
    assert len(cited) > 50
    unresolved = {
        key for key in cited if key not in known and key.split()[0] not in known and not is_key_prefix(key)
    }
    assert unresolved == set()
    for document in known.values():
        assert document.title and (document.url.startswith("https://") or not document.url)
        assert document.url or document.title.startswith("meshlab estimate") or "no URL" in document.title


def is_key_prefix(prefix: str) -> bool:
    """Return whether the text is the first word of a source key, which sources may follow with free text."""
    return any(key.startswith(f"{prefix} ") for key in load_source_documents())


def test_sources_show_documents_instead_of_keys(plan: Report) -> None:
    page = html(plan)
    sources_html = page[page.index("<h3>Sources</h3>") :]
    assert not re.search(r"\b[A-HT]\.(aws|etcd|solana|ethereum|tron|k8s|vault)\b", sources_html)
    assert not re.search(r"\[[SDREMT]\]", sources_html)
    external = [link for link in parse_page(page).links if link.target.startswith("https://")]
    assert len(external) > 10 and not any(link.number for link in external)
    prices_url = load_source_documents()["F.aws price_ec2"].url
    assert prices_url in {link.target for link in external}
    assert prices_url in markdown(plan)


def test_source_splits_into_documents_and_text() -> None:
    first, rest = split_source("F.aws price_nlb [R], 2025")
    assert isinstance(first, SourceDocument) and first.url
    assert rest == " (unverified), 2025"
    assert (
        split_source("packets in order [D E.wireguard overhead]; own count [M]")[0]
        == "packets in order (derived: "
    )
    assert split_source("a visit or two a year [E]") == ("a visit or two a year (meshlab estimate)",)


@pytest.mark.parametrize(
    ("stored", "shown"),
    [
        ("[E]", "meshlab estimate"),
        ("meshlab estimate: ISP outages [E]", "meshlab estimate: ISP outages"),
        ("[E] G.mttr nvme_swap", "meshlab estimate"),
        ("[T] F.aws ec2_boot_to_talos_ready [E]", "spec: meshlab estimate"),
        ("facts 5.3: server POST [E]", "server POST (meshlab estimate)"),
        (
            "T.omni saas_outage_rate, saas_outage_duration [E]",
            load_source_documents()["T.omni saas_outage_rate"].title,
        ),
        (
            "F.aws price_nlb [R]",
            "AWS list price of network load balancers "
            "<https://aws.amazon.com/elasticloadbalancing/pricing/> (unverified)",
        ),
        ("our runbook [page 3]", "our runbook [page 3]"),
    ],
)
def test_sources_in_stored_specs_are_resolved(stored: str, shown: str) -> None:
    assert describe(stored, urls=True) == shown


def test_minimum_without_recommendation_has_no_range(plan: Report) -> None:
    assert plan.sources["data/needs.csv: solana rpc, cores"].value == "32 cores"


@pytest.mark.parametrize("kind", ["cost", "availability", "latency", "runout"])
def test_figure_labels_are_not_clipped(analysis: Answers, kind: str) -> None:
    """Use item names as long as those in real clusters."""
    from matplotlib.backends.backend_agg import FigureCanvasAgg

    long_items = [
        replace(line, item=f"{line.item}, of the second hall in the north") for line in analysis.bill
    ]
    figure = get_figure_factories(replace(analysis, bill=tuple(long_items)))[kind]()
    canvas = FigureCanvasAgg(figure)
    canvas.draw()
    width = figure.get_figwidth() * figure.dpi
    renderer = canvas.get_renderer()
    texts = [text for ax in figure.axes for text in (*ax.get_yticklabels(), *ax.texts)]
    assert len(texts) > 6
    for text in texts:
        box = text.get_window_extent(renderer)
        assert box.x0 >= 0 and box.x1 <= width, text.get_text()


@pytest.mark.long
def test_two_formats_share_figures_and_progress(
    analysis: Answers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from meshlab.views.plots import plan_figures

    drawn: list[str] = []
    draw = plan_figures.plot_cost
    monkeypatch.setattr(plan_figures, "plot_cost", lambda *bill: drawn.append("cost") or draw(*bill))
    updates: list[tuple[int, int, str]] = []
    files = [tmp_path / "plan.html", tmp_path / "plan.md"]
    page, text = write_plans(analysis, files, progress=lambda *step: updates.append(step))
    assert drawn == ["cost"]
    assert (page.files[0], text.files[0]) == tuple(files) and page.report == text.report
    assert [label for _, _, label in updates][-3:] == ["plan.html", "plan.md", ""]
    assert [done for done, _, _ in updates] == list(range(len(updates))) and updates[-1][:2] == (9, 9)
