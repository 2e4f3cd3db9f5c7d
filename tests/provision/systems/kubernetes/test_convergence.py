"""After one apply nothing is left to change, whatever hand edits, controllers and webhooks did to an object.

Each case runs on the emulated API server and, nightly, on kube-apiserver with a real mutating webhook.
"""

from __future__ import annotations

import base64
import copy
import json
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from fakes import pki
from fakes.fake_operations import make_fast_target
from fakes.kubelab import wait_for
from fakes.ownership_checks import settle
from meshlab.emulate.kubernetes.storage.admission import AdmissionChain
from meshlab.emulate.kubernetes.upstream.server import find_api_server_binary
from meshlab.live.kubernetes import KubernetesApi
from meshlab.live.secret import Secret
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.manifests.chains import build_namespace, build_service
from meshlab.provision.plan.outcome import Result
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.manifest_diff import (
    annotate_applied,
    changes_template,
    diff_manifest,
)
from meshlab.provision.systems.kubernetes.objects import ApplyManifest, refer_to
from meshlab.provision.systems.kubernetes.ownership import apply_owned
from meshlab.provision.systems.session import open_context
from support.api_server_pair import emulated_and_real
from support.api_servers import ApiServerGroup
from support.needs import format_skip_reason

__all__ = ["emulated_and_real"]

Object = dict[str, Any]
REAL = [
    pytest.mark.vendor,
    pytest.mark.nightly,
    pytest.mark.skipif(find_api_server_binary() is None, reason=format_skip_reason("kube-apiserver")),
]
MUTATED_LABEL = "test/mutated"
NUMBERS = count()


def get_pod(stateful_set: Object) -> Object:
    return stateful_set["spec"]["template"]["spec"]


def mutate(stateful_set: Object) -> None:
    """Do what admission policies commonly do: inject a sidecar, use a mirror, choose nodes and drop a limit."""
    if stateful_set["kind"] != "StatefulSet" or MUTATED_LABEL not in stateful_set["metadata"]["labels"]:
        return
    pod = get_pod(stateful_set)
    if all(container["name"] != "proxy" for container in pod["containers"]):
        pod["containers"].insert(0, {"name": "proxy", "image": "proxy:1"})
        pod.setdefault("initContainers", []).append({"name": "iptables", "image": "proxy:1"})
    for container in pod["containers"]:
        container["image"] = "mirror.example/" + container["image"].removeprefix("mirror.example/")
        container.get("resources", {}).get("limits", {}).pop("cpu", None)
    pod.setdefault("nodeSelector", {})["pool"] = "spot"
    if (toleration := {"key": "spot", "operator": "Exists"}) not in pod.setdefault("tolerations", []):
        pod["tolerations"].append(toleration)


class WebhookHandler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        mutate(request["object"])
        patch = json.dumps([{"op": "replace", "path": "/spec", "value": request["object"]["spec"]}])
        response = {"patchType": "JSONPatch", "patch": base64.b64encode(patch.encode()).decode()}
        body = json.dumps(review | {"response": response | {"uid": request["uid"], "allowed": True}}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *arguments: Any) -> None:
        pass


