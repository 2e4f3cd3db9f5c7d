"""A post-mortem gives the start, the end and the pauses of an impact as all its series together show them."""

from __future__ import annotations

import csv
from datetime import UTC, datetime

import pytest

import meshlab

pytestmark = pytest.mark.usefixtures("few_replicates", "without_figures")

START = datetime(2026, 12, 14, 9, tzinfo=UTC).timestamp()
MINUTES = range(-5, 126)
NAMES = [f'haproxy_frontend_http_responses_total{{proxy="solana",code="{code}"}}' for code in ("2xx", "5xx")]
PROBE = 'probe_success{service="solana"}'
SLOT = 'solana_node_slot_height{{pod="solana-{}-0"}}'


@pytest.fixture(scope="module")
def cluster():
    return meshlab.load("hardened")


@pytest.fixture
def load(tmp_path, cluster):
    def load(columns):
        """Each column gives its value in a minute after 09:00."""
        with (tmp_path / "grafana.csv").open("w", newline="", encoding="utf-8") as file:
            rows = ([int(START) + 60 * n, *(get(n) for get in columns.values())] for n in MINUTES)
            csv.writer(file).writerows([["Time", *columns], *rows])
        incident = meshlab.load_incident([tmp_path / "grafana.csv"], cluster)
        return incident.with_period("2026-12-14 09:00", "2026-12-14 11:00")

    return load


def count(failed, gap=(), restart=-100):
    """Return the counters of 100 requests a second, of which `failed` gives those that fail in a minute."""

    def add_up(rate, minute):
        since = restart if minute >= restart else -100
        return "" if minute in gap else sum(60 * rate(n) for n in range(since, minute + 1))

    rates = (lambda n: 100 - failed(n), failed)
    return {name: lambda n, rate=rate: add_up(rate, n) for name, rate in zip(NAMES, rates, strict=True)}


def outage(minute):
    return 100 * (30 < minute <= 90)


def measure(incident):
    return incident.outages().to_frame().loc["solana"]


def read_page(incident, folder):
    return incident.report(folder / "night.md").read_text()


@pytest.mark.parametrize(
    "counters",
    [count(outage, range(31, 80), restart=80), count(outage, range(20, 100)), count(outage, range(31, 126))],
    ids=["proxy restarts", "scraper is down", "proxy never returns"],
)
def test_probes_fill_a_gap_in_the_counters(load, counters):
    row = measure(load(counters | {PROBE: lambda n: int(not outage(n))}))
    assert (row["observed_s"], row["failed_requests"]) == pytest.approx((3600, 360_000), rel=0.02)


