"""What `monitoring` changes in a plan and an export. `test_alert_rules.py` evaluates the rules."""

from __future__ import annotations

import re
from functools import cache
from types import SimpleNamespace

import pytest

import meshlab
from meshlab.api.live.cluster_status import ClusterStatus
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.records import kubernetes_record
from meshlab.live import yaml_text
from meshlab.live.target import Target
from meshlab.model import InputError, LiveError
from meshlab.model.chains.replicas import list_replicas
from meshlab.model.chains.settings import UnsupportedChainSettings
from meshlab.model.firewall.rules import list_sources
from meshlab.model.firewall.talos import read_allowed_traffic
from meshlab.model.spec import dump, parse
from meshlab.provision.manifests.chains import build_labels, build_stateful_set
from meshlab.provision.modelled.change import predict_change
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems import monitoring
from meshlab.provision.systems.talos import firewall
from support.exports import export_files

METRICS_PORTS = {"ethereum": {6060, 5054}, "tron": {9527}, "vault": {8202}}


@cache
def hardened(**changes):
    return meshlab.load("hardened").update("hardened", **changes) if changes else meshlab.load("hardened")


@cache
def export():
    exposure = {"type": "LoadBalancer", "sources": ["10.50.0.0/24"]}
    return export_files(hardened().update("ethereum", expose=exposure).topology, Target.live())


def select(kind, file="kubernetes.yaml"):
    return [item for item in yaml_text.load_all(export()[file]) if item["kind"] == kind]


def test_only_prometheus_may_reach_the_metrics_ports():
    prometheus = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}}}
    policies = {item["metadata"]["name"]: item["spec"]["ingress"] for item in select("NetworkPolicy")}
    for name, ports in METRICS_PORTS.items():
        [rule] = (rule for rule in policies[name] if ports & {port["port"] for port in rule["ports"]})
        assert rule["from"] == [prometheus] and {port["port"] for port in rule["ports"]} == ports
    served = {port["port"] for service in select("Service") for port in service["spec"].get("ports", ())}
    assert 8545 in served and not served & set().union(*METRICS_PORTS.values())


@pytest.mark.parametrize("has_overlay", [True, False])
def test_a_bare_metal_control_plane_serves_etcd_metrics_only_to_the_cluster(has_overlay):
    spec = {
        "meshlab": "v1",
        "name": "rack",
        "sites": [{"name": "rack", "network": "10.1.0.0/24"}],
        "machines": [{"name": "cp", "role": "control-plane", "site": "rack", "address": "10.1.0.5"}],
        "monitoring": {"namespace": "monitoring"},
    }
    topology = parse(yaml_text.dump(spec | ({"overlay": {"name": "mesh"}} if has_overlay else {})))
    documents = firewall.build_firewall_documents(PlanBuilder(topology, Target.live()), topology.machines[0])
    sources = list_sources(read_allowed_traffic(documents), "tcp", 2381)
    assert set(sources) == {topology.networks.pods, *([] if has_overlay else ["10.1.0.5/32"])}


def relabel(steps, labels):
    """Apply the `replace` steps of a monitor, as Prometheus does."""
    for step in steps:
        source = labels.get(step["sourceLabels"][0], "") if "sourceLabels" in step else ""
        if match := re.fullmatch(step.get("regex", ""), source):
            labels[step["targetLabel"]] = match.expand(step["replacement"].replace("$1", r"\1"))
    return {key: value for key, value in labels.items() if not key.startswith("__")}


