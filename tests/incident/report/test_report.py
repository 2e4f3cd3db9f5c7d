"""Tests of the post-mortem report for a recording: sections, citations, escaping and uncertainty."""

from __future__ import annotations

import math
import re
from dataclasses import replace
from html.parser import HTMLParser

import matplotlib
import pytest

import meshlab
from fakes.probe_samples import (
    ProbeResponse,
    merge_samples,
    record_leader_failure,
    sample_probe,
    write_leader_failure,
)
from meshlab.base.reporting.blocks import Section, Statement, Table
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.collect.observe.margin import compute_quorum_margins
from meshlab.incident.pipeline import analyse_recording
from meshlab.incident.post_mortem import post_mortem
from meshlab.incident.rank.fault_ids import classify_fault
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.simulation.replay import Outage
from meshlab.incident.report.blocks import REPLAY, Page, make_anchor
from meshlab.incident.report.counterfactuals import CHANGES, SPEC_CHANGES, Counterfactual
from meshlab.incident.report.document import build_report
from meshlab.incident.report.episode.probes import list_unhealthy_at_end
from meshlab.incident.report.formatting import (
    describe_outages,
    find_indirect_outages,
    format_uncertainty,
    percent,
)
from meshlab.incident.report.logs import fold_bursts
from meshlab.incident.report.markdown import markdown
from meshlab.incident.report.savings import list_preventive_actions
from meshlab.incident.report.timeline import build_timeline
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model import Estimate, Interval, State, Timeline
from meshlab.simulate.parameters import Parameters
from support.log_reports import get_blocks
from support.report_files import write_report
from support.sample_incidents import build_incident_from_samples

pytestmark = pytest.mark.usefixtures("shared_simulations")

matplotlib.use("Agg")
HOSTILE_NAME = 'night <script>alert("x")</script> | *bold* [link](http://evil)'


@pytest.fixture(scope="module")
def analysis(tmp_path_factory, cluster):
    folder = write_leader_failure(tmp_path_factory.mktemp("incident"))
    incident = replace(
        analyse_recording(folder, cluster, HOSTILE_NAME),
        notes="<b>paged</b>",
        not_collected=("dmesg of master-1: silent",),
    )
    return post_mortem(incident, parameters=Parameters.embedded(), replicates=60)


@pytest.fixture(scope="module")
def files(analysis, tmp_path_factory):
    return write_report(analysis.report, tmp_path_factory.mktemp("out"))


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
            elif name == "id":
                self.ids.add(value)
            elif name == "alt":
                self.alts.append(value)


@pytest.fixture(scope="module")
def html(files):
    """The two pages and their appendix."""
    return files.html.read_text() + files.html.with_name("report-appendix.html").read_text()


@pytest.fixture(scope="module")
def text(files):
    """The two pages and their appendix in Markdown."""
    return files.markdown.read_text() + files.markdown.with_name("report-appendix.md").read_text()


@pytest.fixture(scope="module")
def page(html):
    inventory = PageInventory()
    inventory.feed(html)
    return inventory


def test_recording_has_the_same_sections_with_and_without_a_statement(analysis):
    recording = meshlab.load_incident(analysis.incident.folder)
    stated = recording.with_period("2026-09-21 14:13:20", "2026-09-21 14:13:50").with_faults(
        [{"at": "14:13:29", "fail": "master-1"}]
    )
    proposed, confirmed = (
        [section.anchor for section in report.sections if section.anchor and "more-" not in section.anchor]
        for report in (analysis.report, stated._build_report())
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
        *("replay", "downtime", "state-changes", "margin", "limits", "files", "explorer", "events"),
    ]
    assert set(proposed) ^ set(confirmed) == {"causes", "ruled-out"}
    assert get_blocks(analysis.report, "impact") == get_blocks(stated._build_report(), "impact")


def test_timeline_cites_cause_and_symptoms(analysis):
    milestones = build_timeline(analysis.report.facts).entries
    (cause,) = (milestone for milestone in milestones if milestone.label == "Cause")
    assert "master-1" in cause.text
    assert {"Impact", "Recovery"} <= {milestone.label for milestone in milestones}
    assert all(milestone.evidence for milestone in milestones)
    assert any(block.text.startswith("Near miss: etcd") for block in get_blocks(analysis.report, "lessons"))


