"""An incident is measured, replayed and priced in failed requests."""

from __future__ import annotations

import csv
import json
import math
import random
from datetime import UTC, datetime
from functools import partial
from itertools import accumulate

import pytest

import meshlab
from meshlab.commands.incidents.printing import format_diagnosis
from meshlab.incident.impact.assessment import assess_impact
from meshlab.incident.impact.service import BUDGET_S
from meshlab.incident.report.from_logs.user_impact import apply_stated_impact
from meshlab.model import InputError, State, Workload
from support.chain_designs import add_replica
from support.hosted import LARGE, add_candidate, build_hosted_cluster

pytestmark = pytest.mark.usefixtures("few_replicates", "without_figures")

START = datetime(2026, 12, 14, 9, tzinfo=UTC).timestamp()
MINUTES = range(-5, 126)
PERIOD = "period: [2026-12-14 09:00, 2026-12-14 11:00]\n"
FAILED = 3600 * 20
"""A fifth of 100 requests per second fails for an hour."""
HAPROXY = "haproxy_frontend_http_responses_total"
ERRORS = {"at": "09:30", "errors": "ethereum", "share": "20%", "for": "1h"}


def errors(minute):
    return 20 * (30 < minute <= 90)


def successes(minute):
    return 100 - errors(minute)


def count(rate, reset_at=math.inf):
    """Return the counter of a rate per second. It restarts just after the minute before `reset_at`."""
    totals = dict(zip(MINUTES, accumulate(60 * rate(minute) for minute in MINUTES), strict=True))
    return lambda minute: totals[minute] + (5000 if minute < reset_at else -totals[reset_at - 1])


def height(minute):
    return 24_410_001 + 5 * minute


HEIGHTS = {f'chain_head_block{{pod="ethereum-{n}-0"}}': height for n in (0, 1)}
STALLED = dict.fromkeys(HEIGHTS, lambda minute: height(30 if 30 < minute < 110 else minute))
COUNTERS = {
    f'{HAPROXY}{{proxy="ethereum",code="2xx"}}': count(successes),
    f'{HAPROXY}{{proxy="ethereum",code="5xx"}}': count(errors),
}


@pytest.fixture(scope="module")
def cluster():
    return meshlab.load("hardened").update("ethereum", requests_per_second=100, max_requests_per_second=150)


def load_columns(folder, columns, statement="", *, cluster):
    with (folder / "grafana.csv").open("w", newline="", encoding="utf-8") as file:
        rows = ([int(START) + 60 * n, *(get(n) for get in columns.values())] for n in MINUTES)
        csv.writer(file).writerows([["Time", *columns], *rows])
    (folder / "statement.yaml").write_text(PERIOD + statement, encoding="utf-8")
    return meshlab.load_incident([folder / "grafana.csv", folder / "statement.yaml"], cluster)


@pytest.fixture
def load(tmp_path, cluster):
    return partial(load_columns, tmp_path, cluster=cluster)


@pytest.fixture(scope="module")
def counted(tmp_path_factory, cluster):
    """The incident of `HEIGHTS` and `COUNTERS`."""
    return load_columns(tmp_path_factory.mktemp("counted"), HEIGHTS | COUNTERS, cluster=cluster)


def measure(incident, service="ethereum"):
    return incident.outages().to_frame().loc[service]


def state(requests):
    return f"requests:\n  ethereum: {requests}\n"


BOTH = state("{total: calls, failed: errors}")
MEASUREMENTS = {
    "haproxy": (COUNTERS, ""),
    "frontend and backend count once": (
        COUNTERS | {name.replace("frontend", "backend"): get for name, get in COUNTERS.items()},
        "",
    ),
    "reset": (dict(zip(COUNTERS, (count(successes, 50), count(errors, 50)), strict=True)), ""),
    "rates under the name of the counter": (dict(zip(COUNTERS, (successes, errors), strict=True)), ""),
    "queries": (
        {f"sum(rate({name}[5m]))": get for name, get in zip(COUNTERS, (successes, errors), strict=True)},
        "",
    ),
    "stated rates": ({"calls": lambda _: 100, "errors": errors}, BOTH),
    "columns by status": (
        {"200": lambda n: f"{successes(n)} req/s", "502": lambda n: f"{errors(n)} req/s"},
        state("{total: [200, 502], failed: 502}"),
    ),
    "increases": (
        {"increase(calls[5m])": lambda _: 30_000, "increase(errors[5m])": lambda n: 300 * errors(n)},
        state("{total: 'increase(calls[5m])', failed: 'increase(errors[5m])'}"),
    ),
    "stated selectors": (
        {'rpc_total{result="ok"}': count(successes), 'rpc_total{result="error"}': count(errors)},
        state("""{total: rpc_total, failed: 'rpc_total{result!~"ok|cached"}'}"""),
    ),
    "stated success": ({"Share OK": lambda n: f"{successes(n)}%"}, state("{success: Share OK}")),
    "stated error ratio": (
        {"bad": lambda n: errors(n) / 100, "calls": lambda _: 100},
        state("{error-ratio: bad, total: calls}"),
    ),
}


