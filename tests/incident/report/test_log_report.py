"""The page of an incident that was read from files: facts beside their lines, and nothing where nothing is known."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

import pytest

from fakes.saved_night import FILES, saved
from meshlab.incident.pipeline import gather, gathered_in
from meshlab.incident.record import Incident
from meshlab.incident.report.from_logs.page import LogReport, log_report
from meshlab.incident.report.html import html
from meshlab.incident.report.lines import MOST_LINES, lines
from meshlab.incident.report.markdown import markdown
from meshlab.views.log_viewer.closer import closer, script
from meshlab.views.plots.lanes import lanes_drawn
from support import needs
from support.clock import PATIENCE_S


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    place = tmp_path_factory.mktemp("night")
    gather([saved(place / "saved")], place / "incident")
    return place / "incident"


@pytest.fixture(scope="module")
def facts(folder: Path) -> LogReport:
    known = gathered_in(folder)
    assert known is not None
    return log_report(Incident.load(folder), known)


@pytest.fixture(scope="module")
def page(facts: LogReport, folder: Path) -> str:
    return html(facts, {"lanes": lanes_drawn(facts.lanes), "lines": closer(lines(folder))}, script())


def test_the_report_names_no_person_and_the_line_that_it_cites_does(tmp_path: Path) -> None:
    said = {"kind": "Event", "apiVersion": "audit.k8s.io/v1", "stage": "ResponseComplete", "verb": "delete"}
    said |= {"auditID": "a1", "stageTimestamp": "2026-05-02T03:00:00.000000Z"}
    whose = {"worker-1": "ada@example.org", "worker-2": "system:kube-controller-manager"}
    entries = (
        said | {"user": {"username": who}, "objectRef": {"resource": "nodes", "name": node}}
        for node, who in whose.items()
    )
    (tmp_path / "audit.log").write_text("".join(f"{json.dumps(one)}\n" for one in entries))
    read = gather([tmp_path / "audit.log"], tmp_path / "incident")
    page = log_report(read.incident, read.known)
    assert "worker-1 was deleted by account 1" in str(page.sections)
    assert "worker-2 was deleted by system:kube-controller-manager" in str(page.sections)
    assert "ada@" not in str(page.sections) and "ada@" in str(page.quotes)


def test_a_fact_stands_beside_the_line_that_proves_it(page: str) -> None:
    slow = next(part for part in page.split("<article")[1:] if "the disk of cp-2 is slow" in part)
    assert "10:00:02 · 2.1 s · cp-2" in slow
    assert "&#34;msg&#34;:&#34;slow fdatasync&#34;" in slow.partition("</article>")[0]


def test_every_mark_and_every_link_leads_somewhere_in_the_page(page: str) -> None:
    there = set(re.findall(r'id="([^"]+)"', page))
    links = re.findall(r'href="([^"]+)"', page)
    assert {"#f1", "#f2", "#f3"} <= set(links)
    assert [link for link in links if link[:1] != "#" or link[1:] not in there] == []


def test_of_a_machine_that_no_line_tells_of_nothing_is_drawn(facts: LogReport, page: str) -> None:
    (silent,) = [lane for lane in facts.lanes if lane.name == "cp-1"]
    assert (silent.heard, silent.marks) == (None, ())
    lane = page.partition(">cp-1</text>")[2].partition('class="edge"')[0]
    assert 'class="none"' in lane
    assert any("cp-1" in getattr(block, "text", "") for block in facts.sections[-1].blocks)


def test_what_people_did_has_a_lane_and_what_only_looked_a_table(page: str) -> None:
    did = page.partition("Changes and commands</h2>")[2].partition("</section>")[0]
    changed, looked = did.split("<table>")
    assert "kubectl delete pod etcd-cp-1" in changed
    assert "kubectl get pods" in looked


def test_a_line_that_nobody_understood_is_shown_as_text(page: str) -> None:
    assert "riddle.txt: 1 line" in page
    assert "who wrote &lt;script&gt;" in page and "wrote <script" not in page


def test_links_of_the_markdown_lead_from_where_it_stands_to_the_copies(
    facts: LogReport, folder: Path, tmp_path: Path
) -> None:
    for place in (tmp_path, folder, folder.parent):
        links = re.findall(r"(?<!\\)\]\(([^)#]+)#L\d+\)", markdown(facts, at=place))
        assert {(place / link).resolve().name for link in links} == set(FILES)
        assert all((place / link).is_file() for link in links)


def test_a_record_of_several_lines_is_quoted_whole(tmp_path: Path) -> None:
    (tmp_path / "pods.json").write_text(
        '{"kind": "Event", "apiVersion": "v1",\n "reason": "Killing", "type": "Normal",\n'
        ' "metadata": {"name": "a.1"}, "involvedObject": {"kind": "Pod", "name": "vault-0"},\n'
        ' "lastTimestamp": "2026-05-01T10:00:00Z", "message": "Stopping container vault"}\n'
    )
    gather([tmp_path / "pods.json"], tmp_path / "incident")
    known = gathered_in(tmp_path / "incident")
    assert known is not None
    quotes = log_report(Incident.load(tmp_path / "incident"), known).quotes
    assert "Stopping container vault" in quotes["pods.json:1"]


def test_of_many_lines_those_that_matter_are_in_the_page_and_all_are_counted(tmp_path: Path) -> None:
    said = [
        f"2026-05-01T10:{n // 60 % 60:02}:{n % 60:02}.{n // 3600}Z [INFO]  core: line {n}"
        for n in range(9000)
    ]
    said[5000] = said[5000].replace("[INFO]  core: line", "[ERROR] core: wrong")
    (tmp_path / "vault-0.log").write_text("\n".join(sorted(said)))
    gather([tmp_path / "vault-0.log"], tmp_path / "incident")
    shown = lines(tmp_path / "incident")
    assert shown["total"] == sum(shown["grains"]["count"]) == len(said)
    assert len(shown["lines"]) == MOST_LINES
    assert [text for _, _, rank, text, _ in shown["lines"] if rank] == [said[5000]]
    assert [at for at, *_ in shown["lines"]] == sorted(at for at, *_ in shown["lines"])
    # Whatever is left out, no stretch of time is without its lines.
    assert {int(at // 60) for at, *_ in shown["lines"]} == set(range(60))


@pytest.mark.browser
def test_the_page_fits_a_phone_a_mark_shows_its_fact_and_keys_show_the_lines_of_a_moment(
    page: str, tmp_path: Path
) -> None:
    play = needs.package("playwright.sync_api", "playwright")
    browser = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)
    if browser is None:
        needs.skip("Chromium")
    (tmp_path / "night.html").write_text(page, encoding="utf-8")
    with play.sync_playwright() as started:
        opened = started.chromium.launch(executable_path=browser, args=["--no-sandbox", "--disable-gpu"])
        shown = opened.new_page(viewport={"width": 390, "height": 844}, color_scheme="dark")
        shown.set_default_timeout(1000 * PATIENCE_S)
        problems: list[str] = []
        shown.on("console", lambda said: problems.append(said.text))
        shown.goto((tmp_path / "night.html").as_uri())
        assert shown.evaluate("document.documentElement.scrollWidth") <= 390
        shown.locator("svg.lanes a[href='#f1']").press("Enter")
        assert "the disk of cp-2 is slow" in shown.locator("article:target").inner_text()
        said = shown.locator("#said tr")
        all_lines = shown.locator("#said tr").count()
        shown.locator("#words").fill("fdatasync")
        assert 0 < said.count() < all_lines and "slow fdatasync" in said.first.inner_text()
        shown.locator("#words").fill("")
        for _ in range(3):
            shown.locator("#bars").press("+")
        assert said.count() < all_lines
        shown.locator("#bars").press("Home")
        assert said.count() == all_lines
        assert shown.evaluate("document.documentElement.scrollWidth") <= 390
        opened.close()
    assert problems == []