def test_page_is_self_contained(page):
    assert page.sources and all(source.startswith("data:image/png;base64,") for source in page.sources)
    assert all(link.startswith(("#", "report.html", "report-appendix.html")) for link in page.links)
    assert page.tags.count("script") == 2 and "link" not in page.tags  # the log data and its viewer


def test_evidence_links_resolve(page, analysis):
    assert {link.partition("#")[2] for link in page.links if "#" in link} <= page.ids
    cited = [link for link in page.links if "#e-" in link]
    assert len(cited) > 10
    assert any('"outcome":"silent"' in text for text in analysis.report.quotes.values())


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
    text = markdown(page, {})
    assert not re.search(r"(?<!\\)<", text)
    targets = re.findall(r"(?<!\\)\]\(([^)]*)\)", text)
    assert len(targets) == 8 and all(re.fullmatch(r"[\w./%#-]+", target) for target in targets)
    assert "\x1b" not in text and not re.search(r"^\s*<", text, re.M)


def test_markdown_links_are_relative_to_report(files):
    links = set(re.findall(r"(?<!\\)\]\(([^)#]+)#L\d+\)", files.markdown.read_text()))
    assert links and all((files.markdown.parent / link).is_file() for link in links)


def test_pages_have_the_cause_and_actions(analysis):
    assert "master-1 lost" in get_blocks(analysis.report, "cause")[0].text
    assert any(
        "bring back or replace master-1" in row[1] for row in get_blocks(analysis.report, "actions")[0].rows
    )


def test_similar_log_lines_are_collapsed():
    def make_row(number: int, second: float, text: str) -> EvidenceRow:
        return EvidenceRow(second, second, "m", "m", "warning", text, "logs/etcd-m.log", number)

    slow = [make_row(n, n * 0.5, f"apply request took too long, took {n}.557451881s") for n in range(1, 41)]
    other = make_row(41, 5.0, "became leader")
    later = make_row(42, 190.0, "apply request took too long, took 2.5s")
    collapsed = fold_bursts(sorted([*slow, other, later], key=lambda row: row.time))
    assert [burst.text for burst in collapsed] == [
        "apply request took too long, took 1.55s (40 similar lines in 19.5 s)",
        "became leader",
        "apply request took too long, took 2.5s",
    ]
    assert collapsed[0].evidence == ("logs/etcd-m.log:1", "logs/etcd-m.log:40")


def test_state_changes_are_separate_from_log_lines(analysis):
    by_id = {section.anchor: section for section in analysis.report.sections}
    states = by_id["state-changes"].blocks[0]
    logs = by_id["events"]
    assert not any("became leader" in row[4] for row in states.rows)
    assert logs.folded and "became leader at term 3" in logs.blocks[0].rows[0][3]


def test_time_uncertainty_is_rounded():
    assert format_uncertainty(3.5e-05) == "±1 ms"
    assert format_uncertainty(0.24567) == "±250 ms"


def test_probability_is_never_shown_as_100_percent(files):
    assert percent(1.0) == percent(0.9951) == "more than 99 %"
    assert "100" not in percent(0.996)
    assert re.search(r"master-1 lost \(\d\d %\)", files.markdown.read_text().split("## Lessons")[0])


@pytest.mark.long
def test_first_symptom_is_explained_by_cause(cluster):
    """An unrelated slow write 18 s before the failure must not be reported as its first symptom."""

    def respond_to_write(t: float) -> ProbeResponse:
        return ("answered", {"endpoint": "master-2"}, 0.7 if 2 <= t < 2.6 else 0.02)

    recording = record_leader_failure(at=20.0, end=40.0)
    others = [sample for sample in recording.items if sample.probe != "kubernetes-api"]
    samples = merge_samples(
        others, sample_probe("kubernetes-api", "kubernetes-api", 40.0, respond_to_write), end=40.0
    )
    result = post_mortem(
        build_incident_from_samples(samples, cluster, "night"),
        parameters=Parameters.embedded(),
        replicates=40,
    )
    assert result.explanation.best.name == "master-1 lost"
    assert result.explanation.first_deviation is not None
    first = result.explanation.first_symptom
    assert first is not None and first.start == pytest.approx(20.0, abs=1.0)
    assert [interval.component for interval in result.explanation.unexplained] == ["kubernetes-api"]
    cited = {block.evidence: block.text for block in get_blocks(result.report, "cause")}
    assert "kubernetes-api" in cited[result.explanation.unexplained[0].evidence]