@pytest.mark.parametrize(("columns", "statement"), MEASUREMENTS.values(), ids=MEASUREMENTS)
def test_failed_requests_are_measured_while_the_replicas_follow(load, columns, statement):
    row = measure(load(HEIGHTS | columns, statement))
    assert (row["verdict"], row["sources"]) == ("degraded", "request metrics")
    assert row["failed_requests"] == pytest.approx(FAILED)
    assert row["failed_fraction"] == pytest.approx(0.1)
    assert row["error_budget_fraction"] == pytest.approx(720 / BUDGET_S)


def test_triage_shows_the_failed_requests(counted):
    assert f"{FAILED:,}" in format_diagnosis(counted._summary)


def test_heights_alone_leave_the_failed_requests_unknown(load):
    row = measure(load(HEIGHTS))
    assert row["verdict"] == "followed" and "followed its chain" in row["logged"]
    assert row[["failed_requests", "error_budget_fraction"]].isna().all()


def test_counters_without_errors_show_that_it_served(load):
    row = measure(load(HEIGHTS | dict(zip(COUNTERS, (count(lambda _: 100), lambda _: 7), strict=True))))
    assert (row["verdict"], row["failed_requests"]) == ("served", 0)


@pytest.mark.parametrize(
    "columns",
    [
        dict(list(COUNTERS.items())[:1]),
        {name.replace("ethereum", "ethereum-sepolia"): get for name, get in COUNTERS.items()},
        {'probe_success{service="ethereum",instance="ethereum-0-0:8545"}': lambda n: int(not errors(n))},
    ],
    ids=["successes alone", "another network", "one replica"],
)
def test_series_that_do_not_show_the_service_decide_nothing(load, columns):
    assert measure(load(HEIGHTS | columns))["verdict"] == "followed"


def test_probes_see_the_requests_that_never_reach_the_proxy(load):
    rng = random.Random(1)
    failed = {minute for minute in range(31, 91) if rng.random() < 0.25}
    probes = {'probe_success{instance="https://ethereum.example.com"}': lambda n: int(n not in failed)}
    quiet = dict(zip(COUNTERS, (count(successes), lambda _: 0), strict=True))
    row = measure(load(probes | quiet))
    assert (row["verdict"], row["sources"]) == ("degraded", "probes")
    assert row["failed_requests"] == pytest.approx(len(failed) * 60 * 100)


def test_consecutive_failed_probes_are_an_outage(load):
    row = measure(load(HEIGHTS | {'probe_success{service="ethereum"}': lambda n: int(not errors(n))}))
    assert (row["verdict"], row["observed_s"], row["disagreement_s"]) == ("down", 3600, 0)


def test_series_can_be_named_after_the_evidence_is_saved(cluster, tmp_path):
    for name, get in (("calls", lambda _: 100), ("errors", errors)):
        result = [{"metric": {}, "values": [[START + 60 * n, str(get(n))] for n in MINUTES]}]
        (tmp_path / f"{name}.json").write_text(json.dumps({"status": "success", "data": {"result": result}}))
    folder = meshlab.load_incident(sorted(tmp_path.glob("*.json")), cluster).save(tmp_path / "night")
    (tmp_path / "later.yaml").write_text(PERIOD + BOTH + "files: {calls.json: {timezone: UTC}}\n")
    stated = meshlab.load_incident(folder).with_statement(tmp_path / "later.yaml")
    reopened = meshlab.load_incident(stated.with_details(owner="Platform").save(folder))
    assert measure(reopened)["failed_requests"] == pytest.approx(FAILED)
    assert "calls.json: {timezone: UTC}" in repr(reopened.statement())


