"""Edits in Python take the units of the spec and pass its checks."""

import pickle
from dataclasses import replace

import pytest

import meshlab
from meshlab.model import spec
from meshlab.model.reference_date import resolve_date
from meshlab.review.interface import is_specified

CLUSTER = meshlab.reference()


def test_a_cluster_is_interchangeable_with_its_topology():
    assert spec.reference() == CLUSTER == pickle.loads(pickle.dumps(CLUSTER))
    assert hash(spec.reference()) == hash(CLUSTER)
    assert CLUSTER.update("worker-1", cores=1) != CLUSTER
    assert type(CLUSTER.without("worker-1")) is type(replace(CLUSTER, name="x")) is meshlab.Cluster


def test_an_added_worker_gets_a_free_address_and_survives_saving(tmp_path):
    bigger = CLUSTER.add_machine("worker-4", like="worker-3", memory="128GiB")
    new = bigger.machine("worker-4")
    assert (new.address, new.memory, new.cores) == ("10.40.0.14", 128 * 2**30, 16)
    assert not is_specified(new, "address")
    assert is_specified(bigger.update(new, address=new.address).machine("worker-4"), "address")
    assert "worker-4" in bigger["workers"].machines and "worker-4" not in CLUSTER
    assert meshlab.load(bigger.save(tmp_path / "bigger.yaml")).components == bigger.components


def test_new_control_plane_node_joins_etcd_but_not_vault():
    bigger = CLUSTER.add_machine("cp", like="master-1", zone="us-east-1b")
    assert bigger.machine("cp").address == "10.20.2.12"
    assert "cp" in bigger["etcd"].voters and "cp" in bigger["kubernetes-api"].members
    assert "cp" in bigger["control-plane-firewall"].machines and "cp" not in bigger["vault"].voters
    assert "w" not in CLUSTER.add_machine("w", like="master-1", role="worker")["etcd"].voters


def test_address_outside_aws_is_marked_as_assumed():
    assert not is_specified(CLUSTER.add_machine("cp", like="master-1", site="dc-1")["cp"], "address")
    assert not is_specified(CLUSTER.update("master-3", site="dc-1")["master-3"], "address")
    assert is_specified(CLUSTER.add_machine("cp", like="master-1")["cp"], "address")


def test_a_new_role_changes_etcd_and_api_membership_but_not_vault():
    demoted = CLUSTER.update("master-3", role="worker")
    assert demoted["etcd"].voters == demoted["kubernetes-api"].members == ("master-1", "master-2")
    assert demoted["vault"] == CLUSTER["vault"]
    assert demoted.update("master-3", role="control-plane") == CLUSTER
    promoted = CLUSTER.update("worker-1", role="control-plane", name="cp")
    assert "cp" in promoted["etcd"].voters and "cp" not in promoted["workers"].machines


def test_addresses_skip_the_endpoint_wrap_around_and_run_out():
    cluster = CLUSTER.update("dc-1", network="10.40.0.0/28").update(
        "networks", endpoint="https://10.40.0.14:6443"
    )
    for host in range(4, 11):
        cluster = cluster.add_machine(f"w{host}")
        assert cluster.machine(f"w{host}").address == f"10.40.0.{host}"
    with pytest.raises(meshlab.InputError, match=r"10\.40\.0\.0/28"):
        cluster.add_machine("full")


@pytest.mark.parametrize(
    ("edit", "pattern"),
    [
        (lambda c: c.add_machine("w", like="worker-3", address="10.40.0.13"), "worker-3"),
        (lambda c: c.add_machine("w", like="worker-3", role="wroker"), "'worker'"),
        (lambda c: c.add_machine("w", like="wroker-3"), "'worker-3'"),
        (lambda c: c.add_machine("w", memroy="1GiB"), "memory"),
        (lambda c: c.add_machine("w", memory=64), "unit"),
        (lambda c: c.add_machine("w", site="dc1"), "'dc-1'"),
        (lambda c: c.add_machine("w", like=c.workers), "worker-1, worker-2"),
        (lambda c: c.add_machine(["a", "b"]), "name"),
        (lambda c: c.add_machine("etcd"), "raft-group"),
        (lambda c: c.add_link("dc-1", "us-east-1", latency="1ms"), "us-east-1--dc-1"),
        (lambda c: c.add_site("dc-2").add_machine("w", site="dc-2"), "link"),
        (lambda c: c.update("version", talos="1.13.9"), "'versions'"),
        (lambda c: c.update("etcd", election="1GiB"), "duration"),
        (lambda c: c.remove("worker-3"), "tron"),
        (lambda c: c.with_component(replace(c["worker-3"], name="w")).review(), "worker-3"),
        (lambda c: c.with_component(replace(c["worker-3"], memory="64GiB")).review(), "update"),
        (lambda c: c.with_component(replace(c["worker-3"], role="wroker")).plan(), "'worker'"),
    ],
)
def test_an_invalid_edit_names_the_cause(edit, pattern):
    with pytest.raises(meshlab.MeshlabError, match=pattern):
        edit(CLUSTER)


