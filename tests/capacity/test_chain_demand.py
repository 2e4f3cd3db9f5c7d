"""Requests move to the remaining replicas of a chain, and more of them buy replicas. Checked against arithmetic."""

from __future__ import annotations

import json
import math
import random
from datetime import timedelta

import numpy as np
import pandas as pd
import pytest
from typer.testing import CliRunner

import meshlab
from fakes.fake_operations import make_fast_target
from meshlab.base.environment.clock import today
from meshlab.capacity.explore.sizing import size_workers
from meshlab.capacity.forecast.exhaustion import list_exhaustions
from meshlab.capacity.forecast.overloads import list_overloads
from meshlab.capacity.purchasing.schedule import build_schedule
from meshlab.commands.cli import app
from meshlab.model import InputError, State
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.chains.serving import count_serving
from meshlab.model.resolved_design import resolve
from meshlab.provision.bringup import plan_bringup
from meshlab.review import review
from meshlab.simulate.verdict.end_day import find_end_day
from meshlab.simulate.verdict.table import get_loss_table
from support.exports import export_files

DAY = today()
YEAR_S = 365 * 86_400.0
HOURS = pd.date_range(end=pd.Timestamp(DAY), periods=24 * 21, freq="h")
MACHINES = ("worker-2", "worker-5")


@pytest.fixture(scope="module")
def pair():
    """Two Ethereum replicas of 8 cores, on servers of 16. They need no margin, which `test_chain_margin` covers."""
    others = ("solana", "tron", "worker-1", "worker-3", "worker-4", "worker-6")
    return meshlab.load("hardened").remove(*others).update("ethereum", max_load="100%")


def with_requests(cluster, rate, limit=4000):
    return cluster.update("ethereum", requests_per_second=rate, max_requests_per_second=limit)


def with_columns(cluster, columns):
    return cluster.with_inputs(usage=pd.DataFrame({"time": HOURS, **columns}))


def by_day(day, night):
    return np.where((HOURS.hour >= 8) & (HOURS.hour < 20), day, night)


def get_load(cluster, days=0, day=None):
    """Return the load after the worst loss that N+1 covers."""
    return get_loss_table(resolve(cluster, day).look_ahead(days)).evaluate("ethereum").deciding_row.load


def test_without_a_limit_the_capacity_is_unknown_and_nothing_is_ordered_for_it(pair):
    cluster = pair.update("ethereum", requests_per_second=3000)
    doubled = cluster.add_demand(at="6mo", scale=2, workloads=["ethereum"])
    assert get_load(cluster) is None
    assert doubled.size_workers("9mo").schedule().equals(cluster.size_workers("9mo").schedule())
    latency = cluster.latency(request="chain-rpc", load=1000, samples=200)
    assert math.isnan(latency.to_frame()["max_per_s"].iloc[0])
    for result in (latency, cluster.fail("worker-2"), doubled.capacity(horizon="9mo", samples=100)):
        assert any("`max-requests-per-second`" in note and "docs/chains.md#" in note for note in result.notes)


@pytest.mark.parametrize("value", [-1, math.inf, math.nan, "many", True])
def test_a_rate_must_be_a_number(pair, value):
    with pytest.raises(InputError, match="requests-per-second"):
        pair.update("ethereum", requests_per_second=value)


def test_only_a_chain_has_a_rate(pair):
    with pytest.raises(InputError, match="max-requests-per-second"):
        pair.update("vault-server", max_requests_per_second=10)


def test_the_keys_change_no_plan_and_no_manifest(pair, tmp_path):
    target = make_fast_target(tmp_path)
    overloaded = with_requests(pair, 9000)
    before, after = (plan_bringup(cluster, target, compare_live=False) for cluster in (pair, overloaded))
    assert before.steps == after.steps
    assert export_files(pair, target) == export_files(overloaded, target)
    assert meshlab.load(overloaded.to_dict()).workloads == overloaded.workloads


@pytest.mark.parametrize(
    ("rate", "lost", "state", "load"),
    [(6000, (), "up", 0.75), (6000, ("worker-2",), "down", 1.5), (9000, (), "down", 1.125)],
)
def test_fail_moves_the_load_to_the_serving_replicas(pair, rate, lost, state, load):
    result = with_requests(pair, rate).fail(*lost)
    assert result.workloads().loc["ethereum", ["state", "load"]].tolist() == [state, load]
    assert ("overload" in result.title) == (load > 1)
    json.dumps(result.to_dict(), allow_nan=False)