@pytest.mark.parametrize(
    "statement",
    [
        state("{total: calls}"),
        state("{total: calls, failed: erors}"),
        state("{total: calls, failed: 'errors{code=5}'}"),
        state("""{total: calls, failed: 'errors{code=~"("}'}"""),
        state("{success: calls}"),
        state("{total: calls, failed: errors, kind: gauge}"),
        state("{total: calls, failed: errors, kind: counter}"),
        state("{total: errors, failed: calls, kind: rate}"),
        BOTH.replace("ethereum", "etherum"),
        "files:\n  grafana.csv: {timezone: Europe/Bern}\n",
        "faults:\n  - {at: '09:30', fail: worker-2, shared-cause: [a]}\n",
    ],
)
def test_error_in_the_statement_names_its_line(load, statement):
    with pytest.raises(InputError) as caught:
        load({"calls": lambda _: 100, "errors": errors}, statement).outages()
    assert caught.value.problems[0].line == 3


@pytest.mark.parametrize(
    ("change", "matches"),
    [
        ({}, True),
        ({"share": "40%", "machine": "worker-2"}, True),
        ({"share": "5%"}, False),
        ({"share": "60%"}, False),
        ({"at": "09:00"}, False),
        ({"errors": "tron"}, False),
    ],
)
def test_only_faults_of_the_right_size_and_time_match(counted, change, matches):
    assert counted.with_faults([ERRORS | change]).replay().matches is matches


def test_load_that_the_counters_do_not_show_is_no_match(load):
    """At 3.75 times the load, a fifth of the requests fails too."""
    spike = {"at": "09:30", "load": "ethereum", "times": 3.75, "for": "1h"}
    cluster = meshlab.load("hardened").update(
        "ethereum", requests_per_second=100, max_requests_per_second=150, proxy={"max-in-flight": 20}
    )
    verdicts = load(COUNTERS, cluster=cluster).with_faults([spike]).replay().symptoms()["verdict"]
    assert list(verdicts) == ["unexplained"]


def test_replay_gives_the_figures_of_simulate_and_plots_both_sides(load, cluster, monkeypatch):
    monkeypatch.undo()  # Both have the same default number of replicates.
    incident = load(COUNTERS).with_faults([ERRORS, {"at": "09:10", "fail": "worker-2", "for": "5m"}])
    replay = incident.replay()
    row = replay.to_frame().loc["ethereum"]
    simulated = cluster.simulate(incident.scenario).to_frame().loc["ethereum"]
    assert row["failed_requests_p50"] == simulated["failed_requests_p50"] > FAILED
    assert row["observed_failed_requests"] == pytest.approx(FAILED)
    assert len(replay.plot().axes[0].get_legend().get_texts()) == 2


def test_heights_cannot_confirm_a_fault_of_requests(load):
    replay = load(HEIGHTS).with_faults([ERRORS]).replay()
    assert replay.matches is None and replay.to_frame()["matches"].isna().all()


@pytest.mark.parametrize(("targets", "matches"), [(["geth"], True), (["worker-2", "worker-5"], False)])
def test_machines_whose_heights_were_scraped_did_not_fail(load, targets, matches):
    stalled = dict.fromkeys(HEIGHTS, lambda minute: height(min(minute, 30)))
    faults = [{"at": "09:30", "fail": target} for target in targets]
    assert load(stalled).with_faults(faults).replay().matches is matches


def price(cluster, faults, designs=None):
    incident = meshlab.load_incident([], cluster).with_period("2026-12-14 09:00", "2026-12-14 11:00")
    return incident.with_faults(faults).counterfactuals(designs)


@pytest.mark.long
def test_recommended_change_saves_what_it_promises(cluster):
    busy = cluster.update("ethereum", requests_per_second=200)
    changes = price(busy, [{"at": "09:10", "fail": "worker-2"}])
    saved = changes.to_frame().loc[(changes.recommended[0], "ethereum"), "traffic_saved_s"] * 200
    before, after = (
        design.simulate(fail="worker-2", at="10m", horizon="2h")
        .to_frame()
        .loc["ethereum", "failed_requests_p50"]
        for design in (busy, changes.apply(busy))
    )
    assert saved == pytest.approx(before - after, rel=0.02) and after < before / 10


@pytest.mark.long
def test_pod_or_machine_gives_the_same_advice(cluster):
    design = cluster.update("ethereum", requests_per_second=200)
    pod, machine = (price(design, [{"at": "09:10", "fail": name}]) for name in ("ethereum-0-0", "worker-2"))
    assert pod.recommended[:1] == machine.recommended[:1] != []


