"""Forecasts use the disks and the limits that are deployed, and every order gives a design that can be deployed."""

from __future__ import annotations

from datetime import date

import pytest
import yaml

import meshlab
from fakes.fake_operations import make_fast_target
from fakes.priced_clusters import DAY
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.chain_servers import ServerCatalogue
from meshlab.capacity.explore.sizing import size_workers
from meshlab.capacity.forecast import fits
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.purchasing.schedule import build_schedule
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.resolved_design import resolve
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.files import KUBERNETES_FILE
from meshlab.review import review
from support.exports import export_files
from support.forecasts import forecast
from support.single_replicas import accept_single_replicas

GIB = 2**30
YEAR_S = 365 * 86_400.0
SYSTEM_DISK = {"name": "sda", "size": "480GB", "medium": "ssd", "system": True}


def with_disks(cluster, chain, *sizes):
    disks = [{"name": f"nvme{n}n1", "size": size, "endurance": "14PB"} for n, size in enumerate(sizes)]
    for machine in cluster.workload(chain).machines:
        cluster = cluster.update(machine, disks=[SYSTEM_DISK, *disks])
    return cluster


def split_solana(cluster, *disks, **volumes):
    extra_volumes = [{"name": name, "size": size} for name, size in volumes.items() if name != "data"]
    cluster = cluster.update("solana", storage=volumes["data"], extra_volumes=extra_volumes)
    return with_disks(cluster, "solana", *disks)


def get_forecasts(cluster, subject):
    return {
        item.resource: item for item in forecast(cluster, samples=500, day=DAY) if item.subject == subject
    }


@pytest.fixture(scope="module")
def hardened():
    return meshlab.load("hardened")


def test_solanas_data_is_divided_among_its_disks(hardened):
    split = split_solana(hardened, *["1.92TB"] * 3, data="1.6TB", accounts="1.5TB", snapshots="1TB")
    disks = [item for name, item in get_forecasts(split, "worker-1").items() if name.startswith("disk space")]
    whole = get_forecasts(hardened, "worker-1")["disk space"]
    assert [item.limit for item in disks] == [1.92e12] * 3
    assert sum(item.used.mid for item in disks) == pytest.approx(whole.used.mid, rel=0.05)
    assert all(fit.fits for fit in fits(split, DAY))


def test_a_volume_that_the_client_does_not_use_takes_no_data(hardened):
    split = split_solana(hardened, "1.92TB", "1.92TB", data="1.6TB", spare="1.5TB")
    assert [fit.machine for fit in fits(split, DAY) if not fit.fits] == ["worker-1", "worker-4"]


def test_a_volume_cannot_span_disks(hardened):
    cluster = with_disks(hardened, "tron", "3.84TB", "3.84TB")
    errors = {(f.rule, f.components[0]) for f in review(cluster) if f.severity == "error"}
    assert errors == {("disk-too-small", "worker-3"), ("disk-too-small", "worker-6")}
    assert [fit.machine for fit in fits(cluster, DAY) if not fit.fits] == ["worker-3", "worker-6"]


def test_following_the_advice_on_solanas_disks_ends_it(hardened):
    def is_advised(cluster):
        [fit] = (fit for fit in fits(cluster, DAY) if (fit.machine, fit.resource) == ("worker-1", "storage"))
        assert fit.fits
        return bool(fit.advice)

    assert is_advised(hardened)
    assert is_advised(with_disks(hardened, "solana", "7.68TB", "1.92TB"))
    assert is_advised(split_solana(hardened, "7.68TB", data="3TiB", accounts="1TiB"))
    assert not is_advised(split_solana(hardened, "7.68TB", "1.92TB", data="3TiB", accounts="1TiB"))


@pytest.mark.parametrize("names", [["data"], ["accounts", "accounts"], ["a" * 28]])
def test_a_spec_with_an_unusable_volume_name_loads_and_fails_review(hardened, names):
    cluster = hardened.update("solana", extra_volumes=[{"name": name, "size": "1GiB"} for name in names])
    assert [f.rule for f in review(cluster) if f.severity == "error"] == ["chain-volume-name"]


