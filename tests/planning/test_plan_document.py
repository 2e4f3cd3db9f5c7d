"""The capacity plan as a decision document: recommendations first, then reasons and traceable sources."""

from __future__ import annotations

import csv
import re
from dataclasses import replace
from datetime import date
from pathlib import Path

import pytest
from report_page import parsed

from meshlab.model.spec import data_file, reference
from meshlab.planning.explore import Exploration, Limits, explore
from meshlab.planning.provenance import describe, pieces
from meshlab.planning.report import (
    Answers,
    Report,
    Sentence,
    Signed,
    Table,
    answers,
    capacity_plan,
    html,
    markdown,
)
from meshlab.planning.report.document import plain
from meshlab.planning.tables import Document, documents
from meshlab.views.plots.plan_figures import availability_figure, cost_figure, latency_figure, runout_figure
from meshlab.views.plots.plan_files import write_plans


@pytest.fixture(scope="module")
def found() -> Answers:
    return answers(reference(), samples=300)


@pytest.fixture(scope="module")
def searched() -> Exploration:
    return explore(reference(), ["spare-workers=0,1"], asked=Limits(horizon=12), samples=300)


@pytest.fixture(scope="module")
def plan(found: Answers, searched: Exploration) -> Report:
    return capacity_plan(
        found, design="reference.yaml", exploration=searched, signed=Signed(date(2026, 3, 5), "A. Ng")
    )


def test_the_head_says_when_by_whom_and_with_what(plan: Report, found: Answers) -> None:
    line = "5 March 2026, prepared by A. Ng with meshlab "
    assert line in html(plan) and line.replace(".", "\\.").replace("\\.", ".") in markdown(plan)
    assert "Prepared with meshlab " in html(capacity_plan(found))
    assert "<b>" not in html(capacity_plan(found, signed=Signed(date(2026, 3, 5), "<b>")))


def test_the_answer_begins_with_what_to_do_its_gain_and_its_price(
    plan: Report, searched: Exploration, found: Answers
) -> None:
    headroom, lead = plan.sections[0].blocks[:2]
    assert isinstance(lead, Sentence) and lead.lead
    assert plain(headroom.line).startswith(found.sizing.headroom.summary)
    assert found.findings[0].fix[:30] in plain(lead.line)
    assert f"{found.sizing.fix.description} ({found.sizing.fix.price})" in plain(lead.line)
    [row] = [row for row in plan.sections[1].blocks[0].rows if "spare-workers=1" in plain(row[1])]
    assert "121 min" in plain(row[2])
    assert plain(row[3]) == f"{searched.recommendation.buys.costs.mid:+,.0f}"


def test_what_to_do_is_a_list_with_errors_first_and_what_is_left_counted(
    plan: Report, found: Answers
) -> None:
    section = plan.sections[1]
    assert section.title == "Recommended changes"
    [table] = [block for block in section.blocks if isinstance(block, Table)]
    rows = [[plain(cell) for cell in row] for row in table.rows]
    errors = sum(f.severity == "error" for f in found.findings)
    assert [row[0] for row in rows] == [str(n) for n in range(1, len(rows) + 1)]
    assert rows[errors][1].lower() == found.sizing.fix.description.lower()
    assert "spare-workers=1" in rows[errors + 1][1]
    assert all(row[3] == "not priced" for row in rows[:errors])
    assert any(row[1].startswith("Increase worker-1's memory within ") for row in rows)
    omitted = sum(f.severity == "warning" for f in found.findings) + errors + 3 - len(rows)
    assert f"; {omitted} more " in plain(table.caption)


def test_a_design_held_beside_is_a_proposal_with_its_price(found: Answers) -> None:
    larger = replace(reference().machine("worker-1"), memory=768 * 2.0**30)
    other = answers(reference().with_component(larger), samples=300)
    plan = capacity_plan(replace(found, changed={"more memory": other}))
    [table] = [block for block in plan.sections[1].blocks if isinstance(block, Table)]
    rows = {plain(row[1]): [plain(cell) for cell in row[2:]] for row in table.rows}
    extra_cost = other.total.monthly.mid - found.total.monthly.mid
    assert rows["Consider more memory"] == [
        "no change in downtime; see the design comparison for other differences",
        f"{extra_cost:+,.0f}",
    ]


def test_no_word_of_the_model_stands_where_a_manager_reads(plan: Report) -> None:
    text = " ".join(plain(line) for line in plan.lines())
    assert "Omni (management plane)" in text
    for word in (r"(?<!\()\bmanagement is\b", "way out", r"the tip\b", "alone;"):
        assert not re.search(word, text), word


def test_a_quorum_that_one_region_ends_is_not_simply_safe(plan: Report, found: Answers) -> None:
    [table] = [block for block in plan.sections[0].blocks if isinstance(block, Table)]
    rows = {plain(row[0]): row for row in table.rows}
    assert any(group.now.breakers for group in found.advice)
    assert plain(rows["Is a quorum safe?"][1]) == "▲ look at it"
    text = plain(rows["Is a quorum safe?"][2])
    assert "any 1 of its 3 voters" in text and "loses quorum if us-east-1" in text