@pytest.mark.parametrize("first", ["ethereum-0-0", "worker-2"])
@pytest.mark.parametrize(("shared", "is_saved"), [({}, True), ({"shared-cause": "bad flag"}, False)])
def test_added_replica_fails_only_with_a_shared_cause(cluster, first, shared, is_saved):
    faults = [{"at": "09:05", "fail": first}, {"at": "09:40", "fail": "ethereum-1-0", "for": "50m"}]
    changes = price(cluster, [fault | shared for fault in faults], {"third": add_replica(cluster)})
    saved = changes.to_frame().loc[("third", "ethereum"), "traffic_saved_s"] * 100
    assert (saved > 50 * 60 * 100, changes.recommended) == (is_saved, ["third"] * is_saved)


@pytest.mark.long
def test_loss_of_the_only_site_is_priced_with_an_assumed_one(cluster):
    faults = [{"at": "09:10", "fail": "dc-1-uplink", "for": "20m"}]
    changes = price(cluster, faults)
    downtimes = changes.to_frame().sort_index().loc[changes.recommended[0], "with_s"]
    assert downtimes.to_dict() == {"solana": 0, "ethereum": 0, "tron": 0}


@pytest.mark.long
def test_another_site_is_priced_if_the_spec_has_a_candidate():
    cluster = build_hosted_cluster().update("ethereum", requests_per_second=100)
    faults = [{"at": "09:10", "fail": "dc-1", "for": "1h"}]
    cluster = add_candidate(cluster).update(cluster.name, offers=[LARGE | {"sites": ["tyo"]}])
    assert "tyo" in {machine.site for machine in price(cluster, faults).apply(cluster).machines}


def counters(failed, code="5xx"):
    return {
        f'{HAPROXY}{{proxy="ethereum",code="2xx"}}': count(lambda minute: 100 - failed(minute)),
        f'{HAPROXY}{{proxy="ethereum",code="{code}"}}': count(failed),
    }


def assess(incident):
    return assess_impact(incident._stored_incident, incident._summary)["ethereum"]


@pytest.mark.parametrize(
    ("failed", "minutes"),
    [
        (lambda minute: errors(minute) or 2, (30, 90)),
        (lambda minute: 2 if minute <= 30 else errors(minute), (0, 90)),
        (lambda _: 2, (0, 120)),
    ],
    ids=["before and after", "only before", "no rise"],
)
def test_usual_errors_are_no_part_of_the_outage(load, failed, minutes):
    (span,) = assess(load(counters(failed))).failures
    assert (span.start, span.end) == tuple(START + 60 * minute for minute in minutes)


def test_chance_pause_does_not_split_failing_probes(load):
    def probe(minute):
        return int(minute % 5 > 0 or 45 < minute < 70)

    assert len(assess(load({'probe_success{service="ethereum"}': probe})).failures) == 1


RISING = {"calls": lambda minute: 1000 + 4 * minute, "errors": lambda minute: 10 * errors(minute)}


def test_rising_rate_is_not_taken_for_a_counter(load):
    with pytest.raises(InputError, match="calls can be a rate or a counter"):
        load(RISING, BOTH)
    incident = load(RISING, state("{total: calls, failed: errors, kind: rate}"))
    assert measure(incident)["failed_requests"] == pytest.approx(10 * FAILED)
    assert "kind: rate" in repr(incident.statement())


def test_stored_statement_without_a_kind_opens_and_asks(load, tmp_path):
    folder = load(RISING).save(tmp_path / "stored")
    (folder / "statement.yaml").write_text(f"meshlab: v1\n{PERIOD}{BOTH}")
    outages = meshlab.load_incident(folder).outages()
    assert math.isnan(outages.to_frame().loc["ethereum", "failed_requests"])
    assert any("kind: rate" in note for note in outages.notes)


def test_two_files_with_the_same_columns_are_not_mixed(load, tmp_path, cluster):
    load({"calls": lambda _: 100, "errors": errors}, BOTH)
    other = (tmp_path / "grafana.csv").read_text().replace(",100,", ",700,")
    (tmp_path / "solana.csv").write_text(other)
    with pytest.raises(InputError, match="calls has different values"):
        meshlab.load_incident(tmp_path, cluster)


def test_counter_that_appears_with_all_its_errors_counts_from_zero(load):
    name = 'nginx_ingress_controller_requests{{host="ethereum.example.com",instance="{}",status="{}"}}'.format
    columns = {
        name("a", 200): count(lambda _: 10),
        name("a", 502): lambda minute: 30_000 if minute > 30 else "",
        name("found-later", 502): lambda minute: 900_000 if minute > 50 else "",
    }
    assert measure(load(columns))["failed_requests"] == 30_000