def test_monitors_and_plain_files_give_a_replica_the_same_labels():
    [replica, _] = list_replicas(hardened().topology, hardened().topology.workload("ethereum"))
    pod = build_stateful_set(replica)["spec"]["template"]
    discovered = {f"label_{key.replace('/', '_')}": value for key, value in pod["metadata"]["labels"].items()}
    discovered |= {"name": replica.pod, "node_name": replica.machine}
    monitors = {
        item["metadata"]["name"]: item["spec"] for item in select("PodMonitor", "prometheus/operator.yaml")
    }
    jobs = {
        job["job_name"]: job for job in yaml_text.load(export()["prometheus/scrape.yaml"])["scrape_configs"]
    }
    services = {item["metadata"]["name"]: item["spec"] for item in select("Service")}
    assert monitors.keys() == jobs.keys()
    for name, container in zip(
        ("meshlab-geth", "meshlab-lighthouse"), pod["spec"]["containers"], strict=True
    ):
        [endpoint] = monitors[name]["podMetricsEndpoints"]
        [port] = (port["containerPort"] for port in container["ports"] if port["name"] == endpoint["port"])
        labels = {f"__meta_kubernetes_pod_{key}": value for key, value in discovered.items()}
        labels |= {"namespace": "chains", "pod": replica.pod, "container": container["name"]}
        target = jobs[name]["static_configs"][0]
        assert monitors[name]["selector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
        assert relabel(endpoint["relabelings"], labels) == target["labels"]
        assert target["targets"][0].endswith(f":{port}") and str(port) in container["args"]
        assert list(services[target["targets"][0].partition(".")[0]]["selector"].values()) == [replica.pod]


def test_without_monitoring_no_port_is_open_for_metrics():
    """A chain's client still serves them to its own readiness probe."""
    files = export_files(hardened(monitoring=None).topology, Target.live())
    pattern = r"metrics-\d|metrics[.-]addr\w*\W+0\.0\.0\.0|[pP]ort: (6060|5054|9527)|telemetry|^prometheus/"
    assert not [name for name, text in files.items() if re.search(pattern, name + text)]
    assert re.search(pattern, export_files(hardened().topology, Target.live())["kubernetes.yaml"])


@pytest.mark.parametrize(("key", "option"), [("args", "-metrics.port"), ("consensus_args", "--metrics")])
def test_options_for_metrics_are_reserved_only_with_monitoring(key, option):
    hardened(monitoring=None).update("ethereum", **{key: {option: False}})
    with pytest.raises(InputError, match="`monitoring` sets it"):
        hardened().update("ethereum", **{key: {option: False}})


def test_a_tron_file_cannot_turn_metrics_off(tmp_path):
    def configure(text):
        (tmp_path / "own.conf").write_text(text)
        topology = hardened().update("tron", files=[str(tmp_path / "own.conf")]).topology
        return list_replicas(topology, topology.workload("tron"))[0].files["meshlab-mainnet.conf"]

    assert b"node.metrics.prometheus.enable = true" in configure("node.maxConnections = 40")
    with pytest.raises(UnsupportedChainSettings, match="`monitoring` sets it"):
        configure("node.metrics { prometheus { enable = false } }")


@pytest.mark.parametrize(
    "value", [{}, {"namespace": "Not.Valid"}, {"namespace": "a", "exporters": ["tron"]}, "monitoring"]
)
def test_invalid_settings_are_refused(value):
    with pytest.raises(InputError):
        hardened().update("hardened", monitoring=value)


def test_settings_survive_saving_and_reach_the_objects():
    settings = {"namespace": "obs", "labels": {"release": "stack"}, "exporters": ["solana"]}
    topology = parse(dump(hardened().update("hardened", monitoring=settings).topology))
    objects = monitoring.find_monitored_cluster(PlanBuilder(topology, Target.live())).build_operator_objects()
    assert {(item["metadata"]["namespace"], item["metadata"]["labels"]["release"]) for item in objects} == {
        ("obs", "stack")
    }
    assert not list(monitoring.describe_monitoring_gaps(topology))
    [gap] = monitoring.describe_monitoring_gaps(hardened().topology)
    assert gap.startswith("solana ")


def test_turning_it_on_or_off_reboots_each_etcd_member_and_needs_no_shared_patch():
    on, off = hardened().topology, hardened(monitoring=None).topology
    pods = ["vault-0", "vault-1", "vault-2", "ethereum-0", "ethereum-1", "tron-0", "tron-1"]
    for change in (predict_change(off, on), predict_change(on, off)):
        assert (sorted(change.restarts), change.reboots) == (
            sorted(pods),
            ["master-1", "master-2", "master-3"],
        )
        assert not (change.refusals or change.losses or change.operations)


def plan_steps(topology, completed=(), *, has_crds=True, has_namespace=True):
    def find_path(version, kind):
        if not has_crds:
            raise LiveError("not found")

    api = SimpleNamespace(
        ready=lambda: True,
        path=find_path,
        list=lambda *names: [],
        read=lambda item: item if completed else None,
        find=lambda *names: {} if has_namespace else None,
    )
    builder = PlanBuilder(topology, Target.live(), completed_steps=frozenset(completed))
    context = SimpleNamespace(connections=SimpleNamespace(systems=["kubernetes"], kubernetes=api))
    monitoring.add_monitoring_steps(builder, context)
    return builder.steps


@pytest.mark.parametrize("lack", [{"has_crds": False}, {"has_namespace": False}])
def test_a_cluster_without_the_operator_gets_a_notice_instead_of_monitors(lack):
    steps = plan_steps(hardened().topology, **lack)
    assert {step.settings["manifest"]["kind"] for step in steps} == {"Service"}
    assert monitoring.describe_unapplied_monitors(steps, hardened().topology)


def test_a_run_applies_what_an_export_has_for_the_operator():
    exported = yaml_text.load_all(export()["prometheus/operator.yaml"])
    applied = [step.settings["manifest"] for step in plan_steps(hardened().topology)]
    names = {(item["kind"], item["metadata"]["name"]) for item in applied if item["kind"] != "Service"}
    assert names == {(item["kind"], item["metadata"]["name"]) for item in exported}
    assert ("PodMonitor", "meshlab-kubelet") in names


def test_everything_that_was_applied_is_removed_with_the_key():
    applied = plan_steps(hardened().topology)
    assert {"PodMonitor", "PrometheusRule"} < {step.settings["manifest"]["kind"] for step in applied}
    removed = plan_steps(hardened(monitoring=None).topology, [step.id for step in applied])
    assert {step.intent for step in removed} == {"remove"}
    assert {step.natural_key for step in removed} == {step.natural_key for step in applied}


def test_services_that_cannot_be_read_fail_the_check():
    status = ClusterStatus(hardened().topology, Snapshot([]))
    assert {"etcd", "vault", "kubernetes-api", "tron"} <= set(status.failing_services)


@pytest.mark.parametrize(("ready_count", "state"), [(2, "up"), (1, "degraded"), (0, "down")])
def test_a_chain_fails_the_check_only_without_a_ready_replica(ready_count, state):
    def build_status(is_ready):
        return {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]}

    records = []
    for number, node in enumerate(("worker-3", "worker-6")):
        metadata = {"name": f"tron-{number}-0", "namespace": "chains", "labels": build_labels("tron")}
        pod = {"metadata": metadata, "spec": {"nodeName": node}, "status": build_status(number < ready_count)}
        records.append(kubernetes_record("Pod", pod, "test"))
        records.append(
            kubernetes_record("Node", {"metadata": {"name": node}, "status": build_status(True)}, "test")
        )
    status = ClusterStatus(hardened().topology, Snapshot(records))
    assert (status["tron"].state, "tron" in status.failing_services) == (state, state == "down")