def test_images_have_alt_text(page):
    assert len(page.alts) == 3 and all(len(alt) > 60 for alt in page.alts)


def test_predicted_and_observed_downtime_show_ranges(text):
    row = next(line for line in text.splitlines() if line.startswith("| vault | ") and " to " in line)
    assert re.search(r"\| [\d.]+ s to [\d.]+ s \| [\d.]+ s \| unavailable for at least [\d.]+ s \|", row), row


def test_markdown_rows_match_header_width(text):
    lines = text.splitlines()
    for n, line in enumerate(lines):
        if re.fullmatch(r"\|( --- \|)+", line):
            columns = line.count("---")
            k = n + 1
            while k < len(lines) and lines[k].startswith("|"):
                assert len(re.findall(r"(?<!\\)\|", lines[k])) == columns + 1, lines[k]
                k += 1


def test_indistinguishable_causes_are_listed(analysis, files):
    text = files.markdown.read_text()
    assert analysis.explanation.best.name == "master-1 lost"
    candidate_count = analysis.explanation.candidates - 1
    assert re.search(
        rf"\b{candidate_count}\b.*master-1 lost.*us-east-1a lost", text.partition("## Actions")[0], re.S
    )


def test_uncollected_evidence_is_listed(text):
    assert "Not collected: dmesg of master-1: silent" in text


def test_counterfactuals_are_included(analysis):
    (other,) = (
        counterfactual
        for counterfactual in analysis.report.facts.counterfactuals
        if counterfactual.chance and counterfactual.service == "etcd"
    )
    assert other.was > other.would == 0
    assert "master-1" in other.change and other.change in markdown(analysis.report)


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


def test_explanation_is_saved_in_incident_folder(analysis):
    assert (analysis.incident.folder / "explanation.json").is_file()


@pytest.mark.long
def test_emulated_incident_uses_emulator_parameters(analysis, tmp_path):
    folder = tmp_path / "kept"
    replace(analysis.incident, about={"profile": "embedded"}, folder=None).save(folder)
    reloaded = post_mortem(folder, replicates=60)
    assert reloaded.replay.outages == analysis.replay.outages
    assert reloaded.to_dict()["causes"][0]["name"] == "master-1 lost"


def test_json_causes_use_catalogue_ids(analysis):
    document = analysis.to_dict()
    first = document["causes"][0]
    assert (first["kind"], first["components"]) == ("machine-lost", ["master-1"])
    assert first["chain"][0]["caused_by"] is None and len(first["chain"]) > 2
    assert first["for"][0]["file"] == "samples.jsonl" and first["for"][0]["line"] > 0
    probabilities = [
        *(cause["probability"] for cause in document["causes"]),
        document["none_of_these"],
        document["nothing_failed"],
    ]
    assert math.isclose(sum(probabilities), 1.0)
    assert document["advice"][0]["never"] == FAULTS["machine-lost"].advice.never != ""


def test_every_candidate_is_in_catalogue(cluster):
    kinds = {classify_fault(candidate.fault, cluster) for candidate in candidates(cluster) if candidate.fault}
    assert kinds <= FAULTS.keys() and len(kinds) == 26


def test_unobserved_service_is_not_called_available():
    no_downtime = Estimate.from_samples([0.0, 0.0], method="by hand")
    outages = [
        Outage(name, no_downtime, 0.0, 0.0, 0.0, unseen, True)
        for name, unseen in (("vault", 40.2), ("tron", 0.5))
    ]
    unobserved, available = describe_outages(outages)
    assert (unobserved[1:], available[1:]) == ((("vault",), False), (("tron",), False))
    assert "40 s" in unobserved.text