def test_gap_in_the_counters_keeps_the_count_and_leaves_the_end_unknown(load):
    columns = {name: lambda n, get=get: "" if 35 < n < 100 else get(n) for name, get in COUNTERS.items()}
    impact = assess(load(HEIGHTS | columns))
    assert (impact.failed_requests, impact.failing_s) == (pytest.approx(FAILED), 300)
    assert impact.gaps == ((START + 35 * 60, START + 100 * 60),)
    assert impact.is_end_unknown and not impact.is_ongoing


def test_failures_within_a_gap_are_counted(load):
    columns = {name: lambda n, get=get: "" if 20 < n < 100 else get(n) for name, get in COUNTERS.items()}
    row = measure(load(HEIGHTS | columns))
    assert (row["verdict"], row["failed_requests"]) == ("degraded", pytest.approx(FAILED))
    assert math.isnan(row["observed_s"])


def test_answers_of_stalled_replicas_are_stale(load):
    impact = assess(load(STALLED | counters(lambda _: 0)))
    assert (impact.verdict, impact.failed_requests, impact.disagreements) == ("down", 0, ())
    assert (impact.stale_s, impact.stale_requests) == pytest.approx((4800, 480_000), rel=0.02)


@pytest.mark.parametrize("failed", [0, 50])
def test_saving_names_stale_answers_apart(load, cluster, failed):
    incident = load(STALLED | counters(lambda minute: failed * (30 < minute < 110)))
    faults = [{"at": "09:30", "fail": f"ethereum-{n}-0", "until": "10:48"} for n in (0, 1)]
    changes = incident.with_faults(faults).counterfactuals({"third": add_replica(cluster)})
    saved = changes.to_frame().loc[("third", "ethereum"), "failed_requests_saved"]
    assert 0.9 * 79 * 60 * failed <= saved <= measure(incident)["failed_requests"]
    assert "stale answers" in changes.title and changes.recommended == ["third"]


def test_stale_answers_during_a_halt_count_on_neither_side(load):
    halt = {"at": "09:30", "halt": "ethereum", "until": "10:50"}
    row = load(STALLED | COUNTERS).with_faults([halt, ERRORS]).replay().to_frame().loc["ethereum"]
    assert row["matches"] and row["observed_failed_requests"] == pytest.approx(FAILED)


def test_event_is_quoted_without_the_others_on_its_line(cluster, tmp_path):
    events = [
        {
            "kind": "Event",
            "metadata": {"name": f"tron-{n}-0.1", "namespace": "tron"},
            "involvedObject": {"kind": "Pod", "name": f"tron-{n}-0", "namespace": "tron"},
            "type": "Warning",
            "reason": "Preempted",
            "message": f"Preempted by pod 5c1e{n}",
            "lastTimestamp": f"2026-12-14T09:{n}5:00Z",
        }
        for n in (0, 1)
    ]
    (tmp_path / "events.json").write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": events}))
    meshlab.load_incident(tmp_path / "events.json", cluster).report(tmp_path / "night.md")
    messages = (tmp_path / "night-appendix.md").read_text().partition(" messages\n")[2].partition("\n## ")[0]
    assert messages.count("Preempted by") == 1 and "first at" not in messages


def test_areas_of_several_services_do_not_cover_each_other(load):
    both = COUNTERS | {name.replace("ethereum", "tron"): get for name, get in COUNTERS.items()}
    assert not any(one.get_fill() for one in load(both).with_faults([ERRORS]).replay().plot().axes[0].patches)


@pytest.mark.parametrize(
    ("rate", "probes", "lost"),
    [
        (lambda minute: 3 if 30 < minute <= 75 else 1000, {}, 45 * 60 * 997),
        (lambda minute: 0 if minute > 30 else 1000, {}, 90 * 60 * 1000),
        (lambda minute: 3 if 30 < minute <= 75 else 1000, {'probe_success{job="ethereum"}': lambda _: 1}, 0),
        (lambda minute: 5000 if minute <= 75 else 1000, {}, 0),
        (lambda minute: 1000 if minute % 10 < 6 else 10, {}, 0),
    ],
    ids=["returns", "ceases", "probes succeed", "end of a surge", "batches"],
)
def test_traffic_that_never_arrives_is_an_outage(load, rate, probes, lost):
    impact = assess(load(probes | dict(zip(COUNTERS, (count(rate), lambda _: 0), strict=True))))
    assert (impact.verdict, impact.lost_requests) == ("down" if lost else "served", pytest.approx(lost))