def test_a_stale_replica_takes_no_requests(pair):
    slow = pair.update("worker-2", disks=[{"name": "sda", "size": "8TB", "medium": "hdd", "system": True}])
    assert with_requests(slow, 6000).fail().workloads().loc["ethereum", "load"] == 1.5


@pytest.mark.parametrize(("rate", "loss", "replicas"), [(3000, "worker-5", 2), (6000, "", 3)])
def test_a_stale_replica_is_no_spare_until_its_disk_is_replaced(pair, rate, loss, replicas):
    disks = [{"name": "sda", "size": "8TB", "medium": "hdd", "system": True}]
    slow = with_requests(pair.update("worker-2", disks=disks), rate)
    assert [(overload.domain, overload.date) for overload in list_overloads(resolve(slow), 30)] == [
        (loss, DAY)
    ]
    fixed = size_workers(slow, horizon=30 * 86_400.0).fix.apply(slow)
    assert count_serving(fixed, fixed.workload("ethereum")) == fixed.workload("ethereum").replicas == replicas
    assert get_load(fixed) == rate / 4000 / (replicas - 1)
    assert list_overloads(resolve(fixed), 30) == ()


def test_a_replica_that_stays_down_is_replaced_by_a_copy_of_one_that_serves(pair):
    broken = with_requests(pair.update("ethereum", not_ready=["worker-2"]), 3000)
    fix = size_workers(broken, horizon=30 * 86_400.0).fix
    assert [replica.machine.name for replica in fix.replicas] == ["worker-5"]
    assert get_load(fix.apply(broken)) == 0.75


def test_latency_saturates_at_the_limit_of_the_serving_replicas(pair):
    def ask(load, *lost):
        result = with_requests(pair, 1).latency(request="ethereum", load=load, fail=lost, samples=2000)
        return result.to_frame().iloc[0]

    both, one = ask(3800), ask(3800, "worker-2")
    assert (both["max_per_s"], one["max_per_s"]) == (8000, 4000)
    assert one["p99_ms"] > 1.5 * both["p99_ms"]
    assert ask(4100)["failed_fraction"] == 0
    assert ask(4100, "worker-2")["failed_fraction"] > 0.9  # The queue grows until every answer is late.


def test_the_loss_of_a_site_takes_all_its_replicas(pair):
    cluster = pair.add_site("dc-2", like="dc-1", network="10.43.0.0/24")
    cluster = cluster.add_machine("far", like="worker-2", site="dc-2")
    cluster = cluster.update("ethereum", replicas=3, machines=[*MACHINES, "far"])
    assert get_load(with_requests(cluster, 6000)) == 0.75
    assert get_load(with_requests(cluster, 6000).update("ethereum", survives="site")) == 1.5


def test_an_overload_after_a_loss_fails_n_plus_one_and_check(pair):
    capacity = with_requests(pair, 4001).capacity(horizon="1mo", samples=100)
    assert (capacity.headroom.status, capacity.headroom.limited_by) == ("lost", "request load")
    survives = capacity.n_plus_one()["survives"]
    assert [name for (_, name), ok in survives.items() if not ok] == list(MACHINES)
    assert not with_requests(pair, 4001).check(against=with_requests(pair, 3600)).passed


def test_twice_the_demand_buys_one_replica_in_time(pair):
    needed_by = DAY + timedelta(365)
    sizing = size_workers(with_requests(pair, 3000).add_demand(at=needed_by, scale=2), horizon=2 * YEAR_S)
    [order] = (order for order in build_schedule(sizing).orders if order.change.replicas)
    sync_days = math.ceil(
        estimate_recovery(pair, pair.workload("ethereum")).unattended.quantile(0.9) / 86_400
    )
    assert (sizing.headroom.date, order.needed_by) == (needed_by, needed_by)
    assert order.order_by == needed_by - timedelta(42 + sync_days)
    assert order.change.purchase > 0
    fixed = sizing.fix.apply(pair)
    assert fixed.workload("ethereum").replicas == 3
    assert [worker.cores for worker in fixed.workers] == [16] * 3


def test_an_idle_worker_is_used_before_one_is_bought(pair):
    cluster = with_requests(pair.add_machine("spare", like="worker-2"), 5000)
    fixed = cluster.size_workers("6mo").fixed
    assert (fixed.workload("ethereum").machines, fixed.workers) == ((*MACHINES, "spare"), cluster.workers)


