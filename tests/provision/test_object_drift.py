"""`drift` with only a kubeconfig, on an API server to which another tool has applied the export."""

from __future__ import annotations

import json
import re
from contextlib import closing
from copy import deepcopy

import pytest
import yaml
from typer.testing import CliRunner

import meshlab
from fakes.user_clients import make_node
from meshlab.commands.cli import app
from meshlab.live.clients import Clients
from meshlab.live.kubernetes import KubernetesApi, KubernetesError
from meshlab.live.kubernetes_snapshot import reader_role
from meshlab.live.target import Target
from meshlab.provision.export.files import KUBERNETES_FILE
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.kubernetes.objects import list_manifests, refer_to
from meshlab.provision.workloads import plan_workloads
from support.api_servers import ApiServerGroup
from support.exports import accept_no_backups, export_files

pytestmark = pytest.mark.long
NEW_GETH = "ethereum/client-go:v1.17.13"
NEW_TRON = "tronprotocol/java-tron:GreatVoyage-v99.0.0"
RESOURCE_PATH = re.compile(
    r"/(?:api|apis/(?P<group>[^/]+))/v\w+(?:/namespaces/[^/]+)?/(?P<plural>\w+)(?:/(?P<name>[^/]+))?"
)
QUICK_RESOURCES = ("configmaps", "statefulsets.apps", "pods")
NIGHTLY_RESOURCES = [
    pytest.param(resource, marks=pytest.mark.nightly)
    for resource in (
        "services",
        "nodes",
        "namespaces",
        "persistentvolumes",
        "persistentvolumeclaims",
        "serviceaccounts",
        "poddisruptionbudgets.policy",
        "networkpolicies.networking.k8s.io",
        "storageclasses.storage.k8s.io",
        "roles.rbac.authorization.k8s.io",
    )
]


def apply_like_flux(api, item):
    item["metadata"].setdefault("labels", {})["kustomize.toolkit.fluxcd.io/name"] = "chains"
    if item["kind"] == "Service":
        for port in item["spec"].get("ports", ()):
            port["protocol"] = "TCP"
    api.server_side_apply(item, field_manager="kustomize-controller")


def apply_like_argo(api, item, manager="argocd-controller"):
    last_applied = {"kubectl.kubernetes.io/last-applied-configuration": json.dumps(item)}
    item["metadata"].setdefault("annotations", {}).update(last_applied)
    path = api.path(item["apiVersion"], item["kind"], item["metadata"].get("namespace"))
    api.request("POST", path, query={"fieldManager": manager}, body=item)


def apply_like_kubectl(api, item):
    apply_like_argo(api, item, "kubectl-client-side-apply")


def edit(api, manager, item, change):
    path = api.path(
        item["apiVersion"], item["kind"], item["metadata"].get("namespace"), item["metadata"]["name"]
    )
    live = api.request("GET", path)
    change(live)
    api.request("PUT", path, query={"fieldManager": manager}, body=live)


def start_pod(api, name):
    """Do what the StatefulSet controller does, with a webhook that moves the first image to a mirror."""
    stateful_set = api.get("apps/v1", "StatefulSet", name, "chains")
    stateful_set["status"] = {"replicas": 1, "observedGeneration": 1, "updateRevision": "a"}
    api.request("PUT", api.path("apps/v1", "StatefulSet", "chains", name) + "/status", body=stateful_set)
    pod = {"apiVersion": "v1", "kind": "Pod", **stateful_set["spec"]["template"]}
    pod["metadata"] |= {"name": f"{name}-0", "namespace": "chains"}
    pod["metadata"]["labels"]["controller-revision-hash"] = "a"
    pod["spec"]["containers"][0]["image"] = "mirror.example/client:1"
    pod["spec"].setdefault("volumes", []).append({"name": "data", "emptyDir": {}})
    api.apply(refer_to("v1", "ServiceAccount", "default", "chains"))
    query = {"fieldManager": "kube-controller-manager"}
    return api.request("POST", api.path("v1", "Pod", "chains"), query=query, body=pod)


