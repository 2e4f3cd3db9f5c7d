"""Run the same scenarios against the emulated controllers and, if installed, the real ones."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from fakes import manifests
from fakes.kubelab import KubeLab, RealKubeLab, is_ready, wait_for
from fakes.manifests import build_chain_stateful_set, make_config_map
from meshlab.emulate.kubernetes.upstream.managers import find_manager_binaries
from meshlab.emulate.kubernetes.upstream.server import find_api_server_binary
from meshlab.live.kubernetes import connect
from meshlab.live.secret import Secret
from meshlab.live.target import Target, TargetTimeouts
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.manifests import chains, storage
from meshlab.provision.plan.outcome import Found
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from support.needs import format_skip_reason

NODES = ("n1", "n2", "n3")
REAL_MANAGER_MARKS = [
    pytest.mark.vendor,
    pytest.mark.skipif(
        not find_manager_binaries(find_api_server_binary()),
        reason=format_skip_reason("kube-controller-manager and kube-scheduler"),
    ),
]


@pytest.fixture(
    scope="module",
    params=[
        pytest.param(KubeLab, id="ours", marks=pytest.mark.long),
        pytest.param(RealKubeLab, id="real", marks=REAL_MANAGER_MARKS),
    ],
)
def lab(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[KubeLab]:
    with request.param(tmp_path_factory.mktemp("lab") / "cluster", NODES) as cluster:
        cluster.wait_nodes()
        for name in NODES:
            (cluster.folder / name / "var/mnt/data").mkdir(parents=True)
        yield cluster


def apply(lab: KubeLab, *items: dict[str, Any]) -> None:
    lab.kubectl("apply", "--server-side", "-f", "-", stdin=manifests.render_list(*items))


def wait_for_stderr(lab: KubeLab, expected: str, *arguments: str) -> None:
    """Run a kubectl command that retries indefinitely until it prints the expected text, then kill it."""
    with subprocess.Popen(
        lab.argv(*arguments),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        env=lab.environment(),
    ) as process:
        assert process.stderr is not None
        try:
            assert any(expected in line for line in process.stderr), "it ended without a word of it"
        finally:
            process.kill()


def test_stateful_set_spreads_and_drain_respects_budget(lab: KubeLab) -> None:
    nodes = ("n1", "n2", "n3")
    apply(lab, manifests.STORAGE_CLASS, *(manifests.make_volume(n) for n in nodes))
    apply(lab, *manifests.make_vault("vault", updateStrategy={"type": "RollingUpdate"}))
    assert "rolling update complete 3 pods" in lab.kubectl(
        "rollout", "status", "statefulset/vault", "-n", "vault", "--timeout=300s"
    )
    pods = lab.get("pods", "-n", "vault")["items"]
    assert {pod["spec"]["nodeName"] for pod in pods} == set(nodes)
    claims = lab.get("pvc", "-n", "vault")["items"]
    assert [claim["status"]["phase"] for claim in claims] == ["Bound"] * 3
    if not isinstance(lab, RealKubeLab):
        assert "hello from vault/vault-0" in lab.kubectl("logs", "-n", "vault", "vault-0")
    description = lab.kubectl("describe", "pod", "-n", "vault", "vault-0")
    assert "Successfully assigned vault/vault-0 to" in description

    node_by_pod = {pod["metadata"]["name"]: pod["spec"]["nodeName"] for pod in pods}
    lab.kubectl("drain", node_by_pod["vault-0"], "--ignore-daemonsets", "--timeout=300s")
    eviction_error = "Cannot evict pod as it would violate the pod's disruption budget"
    wait_for_stderr(lab, eviction_error, "drain", node_by_pod["vault-1"], "--ignore-daemonsets")
    lab.kubectl("uncordon", node_by_pod["vault-0"], node_by_pod["vault-1"])
    lab.kubectl("wait", "-n", "vault", "pod/vault-0", "--for=condition=Ready", "--timeout=300s")
    assert lab.get("pod", "-n", "vault", "vault-0")["spec"]["nodeName"] == node_by_pod["vault-0"]

    lab.kubectl("delete", "namespace", "vault", "--timeout=300s")
    lab.kubectl("wait", "pv", "--all", "--for=jsonpath={.status.phase}=Released", "--timeout=300s")


def build_tron_manifest(image: str) -> dict[str, Any]:
    return build_chain_stateful_set(
        "tron", name="tron", machine="n3", image=image, storage=100, cores=0.1, memory=64
    )


def test_meshlab_unblocks_rollout_of_unready_chain_node(lab: KubeLab, tmp_path: Path) -> None:
    target = Target("here", tmp_path, timeouts=TargetTimeouts.short())
    plan = plan_bringup(reference(), target, compare_live=False)
    update_image = create_operation(
        replace(
            plan["kubernetes/tron-statefulset"], settings={"manifest": build_tron_manifest("java-tron:2")}
        )
    )
    wait_until_serving = create_operation(replace(plan["chains/tron"], settings={"pods": {"tron-0": "n3"}}))
    volume = storage.build_local_volume(
        "tron", machine="n3", path="/var/mnt/data", storage_mib=100, claim=("chains", "data-tron-0")
    )
    apply(lab, storage.build_storage_class(), chains.build_namespace(), volume)
    apply(lab, make_config_map("tron-files", "chains"))

    with connect(Secret(json.dumps(lab.kubeconfig()), name="kubeconfig")) as api:
        connections: Any = SimpleNamespace(kubernetes=api)
        context = OperationContext(
            target, "lab", SecretStore(tmp_path / "store", tmp_path / "key"), connections
        )

        def get_pod() -> dict[str, Any]:
            return api.find("v1", "Pod", "tron-0", "chains") or {}

        api.apply(build_tron_manifest("java-tron:1"))
        wait_for(lambda: is_ready(get_pod()), "the node to follow its chain")
        lab.runtime.states["chains/tron-0"].ready = False
        wait_for(lambda: not is_ready(get_pod()), "it to fall behind")

        changed = api.apply(build_tron_manifest("java-tron:2"))
        generation = changed["metadata"]["generation"]
        wait_for(lambda: api.read(changed)["status"]["observedGeneration"] == generation, "the controller")
        assert get_pod()["spec"]["containers"][0]["image"] == "java-tron:1"
        assert "deletionTimestamp" not in get_pod()["metadata"]
        assert update_image.probe(context).reason.startswith("tron-0 is not Ready and is stuck")

        update_image.perform(context)
        wait_until_serving.perform(context)
        assert get_pod()["spec"]["containers"][0]["image"] == "java-tron:2"
        assert update_image.probe(context) == Found.with_details(name="tron")

        running_uid = get_pod()["metadata"]["uid"]
        lab.runtime.states["chains/tron-0"].ready = False
        wait_for(lambda: not is_ready(get_pod()), "the new one to be behind as well")
        update_image.perform(context)
        assert (
            get_pod()["metadata"]["uid"] == running_uid and "deletionTimestamp" not in get_pod()["metadata"]
        )