def with_large_servers(cluster, **fields):
    for name in MACHINES:
        cluster = cluster.update(name, cores=128, memory="1TiB", **fields)
    return with_requests(cluster, 5000)


@pytest.mark.parametrize(("cost", "size"), [(None, (16, 64)), (3000, (128, 1024))])
def test_a_replica_gets_the_smallest_server_to_buy_or_a_copy_of_a_rented_one(pair, cost, size):
    cluster = with_large_servers(pair, monthly_cost=cost)
    fixed = cluster.size_workers("3mo").fixed
    assert (fixed.workers[-1].cores, fixed.workers[-1].memory / 2**30) == size
    assert fixed.check(against=cluster).passed and fixed.size_workers("3mo").fixed is None


def test_a_replica_gets_the_smallest_instance_of_its_series(pair):
    disks = [{"name": "xvda", "size": "8TB", "medium": "gp3", "iops": 16_000, "system": True}]
    size = {"instance_type": "m6i.32xlarge", "cores": 128, "memory": "512GiB", "disks": disks}
    for name in ("cloud-1", "cloud-2"):
        pair = pair.add_machine(name, like="master-1", role="worker", **size)
    cluster = with_requests(pair.update("ethereum", machines=["cloud-1", "cloud-2"]).remove(*MACHINES), 5000)
    assert cluster.size_workers("3mo").fixed.workers[-1].instance_type == "m6i.4xlarge"


def test_a_spare_need_only_suffice_for_the_replica(pair):
    cluster = with_large_servers(pair.add_machine("spare", like="worker-2"))
    assert cluster.size_workers("3mo").fixed.workload("ethereum").machines == (*MACHINES, "spare")


def test_the_order_headroom_and_check_agree_on_a_spare_with_a_known_warning(pair):
    disks = [{"name": "sda", "size": "480GB", "system": True}, {"name": "nvme0n1", "size": "7.68TB"}]
    for name in MACHINES:
        pair = pair.update(name, disks=disks)
    cluster = with_requests(pair.add_machine("spare", like="worker-2"), 5000)
    fixed = cluster.size_workers("3mo").fixed
    [warning] = (finding for finding in review(fixed) if finding.rule == "disk-endurance-unknown")
    assert warning.components == ("ethereum", *MACHINES, "spare")
    assert fixed.check(against=cluster).passed
    assert cluster.headroom("ethereum").to_frame().loc["ethereum", "replicas"] == 1


def test_a_spare_without_a_public_address_takes_no_replica(pair):
    cluster = with_requests(pair.add_machine("spare", like="worker-2", public_address=False), 5000)
    assert "spare" not in cluster.size_workers("3mo").fixed.workload("ethereum").machines


@pytest.mark.parametrize("column", ["ethereum cpu (cores)", "solana memory (GiB)"])
def test_a_series_does_not_make_an_unmeasured_limit_due(column):
    assert with_columns(meshlab.load("hardened"), {column: 4.0}).size_workers("12mo").fixed is None


@pytest.mark.parametrize(
    ("cores", "limit", "status"), [(14, None, "unknown"), (8, None, "unknown"), (14, 4000, "holds")]
)
def test_steady_cpu_use_that_may_not_fit_on_the_survivor_leaves_n_plus_one_unknown(
    pair, cores, limit, status
):
    cluster = with_columns(with_requests(pair, 3000, limit), {"ethereum cpu (cores)": float(cores)})
    sizing = cluster.size_workers("3mo")
    assert sizing.status == status
    assert ("14 of its 8 cores" in sizing.title) == (cores == 14 and not limit)


def test_the_command_describes_an_order_once(pair, tmp_path):
    with_requests(pair, 5000).save(tmp_path / "cluster.yaml")
    output = CliRunner().invoke(app, ["capacity", str(tmp_path / "cluster.yaml"), "--horizon", "1mo"]).output
    assert "now: add a replica" in " ".join(output.split())


def test_hidden_orders_are_said_to_be_in_the_schedule(pair):
    growth = [{"workload": "ethereum", "quantity": "requests-growth", "value": "1500 %/year"}]
    text = repr(with_requests(pair, 4000).with_inputs(growth=growth).size_workers("12mo"))
    assert "in .schedule()" in text and ".to_frame()" not in text