@contextmanager
def serve_webhook(api: KubernetesApi, folder: Path) -> Iterator[None]:
    authority = pki.get_shared_ca()
    pair = authority.issue("webhook", hosts=("127.0.0.1",))
    (folder / "webhook.pem").write_bytes(pair.certificate + pair.key)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "webhook.pem")
    with HTTPServer(("127.0.0.1", 0), WebhookHandler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        rule = {"apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["statefulsets"]}
        webhook = {
            "name": "policy.example.com",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "rules": [rule | {"operations": ["CREATE", "UPDATE"]}],
            "clientConfig": {
                "url": f"https://127.0.0.1:{server.server_port}",
                "caBundle": base64.b64encode(authority.certificate).decode(),
            },
        }
        path = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"
        api.request("POST", path, body={"metadata": {"name": "policy"}, "webhooks": [webhook]})
        try:
            yield
        finally:
            server.shutdown()


@contextmanager
def emulate_webhook() -> Iterator[None]:
    """The emulated server calls no webhooks, so the policy runs in its admission chain."""
    admit_create, admit_update = AdmissionChain.admit_create, AdmissionChain.admit_update

    def wrap(admit: Callable[..., Any]) -> Callable[..., Any]:
        def mutate_and_admit(chain: Any, resource: Any, item: Object, *rest: Any, **options: Any) -> Any:
            mutate(item)
            return admit(chain, resource, item, *rest, **options)

        return mutate_and_admit

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(AdmissionChain, "admit_create", wrap(admit_create))
        patch.setattr(AdmissionChain, "admit_update", wrap(admit_update))
        yield


@pytest.fixture(scope="module", params=["emulated", pytest.param("real", marks=REAL)])
def context(request, tmp_path_factory) -> Iterator[OperationContext]:
    folder, is_real = tmp_path_factory.mktemp("convergence"), request.param == "real"
    with closing(ApiServerGroup()) as emulated, open_context(make_fast_target(folder), "hybrid") as context:
        servers = request.getfixturevalue("emulated_and_real")[1] if is_real else emulated
        context.secret_store.put(KUBECONFIG, Secret(json.dumps(servers.kubeconfig())))
        api = context.connections.kubernetes
        api.apply(build_namespace())
        with serve_webhook(api, folder) if is_real else emulate_webhook():
            yield context


@pytest.fixture(scope="module")
def step(cluster, tmp_path_factory) -> Step:
    plan = plan_bringup(cluster, make_fast_target(tmp_path_factory.mktemp("plan")), compare_live=False)
    return replace(plan["kubernetes/tron-statefulset"], operation="kubernetes.apply")


@dataclass
class ManagedObject:
    """An object that meshlab applies. A test edits its `manifest` as a change of the spec would."""

    context: OperationContext
    template: Step
    manifest: Object

    @property
    def step(self) -> Step:
        return replace(self.template, id=f"kubernetes/{next(NUMBERS)}", settings={"manifest": self.manifest})

    def read(self) -> Object:
        return self.context.connections.kubernetes.read(self.manifest)

    def plan(self) -> list[str]:
        edits = ApplyManifest.from_step(self.step).probe(self.context).differs
        return [edit.path.removeprefix("spec.template.spec.") for edit in edits]

    def apply(self) -> Result:
        return settle(self.step, self.context)

    def edit(self, manager: str, change: Callable[[Object], Any]) -> None:
        api, live = self.context.connections.kubernetes, self.read()
        change(live)
        path = api.path(live["apiVersion"], live["kind"], "chains", live["metadata"]["name"])
        api.request("PUT", f"{path}?fieldManager={manager}", body=live)


@pytest.fixture
def replica(context: OperationContext, step: Step) -> ManagedObject:
    manifest = json.loads(json.dumps(step.settings["manifest"]))
    manifest["metadata"]["name"] = f"replica-{next(NUMBERS)}"
    manifest["spec"]["updateStrategy"] = {"type": "OnDelete"}  # No controller runs here.
    get_pod(manifest).update(initContainers=[], tolerations=[])
    get_client(manifest)["name"] = "client"
    managed = ManagedObject(context, step, manifest)
    managed.apply()
    return managed


def get_client(stateful_set: Object) -> Object:
    return get_pod(stateful_set)["containers"][-1]


def add_variable(live: Object) -> None:
    get_client(live)["env"].append({"name": "GETH_MAXPEERS", "value": "0"})


def replace_reference(live: Object) -> None:
    get_client(live)["env"][0] = {"name": "POD_IP", "value": "10.0.0.1"}


def add_sidecar(live: Object) -> None:
    get_pod(live)["containers"].insert(0, {"name": "debug", "image": "busybox"})


HAND_EDITS: dict[str, Callable[[Object], Any]] = {
    "containers[client].env[GETH_MAXPEERS]": add_variable,
    "containers[client].env[POD_IP]": replace_reference,
    "containers[client].env[HOST_IP]": lambda live: get_client(live)["env"].pop(1),
    "containers[client].args[--debug]": lambda live: get_client(live)["args"].append("--debug"),
    "containers[client].image": lambda live: get_client(live).update(image="other:1"),
    "containers[client].ports[6060/TCP]": lambda live: get_client(live)["ports"].append(
        {"containerPort": 6060}
    ),
    "containers[client].resources.limits": lambda live: get_client(live)["resources"].pop("limits"),
    "containers[debug]": add_sidecar,
    "initContainers[wait]": lambda live: get_pod(live).update(
        initContainers=[{"name": "wait", "image": "a"}]
    ),
    "tolerations": lambda live: get_pod(live).update(tolerations=[{"operator": "Exists"}]),
    "spec.replicas": lambda live: live["spec"].update(replicas=0),
    "nodeSelector.x": lambda live: get_pod(live).update(nodeSelector={"x": "y"}),
    "hostPID": lambda live: get_pod(live).update(hostPID=True),
    "dnsPolicy": lambda live: get_pod(live).update(dnsPolicy="Default"),
    "hostAliases": lambda live: get_pod(live).update(hostAliases=[{"ip": "10.0.0.1", "hostnames": ["a"]}]),
    "containers[client].securityContext.runAsUser": lambda live: get_client(live)["securityContext"].update(
        runAsUser=0
    ),
    "containers[client].imagePullPolicy": lambda live: get_client(live).update(imagePullPolicy="Never"),
    "containers[client].livenessProbe.tcpSocket.port": lambda live: get_client(live).update(
        livenessProbe={"tcpSocket": {"port": 1}}
    ),
    "spec.template.metadata.annotations.a": lambda live: get_pod_annotations(live).update(a="b"),
    "spec.persistentVolumeClaimRetentionPolicy.whenDeleted": lambda live: live["spec"].update(
        persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"}
    ),
}


@pytest.mark.parametrize("path", HAND_EDITS)
def test_a_hand_edit_is_named_and_undone(replica: ManagedObject, path: str) -> None:
    before = replica.read()
    replica.edit("kubectl-edit", HAND_EDITS[path])
    assert replica.plan() == [path]
    replica.apply()
    assert (replica.plan(), replica.read()["spec"]) == ([], before["spec"])


@pytest.mark.parametrize(
    "added",
    [
        {"publishNotReadyAddresses": True},
        {"externalIPs": ["192.0.2.1"]},
        {"internalTrafficPolicy": "Local"},
        {"sessionAffinity": "ClientIP"},
    ],
    ids=lambda added: next(iter(added)),
)
def test_a_field_that_was_added_to_a_service_is_removed(context: OperationContext, step: Step, added) -> None:
    service = ManagedObject(context, step, build_service("solana"))
    service.apply()
    before = service.read()
    service.edit("kubectl-patch", lambda live: live["spec"].update(added))
    assert service.plan()[0] == f"spec.{next(iter(added))}"
    service.apply()
    assert (service.plan(), service.read()["spec"]) == ([], before["spec"])


@pytest.mark.parametrize(
    "change",
    [
        lambda live: get_pod(live).update(serviceAccountName="other"),
        lambda live: get_client(live).update(readinessProbe={"tcpSocket": {"port": 1}}),
        lambda live: live["spec"].pop("updateStrategy"),
    ],
    ids=["account", "handler", "strategy"],
)
def test_an_edit_is_undone_with_the_fields_that_it_implies(replica: ManagedObject, change) -> None:
    before = replica.read()
    replica.edit("kubectl-edit", change)
    assert replica.plan()
    replica.apply()
    assert (replica.plan(), replica.read()["spec"]) == ([], before["spec"])


def test_additions_that_are_no_hand_edits_stay_without_a_restart(replica: ManagedObject) -> None:
    restarted = {"kubectl.kubernetes.io/restartedAt": "2027-01-01T00:00:00Z"}
    replica.edit("kubectl-rollout", lambda live: get_pod_annotations(live).update(restarted))
    replica.edit("kubectl-annotate", lambda live: live["metadata"]["annotations"].update(note="a"))
    replica.edit("scheduler-operator", lambda live: get_pod(live).update(priorityClassName="high"))
    for policy in ("Default", "ClusterFirst"):
        replica.edit("kubectl-edit", lambda live, policy=policy: get_pod(live).update(dnsPolicy=policy))
    assert replica.plan() == []

    template = replica.read()["spec"]["template"]
    replica.edit("kubectl-patch", lambda live: live["spec"].update(minReadySeconds=5))
    assert not changes_template(replica.manifest["spec"]["template"], replica.read())
    replica.apply()
    assert (replica.plan(), replica.read()["spec"]["template"]) == ([], template)


def test_a_hand_edit_and_a_spec_edit_change_the_pod_once(replica: ManagedObject) -> None:
    replica.edit("kubectl-set", add_variable)
    replica.edit("kubectl-label", lambda live: live["metadata"]["labels"].update(team="chains"))
    generation = replica.read()["metadata"]["generation"]
    get_client(replica.manifest)["args"].append("--cache=8192")
    replica.apply()
    metadata = replica.read()["metadata"]
    assert (replica.plan(), metadata["generation"], metadata["labels"]["team"]) == (
        [],
        generation + 1,
        "chains",
    )


def test_a_port_that_was_renumbered_by_hand_is_restored(context: OperationContext, step: Step) -> None:
    service = ManagedObject(context, step, build_service("ethereum"))
    service.apply()
    service.edit("kubectl-edit", lambda live: live["spec"]["ports"][0].update(port=80))
    assert service.plan() == ["spec.ports[80/TCP]", "spec.ports[8545/TCP]"]
    service.apply()
    assert (service.plan(), [port["port"] for port in service.read()["spec"]["ports"]]) == ([], [8545])


def test_a_controllers_entries_stay_and_are_named(replica: ManagedObject) -> None:
    replica.edit("reloader", add_variable)
    assert replica.plan() == []
    get_client(replica.manifest)["args"].append("--cache=8192")
    assert "env[GETH_MAXPEERS]" in replica.apply().message
    assert replica.plan() == []


def test_a_declared_field_is_taken_back_from_another_writer(replica: ManagedObject) -> None:
    other = copy.deepcopy(replica.manifest)
    get_client(other)["image"] = "other:1"
    replica.context.connections.kubernetes.server_side_apply(other, field_manager="argocd-controller")
    assert replica.plan() == ["containers[client].image"]
    replica.apply()
    assert replica.plan() == []


@pytest.mark.parametrize(("manager", "stays"), [("argocd-controller", True), ("kubectl", False)])
def test_a_dropped_entry_that_another_writer_shares_converges(
    replica: ManagedObject, manager: str, stays: bool
) -> None:
    replica.context.connections.kubernetes.server_side_apply(replica.manifest, field_manager=manager)
    dropped = get_client(replica.manifest)["env"].pop()
    assert bool(replica.plan()) != stays
    replica.apply()
    assert (replica.plan(), dropped in get_client(replica.read())["env"]) == ([], stays)


@pytest.fixture
def mutated(replica: ManagedObject) -> ManagedObject:
    replica.manifest["metadata"]["labels"][MUTATED_LABEL] = "true"
    api = replica.context.connections.kubernetes
    wait_for(
        lambda: "mirror" in get_client(api.server_side_apply(replica.manifest, dry_run=True))["image"],
        "the webhook to be called",
    )
    assert "containers[proxy]" in replica.apply().message
    return replica


def test_what_a_webhook_changed_is_accepted(mutated: ManagedObject) -> None:
    live = mutated.read()
    assert get_pod(live)["tolerations"] and "cpu" not in get_client(live)["resources"]["limits"]
    assert mutated.plan() == []
    assert not changes_template(mutated.manifest["spec"]["template"], live)


def test_a_webhook_hides_no_edit_and_adds_none(mutated: ManagedObject) -> None:
    get_client(mutated.manifest)["args"].append("--cache=8192")
    assert mutated.plan() == ["containers[client].args[--cache]"]
    mutated.apply()
    mutated.edit("kubectl-set", lambda live: get_client(live).update(image="other:1"))
    mutated.edit("kubectl-set", add_variable)
    assert mutated.plan() == ["containers[client].image", "containers[client].env[GETH_MAXPEERS]"]
    mutated.apply()
    assert mutated.plan() == []
    get_client(mutated.manifest)["image"] = "client:2"
    assert mutated.plan() == ["containers[client].image"]
    mutated.apply()
    assert (mutated.plan(), get_client(mutated.read())["image"]) == ([], "mirror.example/client:2")


def test_an_object_of_an_earlier_release_is_unchanged(replica: ManagedObject) -> None:
    replica.context.connections.kubernetes.apply(replica.manifest)  # drops the digests
    assert replica.plan() == []


def test_an_object_without_field_owners_converges(replica: ManagedObject) -> None:
    replica.edit("kubectl-edit", add_variable)
    replica.edit("kubectl-edit", lambda live: live["metadata"].update(managedFields=[{}]))
    replica.apply()
    assert replica.plan() == [] and "GETH_MAXPEERS" not in json.dumps(replica.read()["spec"])


def get_labels(item: Object) -> Object:
    return item["metadata"]["labels"]


def get_pod_annotations(stateful_set: Object) -> Object:
    return stateful_set["spec"]["template"]["metadata"]["annotations"]


def get_toleration(stateful_set: Object) -> Object:
    return get_pod(stateful_set)["tolerations"][0]


def get_node_selector(stateful_set: Object) -> Object:
    return get_pod(stateful_set)["nodeSelector"]


def get_limits(stateful_set: Object) -> Object:
    return get_client(stateful_set)["resources"]["limits"]


DROPPED_KEYS: dict[str, tuple[Callable[[Object], Object], str, Any]] = {
    "metadata.labels.team": (get_labels, "team", ""),
    "spec.template.metadata.annotations.team": (get_pod_annotations, "team", "chains"),
    "tolerations": (get_toleration, "effect", "NoSchedule"),
    "nodeSelector.disk": (get_node_selector, "disk", "nvme"),
    "hostNetwork": (get_pod, "hostNetwork", True),
    "enableServiceLinks": (get_pod, "enableServiceLinks", False),
    "imagePullSecrets[registry]": (get_pod, "imagePullSecrets", [{"name": "registry"}]),
    "containers[client].resources.limits.ephemeral-storage": (get_limits, "ephemeral-storage", "1Gi"),
    "containers[client].livenessProbe.httpGet.port": (get_client, "livenessProbe", {"httpGet": {"port": 80}}),
}
"""For each path in the plan: the parent of a key that an earlier spec had, the key, and its value."""


def apply_with_digests(replica: ManagedObject) -> None:
    replica.apply()


def apply_without_digests(replica: ManagedObject) -> None:
    """Apply as release 0.5.0 did."""
    apply_owned(replica.context, replica.manifest)


def apply_after_kubectl(replica: ManagedObject) -> None:
    """Adopt an object. Its creator goes on owning every field, including the defaulted ones."""
    api = replica.context.connections.kubernetes
    replica.manifest["metadata"]["name"] += "-adopted"
    path = api.path("apps/v1", "StatefulSet", "chains")
    api.request("POST", path, query={"fieldManager": "kubectl-create"}, body=replica.manifest)
    apply_owned(replica.context, annotate_applied(replica.manifest))


@pytest.mark.parametrize("apply_earlier", [apply_with_digests, apply_without_digests, apply_after_kubectl])
def test_dropped_keys_are_named_and_removed(replica: ManagedObject, apply_earlier) -> None:
    pod = get_pod(replica.manifest)
    pod.update(tolerations=[{"key": "chain", "operator": "Exists"}], nodeSelector={"zone": "a"})
    for get_parent, key, value in DROPPED_KEYS.values():
        get_parent(replica.manifest)[key] = value
    apply_earlier(replica)
    assert replica.plan() == []

    complete = replica.manifest
    for path, (get_parent, key, _) in DROPPED_KEYS.items():
        replica.manifest = copy.deepcopy(complete)
        del get_parent(replica.manifest)[key]
        assert set(replica.plan()) == {path}
        restarts = changes_template(replica.manifest["spec"]["template"], replica.read())
        assert restarts == (get_parent is not get_labels), path

    replica.manifest = complete
    for get_parent, key, _ in DROPPED_KEYS.values():
        del get_parent(replica.manifest)[key]
    replica.apply()
    live = replica.read()
    assert [path for path, (get_parent, key, _) in DROPPED_KEYS.items() if key in get_parent(live)] == []
    assert replica.plan() == []


def test_a_dropped_label_stays_only_if_a_controller_shares_it(replica: ManagedObject) -> None:
    get_labels(replica.manifest).update(team="chains")
    replica.apply()
    shared = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": replica.manifest["metadata"]}
    shared["metadata"] = shared["metadata"] | {"labels": {"team": "chains"}}
    replica.context.connections.kubernetes.server_side_apply(shared, field_manager="argocd-controller")
    replica.edit("kubectl-label", lambda live: get_labels(live).update(owner="ann"))
    own_labels = replica.manifest["metadata"].pop("labels").keys() - {"team"}
    assert set(replica.plan()) == {f"metadata.labels.{key}" for key in own_labels}
    replica.apply()
    assert (replica.plan(), get_labels(replica.read())) == ([], {"team": "chains", "owner": "ann"})


def test_a_probe_that_was_edited_by_hand_can_change_its_handler(replica: ManagedObject) -> None:
    get_client(replica.manifest)["startupProbe"] = {"httpGet": {"path": "/health", "port": 80}}
    replica.apply()
    replica.edit("kubectl-edit", lambda live: get_client(live)["startupProbe"]["httpGet"].update(port=81))
    get_client(replica.manifest)["startupProbe"] = {"exec": {"command": ["true"]}}
    replica.apply()
    assert replica.plan() == [] and "httpGet" not in get_client(replica.read())["startupProbe"]


@pytest.mark.parametrize(
    ("kind", "field"), [("ConfigMap", "data"), ("ConfigMap", "binaryData"), ("Secret", "data")]
)
def test_a_dropped_file_is_removed_and_not_shown(
    context: OperationContext, step: Step, kind: str, field: str
) -> None:
    content = base64.b64encode(b"hunter2").decode()
    reference = refer_to("v1", kind, f"files-{next(NUMBERS)}", "chains")
    files = ManagedObject(context, step, reference | {field: {"old": content}})
    files.apply()
    files.edit("kubectl-edit", lambda live: live[field].update(manual=content))
    files.edit("injector", lambda live: live[field].update(theirs=content))
    files.manifest = reference
    kept = {"manual", "theirs"} if kind == "Secret" else {"theirs"}
    edits = list(diff_manifest(reference, files.read()))
    assert {edit.path for edit in edits} == {f"{field}.{key}" for key in {"old", "manual"} - kept}
    assert content not in json.dumps([edit.to_dict() for edit in edits])
    files.apply()
    assert (files.plan(), set(files.read()[field])) == ([], kept)


def test_a_service_of_an_earlier_release_stays_headless(context: OperationContext, step: Step) -> None:
    service = ManagedObject(context, step, build_service("tron"))
    apply_owned(context, service.manifest | {"spec": service.manifest["spec"] | {"clusterIP": "None"}})
    assert service.plan() == []
