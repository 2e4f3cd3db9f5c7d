"""Test node authorization and registration, and that the emulator rejects kinds it cannot enforce."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from fakes.kubelab import KubeLab, wait_for
from meshlab.emulate.kubernetes.client.client import KubeError
from meshlab.emulate.kubernetes.node import kubelet
from meshlab.emulate.kubernetes.objects.resources import get_resource

PODS, NODES, SECRETS = map(get_resource, ("pods", "nodes", "secrets"))


def build_pod(name: str, node: str, secret: str) -> dict[str, Any]:
    spec = {
        "nodeName": node,
        "containers": [{"name": "a", "image": "a"}],
        "volumes": [{"name": "v", "secret": {"secretName": secret}}],
    }
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": "default"},
        "spec": spec,
    }


def test_kubelet_can_access_only_its_pods_objects(tmp_path: Path) -> None:
    with KubeLab(tmp_path / "c", nodes=()) as lab:
        lab.stop_managers()  # They would delete pods whose node does not exist.
        lab.try_kubectl("create", "serviceaccount", "default")  # The controllers may have created it.
        for node in ("mine", "theirs"):
            lab.kubectl("create", "secret", "generic", f"of-{node}")
            lab.kubectl("create", "-f", "-", stdin=json.dumps(build_pod(node, node, f"of-{node}")))

        async def collect_status_codes() -> list[int]:
            client = lab.client("system:node:mine", "system:nodes")
            status_codes = []
            for request in (
                client.get(SECRETS, "default", "of-mine"),
                client.get(SECRETS, "default", "of-theirs"),
                client.get(PODS, "default", "theirs"),
                client.list(PODS, "default"),
                client.create(PODS, build_pod("another", "mine", "of-theirs")),
                client.create(NODES, {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "theirs"}}),
            ):
                try:
                    await request
                    status_codes.append(200)
                except KubeError as error:
                    status_codes.append(error.code)
            await client.close()
            return status_codes

        assert lab.run(collect_status_codes()) == [200, 403, 403, 403, 403, 403]


def test_webhooks_and_flow_schemas_are_rejected(tmp_path: Path) -> None:
    with KubeLab(tmp_path / "c", nodes=()) as lab:
        for group, kind in (
            ("admissionregistration", "ValidatingWebhookConfiguration"),
            ("admissionregistration", "MutatingWebhookConfiguration"),
            ("flowcontrol.apiserver", "FlowSchema"),
        ):
            manifest = {"apiVersion": f"{group}.k8s.io/v1", "kind": kind, "metadata": {"name": "a"}}
            assert (
                "no matches for kind"
                in lab.try_kubectl("create", "-f", "-", stdin=json.dumps(manifest)).stderr
            )


def test_deleted_node_reregisters_only_on_kubelet_restart(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with KubeLab(tmp_path / "c", nodes=()) as lab, caplog.at_level("DEBUG", kubelet.log.name):
        first = lab.run(lab.add_kubelet("mine", "a", "10.0.0.1"))
        wait_for(lambda: "Ready" in lab.kubectl("get", "nodes"), "its node")
        lab.kubectl("delete", "node", "mine")
        wait_for(lambda: caplog.text.count("kubelet mine: ") > 2, "repeated failures to fetch the node")
        assert not lab.get("nodes")["items"]
        lab.run(first.stop())
        lab.run(lab.add_kubelet("mine", "a", "10.0.0.1"))
        wait_for(lambda: lab.get("nodes")["items"], "the node to register again")
