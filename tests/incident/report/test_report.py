"""Tests of the post-mortem report for a recording: sections, citations, escaping and uncertainty."""

from __future__ import annotations

import re
from html.parser import HTMLParser

import matplotlib
import pytest

import meshlab
from fakes.probe_samples import (
    write_leader_failure,
)
from meshlab.base.reporting.blocks import Section, Statement, Table
from meshlab.incident.collect.observe.margin import compute_quorum_margins
from meshlab.incident.pipeline import analyse_recording
from meshlab.incident.report.blocks import REPLAY, Page, make_anchor
from meshlab.incident.report.counterfactuals import CHANGES, SPEC_CHANGES, Counterfactual
from meshlab.incident.report.episode.probes import find_indirect_outages, format_uncertainty
from meshlab.incident.report.savings import list_preventive_actions
from meshlab.incident.report.timeline import build_timeline
from meshlab.model import Interval, State, Timeline
from support.log_reports import get_blocks, render_markdown
from support.report_files import write_report

matplotlib.use("Agg")
HOSTILE_NAME = 'night <script>alert("x")</script> | *bold* [link](http://evil)'


@pytest.fixture(scope="module")
def folder(tmp_path_factory, cluster):
    folder = write_leader_failure(tmp_path_factory.mktemp("incident"))
    missing = ("dmesg of master-1: silent",)
    about = {"profile": "embedded"}
    analyse_recording(folder, cluster, HOSTILE_NAME, notes="<b>paged</b>", not_collected=missing, about=about)
    return folder


@pytest.fixture(scope="module")
def recording(folder):
    return meshlab.load_incident(folder)


@pytest.fixture(scope="module")
def report(recording):
    return recording._build_report()


@pytest.fixture(scope="module")
def files(report, tmp_path_factory):
    return write_report(report, tmp_path_factory.mktemp("out"))


class PageInventory(HTMLParser):
    """Collects the tags, ``src`` values, ids, links and alt texts of a page."""

    def __init__(self) -> None:
        super().__init__()
        self.tags: list[str] = []
        self.sources: list[str] = []
        self.ids: set[str] = set()
        self.links: list[str] = []
        self.alts: list[str] = []

    def handle_starttag(self, tag, attrs):
        self.tags.append(tag)
        for name, value in attrs:
            if name == "src":
                self.sources.append(value)
            elif name == "href":
                self.links.append(value)
            elif name == "popovertarget":
                self.links.append(f"#{value}")
            elif name == "id":
                self.ids.add(value)
            elif name == "alt":
                self.alts.append(value)


@pytest.fixture(scope="module")
def html(files):
    """The two pages and their appendix."""
    return files.html.read_text()


@pytest.fixture(scope="module")
def text(files):
    """The two pages and their appendix in Markdown."""
    return files.markdown.read_text() + files.markdown.with_name("report-appendix.md").read_text()


@pytest.fixture(scope="module")
def page(html):
    inventory = PageInventory()
    inventory.feed(html)
    return inventory


def test_recording_has_the_same_sections_with_and_without_a_statement(recording, report):
    stated = recording.with_period("2026-09-21 14:13:20", "2026-09-21 14:13:50").with_faults(
        [{"at": "14:13:29", "fail": "master-1"}]
    )
    proposed, confirmed = (
        [section.anchor for section in document.sections if section.anchor and "more-" not in section.anchor]
        for document in (report, stated._build_report())
    )
    assert confirmed == [
        *(
            "summary",
            "cause",
            "impact",
            "response",
            "timeline",
            "lessons",
            "actions",
            "about",
            "counterfactuals",
        ),
        *("replay", "state-changes", "margin", "limits", "files", "explorer"),
    ]
    assert proposed == confirmed
    assert get_blocks(report, "impact") == get_blocks(stated._build_report(), "impact")


def test_timeline_cites_cause_and_symptoms(report):
    milestones = build_timeline(report.facts).entries
    (cause,) = (milestone for milestone in milestones if milestone.label == "Cause")
    assert "master-1" in cause.text
    assert {"Impact", "Recovery"} <= {milestone.label for milestone in milestones}
    assert all(milestone.evidence for milestone in milestones)


def test_page_is_self_contained(page):
    assert page.sources and all(source.startswith("data:image/png;base64,") for source in page.sources)
    assert all(link.startswith("#") for link in page.links)
    assert page.tags.count("script") == 2 and "link" not in page.tags  # the log data and its viewer


def test_evidence_links_resolve(page, report):
    assert {link.partition("#")[2] for link in page.links if "#" in link} <= page.ids
    cited = [link for link in page.links if "#e-" in link]
    assert len(cited) > 10
    assert any('"outcome":"silent"' in text for text in report.quotes.values())


def test_user_input_is_escaped(html, text):
    assert html.count("<script>") == 1 and "script-src 'sha256-" in html and "&lt;script&gt;" in html
    assert "<b>paged" not in html and "&lt;b&gt;paged" in html
    assert "<script>" not in text and "](http://evil)" not in text.replace("\\]", "x")