class Lab:
    def __init__(self, servers, api, folder):
        self.api = api
        self.folder = folder
        self.kubeconfig = folder / "kubeconfig"
        self.kubeconfig.write_text(json.dumps(servers.kubeconfig()))
        self.offline = Target("offline", folder, clients=Clients())

    def export(self, cluster, apply):
        for item in yaml.safe_load_all(export_files(cluster.topology, self.offline)[KUBERNETES_FILE]):
            apply(self.api, item)

    def add_nodes(self, cluster):
        for machine in cluster.machines:
            node = make_node(machine, cluster)
            node["metadata"]["name"] = machine.name
            node["metadata"].setdefault("labels", {})["kubernetes.io/hostname"] = machine.name
            self.api.request("POST", "/api/v1/nodes", body=node)

    def drift(self, cluster):
        return cluster.bind(kubernetes=self.kubeconfig, state_dir=self.folder / "state").drift(timeout=120)

    def compare(self, cluster):
        """Return the differences of the objects, by name."""
        report = self.drift(cluster)
        assert [item.field for item in report.unchecked if item.source == "plan"] == []
        return {item.field: item.actual for item in report.differences if item.source == "plan"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    file = tmp_path_factory.mktemp("files") / "notes.txt"
    file.write_text("a")
    return meshlab.load("hardened").update("ethereum", files=[str(file)])


@pytest.fixture
def lab(tmp_path):
    with closing(ApiServerGroup()) as servers, servers.connect() as api:
        yield Lab(servers, api, tmp_path)


@pytest.mark.parametrize("apply", [apply_like_flux, apply_like_argo, apply_like_kubectl])
def test_an_applied_export_differs_only_by_later_edits_of_the_spec(lab, cluster, apply):
    lab.export(cluster, apply)
    assert lab.compare(cluster) == {}

    edited = cluster.update("ethereum", image=NEW_GETH, args={"--cache": 1024}, files=[])
    edited = edited.update("tron", machines=["worker-3"], replicas=1, replica_names={"worker-3": "tron-0"})
    differences = lab.compare(edited)
    for text in ("v1.17.13", "--cache", "volumeMounts"):
        assert text in differences["StatefulSet chains/ethereum-1"]
    left_over = {
        "StatefulSet chains/tron-1",
        "ConfigMap chains/tron-1-files",
        "ConfigMap chains/ethereum-0-files",
        "PersistentVolume tron-worker-6",
        "PodDisruptionBudget chains/tron",
    }
    assert left_over <= differences.keys()
    assert not [name for name in differences if "vault" in name or "solana" in name]


def test_a_replica_that_awaits_retirement_changes_no_selector(lab, cluster):
    lab.export(cluster, apply_like_flux)
    moved = cluster.add_machine("worker-9", like="worker-2").update(
        "ethereum", machines=["worker-5", "worker-9"]
    )
    lab.export(moved, apply_like_flux)
    differences = lab.compare(moved)
    assert "StatefulSet chains/ethereum-0" in differences
    assert not [text for text in differences.values() if "elector" in text]


def test_changes_in_the_cluster_are_found_without_state(lab, cluster, monkeypatch):
    lab.export(cluster, apply_like_flux)
    api = lab.api
    api.delete("policy/v1", "PodDisruptionBudget", "ethereum", "chains")
    api.merge(api.get("v1", "Service", "tron", "chains"), {"spec": {"selector": {"a": "b"}}})
    api.merge(api.get("v1", "ConfigMap", "vault-config", "vault"), {"data": {"vault.hcl": "token = hunter2"}})
    differences = lab.compare(cluster)
    assert differences.keys() == {
        "PodDisruptionBudget chains/ethereum",
        "Service chains/tron",
        "ConfigMap vault/vault-config",
    }
    assert "hunter2" not in str(differences)

    monkeypatch.setenv("MESHLAB_STATE", str(lab.folder / "state"))
    api.apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "master-1"}})
    cluster.save(spec := lab.folder / "cluster.yaml")
    result = CliRunner().invoke(app, ["drift", str(spec), "--kubeconfig", str(lab.kubeconfig), "--json"])
    assert result.exit_code == 1
    assert differences.keys() <= {row["title"] for row in json.loads(result.stdout)["drift"]}
    assert not (lab.folder / "state").exists()