def test_memory_runs_out_at_the_pods_limit_whatever_the_machine_has(hardened):
    larger = hardened.update("worker-1", memory="2TiB").update("worker-4", memory="2TiB")
    before, after = (get_forecasts(cluster, "solana")["memory"] for cluster in (hardened, larger))
    assert (before.limit, before.used.mid) == (512 * GIB, 256e9)
    assert after.days_left == before.days_left
    raised = get_forecasts(larger.update("solana", memory="1TiB"), "solana")["memory"]
    assert raised.days_left.mid == pytest.approx(
        before.days_left.mid * (1024 * GIB - 256e9) / (512 * GIB - 256e9)
    )


def test_a_machine_starts_from_its_requests_and_is_full_when_the_pod_needs_it_all(hardened):
    before = get_forecasts(hardened, "worker-1")["memory"]
    after = get_forecasts(hardened.update("solana", memory="700GiB"), "worker-1")["memory"]
    assert after.used.mid - before.used.mid == 188 * GIB
    assert after.days_left.mid == pytest.approx(before.days_left.mid)


def test_an_imported_chain_without_limits_has_no_such_forecast(hardened):
    assert not get_forecasts(hardened.update("solana", object="StatefulSet/solana"), "solana")


def on_ec2(cluster):
    """Return a design whose only worker is an EC2 instance that runs Tron."""
    size = {"instance_type": "m6i.4xlarge", "cores": 16, "memory": "64GiB"}
    for machine in cluster.control_plane:
        cluster = cluster.update(machine.name, **size)
    cluster = cluster.remove("solana", "ethereum").add_machine(
        "cloud-1",
        like="master-1",
        role="worker",
        disks=[{"name": "xvda", "size": "4500GiB", "medium": "gp3", "system": True}],
    )
    cluster = cluster.update("tron", machines=["cloud-1"], storage="3800GiB")
    return cluster.remove("worker-1", "worker-2", "worker-3")


def with_later_chain(cluster):
    design = cluster.to_dict()
    later = {"name": "later", "role": "ethereum", "image": meshlab.reference().workload("ethereum").image}
    design["workloads"].append(later | {"starts": "2027-09-01", "replicas": 2})
    return meshlab.load(design)


def with_small_parts(cluster):
    cluster = cluster.update("us-east-1--dc-1", bandwidth="1Gbps").update("worker-1", network_rate="700Mbps")
    return cluster.update("etcd", database_size="2GB")


def with_more_pods(cluster):
    web = {"name": "web", "replicas": 20, "cores": 3, "memory": "16GiB"}
    return meshlab.load(cluster.to_dict() | {"applications": [web]})


DESIGNS = {
    "hardened": (lambda: meshlab.load("hardened"), {"resize", "limit", "disk", "volume"}),
    "split": (
        lambda: split_solana(
            meshlab.reference(), "1.92TB", "1.92TB", "0.96TB", data="1.5TB", accounts="1TB", snapshots="600GB"
        ),
        {"disk", "volume"},
    ),
    "small parts": (lambda: with_small_parts(meshlab.reference()), {"uplink", "network", "quota"}),
    "ec2": (lambda: on_ec2(meshlab.reference()), {"disk", "volume"}),
    "later chain": (lambda: with_later_chain(accept_single_replicas(meshlab.reference())), {"dedicated"}),
    "applications": (lambda: with_more_pods(meshlab.reference()), {"add"}),
}


def list_kinds(change):
    parts = {
        "resize": change.resizes,
        "add": change.added,
        "dedicated": change.dedicated,
        "uncordon": change.uncordoned,
    }
    return {kind for kind, part in parts.items() if part} | {upgrade.kind for upgrade in change.upgrades}


def list_errors(cluster):
    return {(finding.rule, finding.components) for finding in review(cluster) if finding.severity == "error"}


def test_the_dates_of_an_unmeasured_chain_do_not_recede(hardened):
    def find_end(day, key):
        items = {(item.subject, item.resource): item for item in forecast(hardened, samples=100, day=day)}
        return day.toordinal() + items[key].days_left.mid

    def list_orders(day):
        horizon = (date(2029, 1, 1) - day).days * 86_400.0
        return [
            order.needed_by
            for order in build_schedule(size_workers(hardened, horizon=horizon, day=day)).orders
        ]

    first, later = date(2027, 2, 1), date(2028, 1, 1)
    for key in (("ethereum", "cores"), ("ethereum", "memory"), ("worker-2", "cores")):
        assert find_end(later, key) == pytest.approx(find_end(first, key), abs=1)
    assert list_orders(later) == list_orders(first) != []