def test_citations_are_escaped_in_markdown():
    """A raw line break in a file name would allow script injection into the rendered Markdown."""
    locations = (
        "x\n\n<script>alert(1)</script>\n:1",
        "javascript:alert(1):7",
        "a](http://evil)b:3",
        "y\x1b[31m:4",
    )
    page = Page(
        "t",
        "s",
        (Section("one", (Statement("said", locations), Table("c", ("a",), (("b",),), (locations,)))),),
    )
    text = render_markdown(page)
    assert not re.search(r"(?<!\\)<", text)
    targets = re.findall(r"(?<!\\)\]\(([^)]*)\)", text)
    assert len(targets) == 10 and all(re.fullmatch(r"[\w./%#-]+", target) for target in targets)
    assert "\x1b" not in text and not re.search(r"^\s*<", text, re.M)


def test_markdown_links_are_relative_to_report(files):
    links = set(re.findall(r"(?<!\\)\]\(([^)#]+)#L\d+\)", files.markdown.read_text()))
    assert links and all((files.markdown.parent / link).is_file() for link in links)


@pytest.mark.usefixtures("few_replicates")
def test_pages_have_the_cause_the_actions_and_the_delayed_writes(folder):
    report = meshlab.load_incident(folder)._build_report()
    assert "master-1 is down" in get_blocks(report, "cause")[0].line
    assert any(
        "restore power or connectivity to master-1" in row[1] for row in get_blocks(report, "actions")[0].rows
    )
    comparison = report.facts.comparison
    (symptom,) = (symptom for symptom in comparison.symptoms if symptom.component == "kubernetes-api")
    assert symptom.verdict == "explained" and comparison.impact["kubernetes-api"].verdict == "degraded"


def test_time_uncertainty_is_rounded():
    assert format_uncertainty(3.5e-05) == "±1 ms"
    assert format_uncertainty(0.24567) == "±250 ms"


def test_images_have_alt_text(page):
    assert len(page.alts) == 3 and all(len(alt) > 60 for alt in page.alts)


def test_markdown_rows_match_header_width(text):
    lines = text.splitlines()
    for n, line in enumerate(lines):
        if re.fullmatch(r"\|( --- \|)+", line):
            columns = line.count("---")
            k = n + 1
            while k < len(lines) and lines[k].startswith("|"):
                assert len(re.findall(r"(?<!\\)\|", lines[k])) == columns + 1, lines[k]
                k += 1


def test_uncollected_evidence_is_listed(text):
    assert "Not collected: dmesg of master-1: silent" in text


def test_margin_measures_time_at_each_tolerance(cluster):
    end = 100.0

    def make_intervals(name: str, *outages: tuple[float, float]) -> list[Interval]:
        intervals = []
        at = 0.0
        for start, stop in outages:
            intervals += [Interval(name, State.UP, at, start), Interval(name, State.UNREACHABLE, start, stop)]
            at = stop
        return [*intervals, Interval(name, State.UP, at, end)]

    timeline = Timeline(
        "observed",
        end,
        (
            *make_intervals("master-1", (10, 40)),
            *make_intervals("master-2", (30, 35)),
            *make_intervals("master-3"),
        ),
    )
    spare = {
        margin.spare: margin for margin in compute_quorum_margins(cluster, timeline) if margin.group == "etcd"
    }
    assert spare[1].seconds == pytest.approx(70.0)
    assert spare[0].seconds == pytest.approx(25.0)
    assert spare[-1].periods == ((30, 35),)


def test_output_files_share_a_folder(files):
    assert "(./report-figure.png)" in files.markdown.read_text()
    assert files.markdown.with_name("report-figure.png").read_bytes().startswith(b"\x89PNG")
    assert (files.html.stat().st_size) < 2_000_000


def test_summary_shows_error_budget_and_status(report):
    texts = [block.text for block in (*report.facts.status, *get_blocks(report, "impact"))]
    assert any(
        text.startswith("vault: unavailable") and "% of a month's error budget" in text for text in texts
    )
    assert any("Ongoing" in text and "master-1 is unreachable" in text for text in texts)


def test_every_table_cites_evidence_or_simulation(report, text):
    # Two sections list the files themselves, and an unknown time has no evidence.
    exempt = ("Clocks", "Files", "Detection, response and recovery", "Actions")
    sections = (section for section in report.sections if section.title not in exempt)
    blocks = [block for section in sections for block in section.blocks]
    for table in (block for block in blocks if isinstance(block, Table) and block.rows):
        assert table.source or (table.evidence and all(table.evidence)), table.caption
    assert set(report.list_citations()) <= report.quotes.keys()
    assert "100 replicates, seed 0" in report.quotes[REPLAY]
    assert f"](#{make_anchor(REPLAY)})" in text and f'id="{make_anchor(REPLAY)}"' in text


def test_only_significant_savings_are_proposed():
    counterfactuals = (
        Counterfactual(CHANGES[0][0], "etcd", 60.0, 2.0, (50.0, 58.0, 59.0)),
        Counterfactual(CHANGES[3][0], "vault", 9.0, 7.0, (-4.0, 2.0, 8.0)),
    )
    (proposal,) = list_preventive_actions(counterfactuals)
    assert "role: control-plane" in proposal.text and "saves 58 s of etcd" in proposal.why
    assert SPEC_CHANGES.keys() == dict(CHANGES).keys()


def test_pod_path_failure_requires_responsive_machine(cluster):
    unreachable = [Interval(name, State.UNREACHABLE, 0.0, 9.0) for name in ("solana", "ethereum", "worker-2")]
    timeline = Timeline("observed", 9.0, (*unreachable, Interval("worker-1", State.UP, 0.0, 9.0)))
    assert find_indirect_outages(timeline, cluster) == ["solana"]