def test_probes_that_succeed_do_not_hide_errors_counted_across_a_gap(load):
    row = measure(load(count(lambda n: outage(n) // 5, range(20, 100)) | {PROBE: lambda _: 1}))
    assert (row["verdict"], row["failed_requests"]) == ("degraded", pytest.approx(72_000))


def test_outage_that_comes_out_of_a_gap_has_no_known_start(load, tmp_path):
    incident = load(count(outage, range(31, 80), restart=80))
    assert measure(incident)["error_budget_fraction"] == pytest.approx(11 / 43.2)
    assert "at 10:20 or earlier and ended at 10:30" in read_page(incident, tmp_path)


def heights(*slots_per_minute):
    """Return the slots of replicas whose chain halts from 09:30 to 10:30."""
    return {
        SLOT.format(n): lambda minute, rate=rate: 450_000_000 + rate * (minute - min(max(minute - 30, 0), 60))
        for n, rate in enumerate(slots_per_minute)
    }


@pytest.mark.parametrize("slots_per_minute", [150, 300, 600])
def test_level_replicas_are_stale_only_while_their_chain_halts(load, slots_per_minute):
    row = measure(load(count(lambda _: 0) | heights(slots_per_minute, slots_per_minute)))
    assert row["observed_s"] == pytest.approx(3600, abs=60)


def test_replicas_at_different_slow_paces_lag(load):
    assert measure(load(count(lambda _: 0) | heights(150, 120)))["observed_s"] == pytest.approx(7200)


def test_two_outages_have_a_pause_and_four_ends(load, tmp_path):
    page = read_page(load(count(lambda n: 100 * (4 < n <= 26 or 62 < n <= 70))), tmp_path)
    assert page.startswith("# Solana was unavailable for 30 minutes in 2 outages")
    assert "ended at 10:10, with a pause from 09:26 to 10:02." in page
    assert page.count("became unavailable") == page.count("The outage of solana ended") == 2
    assert "at least" not in page


def test_gap_is_no_pause_even_if_the_replicas_follow(load):
    following = {SLOT.format(n): lambda minute: 450_000_000 + 300 * minute for n in (0, 1)}
    title = load(count(outage, range(50, 70)) | following).outages().title
    assert title == "solana was unavailable for at least 39 minutes"


def test_outage_with_a_slow_recovery_ends_when_requests_succeed(load, tmp_path):
    page = read_page(load(count(lambda n: outage(n) or (90 < n < 110) * 5 * (109 - n))), tmp_path)
    assert page.startswith("# Solana was unavailable for 1 hour\n")
    assert "10:30:00 | solana began to recover" in page and "The outage of solana ended" not in page


def test_errors_that_give_way_to_a_total_failure_do_not_stop(load, tmp_path):
    faults = [
        {"at": "09:10", "errors": "solana", "share": "14%", "until": "09:30"},
        {"at": "09:30", "fail": "solana", "until": "10:30"},
    ]
    page = read_page(load(count(lambda n: outage(n) or 14 * (10 < n <= 30))).with_faults(faults), tmp_path)
    assert "solana is restored" in page and "errors of solana stop" not in page


@pytest.mark.parametrize(("start", "length"), [("09:30", "1 hour"), ("09:40", "at least 50 minutes")])
def test_length_is_a_bound_only_if_the_period_cuts_the_outage(load, start, length):
    incident = load(count(outage)).with_period(f"2026-12-14 {start}", "2026-12-14 11:00")
    assert incident.outages().title == f"solana was unavailable for {length}"


@pytest.mark.parametrize(
    ("failed", "unreachable", "failed_requests"),
    [
        (outage, range(105, 120), 75 * 6000),
        (outage, range(91, 111), 80 * 6000),
        (lambda n: 10 * (100 < n <= 110), range(31, 91), 61 * 6000),
    ],
    ids=["later outage", "longer outage", "smaller one in the counters"],
)
def test_failure_that_only_one_series_shows_is_kept(load, failed, unreachable, failed_requests):
    row = measure(load(count(failed) | {PROBE: lambda n: int(failed(n) < 100 and n not in unreachable)}))
    assert row["failed_requests"] == pytest.approx(failed_requests, rel=0.02)
    assert row["sources"] == "request metrics, probes"


def test_stray_probes_add_nothing_to_the_counters(load):
    row = measure(load(count(outage) | {PROBE: lambda n: int(not outage(n) and n not in (10, 110))}))
    assert (row["failed_requests"], row["sources"]) == (360_000, "request metrics")


@pytest.mark.parametrize(
    ("slots_per_minute", "states"),
    [(150, ["unknown", "stalled", "unknown"]), (300, ["following", "stalled", "following"])],
)
def test_level_replicas_at_a_slow_rate_may_both_lag(load, slots_per_minute, states):
    replicas = load(heights(slots_per_minute, slots_per_minute)).replicas()
    assert list(replicas["state"]) == 2 * states


def test_time_to_recover_leaves_out_the_pause(load, tmp_path):
    page = read_page(load(count(lambda n: 100 * (4 < n <= 26 or 62 < n <= 70))), tmp_path)
    assert "| Time to recover | 30 min |" in page and "without a pause of 36 min" in page


@pytest.mark.parametrize(("gap", "is_stated"), [((), False), (range(60, 126), True)])
def test_errors_stop_at_the_measured_time_if_there_is_one(load, gap, is_stated):
    errors = {"at": "09:30", "errors": "solana", "share": "20%", "until": "10:20"}
    events = set(load(count(lambda n: outage(n) // 5, gap)).with_faults([errors]).timeline()["description"])
    assert ("the errors of solana stop" in events) is is_stated
    assert ("requests to solana succeeded again" in events) is not is_stated
