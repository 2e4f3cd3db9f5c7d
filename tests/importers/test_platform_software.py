"""Imported platform software fails as its vendor describes, in the steady state and over time."""

from __future__ import annotations

import pytest

import meshlab
from fakes.platform_exports import (
    import_cluster,
    make_ceph,
    make_object,
    make_pods,
    make_postgres,
    make_volumes,
    make_webhook,
)
from meshlab.capacity.forecast.fits import fits
from meshlab.model.constraints import DisruptionBudget, Webhook
from meshlab.model.spec import dump, parse

HOUR_S = 3600
LONGHORN = "driver.longhorn.io"
RBD = "rook-ceph.rbd.csi.ceph.com"


def find_down(cluster, *failed) -> set[str]:
    return {name for name, state in cluster.fail(*failed).states.items() if not state.serving}


def simulate_downtime_s(cluster, *failed):
    return cluster.simulate(fail=failed, duration="1h", replicates=5).to_frame()["downtime_p50_s"]


@pytest.mark.parametrize(
    ("driver", "mode", "volume_type"),
    [
        (LONGHORN, "ReadWriteOnce", "attached"),
        (LONGHORN, "ReadWriteMany", "network"),
        (RBD, "ReadWriteOnce", "attached"),
        ("rook-ceph.cephfs.csi.ceph.com", "ReadWriteOnce", "network"),
        ("nfs.csi.k8s.io", "ReadWriteOnce", "network"),
        ("cluster.local/nfs-subdir-external-provisioner", "ReadWriteOnce", "network"),
        ("ebs.csi.aws.com", "ReadWriteOnce", "zonal"),
        ("rancher.io/local-path", "ReadWriteOnce", "local"),
        ("csi.hetzner.cloud", "ReadWriteOnce", "attached"),
        ("csi.unheard-of.example", "ReadWriteOnce", "attached"),
        ("csi.unheard-of.example", "ReadWriteMany", "network"),
    ],
)
def test_only_network_volumes_leave_a_failed_node(tmp_path, driver, mode, volume_type):
    objects = [*make_pods("wiki", "wk-1", claims=True), *make_volumes("wiki", driver, mode=mode)]
    cluster = import_cluster(tmp_path, *objects)
    assert cluster.workload("wiki").volume == volume_type
    assert ("wiki" in find_down(cluster, "wk-1")) == (volume_type != "network")
    assert (simulate_downtime_s(cluster, "wk-1")["wiki"] > HOUR_S) == (volume_type != "network")


def test_unknown_driver_is_named_and_a_profile_corrects_it(tmp_path):
    cluster = import_cluster(
        tmp_path, *make_pods("wiki", "wk-1", claims=True), *make_volumes("wiki", "csi.acme.io")
    )
    assert any("csi.acme.io" in note for note in cluster.fail("wk-1").notes)
    corrected = parse(
        dump(cluster) + "profiles: [{name: acme, drivers: ['*.acme.io'], attachment: network}]\n"
    )
    assert corrected.workload("wiki").volume == "network"


@pytest.mark.parametrize(
    ("path", "read_only", "stays"),
    [("/var/mnt/wiki", False, True), ("/var/mnt/wiki", True, False), ("/var/run/docker.sock", False, False)],
)
def test_data_in_a_host_path_stays_on_its_node(tmp_path, path, read_only, stays):
    [pod] = make_pods("wiki", "wk-1", volumes=[{"name": "data", "hostPath": {"path": path}}])
    pod["spec"]["containers"][0]["volumeMounts"] = [{"name": "data", "readOnly": read_only}]
    assert ("wiki" in find_down(import_cluster(tmp_path, pod), "wk-1")) == stays


def test_ceph_volumes_need_the_monitors_quorum(tmp_path):
    wiki = [*make_pods("wiki", "wk-3", claims=True), *make_volumes("wiki", RBD)]
    cluster = import_cluster(tmp_path, *make_ceph("wk-1 wk-1 wk-2"), *wiki)
    assert find_down(cluster, "wk-1") == {"wiki", *(f"rook-ceph-mon-{letter}" for letter in "abc")}
    assert find_down(cluster, "wk-2") == set()
    assert simulate_downtime_s(cluster, "wk-1")["wiki"] > HOUR_S
    assert simulate_downtime_s(cluster, "wk-2")["wiki"] == 0


