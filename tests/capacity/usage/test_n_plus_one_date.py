"""The date on which N+1 ends. Two remaining workers hold six pods of 5 GiB, or ten of 3 GiB."""

from datetime import timedelta

import pytest
from shop_cluster import DAY, DAYS, analyse_capacity, make_frame, shop

from support.forecasts import project_topology
from support.losses import survives


def with_growth_row(value, quantity="memory-growth", workload="web", **columns):
    return shop(growth=[{"workload": workload, "quantity": quantity, "value": value, **columns}])


@pytest.mark.parametrize(
    ("row", "days"),
    [
        (("50 %/year",), 488),
        (("1 GiB/month",), 61),
        (("1 pod/week", "replicas-growth"), 35),
        (("100%/y", "memory-growth", "*"), 244),
    ],
)
def test_date_is_first_day_without_capacity(row, days):
    cluster = with_growth_row(*row)
    headroom = analyse_capacity(cluster).headroom
    assert (headroom.status, headroom.days, headroom.pending) == (
        "ends",
        pytest.approx(days, abs=1),
        ("web",),
    )
    assert [survives(project_topology(cluster, headroom.date - timedelta(n), day=DAY)) for n in (1, 0)] == [
        True,
        False,
    ]


def test_a_range_of_growth_gives_a_range_of_dates():
    headroom = analyse_capacity(with_growth_row("100 %/y", low=50, high=200)).headroom
    assert headroom.earliest < headroom.date < headroom.latest


def test_node_measurements_scale_the_requests():
    headroom = analyse_capacity(
        usage=make_frame({f"wk-{n} memory (GiB)": 6 + 0.04 * DAYS for n in (1, 2, 3)})
    ).headroom
    assert (headroom.days, headroom.basis) == (pytest.approx(100, abs=1), ("measured on nodes",))


def test_statuses_without_future_date():
    assert analyse_capacity().headroom.status == "no-growth-data"
    assert analyse_capacity(with_growth_row("1 %/y")).headroom.status == "holds"
    assert analyse_capacity(shop().update("web", replicas=11)).headroom.status == "lost"
    assert analyse_capacity(shop(applications=[])).headroom.status == "unknown"
    assert (
        analyse_capacity(with_growth_row("50 %/y").update("wk-1", memory=None)).headroom.status == "unknown"
    )


def test_a_single_host_does_not_hide_the_date_for_nodes():
    spec = with_growth_row("1 GiB/month").to_dict()
    machines = [machine | {"host": "pve"} for machine in spec["machines"]]
    headroom = analyse_capacity(
        shop(growth=spec["growth"], machines=machines, hosts=[{"name": "pve"}])
    ).headroom
    assert (headroom.status, headroom.domain, headroom.quorum_lost, headroom.nodes.days) == (
        "lost",
        "pve",
        ("pve",),
        61,
    )