def test_comparison_flag_is_independent_of_service_name():
    outages = [
        Outage("expected", Estimate.from_samples([9.0, 9.0], method="by hand"), 9.0, 9.0, 0.0, 0.0, True)
    ]
    assert [describe_outages(outages, is_predicted=predicted)[0].compared for predicted in (True, False)] == [
        True,
        False,
    ]


def test_summary_shows_error_budget_and_status(analysis):
    texts = [block.text for block in (*analysis.report.facts.status, *get_blocks(analysis.report, "impact"))]
    assert any(
        text.startswith("vault: unavailable") and "% of a month's error budget" in text for text in texts
    )
    assert any("Ongoing" in text and "master-1 unreachable" in text for text in texts)


def test_summary_has_whole_seconds_and_no_nested_parentheses(analysis):
    status = (Statement("Down for 73.2 s (on 2 node(s) (both cordoned))."),)
    report = build_report(replace(analysis.report.facts, status=status))
    assert Statement("Down for 73 s (on 2 nodes, both cordoned).") in get_blocks(report, "summary")
    assert not re.search(r"\d\.\d+ s\b|observer", str(get_blocks(report, "summary")))


def test_cause_names_its_consequences(analysis):
    (consequences,) = [
        note for note in analysis.report.facts.cause_notes if note.text.startswith("It led to")
    ]
    assert "vault" in consequences.text


def test_every_table_cites_evidence_or_simulation(analysis, text):
    # Two sections list the files themselves, and an unknown time has no evidence.
    exempt = ("Clocks", "Files", "Detection, response and recovery")
    sections = (section for section in analysis.report.sections if section.title not in exempt)
    blocks = [block for section in sections for block in section.blocks]
    for table in (block for block in blocks if isinstance(block, Table) and block.rows):
        assert table.source or (table.evidence and all(table.evidence)), table.caption
    assert set(analysis.report.list_citations()) <= analysis.report.quotes.keys()
    assert "60 replicates, seed 0" in analysis.report.quotes[REPLAY]
    assert f"](report-appendix.md#{make_anchor(REPLAY)})" in text and f'id="{make_anchor(REPLAY)}"' in text


def test_only_significant_savings_are_proposed():
    counterfactuals = (
        Counterfactual(CHANGES[0][0], "etcd", 60.0, 2.0, (50.0, 58.0, 59.0)),
        Counterfactual(CHANGES[3][0], "vault", 9.0, 7.0, (-4.0, 2.0, 8.0)),
    )
    proposed = list_preventive_actions(counterfactuals)
    (proposal,) = [action for action in proposed if action.why.startswith("in this incident")]
    assert "role: control-plane" in proposal.text and "saves 58 s (50 s to 59 s) of etcd" in proposal.why
    assert SPEC_CHANGES.keys() == dict(CHANGES).keys()


def test_pod_path_failure_requires_responsive_machine(cluster):
    unreachable = [Interval(name, State.UNREACHABLE, 0.0, 9.0) for name in ("solana", "ethereum", "worker-2")]
    timeline = Timeline("observed", 9.0, (*unreachable, Interval("worker-1", State.UP, 0.0, 9.0)))
    assert find_indirect_outages(timeline, cluster) == ["solana"]


@pytest.mark.parametrize(
    ("part", "state", "over"),
    [("large packets to worker-1", State.DOWN, False), ("boot of worker-1", State.BOOTING, True)],
)
def test_unhealthy_subcomponent_keeps_incident_ongoing(part: str, state: State, over: bool) -> None:
    healthy = (Interval("worker-1", State.UP, 0.0, 60.0),)
    timeline = Timeline("observed", 60.0, healthy, parts=(Interval(part, state, 20.0, 60.0),))
    assert (not list_unhealthy_at_end(timeline)) is over


def test_delayed_writes_are_compared_with_the_predicted_outage(analysis):
    comparison = analysis.simulation.comparison
    (symptom,) = (symptom for symptom in comparison.symptoms if symptom.component == "kubernetes-api")
    assert symptom.verdict == "explained" and comparison.impact["kubernetes-api"].verdict == "degraded"
