"""A kubelet has its own and nothing else; what the stand-in would not enforce, it does not take."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from fakes.kubelab import Lab, wait_for
from meshlab.emulate.kubernetes.client.client import KubeError
from meshlab.emulate.kubernetes.node import kubelet
from meshlab.emulate.kubernetes.objects.resources import resource_named

PODS, NODES, SECRETS = map(resource_named, ("pods", "nodes", "secrets"))


def pod(name: str, node: str, secret: str) -> dict[str, Any]:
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


def test_a_kubelet_gets_what_its_own_pods_name_and_nothing_of_another_node(tmp_path: Path) -> None:
    with Lab(tmp_path / "c", nodes=()) as lab:
        lab.stop_managers()  # they would take away pods whose node is not there
        lab.try_kubectl("create", "serviceaccount", "default")  # unless they have made it
        for whose in ("mine", "theirs"):
            lab.kubectl("create", "secret", "generic", f"of-{whose}")
            lab.kubectl("create", "-f", "-", stdin=json.dumps(pod(whose, whose, f"of-{whose}")))

        async def codes() -> list[int]:
            client = lab.client("system:node:mine", "system:nodes")
            found = []
            for asked in (
                client.get(SECRETS, "default", "of-mine"),
                client.get(SECRETS, "default", "of-theirs"),
                client.get(PODS, "default", "theirs"),
                client.list(PODS, "default"),
                client.create(PODS, pod("another", "mine", "of-theirs")),
                client.create(NODES, {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "theirs"}}),
            ):
                try:
                    await asked
                    found.append(200)
                except KubeError as error:
                    found.append(error.code)
            await client.close()
            return found

        assert lab.run(codes()) == [200, 403, 403, 403, 403, 403]


def test_a_webhook_or_a_flow_schema_is_not_taken(tmp_path: Path) -> None:
    with Lab(tmp_path / "c", nodes=()) as lab:
        for group, kind in (
            ("admissionregistration", "ValidatingWebhookConfiguration"),
            ("admissionregistration", "MutatingWebhookConfiguration"),
            ("flowcontrol.apiserver", "FlowSchema"),
        ):
            made = {"apiVersion": f"{group}.k8s.io/v1", "kind": kind, "metadata": {"name": "a"}}
            assert (
                "no matches for kind" in lab.try_kubectl("create", "-f", "-", stdin=json.dumps(made)).stderr
            )


def test_a_kubelet_makes_its_node_object_once_and_anew_only_when_it_starts(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with Lab(tmp_path / "c", nodes=()) as lab, caplog.at_level("DEBUG", kubelet.log.name):
        first = lab.run(lab.add_kubelet("mine", "a", "10.0.0.1"))
        wait_for(lambda: "Ready" in lab.kubectl("get", "nodes"), "its node")
        lab.kubectl("delete", "node", "mine")
        wait_for(lambda: caplog.text.count("kubelet mine: ") > 2, "it to miss its node again and again")
        assert not lab.get("nodes")["items"]
        lab.run(first.stop())
        lab.run(lab.add_kubelet("mine", "a", "10.0.0.1"))
        wait_for(lambda: lab.get("nodes")["items"], "its node anew")