def test_renaming_every_component_changes_no_answer():
    renamed = CLUSTER.update("hybrid", name="other")
    for number, component in enumerate(c for c in CLUSTER if c.kind != "link"):
        renamed = renamed.update(component, name=f"part{number}")
    assert not {c.name for c in renamed} & {c.name for c in CLUSTER}
    before, after = (
        c.availability().to_frame()["downtime_min_per_year"].tolist() for c in (CLUSTER, renamed)
    )
    assert after == pytest.approx(before)


def test_remove_shrinks_the_quorum_and_fail_does_not():
    zones = ("us-east-1a", "us-east-1b")
    assert CLUSTER.fail(*zones).states["etcd"] == "no-quorum"
    assert (
        CLUSTER.remove(*zones).fail().states["etcd"] == CLUSTER.without(*zones).fail().states["etcd"] == "up"
    )
    assert CLUSTER.remove(*zones).workload("vault-server").replicas == 1
    assert "vault" not in CLUSTER.remove("vault-server")
    assert CLUSTER.remove("discovery").overlay.discovery == ""


def test_dependent_fields_follow_an_update():
    assert CLUSTER.update("master-1", instance_type="m6i.2xlarge")["master-1"].memory == 32 * 2**30
    assert CLUSTER.update("tron", machines=["worker-2", "worker-3"])["tron"].replicas == 2
    assert (
        CLUSTER.update("vault-server", machines=CLUSTER.workers)["vault"].voters
        == CLUSTER["workers"].machines
    )
    assert CLUSTER.update("master-1", fails="50/y")["master-1"].source == ""


def test_a_new_cluster_has_etcd_and_marks_what_was_assumed():
    cluster = meshlab.new_cluster("lab", workers=1, memory="32GiB")
    assert is_specified(cluster["worker-1"], "memory") and not is_specified(cluster["worker-1"], "cores")
    assert 0 < cluster.availability().to_frame().loc["etcd", "downtime_min_per_year"] < 1000
    assert cluster.capacity(samples=100).fits is None
    assert cluster.add_workload("db", machines="worker-1", memory="64GiB").capacity(samples=100).fits is False
    with_vault = cluster.add_workload("bao", role="vault", machines=cluster.control_plane)
    assert with_vault.fail().to_frame().loc["vault", "tolerates"] == 1


def test_a_failed_save_keeps_the_file(tmp_path):
    file = CLUSTER.save(tmp_path / "cluster.yaml")
    before = file.read_text()
    with pytest.raises(meshlab.InputError):
        CLUSTER.with_component(replace(CLUSTER["worker-3"], name="w")).save(file)
    with pytest.raises(meshlab.InputError):
        CLUSTER.save(tmp_path / "missing" / "cluster.yaml")
    assert file.read_text() == before and list(tmp_path.iterdir()) == [file]


def test_an_import_is_a_cluster_and_keeps_its_released_attributes(tmp_path):
    from meshlab.importers import import_design

    file = tmp_path / "talconfig.yaml"
    file.write_text("clusterName: lab\nnodes:\n- {hostname: a, ipAddress: 10.0.0.5, controlPlane: true}")
    new = meshlab.import_design(file)
    old = import_design(file)
    assert (new.topology, new.gaps, new.questions) == (old.topology, old.gaps, old.questions)
    with pytest.raises(meshlab.InputError, match="import_design"):
        meshlab.load(file)


@pytest.mark.parametrize("call", [meshlab.load, meshlab.import_design, lambda f: meshlab.reference().save(f)])
def test_a_file_argument_of_the_wrong_type_is_an_input_error(call):
    with pytest.raises(meshlab.InputError) as caught:
        call(3)
    assert caught.value.problems[0].file == "file"


def test_a_machine_can_be_looked_up_by_its_object():
    cluster = meshlab.reference()
    assert cluster.machine(cluster.workers[0]) == cluster.workers[0]


def test_role_change_updates_firewall_membership():
    def firewalls(cluster):
        return [
            firewall["name"] for firewall in cluster.to_dict()["firewalls"] if "extra" in firewall["machines"]
        ]

    cluster = meshlab.reference().add_machine("extra", like="master-1")
    assert firewalls(cluster)
    assert not firewalls(cluster.update("extra", role="worker"))


def test_demand_follows_its_workloads() -> None:
    cluster = meshlab.starter().add_demand(at="2030-06-01", scale=2, workloads="web")
    assert cluster.update("web", name="shop").demand[0].workloads == ("shop",)
    assert not cluster.remove("web").demand


def test_future_workload_gets_a_date_and_needs_no_machine() -> None:
    cluster = meshlab.starter().add_workload("sol", role="solana", starts="30d")
    loaded = meshlab.load(cluster.to_dict())["sol"]
    assert (loaded.starts, loaded.replicas) == (resolve_date("30d", "starts").isoformat(), 1)
