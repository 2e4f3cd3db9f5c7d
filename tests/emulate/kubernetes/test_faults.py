"""Test failure handling: an etcd outage, stale revisions, and lost nodes, API servers and leaders."""

from __future__ import annotations

import asyncio
import json
import ssl
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fakes import manifests
from fakes.kubelab import LONG_TIMEOUTS, SHORT_TIMEOUTS, KubeLab, is_ready, wait_for
from meshlab.emulate.kubernetes.client.client import BalancerTimes, KubeClient, KubeError
from meshlab.emulate.kubernetes.objects.resources import get_resource


@pytest.fixture
def cluster(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[KubeLab]:
    with KubeLab(tmp_path / "c", pace=getattr(request, "param", LONG_TIMEOUTS)) as lab:
        lab.wait_nodes()
        for name in ("n1", "n2", "n3"):
            (lab.folder / name / "var/mnt/data").mkdir(parents=True)
        yield lab


def get_node(lab: KubeLab, name: str) -> dict[str, Any]:
    item: dict[str, Any] = lab.get("node", name)
    return item


@pytest.mark.long
@pytest.mark.parametrize("cluster", [SHORT_TIMEOUTS], indirect=True, ids=["quick"])
def test_lost_node_is_tainted_and_its_pod_stays_terminating(cluster: KubeLab) -> None:
    tolerations = [
        {
            "key": "node.kubernetes.io/unreachable",
            "operator": "Exists",
            "effect": "NoExecute",
            "tolerationSeconds": 1,
        }
    ]
    items = manifests.make_vault("vault")
    items[-1]["spec"]["template"]["spec"]["tolerations"] = tolerations
    nodes = ("n1", "n2", "n3")
    manifest_text = manifests.render_list(
        manifests.STORAGE_CLASS, *(manifests.make_volume(n) for n in nodes), *items
    )
    cluster.kubectl("apply", "--server-side", "-f", "-", stdin=manifest_text)
    cluster.kubectl("rollout", "status", "statefulset/vault", "-n", "vault", "--timeout=300s")
    pods = {p["spec"]["nodeName"]: p["metadata"]["name"] for p in cluster.get("pods", "-n", "vault")["items"]}

    cluster.run(cluster.kubelets["n2"].stop())
    wait_for(lambda: not is_ready(get_node(cluster, "n2")), "the node to become Unknown")
    condition = next(c for c in get_node(cluster, "n2")["status"]["conditions"] if c["type"] == "Ready")
    assert (condition["status"], condition["reason"]) == ("Unknown", "NodeStatusUnknown")
    renewed = cluster.get("lease", "n2", "-n", "kube-node-lease")["spec"]["renewTime"]
    waited = datetime.fromisoformat(condition["lastTransitionTime"]) - datetime.fromisoformat(renewed)
    assert waited.total_seconds() > SHORT_TIMEOUTS.managers.nodes.grace_s - 1, (
        "lastTransitionTime is truncated to whole seconds"
    )
    wait_for(
        lambda: (
            {t["effect"] for t in get_node(cluster, "n2")["spec"].get("taints", ())}
            == {"NoSchedule", "NoExecute"}
        ),
        "both taints",
    )

    def get_pod() -> dict[str, Any]:
        item: dict[str, Any] = cluster.get("pod", "-n", "vault", pods["n2"])
        return item

    original_uid = get_pod()["metadata"]["uid"]
    wait_for(lambda: "deletionTimestamp" in get_pod()["metadata"], "the pod to be marked for deletion")
    assert get_pod()["metadata"]["uid"] == original_uid, (
        "no second pod may be made while the first may still run"
    )
    assert not is_ready(get_pod())
    others = [p for p in cluster.get("pods", "-n", "vault")["items"] if p["metadata"]["name"] != pods["n2"]]
    assert all(is_ready(p) for p in others)

    def is_recreated() -> bool:
        # List the pods, because a get fails with NotFound between the deletion and the re-creation.
        listed = (pod["metadata"] for pod in cluster.get("pods", "-n", "vault")["items"])
        return any(pod["name"] == pods["n2"] and pod["uid"] != original_uid for pod in listed)

    cluster.kubectl("taint", "node", "n2", "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute")
    wait_for(is_recreated, "the pod to be force-deleted and recreated")
    wait_for(lambda: get_pod()["status"]["phase"] == "Pending", "the new pod to wait for its volume's node")


def test_requests_time_out_while_etcd_is_down(cluster: KubeLab) -> None:
    server = cluster.run(cluster.add_server())
    wait_for(lambda: cluster.try_kubectl("get", "--raw", "/readyz").stdout == "ok", "the server to be ready")
    cluster.kill_etcd()
    kubeconfig = cluster.kubeconfig()
    kubeconfig["clusters"][0]["cluster"]["server"] = f"https://127.0.0.1:{server.port}"
    path = cluster.folder / "second.json"
    path.write_text(json.dumps(kubeconfig))

    def run_failing_kubectl(*arguments: str) -> str:
        result = cluster.try_kubectl(f"--kubeconfig={path}", *arguments)
        assert result.returncode != 0
        return result.stderr

    assert "etcdserver: request timed out" in run_failing_kubectl(
        "get", "--raw", "/api/v1/namespaces/default"
    )
    assert "etcdserver: request timed out" in run_failing_kubectl("create", "namespace", "late")
    assert "[-]etcd failed: reason withheld" in run_failing_kubectl("get", "--raw", "/readyz")
    cluster.start_etcd()
    wait_for(
        lambda: cluster.try_kubectl(f"--kubeconfig={path}", "get", "--raw", "/readyz").stdout == "ok",
        "the server to be ready again",
    )
    cluster.kubectl("create", "namespace", "late")


def test_servers_sharing_etcd_are_consistent(cluster: KubeLab) -> None:
    cluster.run(cluster.add_server())
    first, second = cluster.urls()
    cluster.kubectl(f"--server={first}", "create", "configmap", "both", "--from-literal=a=b")
    assert json.loads(cluster.kubectl(f"--server={second}", "get", "cm", "both", "-o", "json"))["data"] == {
        "a": "b"
    }
    stale = json.loads(cluster.kubectl(f"--server={second}", "get", "cm", "both", "-o", "json"))
    cluster.kubectl(f"--server={first}", "patch", "cm", "both", "-p", '{"data":{"c":"d"}}')
    result = cluster.try_kubectl(f"--server={second}", "replace", "-f", "-", stdin=json.dumps(stale))
    assert "the object has been modified; please apply your changes to the latest version" in result.stderr


@pytest.mark.long
@pytest.mark.parametrize("cluster", [SHORT_TIMEOUTS], indirect=True, ids=["quick"])
def test_second_manager_takes_over_when_the_leader_dies(cluster: KubeLab) -> None:
    second = cluster.run(cluster.add_manager("m2"))
    assert not second.manager_elector.leading
    first = cluster._managers[0]
    cluster.run(first.stop())
    wait_for(
        lambda: second.manager_elector.leading and second.scheduler_elector.leading, "the second to lead"
    )
    lease = cluster.get("lease", "-n", "kube-system", "kube-controller-manager")["spec"]
    assert (lease["holderIdentity"], lease["leaseTransitions"]) == ("m2", 1)
    cluster.kubectl("create", "deployment", "after", "--image=nginx")
    cluster.kubectl("rollout", "status", "deployment/after", "--timeout=300s")


def test_client_fails_over_to_next_server(cluster: KubeLab) -> None:
    cluster.run(cluster.add_server())
    client = cluster.client("system:kube-scheduler")
    namespaces = get_resource("namespaces")

    async def count_namespaces() -> int:
        try:
            return len((await client.list(namespaces))["items"])
        except KubeError:
            return 0

    try:
        wait_for(lambda: cluster.run(count_namespaces()) > 0, "an answer")
        first = client.server
        cluster.run(cluster.servers[cluster.urls().index(first)].stop())
        wait_for(lambda: cluster.run(count_namespaces()) > 0, "an answer from the other server")
        assert client.server != first
    finally:
        cluster.run(client.close())


def test_watch_cancelled_during_failover_stays_cancelled() -> None:
    """If the cancellation became a timeout error, the informer would retry and its ``stop`` would hang."""

    async def scenario() -> None:
        read_cancelled = asyncio.Event()
        may_finish = asyncio.Event()

        async def readline() -> None:
            try:
                await asyncio.Event().wait()
            finally:
                read_cancelled.set()
                await may_finish.wait()

        client = KubeClient(
            ["https://one"], ssl.create_default_context(), times=BalancerTimes(idle_timeout_s=0.0)
        )
        response: Any = SimpleNamespace(content=SimpleNamespace(readline=readline))
        watch_task = asyncio.create_task(client._read_watch_line(response, "https://left-already"))
        await read_cancelled.wait()
        watch_task.cancel()
        may_finish.set()
        with pytest.raises(asyncio.CancelledError):
            await watch_task

    asyncio.run(scenario())