def test_ceph_blocks_below_min_size_but_longhorn_needs_one_replica(tmp_path):
    objects = make_ceph("cp-1 cp-2 cp-3", "wk-1 wk-1 wk-2 wk-3")
    for name, driver, replicas in (("on-ceph", RBD, ""), ("three", LONGHORN, "3"), ("two", LONGHORN, "2")):
        objects += make_pods(name, "wk-3", claims=True) + make_volumes(
            name, driver, numberOfReplicas=replicas
        )
    cluster = import_cluster(tmp_path, *objects)
    assert find_down(cluster, "wk-1") == set()
    assert find_down(cluster, "wk-1", "wk-2") == {"on-ceph", "two"}
    assert cluster.fail("wk-1", "wk-2").workloads().loc["on-ceph", "cause"] == "storage"
    downtime_s = simulate_downtime_s(cluster, "wk-1", "wk-2")
    assert downtime_s["on-ceph"] > HOUR_S and downtime_s["two"] > HOUR_S and downtime_s["three"] == 0


@pytest.mark.parametrize(
    ("gib", "count", "replicas", "is_enough", "has_advice"),
    [
        (400, 3, "3", False, False),
        (400, 3, "1", True, True),
        (100, 3, "3", True, False),
        (300, 2, "2", False, False),
    ],
)
def test_replicas_take_disk_space_on_separate_nodes(tmp_path, gib, count, replicas, is_enough, has_advice):
    pods = make_pods("db", " ".join(["wk-1"] * count), "StatefulSet", claims=True)
    cluster = import_cluster(
        tmp_path, *pods, *make_volumes("db", LONGHORN, count, gib, numberOfReplicas=replicas)
    )
    [fit] = (fit for fit in fits(cluster) if fit.machine == "longhorn volumes")
    assert (fit.used, fit.fits, bool(fit.advice)) == (
        gib * count * int(replicas) * 2**30,
        is_enough,
        has_advice,
    )


def test_ceph_space_is_unknown_until_its_devices_are_stated(tmp_path):
    wiki = [*make_pods("wiki", "wk-3", claims=True), *make_volumes("wiki", RBD, gib=150)]
    cluster = import_cluster(tmp_path, *make_ceph(), *wiki)
    [fit] = (fit for fit in fits(cluster) if fit.machine == "ceph-rbd volumes")
    assert fit.unknown
    for worker in cluster.workers:
        disks = [{"name": "sda", "size": "1TiB", "system": True}, {"name": "sdb", "size": "100GiB"}]
        cluster = cluster.update(worker, disks=disks)
    [fit] = (fit for fit in fits(cluster) if fit.machine == "ceph-rbd volumes")
    assert (fit.fits, fit.used, fit.available) == (False, 450 * 2**30, 300 * 2**30)


def test_budget_of_the_osds_lets_one_node_drain(tmp_path):
    spec = {"selector": {"matchLabels": {"app": "rook-ceph-osd"}}, "maxUnavailable": 1}
    budget = make_object("policy/v1", "PodDisruptionBudget", "rook-ceph-osd", "rook-ceph", spec=spec)
    cluster = import_cluster(tmp_path, *make_ceph(osd_nodes="wk-1 wk-1 wk-2 wk-3"), budget)
    assert cluster.workload("rook-ceph-osd-3").disruption_budget == DisruptionBudget(None, 2, "ceph-osd")


def test_per_node_instance_managers_are_one_service(tmp_path):
    labels = {"longhorn.io/component": "instance-manager"}
    managers = [
        pod
        for node in ("wk-1", "wk-2", "wk-3")
        for pod in make_pods(f"im-{node}", node, "InstanceManager", "longhorn-system", labels=labels)
    ]
    cluster = import_cluster(tmp_path, *managers)
    assert find_down(cluster, "wk-1") == set()
    assert simulate_downtime_s(cluster, "wk-1").max() == 0


