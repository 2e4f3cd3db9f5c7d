"""The date on which N+1 ends. Two remaining workers hold six pods of 5 GiB, or ten of 3 GiB."""

from datetime import timedelta

import pytest
from shop_cluster import DAY, DAYS, capacity, frame, shop

from meshlab.model.scheduling import survives
from meshlab.planning.capacity.projection import projected


def growing(value, quantity="memory-growth", workload="web", **more):
    return shop(growth=[{"workload": workload, "quantity": quantity, "value": value, **more}])


@pytest.mark.parametrize(
    ("row", "days"),
    [
        (("50 %/year",), 488),
        (("1 GiB/month",), 61),
        (("1 pod/week", "replicas-growth"), 35),
        (("100%/y", "memory-growth", "*"), 244),
    ],
)
def test_the_date_is_the_first_day_without_room(row, days):
    cluster = growing(*row)
    headroom = capacity(cluster).headroom
    assert (headroom.status, headroom.days, headroom.pending) == (
        "ends",
        pytest.approx(days, abs=1),
        ("web",),
    )
    assert [survives(projected(cluster, headroom.date - timedelta(n), day=DAY)) for n in (1, 0)] == [
        True,
        False,
    ]


def test_a_range_of_growth_gives_a_range_of_dates():
    headroom = capacity(growing("100 %/y", low=50, high=200)).headroom
    assert headroom.earliest < headroom.date < headroom.latest


def test_node_measurements_scale_the_requests():
    headroom = capacity(usage=frame({f"wk-{n} memory (GiB)": 6 + 0.04 * DAYS for n in (1, 2, 3)})).headroom
    assert (headroom.days, headroom.basis) == (pytest.approx(100, abs=1), ("measured on nodes",))


def test_answers_without_a_future_date():
    assert capacity().headroom.status == "no-growth-data"
    assert capacity(growing("1 %/y")).headroom.status == "holds"
    assert capacity(shop().update("web", replicas=11)).headroom.status == "lost"
    assert capacity(shop(applications=[])).headroom.status == "unknown"
    assert capacity(growing("50 %/y").update("wk-1", memory=None)).headroom.status == "unknown"


def test_a_single_host_does_not_hide_the_date_for_nodes():
    spec = growing("1 GiB/month").to_dict()
    machines = [machine | {"host": "pve"} for machine in spec["machines"]]
    headroom = capacity(shop(growth=spec["growth"], machines=machines, hosts=[{"name": "pve"}])).headroom
    assert (headroom.status, headroom.domain, headroom.quorum_lost, headroom.nodes.days) == (
        "lost",
        "pve",
        ("pve",),
        61,
    )
