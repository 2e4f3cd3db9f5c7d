"""The pages of a post-mortem keep apart what was measured, stated and predicted."""

from __future__ import annotations

import csv
import re
from datetime import UTC, datetime

import pytest

import meshlab
from support.chain_designs import add_replica

pytestmark = pytest.mark.usefixtures("few_replicates", "without_figures")

START = datetime(2026, 12, 14, 9, tzinfo=UTC).timestamp()
HAPROXY = "haproxy_frontend_http_responses_total"
BOTH_REPLICAS = [
    {"at": "09:10", "fail": "ethereum-0-0", "until": "10:02"},
    {"at": "09:20", "fail": "ethereum-1-0", "until": "10:28"},
]
ERRORS = {"at": "09:30", "errors": "ethereum", "share": "22%", "for": "11m"}


def outage(minute):
    return 100 * (20 < minute <= 68)


def errors(minute):
    return 22 * (30 < minute <= 41)


@pytest.fixture(scope="module")
def cluster():
    """Its peak is three times the traffic of the tests."""
    return meshlab.load("hardened").update("ethereum", requests_per_second=300, max_requests_per_second=400)


@pytest.fixture
def load(tmp_path, cluster):
    def load(failed, total=lambda _: 100, minutes=range(-5, 126), cluster=cluster):
        """Both functions give the requests per second in a minute after 09:00."""
        names = [f'sum(rate({HAPROXY}{{proxy="ethereum",code="{code}"}}[1m]))' for code in ("2xx", "5xx")]
        with (tmp_path / "grafana.csv").open("w", newline="", encoding="utf-8") as file:
            rows = ([int(START) + 60 * n, total(n) - failed(n), failed(n)] for n in minutes)
            csv.writer(file).writerows([["Time", *names], *rows])
        incident = meshlab.load_incident([tmp_path / "grafana.csv"], cluster)
        return incident.with_period("2026-12-14 09:00", "2026-12-14 11:00")

    return load


def read_pages(incident, folder):
    """Return the headline, and the sections of the two pages by title."""
    head, *sections = incident.report(folder / "night.md", overwrite=True).read_text().split("\n## ")
    return head.splitlines()[0].removeprefix("# "), dict(section.split("\n", 1) for section in sections)


def test_headline_says_what_users_saw_for_how_long_and_why(load, tmp_path):
    incident = load(errors).with_cause("The disk of ethereum-0 was full. Nobody had watched it.")
    headline, sections = read_pages(incident, tmp_path)
    assert headline == "Ethereum failed 22 % of its requests for 11 minutes; the disk of ethereum-0 was full"
    assert "About 14,500 requests to ethereum failed" in sections["Summary"]
    assert sections["Cause"].strip().startswith("Confirmed by the team: The disk")
    assert incident.outages().title == "ethereum failed 22 % of its requests for 11 minutes"


def test_end_that_the_evidence_does_not_reach_is_unknown(load, tmp_path):
    headline, sections = read_pages(load(outage, minutes=range(-5, 51)), tmp_path)
    assert headline.startswith("Ethereum was unavailable for at least 30 minutes")
    assert "does not show its end. At least 180,000 requests" in sections["Summary"]
    assert "the end is unknown" in sections["Timeline"]
    assert "Time to recover | unknown" in sections["Detection, response and recovery"]


def test_lost_traffic_is_shown_and_replayed(load):
    incident = load(lambda _: 0, lambda minute: 0 if 30 < minute <= 75 else 100)
    incident = incident.with_faults([{"at": "09:30", "errors": "ethereum", "share": "100%", "for": "45m"}])
    assert incident.outages().title == "ethereum lost 100 % of its traffic for 45 minutes"
    row = incident.replay().to_frame().loc["ethereum"]
    assert row["matches"] and row["failed_requests_p50"] == pytest.approx(45 * 60 * 100, rel=0.01)


def test_timeline_has_the_faults_and_both_ends_of_the_impact(load):
    incident = load(outage).with_faults(BOTH_REPLICAS)
    for minute in range(30, 38):
        incident = incident.with_event(f"09:{minute}", f"Update {minute}")
    times = {f"{time:%H:%M}" for time in incident.timeline().query("chosen")["time"]}
    assert {"09:10", "09:20", "10:08"} <= times


@pytest.mark.long
def test_only_the_actions_have_a_prediction_and_it_saves_no_more_than_failed(load, tmp_path):
    incident = load(outage).with_faults(BOTH_REPLICAS)
    failed = incident.outages().to_frame().loc["ethereum", "failed_requests"]
    assert 0.8 * failed < incident.counterfactuals().to_frame()["failed_requests_saved"].max() <= failed
    headline, sections = read_pages(incident, tmp_path)
    assert "The replay predicts that it saves" in sections.pop("Actions")
    assert re.findall("(?i)replay|predict|confirmed|unknown: ", headline + str(sections)) == []