def test_replicas_with_different_requests_are_one_service(tmp_path):
    pods = make_pods("cache", "wk-1 wk-2 wk-3", "StatefulSet")
    pods[0]["spec"]["containers"][0]["resources"]["requests"]["memory"] = "300Mi"
    cluster = import_cluster(tmp_path, *pods)
    assert cluster.workload("cache-2").part_of == "cache"
    assert find_down(cluster, "wk-1") == find_down(cluster, "wk-2", "wk-3") == set()
    assert simulate_downtime_s(cluster, "wk-1").max() == 0
    assert find_down(cluster, "wk-1", "wk-2", "wk-3") >= {"cache", "cache-2"}


@pytest.mark.parametrize(
    ("operator_node", "failed", "low_s", "high_s"),
    [("wk-1", "wk-2", 50, 70), ("wk-2", "wk-2", 350, 420), ("wk-1", "wk-1", 0, 0)],
)
def test_postgres_waits_for_the_grace_period_and_its_operator(tmp_path, operator_node, failed, low_s, high_s):
    cluster = import_cluster(tmp_path, *make_postgres(primary=1, operator_node=operator_node))
    assert cluster.workload("pg").leader == "wk-2"
    assert low_s <= simulate_downtime_s(cluster, failed)["pg"] <= high_s
    row = cluster.fail(failed).workloads().loc["pg"]
    assert (row["state"], row["interrupted"]) == ("degraded", high_s > 0)


def test_postgres_is_not_promoted_without_the_api(tmp_path):
    cluster = import_cluster(tmp_path, *make_postgres(operator_node="wk-3"))
    assert "pg" not in find_down(cluster, "cp-1", "cp-2")
    assert cluster.fail("cp-1", "cp-2", "wk-1").workloads().loc["pg", "cause"] == "no-leader"
    assert simulate_downtime_s(cluster, "cp-1", "cp-2", "wk-1")["pg"] > HOUR_S


def test_budgets_of_the_primary_and_the_replicas_combine(tmp_path):
    selector = {"matchLabels": {"cnpg.io/cluster": "pg", "cnpg.io/instanceRole": "primary"}}
    spec = {"selector": selector, "minAvailable": 1}
    budget = make_object("policy/v1", "PodDisruptionBudget", "pg-primary", "shop", spec=spec)
    cluster = import_cluster(tmp_path, *make_postgres(), budget)
    assert cluster.workload("pg").disruption_budget == DisruptionBudget(2, name="pg")


@pytest.mark.parametrize(
    ("image", "needs_majority"),
    [("bitnami/zookeeper:3.9", True), ("acme/db:1", True), ("quay.io/prometheus/prometheus:v3", False)],
)
def test_stateful_pods_need_a_majority_unless_they_are_known_not_to(tmp_path, image, needs_majority):
    pods = make_pods("db", "wk-1 wk-2 wk-3", "StatefulSet", image=image, claims=True)
    cluster = import_cluster(tmp_path, *pods, *make_volumes("db", "topolvm.io", 3))
    assert find_down(cluster, "wk-1") == set()
    assert ("db" in find_down(cluster, "wk-1", "wk-2")) == needs_majority
    assert (simulate_downtime_s(cluster, "wk-1", "wk-2")["db"] > HOUR_S) == needs_majority
    assert ("software" in {gap.field for gap in cluster.gaps}) == (image == "acme/db:1")
    assert "db" not in find_down(cluster.update("db", software="none"), "wk-1", "wk-2")


def test_election_interrupts_a_store_only_if_the_leader_is_lost(tmp_path):
    pods = make_pods("db", "wk-1 wk-2 wk-3", "StatefulSet", image="mongo:8")
    cluster = import_cluster(tmp_path, *pods).update("db", leader="wk-2")
    assert simulate_downtime_s(cluster, "wk-2")["db"] == pytest.approx(12)
    assert simulate_downtime_s(cluster, "wk-1")["db"] == 0


def test_applications_are_down_while_coredns_is(tmp_path):
    dns = make_pods(
        "dns", "wk-1 wk-1", namespace="kube-system", image="registry.k8s.io/coredns/coredns:v1.12"
    )
    on_host = make_pods("agent", "wk-2", hostNetwork=True)
    cluster = import_cluster(tmp_path, *dns, *make_pods("web", "wk-2"), *on_host)
    downtime_s = simulate_downtime_s(cluster, "wk-1")
    assert downtime_s["web"] == downtime_s["dns"] > 300
    assert downtime_s["agent"] == 0
    assert cluster.fail("wk-1").workloads().loc["web", "interrupted"]
    assert find_down(cluster, "dns") == {"dns", "web"}


