"""The drain, the probe pods and the wait for restarted static pods, against real kubelets."""

from __future__ import annotations

import json
import ssl
from contextlib import ExitStack, nullcontext
from datetime import UTC, datetime
from types import SimpleNamespace
from urllib.request import urlopen

import pytest

from meshlab.live.kubernetes import connect
from meshlab.live.secret import Secret
from meshlab.live.talos.resources import NODENAME, STATIC_POD
from meshlab.live.target import Target, TargetTimeouts
from meshlab.provision.plan.outcome import Absent, StepFailed
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes import pod_network, probe_pods
from meshlab.provision.systems.operations import create_operation
from support.clock import WAIT_TIMEOUT_S, until
from support.real_cluster.cluster import BUSYBOX


def make_operation(name, **settings):
    return create_operation(
        Step(id=name, system="test", title=name, why="", operation=name, settings=settings)
    )


def make_context(folder, *, retries=WAIT_TIMEOUT_S, **connections):
    timeouts = TargetTimeouts(
        poll=1.0, retries=retries, pods_running=WAIT_TIMEOUT_S, kubernetes_api=WAIT_TIMEOUT_S
    )
    return OperationContext(
        Target("test", folder, timeouts=timeouts), "test", None, SimpleNamespace(**connections)
    )


def test_drain_ends_although_a_replacement_returns_to_the_node(real_cluster, tmp_path):
    labels = {"app": "tolerant"}
    pod = {
        "nodeSelector": {"kubernetes.io/hostname": "w-2"},
        "tolerations": [{"operator": "Exists"}],
        "terminationGracePeriodSeconds": 2,
        "containers": [{"name": "main", "image": BUSYBOX, "command": ["sleep", "inf"]}],
    }
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    real_cluster.apply(
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "tolerant"}, "spec": spec}
    )
    query = ("pods", "--selector=app=tolerant")
    try:
        real_cluster.wait_until_ready(1, *query)
        [original] = real_cluster.get(*query)
        with connect(Secret(real_cluster.kubeconfig.read_text())) as api:
            make_operation("kubernetes.drain", node="w-2").perform(make_context(tmp_path, kubernetes=api))
        real_cluster.wait_until_ready(1, *query)
        [replacement] = real_cluster.get(*query)
        assert replacement["metadata"]["uid"] != original["metadata"]["uid"]
        assert replacement["spec"]["nodeName"] == "w-2"
    finally:
        real_cluster.kubectl("uncordon", "w-2")
        real_cluster.kubectl("delete", "deployment", "tolerant", "--cascade=foreground")


def test_each_network_probe_passes_and_fails(real_cluster, tmp_path, monkeypatch):
    """The cluster's CNI ignores NetworkPolicies. For the passing case, a packet filter takes the enforcer's place."""
    for module in (probe_pods, pod_network):
        monkeypatch.setattr(module, "redact", lambda _, text: text)
    pods = {"meshlab-probe-0": ["w-1"], "meshlab-probe-1": ["w-2"]}

    def list_failures(mtu, retries):
        context = make_context(tmp_path, retries=retries, kubernetes=api)
        expected = pod_network.ExpectedPodNetwork(mtu=mtu, enforces_policies=True)
        results = probe_pods.run_probes(context, pods, expected=expected)
        assert [result.ran for result in results] == [True] * 6, results
        assert not real_cluster.get("pods,networkpolicies", "--selector=meshlab/probe")
        return [result.claim for result in results if result.is_blocking]

    def apply_and_enforce(manifest):
        if manifest["kind"] == "NetworkPolicy":
            filters.enter_context(real_cluster.drop_port(8080))
        return type(api).apply(api, manifest)

    with connect(Secret(real_cluster.kubeconfig.read_text())) as api:
        with ExitStack() as filters, monkeypatch.context() as patch:
            patch.setattr(api, "apply", apply_and_enforce)
            assert list_failures(1500, WAIT_TIMEOUT_S) == []
        monkeypatch.setattr("meshlab.provision.manifests.probe._DOWNLOAD_TIMEOUT_S", 3)
        with real_cluster.drop_large_packets("w-1", "w-2", 1499):
            failures = list_failures(1370, retries=3)
    assert failures == [probe_pods.FULL_SIZE_CHECK, pod_network.MTU_CHECK, pod_network.POLICY_CHECK]


class TalosOverKubelet:
    """The Talos resources that the wait reads. As in Talos, the pod statuses come from the kubelet's ``/pods``."""

    def __init__(self, node):
        self._node = node
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._tls.check_hostname = False
        self._tls.verify_mode = ssl.CERT_NONE  # The kubelet signs its own serving certificate.
        self._tls.load_cert_chain(
            *(node.path(f"/etc/kubernetes/pki/apiserver-kubelet-client.{end}") for end in ("crt", "key"))
        )
        metadata = {"namespace": "kube-system", "name": "kube-apiserver"}
        self._definition = SimpleNamespace(version="1", updated=None, data={"metadata": metadata})

    def change_definition(self):
        self._definition.version, self._definition.updated = "2", datetime.now(UTC)

    def list(self, kind):
        if kind is NODENAME:
            return [SimpleNamespace(data={"nodename": self._node.name})]
        if kind is STATIC_POD:
            return [self._definition]
        with urlopen(
            f"https://{self._node.address}:10250/pods", context=self._tls, timeout=WAIT_TIMEOUT_S
        ) as reply:
            pods = json.load(reply)["items"]
        return [
            SimpleNamespace(id="{namespace}/{name}".format(**pod["metadata"]), data=pod["status"])
            for pod in pods
        ]

    def pod_containers(self):
        return []


def test_wait_fails_for_an_invalid_api_server_flag_and_passes_once_it_is_removed(
    real_cluster, tmp_path, monkeypatch
):
    monkeypatch.setattr("meshlab.provision.systems.kubernetes.pod_failures.redact", lambda _, text: text)
    node = real_cluster.nodes["cp-1"]
    talos = TalosOverKubelet(node)
    context, impatient = (
        make_context(tmp_path, retries=retries, talos=lambda *_, **__: nullcontext(talos))
        for retries in (WAIT_TIMEOUT_S, 2.0)
    )
    wait = make_operation("talos.components", address=node.address, kubelet=False)
    manifest = node.path("/etc/kubernetes/manifests/kube-apiserver.yaml")
    original = manifest.read_text()

    def is_serving():
        return real_cluster.kubectl("get", "--raw=/readyz", "--request-timeout=10s", check=False) == "ok"

    before = wait.perform(context)
    talos.change_definition()
    # Until the kubelet fetches the change, the old server is ready.
    assert is_serving() and isinstance(wait.probe(context), Absent)
    try:
        manifest.write_text(
            original.replace("- kube-apiserver\n", "- kube-apiserver\n    - --feature-gates=Typo=true\n")
        )
        with pytest.raises(StepFailed, match=r"kube-apiserver.* keeps crashing"):
            wait.perform(impatient)
    finally:
        talos.change_definition()
        manifest.write_text(original)
        until(is_serving, "the API server", pause_s=1)
    assert wait.perform(context) != before
    real_cluster.wait_until_ready(len(real_cluster.nodes), "nodes")
