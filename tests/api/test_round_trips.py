"""meshlab accepts the values that it returns, and a saved cluster loads as an equal one."""

import math
import pickle
from dataclasses import fields
from datetime import timedelta
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import meshlab
from meshlab import Fault, Scenario

TESTS = Path(__file__).parents[1]
STARTER = meshlab.load("starter")
GPU = {"nvidia.com/gpu": 1}


def build_detailed_cluster():
    """Return the starter with values for the nested and free-form fields."""
    cluster = STARTER.update("worker-1", labels={"disk_type": "ssd"}, taints=["a=b:PreferNoSchedule"])
    cluster = cluster.update("worker-2", extended_resources=GPU, reserved_memory="512KiB")
    cluster = cluster.add_workload(
        "search",
        replicas=2,
        labels={"app_name": "search"},
        extended_resources=GPU,
        anti_affinity=["node"],
        spread=[{"topology": "site", "max_skew": 2}],
        disruption_budget={"min_available": "50%"},
        extra_volumes=[{"name": "index", "size": "1GiB", "driver": "longhorn"}],
        webhooks=[{"namespaces": ["shop"]}],
        startup="20s",
    )
    balancer = {"name": "lb", "ports": [6443, 50000], "targets": ["cp-1"]}
    return meshlab.load(cluster.to_dict() | {"hosts": [{"name": "pve"}], "load_balancers": [balancer]})


CLUSTERS = {
    "reference": meshlab.reference,
    "starter": meshlab.starter,
    "detailed": build_detailed_cluster,
    "imported": lambda: meshlab.import_design(TESTS / "data/design.md"),
    "new": lambda: meshlab.new_cluster("lab"),
    "fixed": lambda: STARTER.size_workers().fixed,
    "profiles": lambda: STARTER.with_profiles([{"name": "acme", "images": ["acme/db"], "failover": "30s"}]),
}


def get_values(item):
    return {field.name: getattr(item, field.name) for field in fields(item)}


@pytest.mark.parametrize("name", ["reference", "detailed"])
def test_update_accepts_every_field_of_every_component(name):
    cluster = CLUSTERS[name]()
    for component in cluster:
        assert cluster.update(component, **get_values(component))[component] == component
    for section in ("versions", "networks", "settings"):
        assert cluster.update(section, **get_values(getattr(cluster, section))) == cluster


def test_each_field_is_accepted_on_its_own():
    cluster = build_detailed_cluster()
    for component in {component.kind: component for component in cluster}.values():
        for name, value in get_values(component).items():
            assert getattr(cluster.update(component, **{name: value})[component], name) == value, name


@pytest.mark.parametrize("name", CLUSTERS)
def test_saved_and_exported_clusters_load_as_equal(name, tmp_path):
    cluster = CLUSTERS[name]()
    for copy in (
        cluster.save(tmp_path / "cluster.yaml"),
        cluster.to_dict(),
        pickle.loads(pickle.dumps(cluster)),
    ):
        loaded = meshlab.load(copy)
        assert loaded == cluster and hash(loaded) == hash(cluster)
        assert set(loaded.components) == set(cluster.components) and loaded.profiles == cluster.profiles
    assert cluster.update(cluster.machines[0], max_pods=7) != cluster


@settings(max_examples=15, deadline=None, derandomize=True)
@given(factor=st.floats(0.1, 40))
def test_computed_quantities_are_kept_exactly(factor, tmp_path_factory):
    machine, link, group = STARTER.workers[0], STARTER.links[-1], STARTER.raft_group("etcd")
    rate = machine.reliability.rate * factor
    cluster = (
        STARTER.update(machine, memory=machine.memory * factor, fails=rate)
        .update(link, bandwidth=link.bandwidth * factor, latency=link.latency.a * factor)
        .update(group, heartbeat=group.heartbeat * factor, election=group.election * factor)
    )
    loaded = meshlab.load(cluster.save(tmp_path_factory.getbasetemp() / "scaled.yaml"))
    assert loaded == cluster
    assert (loaded[machine].memory, loaded[machine].reliability.rate) == (machine.memory * factor, rate)
    assert (loaded[link].bandwidth, loaded[group].election) == (
        link.bandwidth * factor,
        group.election * factor,
    )
    assert loaded[link].latency.a == link.latency.a * factor


@pytest.mark.parametrize(
    ("component", "change"),
    [
        ("worker-1", {"memory": 128.0}),
        ("worker-1", {"fails": 0.1}),
        ("cloud--on-prem", {"bandwidth": 1000}),
        ("cloud--on-prem", {"latency": 5.0}),
        ("etcd", {"election": 5000}),
    ],
)
def test_a_number_that_is_unlikely_to_be_in_base_units_needs_a_unit(component, change):
    with pytest.raises(meshlab.InputError, match="unit"):
        STARTER.update(component, **change)