@pytest.mark.parametrize(
    ("owner", "settings", "is_blocked"),
    [
        ("StatefulSet", {}, True),
        ("StatefulSet", {"failurePolicy": "Ignore"}, False),
        ("StatefulSet", {"objectSelector": {"matchLabels": {"app": "other"}}}, False),
        (
            "StatefulSet",
            {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "blog"}}},
            False,
        ),
        ("StatefulSet", {"namespaceSelector": {"matchLabels": {"inject": "yes"}}}, True),
        ("Deployment", {}, True),
        (
            "Deployment",
            {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "shop"}}},
            False,
        ),
    ],
)
def test_fail_closed_webhook_blocks_the_pods_that_it_checks(tmp_path, owner, settings, is_blocked):
    server = make_pods("guard", "wk-1", owner, "policy")
    cluster = import_cluster(tmp_path, *server, *make_pods("web", "wk-1"), *make_webhook("guard", **settings))
    assert cluster.fail("wk-1").workloads().loc["web", "cause"] == ("webhook" if is_blocked else "")


def test_webhook_url_is_not_kept(tmp_path):
    configuration, _ = make_webhook("guard", clientConfig={"url": "https://hooks.example/s3cr3t"})
    cluster = import_cluster(tmp_path, configuration)
    [record] = meshlab.load_snapshot(tmp_path / "cluster.json").get_records("ValidatingWebhookConfiguration")
    assert "s3cr3t" not in f"{record.data}{dump(cluster)}"
    assert any("webhookconfiguration" in line.lower() for line in cluster.left_out)


def test_webhook_without_its_service_is_matched_by_name(tmp_path):
    configuration, _ = make_webhook("guard")
    cluster = import_cluster(tmp_path, *make_pods("guard", "wk-1", namespace="policy"), configuration)
    assert cluster.workload("guard").webhooks == (Webhook(),)
    assert ("guard", "webhooks") in {(gap.component, gap.field) for gap in cluster.gaps}


def test_unread_webhooks_are_noted_and_known_ones_assumed(tmp_path):
    kyverno = make_pods("admission", "wk-1", namespace="policy", image="ghcr.io/kyverno/kyverno:v1.13")
    cluster = import_cluster(tmp_path, *kyverno, *make_pods("web", "wk-2"))
    assert cluster.admission_webhooks_of(cluster.workload("web")) == ("admission",)
    assert "admission" in {gap.field for gap in cluster.gaps}
    listed = import_cluster(tmp_path, *kyverno, *make_webhook("admission", failurePolicy="Ignore"))
    assert not listed.platform.webhook_servers
    assert "admission" not in {gap.field for gap in listed.gaps}


@pytest.mark.parametrize(
    ("image", "arguments", "network"),
    [
        ("ethereum/client-go:v1.16", ["--datadir=/data", "--sepolia"], "sepolia"),
        ("ethereum/client-go:v1.16", ["--datadir=/data", "--mainnet", "--config", "/etc/geth.toml"], ""),
        ("ghcr.io/paradigmxyz/reth:v1.8", ["node", "--chain", "hoodi"], "hoodi"),
        ("ghcr.io/paradigmxyz/reth:v1.8", ["node", "--chain=mainnet"], ""),
        ("ghcr.io/paradigmxyz/op-reth:v1.8", ["node"], "op"),
        ("nethermind/nethermind:1.35", ["--config", "gnosis"], "gnosis"),
        ("anzaxyz/agave:v3", ["--entrypoint", "entrypoint.devnet.solana.com:8001"], "devnet"),
    ],
)
def test_mainnet_requirements_apply_only_to_mainnet(tmp_path, image, arguments, network):
    [pod] = make_pods("node", "wk-1", "StatefulSet", image=image)
    pod["spec"]["containers"][0]["args"] = arguments
    cluster = import_cluster(tmp_path, pod)
    assert cluster.workload("node").chain_network == network
    assert all(fit.fits for fit in fits(cluster)) == bool(network)
