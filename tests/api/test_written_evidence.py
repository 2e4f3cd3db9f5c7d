"""Write the evidence of random outages in many forms. The failed requests are recovered, or meshlab asks."""

from __future__ import annotations

import csv
import json
import random
from dataclasses import dataclass
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import numpy as np
import pytest

import meshlab
from meshlab.model import InputError

START = datetime(2026, 12, 14, 9, tzinfo=UTC).timestamp()
LENGTH_S = 7200
MARGIN_S = 600
"""The export begins and ends this far outside the period."""
STATUSES = ("200", "499", "502")
NGINX = "nginx_ingress_controller_requests"
NAMINGS = ("usual", "statuses", "plain", "unit", "kind")


@dataclass(frozen=True)
class Outage:
    """The requests of each status in each second of the export, and the seconds in which some failed."""

    counts: dict[str, np.ndarray]
    first_s: int
    last_s: int

    @property
    def failed(self) -> np.ndarray:
        return self.counts["499"] + self.counts["502"]


def simulate_outage(rng: random.Random) -> Outage:
    seconds = np.arange(LENGTH_S + 2 * MARGIN_S)
    rate = rng.choice([20, 300, 5000]) * np.linspace(1, rng.choice([1, 0.7, 1.5, 4]), len(seconds))
    first_s = MARGIN_S + rng.randrange(600, 2400)
    last_s = first_s + rng.randrange(2400, 3600)
    ramp_s = rng.choice([1, 600])
    shape = np.interp(seconds, [first_s, first_s + ramp_s, last_s - 1, last_s], [0, 1, 1, 0])
    share = rng.choice([0.05, 0.3, 1.0]) * shape
    means = dict(zip(STATUSES, (rate * (1 - share), rate * share * 0.2, rate * share * 0.8), strict=True))
    draw = np.random.default_rng(rng.randrange(2**32)).poisson if rng.random() < 0.7 else np.asarray
    return Outage({status: draw(mean) for status, mean in means.items()}, first_s, last_s)


def sample_counter(counts: np.ndarray, times: np.ndarray, reset_s: int | None, initial: float) -> np.ndarray:
    totals = np.cumsum(counts)
    if reset_s is None:
        return totals[times] + initial
    return totals[times] + np.where(times < reset_s, initial, -totals[reset_s - 1])


def sample_rate(counts: np.ndarray, times: np.ndarray, window_s: int) -> np.ndarray:
    return np.array([counts[max(time - window_s, 0) : time + 1].mean() for time in times])


def name_columns(naming: str, is_counter: bool, values: dict[str, np.ndarray]):
    """Return the columns, and the statement's entry for them."""
    if naming == "usual":
        return {f'{NGINX}{{service="ethereum",status="{code}"}}': one for code, one in values.items()}, None
    if naming in ("statuses", "kind"):
        kind = {"kind": "counter" if is_counter else "rate"} if naming == "kind" else {}
        return values, {"total": [200, 499, 502], "failed": ["499", "502"], **kind}
    suffix, factor = "", 1
    if naming == "unit":
        suffix, factor = ("_total", 1) if is_counter else (" per minute", 60)
    total, failed = f"requests{suffix}", f"errors{suffix}"
    errors = np.nan_to_num(values["499"]) + np.nan_to_num(values["502"])
    columns = {total: (values["200"] + errors) * factor, failed: errors * factor}
    return columns, {"total": total, "failed": failed}


def write_table(path, times, columns, zone):
    with path.open("w", newline="", encoding="utf-8") as file:
        writer = csv.writer(file)
        writer.writerow(["Time", *columns])
        for index, time in enumerate(times):
            stamp = datetime.fromtimestamp(START - MARGIN_S + time, zone).strftime("%Y-%m-%d %H:%M:%S")
            cells = (one[index] for one in columns.values())
            writer.writerow([stamp, *("" if np.isnan(cell) else f"{cell:.2f}" for cell in cells)])


@pytest.fixture(scope="module")
def cluster():
    return meshlab.load("hardened")


@pytest.mark.parametrize(
    "seed", [*range(10), *(pytest.param(seed, marks=pytest.mark.nightly) for seed in range(10, 300))]
)
def test_failed_requests_are_recovered_or_asked_for(tmp_path, cluster, seed):
    rng = random.Random(seed)
    outage = simulate_outage(rng)
    naming, is_counter = NAMINGS[seed % len(NAMINGS)], seed % 2 == 0
    step_s = rng.choice([15, 60])
    times = np.arange(step_s, LENGTH_S + 2 * MARGIN_S, step_s)
    gap = (outage.last_s - 600, outage.last_s + 600) if rng.random() < 0.3 else (0, 0)
    times = times[(times < gap[0]) | (times >= gap[1])]
    reset_s = rng.choice([None, rng.randrange(MARGIN_S, outage.last_s - 700)])
    window_s, is_created_late = rng.choice([60, 300]), rng.random() < 0.5
    values = {}
    for status, counts in outage.counts.items():
        is_late = is_created_late and status != "200"
        if is_counter:
            values[status] = sample_counter(counts, times, reset_s, 0 if is_late else 1e7).astype(float)
        else:
            values[status] = sample_rate(counts, times, window_s)
        values[status][is_late & (np.cumsum(counts)[times] == 0)] = np.nan
    columns, entry = name_columns(naming, is_counter, values)
    zone = ZoneInfo(rng.choice(["UTC", "Europe/Berlin", "America/New_York"]))
    write_table(tmp_path / "grafana.csv", times, columns, zone)
    period = [f"{datetime.fromtimestamp(time, zone):%Y-%m-%d %H:%M}" for time in (START, START + LENGTH_S)]
    requests = json.dumps({"ethereum": entry} if entry else {})
    (tmp_path / "statement.yaml").write_text(f"period: {period}\ntimezone: {zone}\nrequests: {requests}\n")

    try:
        row = meshlab.load_incident(tmp_path, cluster).outages().to_frame().loc["ethereum"]
    except InputError as error:
        question = str(error)
    else:
        question = ""

    if question:
        assert "a rate or a counter" in question
        assert naming in ("statuses", "plain") or (naming == "usual" and not is_counter)
        return
    expected = outage.failed.sum()
    if any(gap) and not is_counter:  # A rate lags by half its window, and says nothing of the gap.
        expected = outage.failed[: gap[0] - window_s // 2].sum()
    assert row["failed_requests"] == pytest.approx(expected, rel=0.05)
    assert ("the end is unknown" in row["logged"], "never arrived" in row["logged"]) == (any(gap), False)
    assert row["observed_s"] <= (gap[0] or outage.last_s + window_s) - outage.first_s + 2 * step_s


def test_an_export_of_errors_that_ends_early_leaves_the_end_unknown(tmp_path, cluster):
    times = np.arange(0, LENGTH_S + 2 * MARGIN_S, 60)
    write_table(tmp_path / "total.csv", times, {"requests per second": np.full(len(times), 100.0)}, UTC)
    write_table(tmp_path / "errors.csv", times[:50], {"errors per second": 40.0 * (times[:50] > 1800)}, UTC)
    requests = json.dumps({"ethereum": {"total": "requests per second", "failed": "errors per second"}})
    (tmp_path / "statement.yaml").write_text(
        f"period: [2026-12-14 09:00, 2026-12-14 11:00]\ntimezone: UTC\nrequests: {requests}\n"
    )
    row = meshlab.load_incident(tmp_path, cluster).outages().to_frame().loc["ethereum"]
    assert row["failed_requests"] == pytest.approx(40 * 19 * 60, rel=0.05)
    assert "no end observed" in row["logged"]