def test_replay_follows_a_ramp_that_no_fault_states(load, cluster):
    """Two replicas serve 800 requests per second, and a proxy rejects the rest."""

    def total(minute):
        return min(max(30 * minute, 400), 1500) if minute <= 90 else 400

    limited = cluster.update("ethereum", proxy={"max-in-flight": 20})
    incident = load(lambda minute: max(total(minute) - 800, 0), total, cluster=limited)
    replay = incident.with_faults([{"at": "09:15", "load": "ethereum", "times": 10, "for": "75m"}]).replay()
    row = replay.to_frame().loc["ethereum"]
    assert replay.matches
    assert row["failed_requests_p50"] == pytest.approx(row["observed_failed_requests"], rel=0.1)


def test_diagram_marks_a_failed_application_and_gives_no_load_of_the_spec(cluster):
    design = cluster.add_workload("coredns", replicas=2)
    incident = meshlab.load_incident([], design).with_period("2026-12-14 09:00", "2026-12-14 11:00")
    faults = [{"at": "09:10", "fail": name} for name in ("coredns", "ethereum-0-0")]
    figure = incident.with_faults(faults).replay().diagram("10:00")
    labels = [text.get_text() for axes in figure.axes for text in axes.texts]
    assert "coredns: down" in labels
    assert [label for label in labels if "load" in label] == []


def test_replay_that_does_not_match_prices_nothing(load, cluster, tmp_path):
    incident = load(errors).with_faults(BOTH_REPLICAS)
    assert incident.replay().matches is False
    assert list(incident.replay().symptoms()["verdict"]) == ["unexplained"]
    assert incident.counterfactuals().to_frame().empty
    own = incident.counterfactuals({"third": add_replica(cluster)}).to_frame()
    assert own["failed_requests_saved"].isna().all()
    assert "because the replay does not match" in read_pages(incident, tmp_path)[1]["Actions"]


def test_actions_say_that_no_change_helps(load, tmp_path):
    incident = load(lambda _: 0).with_faults([{"at": "09:30", "fail": "omni", "for": "5m"}])
    assert "No simulated change" in read_pages(incident, tmp_path)[1]["Actions"]


def test_chain_saves_no_downtime_by_failing_slightly_fewer_requests(load, cluster, tmp_path):
    incident = load(lambda minute: 97 * bool(errors(minute))).with_faults([ERRORS | {"share": "97%"}])
    designs = {"proxy": cluster.update("ethereum", proxy={"retries": 1})}
    assert re.search(r"failed.requests.saved +extra", repr(incident.counterfactuals(designs)))
    incident.report(tmp_path / "night.md", designs=designs)
    assert "| service | failed requests saved |" in (tmp_path / "night-appendix.md").read_text()


def test_overload_that_was_shed_names_the_traffic_and_the_missing_limit(load, cluster, tmp_path):
    fault = [{"at": "09:20", "fail": "ethereum-0-0", "until": "10:08"}]
    incident = load(outage, lambda minute: 500 + minute // 60 * 40).with_faults(fault)
    assert incident.replay().matches is False
    assert "max-in-flight" in incident.replay().notes[1]
    impact = read_pages(incident, tmp_path)[1]["Impact"]
    assert "about 508 a second: more than the spec's peak (300) and the limit of one replica (400)" in impact

    limited = cluster.update("ethereum", proxy={"max-in-flight": 20})
    replay = load(outage, lambda minute: 500 + minute // 60 * 40, cluster=limited).with_faults(fault).replay()
    assert replay.matches and "max-in-flight" not in str(replay.notes)
    assert "load 125 %" in str(
        [text.get_text() for axes in replay.diagram("09:40").axes for text in axes.texts]
    )
    assert "times its requests" not in str(
        [text.get_text() for text in replay.plot(view="states").axes[0].texts]
    )


@pytest.mark.parametrize(("causes", "recommended"), [([], []), (["erased", "mistyped flag"], ["third"])])
def test_further_replica_is_no_answer_to_a_cause_that_hit_them_all(load, cluster, causes, recommended):
    faults = [fault | {"shared-cause": name} for fault, name in zip(BOTH_REPLICAS, causes, strict=False)]
    incident = load(outage).with_faults(faults or BOTH_REPLICAS).with_cause("Both replicas were down.")
    assert incident.counterfactuals({"third": add_replica(cluster)}).recommended == recommended


@pytest.mark.long
def test_another_client_is_no_answer_to_errors_of_the_whole_chain(load):
    changes = load(errors).with_faults([ERRORS]).counterfactuals()
    assert changes.recommended == ["add a proxy for ethereum"]


@pytest.mark.long
def test_change_that_saves_most_of_a_failover_is_on_the_pages(cluster, tmp_path):
    incident = meshlab.load_incident([], cluster).with_period("2026-12-14 09:00", "2026-12-14 09:10")
    incident = incident.with_faults([{"at": "09:01", "fail": "worker-2"}])
    incident = incident.with_actions(*(f"Action {number}" for number in range(60)))
    headline, sections = read_pages(incident, tmp_path)
    assert headline == "The impact was not measured; worker-2 failed"
    assert "add a proxy for ethereum" in sections["Actions"]
    assert "add a proxy for ethereum" in repr(incident.counterfactuals())
