"""Tests of the HTML and Markdown report for an incident imported from logs."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

import pytest

from fakes.sample_evidence import FILES, write_evidence
from meshlab.base.reporting.blocks import Code
from meshlab.incident.pipeline import analyse_files, load_summary
from meshlab.incident.record import Incident
from meshlab.incident.report.document import Report
from meshlab.incident.report.html import html
from meshlab.incident.report.lines import MAX_LINES, lines
from meshlab.incident.report.quotes import read_quotes
from meshlab.views.log_viewer.viewer import load_viewer_script, render_log_viewer
from meshlab.views.plots.timeline_rows import render_timeline_rows
from support import needs
from support.clock import WAIT_TIMEOUT_S
from support.log_reports import build_log_report, get_blocks, render_markdown


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("night")
    analyse_files([write_evidence(directory / "saved")], directory / "incident")
    return directory / "incident"


@pytest.fixture(scope="module")
def report(folder: Path) -> Report:
    summary = load_summary(folder)
    assert summary is not None
    return build_log_report(Incident.load(folder), summary)


@pytest.fixture(scope="module")
def page(report: Report, folder: Path) -> str:
    return html(
        report,
        {
            "findings": render_timeline_rows(report.facts.timeline_rows),
            "lines": render_log_viewer(lines(folder)),
        },
        load_viewer_script(),
    )


def test_user_names_appear_only_in_quotes(tmp_path: Path) -> None:
    event = {"kind": "Event", "apiVersion": "audit.k8s.io/v1", "stage": "ResponseComplete", "verb": "delete"}
    event |= {"auditID": "a1", "stageTimestamp": "2026-05-02T03:00:00.000000Z"}
    deleters = {"worker-1": "ada@example.org", "worker-2": "system:kube-controller-manager"}
    entries = (
        event | {"user": {"username": user}, "objectRef": {"resource": "nodes", "name": node}}
        for node, user in deleters.items()
    )
    (tmp_path / "audit.log").write_text("".join(f"{json.dumps(entry)}\n" for entry in entries))
    result = analyse_files([tmp_path / "audit.log"], tmp_path / "incident")
    page = build_log_report(result.incident, result.summary)
    assert "worker-1 was deleted by account 1" in str(page.sections)
    assert "worker-2 was deleted by system:kube-controller-manager" in str(page.sections)
    prose = [block for section in page.sections for block in section.blocks if not isinstance(block, Code)]
    assert "ada@" not in page.title + str(prose) and "ada@" in str(page.quotes)


def test_finding_is_shown_with_its_log_line(page: str) -> None:
    slow = next(part for part in page.split("<article")[1:] if "the disk of cp-2 is slow" in part)
    assert "10:00:02 · 2.1 s · cp-2" in slow
    assert "&#34;msg&#34;:&#34;slow fdatasync&#34;" in slow.partition("</article>")[0]


def test_all_links_resolve_within_page(page: str) -> None:
    ids = set(re.findall(r'id="([^"]+)"', page))
    links = re.findall(r'href="([^"]+)"', page)
    assert {"#f1", "#f2", "#f3"} <= set(links)
    assert [link for link in links if link[:1] != "#" or link[1:] not in ids] == []


def test_machine_without_logs_has_empty_row(report: Report, page: str) -> None:
    (empty_row,) = [row for row in report.facts.timeline_rows if row.name == "cp-1"]
    assert (empty_row.logged, empty_row.marks) == (None, ())
    row = page.partition(">cp-1</text>")[2].partition('class="edge"')[0]
    assert 'class="none"' in row
    assert any("cp-1" in getattr(block, "text", "") for block in get_blocks(report, "files"))


def test_changes_are_separate_from_read_only_commands(page: str) -> None:
    section = page.partition("Changes and commands</h2>")[2].partition("</section>")[0]
    changes, read_only = section.split("<table>")
    assert "kubectl delete pod etcd-cp-1" in changes
    assert "kubectl get pods" in read_only


def test_unparsed_line_is_escaped(page: str) -> None:
    assert "riddle.txt: 1 line" in page
    assert "who wrote &lt;script&gt;" in page and "wrote <script" not in page


def test_markdown_links_are_relative_to_report(report: Report, folder: Path, tmp_path: Path) -> None:
    for directory in (tmp_path, folder, folder.parent):
        links = re.findall(r"(?<!\\)\]\(([^)#]+)#L\d+\)", render_markdown(report, directory))
        assert {(directory / link).resolve().name for link in links} == set(FILES)
        assert all((directory / link).is_file() for link in links)


def test_multiline_record_is_quoted_in_full(tmp_path: Path) -> None:
    (tmp_path / "pods.json").write_text(
        '{"kind": "Event", "apiVersion": "v1",\n "reason": "Killing", "type": "Normal",\n'
        ' "metadata": {"name": "a.1"}, "involvedObject": {"kind": "Pod", "name": "vault-0"},\n'
        ' "lastTimestamp": "2026-05-01T10:00:00Z", "message": "Stopping container vault"}\n'
    )
    analyse_files([tmp_path / "pods.json"], tmp_path / "incident")
    quotes = read_quotes(tmp_path / "incident", tmp_path / "incident" / "sources", ["pods.json:1"])
    assert "Stopping container vault" in quotes["pods.json:1"]


def test_large_log_is_sampled_and_keeps_errors(tmp_path: Path) -> None:
    log_lines = [
        f"2026-05-01T10:{n // 60 % 60:02}:{n % 60:02}.{n // 3600}Z [INFO]  core: line {n}"
        for n in range(9000)
    ]
    log_lines[5000] = log_lines[5000].replace("[INFO]  core: line", "[ERROR] core: wrong")
    (tmp_path / "vault-0.log").write_text("\n".join(sorted(log_lines)))
    analyse_files([tmp_path / "vault-0.log"], tmp_path / "incident")
    embedded = lines(tmp_path / "incident")
    assert embedded["total"] == sum(embedded["grains"]["count"]) == len(log_lines)
    assert len(embedded["lines"]) == MAX_LINES
    assert [text for _, _, rank, text, _ in embedded["lines"] if rank] == [log_lines[5000]]
    assert [at for at, *_ in embedded["lines"]] == sorted(at for at, *_ in embedded["lines"])
    # The sample covers every minute.
    assert {int(at // 60) for at, *_ in embedded["lines"]} == set(range(60))


@pytest.mark.browser
def test_page_is_usable_on_phone_and_by_keyboard(page: str, tmp_path: Path) -> None:
    sync_api = needs.package("playwright.sync_api", "playwright")
    executable = next(
        filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None
    )
    if executable is None:
        needs.skip("Chromium")
    (tmp_path / "night.html").write_text(page, encoding="utf-8")
    with sync_api.sync_playwright() as playwright:
        chromium = playwright.chromium.launch(
            executable_path=executable, args=["--no-sandbox", "--disable-gpu"]
        )
        tab = chromium.new_page(viewport={"width": 390, "height": 844}, color_scheme="dark")
        tab.set_default_timeout(1000 * WAIT_TIMEOUT_S)
        problems: list[str] = []
        tab.on("console", lambda message: problems.append(message.text))
        tab.goto((tmp_path / "night.html").as_uri())
        assert tab.evaluate("document.documentElement.scrollWidth") <= 390
        tab.locator("svg.timeline a[href='#f1']").press("Enter")
        assert "the disk of cp-2 is slow" in tab.locator("article:target").inner_text()
        log_rows = tab.locator("#said tr")
        all_lines = tab.locator("#said tr").count()
        tab.locator("#words").fill("fdatasync")
        assert 0 < log_rows.count() < all_lines and "slow fdatasync" in log_rows.first.inner_text()
        tab.locator("#words").fill("")
        for _ in range(3):
            tab.locator("#bars").press("+")
        assert log_rows.count() < all_lines
        tab.locator("#bars").press("Home")
        assert log_rows.count() == all_lines
        assert tab.evaluate("document.documentElement.scrollWidth") <= 390
        chromium.close()
    assert problems == []