def test_an_absurd_demand_gets_no_order(pair):
    sizing = size_workers(with_requests(pair, 1e9), horizon=YEAR_S / 12)
    assert sizing.headroom.status == "lost" and not sizing.request_changes
    assert "ethereum" in sizing.goal and "ethereum" in sizing.fix_lines[-1]


@pytest.mark.parametrize("source", ["workload", "nodes"])
def test_measured_cpu_above_the_daily_low_moves_to_the_survivor(pair, source):
    use = by_day(6, 2)
    columns = {f"{name} cpu (cores)": use for name in MACHINES}
    cluster = with_columns(pair, columns if source == "nodes" else {"ethereum cpu (cores)": 2 * use})
    assert get_load(cluster) == pytest.approx((4 + 4) / (8 - 2))
    fixed = cluster.size_workers("3mo").fixed
    assert (fixed.workload("ethereum").cores, fixed.workers) == (2 + 4 + 4, pair.workers)


def test_constant_cpu_use_shows_no_limit(pair):
    assert get_load(with_columns(pair, {"ethereum cpu (cores)": by_day(12, 11.5)})) is None


@pytest.mark.parametrize(
    ("dear", "replicas", "cores"), [("server-16-cores", 2, 32), ("server-32-cores", 3, 16)]
)
def test_the_cheaper_of_larger_servers_and_another_replica_is_ordered(pair, dear, replicas, cores):
    cluster = pair.update("ethereum", cores=15)
    cluster = with_columns(cluster, {"ethereum cpu (cores)": 2 * by_day(14, 2)})
    cluster = cluster.with_inputs(prices=[{"item": dear, "price": "200000 USD"}])
    fixed = cluster.size_workers("3mo").fixed
    assert (fixed.workload("ethereum").replicas, fixed.machine("worker-2").cores) == (replicas, cores)
    assert get_load(fixed) <= 1


def test_rightsizing_keeps_the_cpu_for_the_requests_of_a_lost_replica(pair):
    cluster = with_columns(pair.update("ethereum", cores=15), {"ethereum cpu (cores)": 2 * by_day(8, 2)})
    assert get_load(cluster.rightsize().fixed) <= 1 + 1e-6


def test_a_resize_adds_only_what_is_lacking(pair):
    growth = [{"workload": "ethereum", "quantity": "memory-growth", "value": "300 GiB/year"}]
    fixed = pair.with_inputs(growth=growth).size_workers("12mo").fixed
    assert {(worker.cores, worker.memory / 2**30) for worker in fixed.workers} == {(16, 3 * 128)}


@pytest.mark.parametrize(
    ("chain", "machine", "pod"),
    [
        ("ethereum", {"cores": 8}, {"cores": 7}),
        ("tron", {"cores": 8}, {"cores": 6}),
        ("solana", {"memory": "384GiB"}, {"memory": "350GiB"}),
    ],
)
def test_less_than_a_vendor_recommends_is_only_a_warning(chain, machine, pod):
    cluster = meshlab.load("hardened").update(chain, **pod)
    for name in cluster.workload(chain).machines:
        cluster = cluster.update(name, **machine)
    answer = cluster.capacity(horizon="12mo", samples=100).to_dict()
    assert (answer["headroom"]["date"], answer["shortages"]) == (None, [])
    assert not (answer["fix"] or {}).get("resized")
    assert any(f"{chain} requests" in text for text in answer["below_recommendation"])


def test_a_disk_is_needed_while_it_has_free_space(pair):
    used_tb = 5.58 + 0.01 * (HOURS - HOURS[-1]) / pd.Timedelta(days=1)
    cluster = with_columns(pair, {"worker-2 disk /var/mnt/ethereum (TB)": used_tb})
    [disk] = (item for item in list_exhaustions(cluster, DAY, 365, 1.0) if item.is_measured)
    assert (disk.date - DAY).days == pytest.approx(210, abs=1)
    assert (disk.needed_by - DAY).days == pytest.approx((0.95 * 7.68 - 5.58) / 0.01, abs=2)


def write_counters(path, *counters):
    """Write a Prometheus result with a counter for each triple of name, labels and rate per second."""
    times = (HOURS - pd.Timestamp(0)).total_seconds()
    result = [
        {
            "metric": {"__name__": name, **labels},
            "values": list(zip(times, np.cumsum(3600 * rate * np.ones(len(times))), strict=True)),
        }
        for name, labels, rate in counters
    ]
    path.write_text(json.dumps({"data": {"result": result}}))
    return path


