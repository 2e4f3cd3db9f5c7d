"""The totals behind the N+1 plot agree with the date and with the spec."""

import numpy as np
import pytest

import meshlab
from meshlab.capacity.explore.pool_totals import compute_pool_totals
from meshlab.capacity.explore.sizing import size_workers
from meshlab.model.scheduling import allocatable

GIB = 2**30
TWO_YEARS_S = 2 * 365 * 86_400


def test_requests_cross_the_capacity_on_the_date_if_one_node_is_left():
    """With one node there is no packing, so the totals decide."""
    cluster = meshlab.starter()
    sizing = size_workers(cluster, horizon=TWO_YEARS_S)
    totals = compute_pool_totals(sizing)
    requests = totals.demand["requests"][1]
    assert requests[0] == (4 * 2 + 4 * 6 + 2 * 4 + 12) * GIB  # the lost node's database pod does not move
    assert totals.capacity == allocatable(cluster.workers[0])["memory"]
    assert np.interp(totals.capacity, requests, totals.days) == pytest.approx(sizing.headroom.days, abs=1)
    assert totals.history.max() == pytest.approx(totals.demand["measured use"][1][0], rel=0.02)


def test_pending_pods_count_as_demand():
    cluster = meshlab.new_cluster("lab", cores=8, memory="16GiB").add_workload("a", replicas=9, memory="6GiB")
    totals = compute_pool_totals(size_workers(cluster, horizon=TWO_YEARS_S))
    assert totals.demand["requests"][1][0] == 54 * GIB > totals.capacity


def test_unknown_sizes_give_no_plot():
    sizing = meshlab.new_cluster("lab").size_workers()
    assert "<img" not in sizing._repr_html_() and not sizing.plot().axes[0].has_data()