def test_lost_safeguards_added_fields_and_edited_pods_are_found(lab, cluster):
    api = lab.api
    lab.export(cluster, apply_like_flux)
    pods = [start_pod(api, name) for name in ("tron-0", "tron-1")]
    assert lab.compare(cluster) == {}

    prune = "kustomize.toolkit.fluxcd.io/prune"
    rolling = {"updateStrategy": {"type": "RollingUpdate"}}
    for name, namespace in (("ethereum-0", "chains"), ("vault", "vault")):
        api.merge(refer_to("apps/v1", "StatefulSet", name, namespace), {"spec": rolling})
    api.merge(refer_to("v1", "Namespace", "chains"), {"metadata": {"annotations": {prune: None}}})
    service = refer_to("v1", "Service", "tron", "chains")
    edit(api, "kubectl-patch", service, lambda live: live["spec"].update(externalIPs=["192.0.2.1"]))
    edit(api, "kubectl-set", pods[0], lambda live: live["spec"]["containers"][0].update(image="other:1"))
    edit(api, "kubectl-label", pods[1], lambda live: live["metadata"]["labels"].pop("meshlab/workload"))
    fields = {
        "StatefulSet chains/ethereum-0": "spec.updateStrategy.type",
        "StatefulSet vault/vault": "spec.updateStrategy.type",
        "Namespace chains": prune,
        "Service chains/tron": "spec.externalIPs",
        "StatefulSet chains/tron-0": "other:1",
        "StatefulSet chains/tron-1": "meshlab/workload",
    }
    differences = lab.compare(cluster)
    assert {name: text.count(fields.get(name, "")) for name, text in differences.items()} == dict.fromkeys(
        fields, 1
    )


@pytest.mark.parametrize("has_vault", [True, False])
def test_workloads_that_another_state_deployed_have_no_drift(lab, cluster, has_vault):
    cluster = cluster.update("tron", expose={"sources": ["192.0.2.0/24"], "type": "LoadBalancer"})
    cluster = cluster if has_vault else cluster.remove("vault-server")
    for item in list_manifests(plan_workloads(cluster.topology, lab.offline, compare_live=False)):
        lab.api.apply(deepcopy(item))
    assert lab.compare(cluster) == {}


def test_an_imported_spec_is_not_compared_with_objects_that_it_did_not_render(lab, cluster):
    lab.export(cluster, apply_like_flux)
    lab.add_nodes(cluster)
    imported = meshlab.connect(lab.kubeconfig)
    assert imported.workloads and imported.drift().differences == ()


@pytest.mark.parametrize(("specified", "running"), [("awskms", "shamir"), ("shamir", "awskms")])
def test_another_seal_is_found_and_changes_no_placement(lab, cluster, specified, running):
    lab.export(cluster.update("vault-server", seal=running), apply_like_flux)
    report = lab.drift(cluster.update("vault-server", seal=specified))
    assert ("vault-server", "seal", specified, running, "kubernetes") in report.differences
    assert list_object_differences(report) == {"ConfigMap vault/vault-config", "StatefulSet vault/vault"}
    assert not [item for item in report.differences if "ffinity" in item.actual or "Spread" in item.actual]


def restrict(monkeypatch, is_allowed):
    """Deny each request for which `is_allowed(verb, resource)` is false."""
    request = KubernetesApi.request

    def restricted(api, method, path, *arguments, **options):
        if match := RESOURCE_PATH.fullmatch(path):
            resource = ".".join(filter(None, (match["plural"], match["group"])))
            verb = "get" if match["name"] else "list"
            if not is_allowed(verb, resource):
                raise KubernetesError(f"cannot {verb} {resource}", 403, "Forbidden")
        return request(api, method, path, *arguments, **options)

    monkeypatch.setattr(KubernetesApi, "request", restricted)


def list_object_differences(report):
    return {item.field for item in report.differences if item.source == "plan"}


@pytest.fixture(scope="module")
def moved(cluster):
    """A spec that does not name its replicas, and whose Ethereum replicas are listed in another order."""
    return cluster.update("ethereum", machines=["worker-5", "worker-2"], replica_names={})


@pytest.mark.parametrize("resource", [*QUICK_RESOURCES, *NIGHTLY_RESOURCES])
def test_a_denied_list_is_unchecked_and_invents_no_difference(lab, cluster, moved, monkeypatch, resource):
    lab.export(cluster, apply_like_flux)
    restrict(monkeypatch, lambda _, requested: requested != resource)
    report = lab.drift(moved.update("tron", image=NEW_TRON))
    changed = {"StatefulSet chains/tron-0", "StatefulSet chains/tron-1"}
    unchecked = {item.field for item in report.unchecked if item.source == "plan"}
    assert list_object_differences(report) == changed - unchecked
    assert changed.isdisjoint(unchecked) or resource in ("statefulsets.apps", "pods")
    assert unchecked or resource == "nodes"