def test_screen_shows_stated_series_and_does_not_call_their_file_unread(load):
    incident = load({"calls": lambda _: 100, "errors": errors}, BOTH)
    summary = apply_stated_impact(incident._stored_incident, incident._summary)
    assert incident._summary.unread and not summary.unread
    assert f"{FAILED:,}" in format_diagnosis(summary)


def test_gap_in_the_heights_does_not_refute_a_lost_replica(load):
    lost = {'chain_head_block{pod="ethereum-1-0"}': lambda minute: "" if 30 < minute < 60 else height(minute)}
    incident = load(HEIGHTS | lost).with_faults([{"at": "09:30", "fail": "ethereum-1-0", "for": "29m"}])
    assert "not observed" not in set(incident.replay().symptoms()["verdict"])


def test_chain_that_served_had_its_forks_whatever_the_spec_says(load, cluster):
    outdated = cluster.update("ethereum", consensus_image="chainsafe/lodestar:v1.35.0")
    row = load(COUNTERS, cluster=outdated).with_faults([ERRORS]).replay().to_frame().loc["ethereum"]
    assert row["failed_requests_p50"] == pytest.approx(FAILED, rel=0.01)


def test_replay_of_packet_loss_names_an_assumed_timeout(load, cluster):
    loss = {"at": "09:30", "degrade": ["dc-1", "internet"], "loss": "30%", "for": "2m"}
    for timeout, is_named in (({}, True), ({"request_timeout": "5s"}, False)):
        incident = load(COUNTERS, cluster=cluster.update("ethereum", **timeout)).with_faults([loss])
        assert any("request-timeout" in note for note in incident.replay().notes) is is_named


@pytest.mark.long
@pytest.mark.parametrize(
    ("columns", "statement", "is_tried"),
    [
        (COUNTERS, "", True),
        (counters(errors, "429"), "", False),
        (counters(lambda _: 0) | {"calls": lambda _: 100, "errors": errors}, BOTH, False),
    ],
    ids=["5xx", "429", "inside a 200"],
)
def test_proxy_is_tried_only_against_errors_that_it_repeats(load, columns, statement, is_tried):
    changes = load(columns, statement).with_faults([ERRORS]).counterfactuals()
    assert any("proxy" in change for change in changes.recommended) is is_tried


def test_headline_names_the_measured_failures(load, cluster, tmp_path) -> None:
    """Only the proxy's counters are known, so there is an impact and no cause."""
    load(COUNTERS)
    title = meshlab.load_incident(tmp_path / "grafana.csv", cluster).title
    assert title == "ethereum failed 20 % of its requests for 1 hour. Cause unknown."


def test_saving_names_lost_requests_apart(load, cluster):
    def lasts(minute):
        return 30 < minute <= 75

    rates = (lambda minute: 0 if lasts(minute) else 100, lambda minute: 3 * lasts(minute))
    incident = load(dict(zip(COUNTERS, map(count, rates), strict=True)))
    faults = [{"at": "09:30", "fail": f"ethereum-{n}-0", "until": "10:14"} for n in (0, 1)]
    changes = incident.with_faults(faults).counterfactuals({"third": add_replica(cluster)})
    saved = changes.to_frame().loc[("third", "ethereum"), "failed_requests_saved"]
    assert 0.9 * 45 * 60 * 3 <= saved <= measure(incident)["failed_requests"]
    assert "lost requests" in changes.title and changes.recommended == ["third"]


def test_predicted_state_is_that_of_the_requests_if_they_were_measured(load):
    incident = load(counters(lambda minute: 5 * errors(minute))).with_faults([ERRORS | {"share": "100%"}])
    comparison = incident.replay()._comparison
    states = {side.state_at("ethereum", 3600) for side in (comparison.observed, comparison.predicted)}
    assert states == {State.DOWN}


def test_failure_of_cluster_dns_explains_no_failed_request_and_prices_nothing(load, cluster):
    """A running chain node needs no DNS, and nor do outside users. The model has no name lookup by other callers."""
    dns = Workload(name="coredns", namespace="kube-system", machines=("worker-1",), software="coredns")
    incident = load(COUNTERS, cluster=cluster.with_component(dns))
    stated = incident.with_faults([{"at": "09:30", "fail": "coredns", "for": "1h"}])
    assert stated.replay().symptoms().set_index("component").loc["ethereum", "verdict"] == "unexplained"
    assert stated.counterfactuals().to_frame().empty