def test_values_can_be_copied_between_clusters():
    source = meshlab.reference()
    worker = source.workers[0]
    cluster = STARTER.add_machine(
        "big", memory=worker.memory, disks=worker.disks, reliability=worker.reliability
    )
    assert (cluster["big"].disks, cluster["big"].reliability) == (worker.disks, worker.reliability)
    zones = (
        meshlab.new_cluster("lab").add_site("aws", network=source.sites[0].network, zones=source.zones).zones
    )
    assert [zone.subnet for zone in zones] == [zone.subnet for zone in source.zones]
    profiled = CLUSTERS["profiles"]()
    assert STARTER.with_profiles(profiled.profiles) == profiled


@pytest.mark.parametrize("key", ["", "prices: prices.csv\n"], ids=["beside the spec", "named"])
def test_a_price_table_still_applies_in_another_folder(key, tmp_path):
    spec = STARTER.save(tmp_path / "cluster.yaml")
    spec.write_text(spec.read_text() + key)
    (tmp_path / "prices.csv").write_text("item,price,unit\nomni,100,USD/month\n")
    (tmp_path / "other").mkdir()
    cluster = meshlab.load(spec)
    assert cluster != STARTER
    for copy in (cluster.save(tmp_path / "other/cluster.yaml"), cluster.to_dict()):
        loaded = meshlab.load(copy)
        assert loaded == cluster
        assert loaded.cost(samples=100).to_frame().loc["Omni subscription", "usd_per_month"] == 100


def test_faults_take_units_timedeltas_and_components():
    node, site = STARTER.machines[0], STARTER.sites[0]
    assert Fault.fail(node, at="1m", lasts=timedelta(minutes=5)) == Fault.fail("cp-1", 60, 300)
    assert Fault.partition(site, ["on-prem"], at="1m").groups == (("cloud",), ("on-prem",))
    assert Fault.degrade(site, "on-prem", "1m", "50ms", "2%") == Fault.degrade(
        "cloud", "on-prem", 60, 0.05, 0.02
    )
    assert Fault.rolling_reboot(STARTER.workers, at=0).targets == ("worker-1", "worker-2")
    scenario = Scenario("one", "10m", [Fault.fail(node, "1m", "5m")], {"etcd": node})
    document = {
        "name": "one",
        "horizon": timedelta(minutes=10),
        "leaders": {"etcd": node},
        "faults": [{"at": "1m", "fail": node, "for": "5m"}],
    }
    assert meshlab.load_scenario(document, STARTER) == scenario
    assert STARTER.simulate(document, replicates=1).scenario == scenario


def test_scenarios_and_their_times_are_accepted_back():
    for scenario in STARTER.scenarios().values():
        assert meshlab.load_scenario(scenario, STARTER) == scenario == Scenario(**get_values(scenario))
        assert all(Fault(**get_values(fault)) == fault for fault in scenario.faults)
    for lasts in (300.0, math.inf):
        fault = Fault.fail("cp-1", 90.0, lasts)
        result = STARTER.simulate(
            fail=fault.targets, at=fault.at, duration=lasts, horizon=600.0, replicates=1
        )
        assert (result.scenario.faults, result.scenario.horizon) == ((fault,), 600)


@pytest.mark.parametrize("name", ["detailed", "imported"])
def test_collections_display_as_tables(name):
    cluster = CLUSTERS[name]()
    attributes = (getattr(cluster, name) for name in dir(cluster) if not name.startswith("_"))
    collections = [
        value
        for value in (*attributes, cluster.machines[:2], cluster.machines_in(cluster.sites[0]))
        if isinstance(value, tuple) and value and not isinstance(value[0], str)
    ]
    assert len(collections) > 12
    for collection in (*collections, cluster.scenarios()):
        assert len(collection.to_frame()) == len(collection)
        assert len(repr(collection)) < 2000 and "<table" in collection._repr_html_()
    assert cluster.machines == cluster.topology.machines and cluster.machines[0] in cluster


def test_talos_patches_survive_edits_and_saving_elsewhere(tmp_path):
    (tmp_path / "other").mkdir()
    (tmp_path / "sysctls.yaml").write_text("machine:\n  sysctls: {vm.max_map_count: '262144'}\n")
    inline = {"machine": {"sysctls": {"net.core.rmem_max": "7500000"}}}
    cluster = meshlab.load(STARTER.save(tmp_path / "cluster.yaml"))
    cluster = cluster.update("starter", patches=["sysctls.yaml"]).update("worker-1", patches=[inline])
    [patch] = cluster["worker-1"].patches
    assert "rmem_max" in patch.text
    assert cluster.update("worker-2", patches=[patch])["worker-2"].patches == (patch,)
    loaded = meshlab.load(cluster.save(tmp_path / "other/cluster.yaml"))
    assert loaded == cluster and loaded.patches == ("../sysctls.yaml",)