def test_every_code_of_the_tables_and_of_the_reference_design_has_a_document() -> None:
    known = documents()
    code = re.compile(r"\b[A-Z]\.[a-z0-9]{2,}(?: [a-z][a-z0-9_]*_[a-z0-9_]+)?")
    texts = []
    for name in ("prices", "growth", "latency", "traffic", "explore", "parameters", "regions"):
        with data_file(f"{name}.csv").open(newline="", encoding="utf-8") as file:
            texts += [row["source"] for row in csv.DictReader(file)]
    texts.append(data_file("reference.yaml").read_text(encoding="utf-8"))
    cited = {key for text in texts for key in code.findall(text)}
    assert len(cited) > 50
    unresolved = {key for key in cited if key not in known and key.split()[0] not in known and not named(key)}
    assert unresolved == set()
    for document in known.values():
        assert document.title and (document.url.startswith("https://") or not document.url)
        assert document.url or document.title.startswith("meshlab estimate") or "no URL" in document.title


def named(group: str) -> bool:
    """Return whether the text is the first word of a source key, which sources may follow with free text."""
    return any(key.startswith(f"{group} ") for key in documents())


def test_a_number_is_followed_to_a_document_and_not_to_a_code(plan: Report) -> None:
    page = html(plan)
    sources_html = page[page.index("<h3>Sources</h3>") :]
    assert not re.search(r"\b[A-HT]\.(aws|etcd|solana|ethereum|tron|k8s|vault)\b", sources_html)
    assert not re.search(r"\[[SDREMT]\]", sources_html)
    external = [link for link in parsed(page).links if link.target.startswith("https://")]
    assert len(external) > 10 and not any(link.number for link in external)
    assert "https://aws.amazon.com/ec2/pricing/on-demand/" in {link.target for link in external}
    assert "https://aws.amazon.com/ec2/pricing/on-demand/" in markdown(plan)


def test_a_provenance_is_told_with_its_documents_and_marks_in_words() -> None:
    first, rest = pieces("F.aws price_m6i [R], 2025")
    assert isinstance(first, Document) and first.url
    assert rest == " (unverified), 2025"
    assert (
        pieces("packets in order [D E.wireguard overhead]; own count [M]")[0] == "packets in order (derived: "
    )
    assert pieces("a visit or two a year [E]") == ("a visit or two a year (meshlab estimate)",)


@pytest.mark.parametrize(
    ("stored", "shown"),
    [
        ("[E]", "meshlab estimate"),
        ("meshlab estimate: ISP outages [E]", "meshlab estimate: ISP outages"),
        ("[E] G.mttr nvme_swap", "meshlab estimate"),
        ("[T] F.aws ec2_boot_to_talos_ready [E]", "spec: meshlab estimate"),
        ("facts 5.3: server POST [E]", "server POST (meshlab estimate)"),
        ("T.omni saas_outage_rate, saas_outage_duration [E]", documents()["T.omni saas_outage_rate"].title),
        (
            "F.aws price_m6i [R]",
            "AWS list price of m6i <https://aws.amazon.com/ec2/pricing/on-demand/> (unverified)",
        ),
        ("our runbook [page 3]", "our runbook [page 3]"),
    ],
)
def test_sources_in_stored_specs_are_resolved(stored: str, shown: str) -> None:
    assert describe(stored, urls=True) == shown


def test_a_minimum_without_a_recommendation_has_no_range(plan: Report) -> None:
    assert plan.sources["data/needs.csv: solana validator, memory"].value == "256 GB"


@pytest.mark.parametrize("kind", ["cost", "availability", "latency", "runout"])
def test_no_word_of_a_picture_is_clipped(found: Answers, kind: str) -> None:
    """Use item names as long as those in real clusters."""
    from matplotlib.backends.backend_agg import FigureCanvasAgg

    long_items = [replace(line, item=f"{line.item}, of the second hall in the north") for line in found.bill]
    draw = {
        "cost": cost_figure, "availability": availability_figure, "latency": latency_figure, "runout": runout_figure,
    }[kind]  # fmt: skip
    figure = draw(replace(found, bill=tuple(long_items)))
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
def test_two_pages_of_one_plan_are_drawn_once_and_told_step_by_step(
    found: Answers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from meshlab.views.plots import plan_figures

    drawn: list[str] = []
    draw = cost_figure
    monkeypatch.setattr(plan_figures, "cost_figure", lambda a: drawn.append("cost") or draw(a))
    updates: list[tuple[int, int, str]] = []
    files = [tmp_path / "plan.html", tmp_path / "plan.md"]
    page, text = write_plans(found, files, progress=lambda *step: updates.append(step))
    assert drawn == ["cost"]
    assert (page.files[0], text.files[0]) == tuple(files) and page.report == text.report
    assert [label for _, _, label in updates][-3:] == ["plan.html", "plan.md", ""]
    assert [done for done, _, _ in updates] == list(range(len(updates))) and updates[-1][:2] == (7, 7)