def test_the_printed_role_reads_every_object(lab, cluster, moved, monkeypatch):
    lab.export(cluster, apply_like_flux)
    allowed = {
        (verb, f"{resource}.{group}".rstrip("."))
        for rule in reader_role()["rules"]
        for verb in rule["verbs"]
        for group in rule["apiGroups"]
        for resource in rule["resources"]
    }
    restrict(monkeypatch, lambda *request: request in allowed)
    assert lab.compare(moved) == {}


def test_only_workloads_opens_no_api_on_a_host_without_an_accepted_risk(lab, cluster):
    lab.add_nodes(cluster)
    design = cluster.remove("vault-server", "ethereum", "tron").to_dict()

    def plan(*risks):
        accepted = [
            *design.get("accepted-risks", ()),
            *({"rule": rule, "reason": "filtered"} for rule in risks),
        ]
        edited = meshlab.load(design | {"accepted-risks": accepted})
        return edited.bind(kubernetes=lab.kubeconfig, state_dir=lab.folder / "state").plan(only="workloads")

    with pytest.raises(CannotPlan, match=r"solana would serve TCP 8899.*host-api-open"):
        plan("no-backups")
    assert not plan("no-backups", "host-api-open").empty


def test_only_workloads_needs_a_stated_enforcement_or_an_accepted_risk(lab, cluster):
    lab.add_nodes(cluster)
    design = cluster.remove("vault-server", "ethereum", "solana").to_dict()

    def plan(risks=(), **versions):
        accepted = [{"rule": rule, "reason": "lab"} for rule in risks]
        edited = meshlab.load(design | {"accepted-risks": accepted, "versions": versions})
        return edited.bind(kubernetes=lab.kubeconfig, state_dir=lab.folder / "state").plan(only="workloads")

    for versions in ({}, {"cni": "other"}):
        with pytest.raises(CannotPlan, match=r"every port of tron.*pods-reach-all-pods"):
            plan(**versions)
    assert not plan(cni="calico").empty
    assert not plan(["pods-reach-all-pods"]).empty


def test_a_plan_waits_until_the_secret_has_each_login(lab, cluster):
    lab.add_nodes(cluster)
    design = cluster.remove("vault-server", "solana", "tron")
    design = design.update("ethereum", consensus_args={"--checkpoint-sync-url": "${secret:checkpoint}"})
    live = meshlab.load(accept_no_backups(design.topology)).bind(
        kubernetes=lab.kubeconfig, state_dir=lab.folder / "state"
    )
    secret = refer_to("v1", "Secret", "logins", "chains")
    first = live.plan(only="workloads")
    first.apply(first.approval, until="kubernetes/chains-namespace", progress=False).abort()
    actions = []
    for key in ("other", "checkpoint"):
        apply_like_flux(lab.api, secret | {"data": {key: "YQ=="}})
        plan = plan_workloads(live.topology, live.binding.target, report_only=True)
        actions.append(plan.actions["chains/ethereum-0-logins"])
    assert actions == ["wait", "unchanged"]


def test_with_state_unread_replicas_invent_no_difference(lab, cluster, moved, monkeypatch):
    lab.add_nodes(cluster)
    others = ("vault-server", "solana", "tron")
    release = {"consensus_image": "sigp/lighthouse:v99.0.0"}
    cluster, moved = (spec.remove(*others).update("ethereum", **release) for spec in (cluster, moved))
    live = cluster.bind(kubernetes=lab.kubeconfig, state_dir=lab.folder / "state")
    plan = live.plan(only="workloads")
    plan.apply(plan.approval, until="kubernetes/ethereum-0-statefulset", progress=False).abort()
    complete = lab.drift(moved)
    assert "kubernetes/ethereum-0-statefulset" not in {item.component for item in complete.differences}

    restrict(monkeypatch, lambda *request: request != ("list", "poddisruptionbudgets.policy"))
    partial = lab.drift(moved)
    assert set(partial.differences) <= set(complete.differences)
    assert "kubernetes/ethereum-0-statefulset" in {item.component for item in partial.unchecked}
