"""Compare the request model with real HAProxy, in front of two servers that sleep. docs/accuracy.md has the results.

Every prediction is saved before any server starts. The trials then run in batches, each for about three minutes.
"""

from __future__ import annotations

import itertools
import json
import math

import pytest

from support.real_proxy import find_haproxy, read_requests, run_trials
from support.request_trials import Fault, Trial
from support.simpy_requests import Proxy

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(900)]

FAULTS = (Fault("kill", 15, 25), Fault("spike", 15, 20, 2.5))
"""At 65 % load, the survivor has 130 %, and the spike is 163 %. Only a node port would tell the proxy of a freeze."""
LIMITS = {"tight": 16, "loose": 80, "none": math.inf}
"""A server with 53 requests needs the whole timeout for an average one."""
BATCH = 26
"""So many trials together need about a third of a core."""
TOLERANCE = 0.25 + 0.12
"""The aim, plus the largest difference between two runs of a trial. Real timing cannot be seeded."""


def build_trials() -> dict[str, Trial]:
    trials = {}
    servers = itertools.product(("shared", "fifo"), ("dropped", "finished"))
    for (queueing, abandoned), fault, retries, limit in itertools.product(servers, FAULTS, (0, 3), LIMITS):
        if limit == "loose" and (fault.kind, retries) != ("spike", 3):
            continue
        trials[f"{queueing}-{abandoned}-{fault.kind}-retries-{retries}-limit-{limit}"] = Trial(
            workers=8,
            median_s=0.8,
            sigma=0.5,
            timeout_s=6,
            load=0.65,
            horizon_s=160,
            fault=fault,
            queueing=queueing,
            abandoned=abandoned,
            retries=retries,
            proxy=Proxy(LIMITS[limit], retries=min(retries, 1), health_check_s=2),
        )
    return trials


TRIALS = build_trials()


@pytest.fixture(scope="module")
def folder(tmp_path_factory, request):
    """Run the trials of the selected tests."""
    find_haproxy()
    folder = tmp_path_factory.mktemp("proxy")
    names = [item.callspec.params["name"] for item in request.session.items if item.path == request.path]
    predictions = {name: TRIALS[name].predict() for name in names}
    (folder / "predictions.json").write_text(json.dumps(predictions), encoding="utf-8")
    for first in range(0, len(names), BATCH):
        run_trials({folder / name: TRIALS[name] for name in names[first : first + BATCH]})
    return folder


@pytest.mark.parametrize("name", TRIALS)
def test_failed_requests_and_recovery(folder, name):
    predicted, measured = TRIALS[name].predict(), TRIALS[name].evaluate(read_requests(folder / name))
    print(f"\n{name}: predicted {predicted}, measured {measured}")
    assert predicted.recovers == measured.recovers
    assert predicted.failed == pytest.approx(measured.failed, rel=TOLERANCE)