def test_writes_traffic_and_requests_are_read_from_counters(pair, tmp_path):
    node = {"instance": "10.42.0.12:9100"}
    usage = write_counters(
        tmp_path / "rates.json",
        ("node_disk_written_bytes_total", node | {"device": "nvme0n1"}, 25e12 / 86_400),
        ("node_disk_written_bytes_total", node | {"device": "sda"}, 1e9),
        ("node_network_transmit_bytes_total", node | {"device": "eno1"}, 50e6),
        ("node_network_transmit_bytes_total", node | {"device": "lo"}, 1e9),
        *(
            ("rpc_requests", {"pod": f"ethereum-{n}-0", "namespace": "chains"}, by_day(1500, 100))
            for n in (0, 1)
        ),
    )
    cluster = pair.update("ethereum", max_requests_per_second=4000).with_inputs(usage=usage)
    frame = cluster.capacity(samples=100).to_frame()
    assert frame.loc[("worker-2", "endurance of nvme0n1"), "runs_out_p50_days"] == pytest.approx(560)
    assert frame.loc[("dc-1", "uplink"), "used"] == pytest.approx(2 * 400e6)
    assert get_load(cluster) == pytest.approx(0.75)


@pytest.mark.parametrize(
    "name",
    [
        "ethereum requests (req/s)",
        "ethereum rps",
        "Ethereum requests per second",
        "ethereum requests-per-second",
    ],
)
def test_the_growth_of_measured_requests_dates_the_overload(pair, name):
    rate = 3000 + 10 * (HOURS - HOURS[-1]) / pd.Timedelta(days=1)
    cluster = with_columns(pair.update("ethereum", max_requests_per_second=4000), {name: rate})
    assert find_end_day(resolve(cluster), "ethereum", None, 365).days == pytest.approx(100, abs=2)


def test_traffic_beyond_the_uplink_makes_no_replica_stale(pair):
    cluster = with_columns(pair, {"ethereum traffic (Gbps)": 12.0, "ethereum cpu (cores)": 4.0})
    assert cluster.fail().states["ethereum"] is State.UP
    assert len(cluster.inputs.notes) == 1


def list_errors(cluster):
    return {(finding.rule, finding.components) for finding in review(cluster) if finding.severity == "error"}


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3))
def test_the_schedule_leaves_no_chain_overloaded_and_each_order_can_be_planned(seed, tmp_path):
    rng = random.Random(seed)
    design = meshlab.load(("hardened", "reference")[seed % 2])
    demands, growth = {}, []
    for chain in rng.sample(["ethereum", "solana", "tron"], 2):
        limit, yearly, scale = rng.choice([500, 4000]), rng.uniform(0, 1), rng.uniform(1, 2)
        rate, step_day = limit * rng.uniform(0.4, 1.0), rng.randrange(365)
        design = design.update(chain, requests_per_second=rate, max_requests_per_second=limit)
        design = design.add_demand(at=DAY + timedelta(step_day), scale=scale, workloads=[chain])
        growth.append({"workload": chain, "quantity": "requests-growth", "value": f"{100 * yearly} %/year"})
        days = np.arange(366)
        demands[chain] = rate * (1 + yearly * days / 365.25) * np.where(days >= step_day, scale, 1)
        demands[chain] /= 0.8 * limit
    design = design.with_inputs(growth=growth)
    sizing = size_workers(design, horizon=YEAR_S)

    ordered = design
    replicas = {chain: np.full(366, design.workload(chain).replicas) for chain in demands}
    for order in build_schedule(sizing).orders:
        ordered = order.change.apply(ordered)
        for chain in demands:
            replicas[chain][(order.needed_by - DAY).days :] = len(set(ordered.workload(chain).machines))
        loaded = meshlab.load(ordered.to_dict())
        assert list_errors(loaded) <= list_errors(design), order
        assert plan_bringup(loaded, make_fast_target(tmp_path), compare_live=False).steps
    for chain, busy in demands.items():
        assert (replicas[chain] - 1 >= busy).all()
        assert replicas[chain][-1] == math.ceil(busy[-1]) + 1
    assert size_workers(ordered, horizon=YEAR_S).fix is None
    assert meshlab.load(ordered.to_dict()).check(against=meshlab.load(design.to_dict())).passed