@pytest.mark.parametrize("name", DESIGNS)
def test_every_order_can_be_planned_and_the_last_leaves_nothing_to_order(name, tmp_path):
    build, kinds = DESIGNS[name]
    design = build()
    target = make_fast_target(tmp_path)
    sizing = size_workers(design, horizon=4 * YEAR_S, day=DAY)
    orders = build_schedule(sizing).orders
    assert {kind for order in orders for kind in list_kinds(order.change)} >= kinds
    ordered = design
    for order in orders:
        ordered = order.change.apply(ordered)
        assert list_errors(resolve(ordered, order.needed_by).topology) <= list_errors(design), order
    fixed = meshlab.load(sizing.fix.apply(design).to_dict())
    assert fixed.workloads == meshlab.load(ordered.to_dict()).workloads
    assert list_errors(fixed) <= list_errors(design)
    assert plan_bringup(fixed, target, compare_live=False).steps
    assert export_files(fixed, target)
    assert size_workers(fixed, horizon=4 * YEAR_S, day=DAY).fix is None


def test_a_new_ec2_worker_has_the_one_volume_that_a_plan_supports():
    design = with_later_chain(on_ec2(meshlab.reference()))
    workload, machine = size_workers(design, horizon=YEAR_S, day=DAY).fix.dedicated[0]
    [disk] = machine.disks
    assert disk.system and disk.size > workload.storage > 1e12


def test_the_exported_pods_have_what_was_bought(hardened, tmp_path):
    with_indexes = {"workload": "solana", "quantity": "memory", "minimum": "512 GB"}
    hardened = hardened.with_inputs(requirements=[with_indexes])
    fixed = size_workers(hardened, horizon=4 * YEAR_S, day=DAY).fix.apply(hardened)
    objects = list(yaml.safe_load_all(export_files(fixed, make_fast_target(tmp_path))[KUBERNETES_FILE]))
    sets = {item["metadata"]["name"]: item["spec"] for item in objects if item["kind"] == "StatefulSet"}
    for replica in list_replicas(fixed, fixed.workload("solana")):
        before, after = hardened.machine(replica.machine), fixed.machine(replica.machine)
        limits = sets[replica.name]["template"]["spec"]["containers"][0]["resources"]["limits"]
        assert after.memory > before.memory and after.cores > before.cores
        assert limits["memory"] == f"{(512 * GIB + after.memory - before.memory) / 2**20:.0f}Mi"
        assert limits["cpu"] == f"{(32 + after.cores - before.cores) * 1000}m"
    [volume] = (item for item in objects if item["metadata"]["name"] == "tron-worker-3")
    assert (
        int(volume["spec"]["capacity"]["storage"].removesuffix("Mi")) * 2**20
        > hardened.machine("worker-3").disks[1].size
    )


def test_a_disk_is_replaced_after_the_replicas_that_carry_its_load(hardened):
    cluster = with_disks(hardened.remove("solana").remove("ethereum"), "tron", "3.84TB")
    cluster = cluster.update("tron", storage="3.4TiB", requests_per_second=1500, max_requests_per_second=1000)
    orders = build_schedule(size_workers(cluster, horizon=YEAR_S, day=DAY)).orders
    changes = [order.change for order in orders if order.needed_by == DAY]
    additions = [n for n, change in enumerate(changes) if change.replicas]
    replacements = [n for n, change in enumerate(changes) if any(u.kind == "disk" for u in change.upgrades)]
    assert max(additions) < min(replacements)


@pytest.mark.parametrize("cores", [32, 24])
def test_no_new_server_has_fewer_cores_than_its_client_needs(cores):
    """Solana's 32 cores do not fit beside the system on either machine, and its pod requests 16."""
    topology = meshlab.load("reference").update("worker-1", cores=cores).topology
    catalogue = ServerCatalogue(
        ClusterDemand(topology, DAY), topology, 731, PriceSampler(1, 0, topology=topology)
    )
    servers = catalogue.list_priced(topology.workload("solana"))
    assert {server.machine.cores for server in servers} == {32}
    assert ("worker-1", "cores") not in {(item.subject, item.resource) for item in forecast(topology)}
