"""Check that kubectl prints the same output for the emulator and a real kube-apiserver."""

from __future__ import annotations

import json
import re

import pytest

from fakes import manifests
from fakes.kubelab import KubeLab
from meshlab.emulate.kubernetes.upstream.server import find_api_server_binary
from support.api_server_pair import emulated_and_real
from support.needs import format_skip_reason

__all__ = ["emulated_and_real"]

pytestmark = [
    pytest.mark.vendor,
    pytest.mark.skipif(find_api_server_binary() is None, reason=format_skip_reason("kube-apiserver")),
]


def normalize_output(text: str) -> str:
    """Mask the values that vary between runs."""
    text = re.sub(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", "TIME", text)
    text = re.sub(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f-]{22}", "UID", text)
    text = re.sub(r'resourceVersion: "\d+"', "resourceVersion", text)
    text = re.sub(r"10\.(9[6-9]|10\d|11[01])\.\d+\.\d+", "ADDRESS", text)
    return re.sub(r"\b\d+s\b", "AGE", text)


VAULT = manifests.render_list(*manifests.make_vault("oracle"))
BAD_POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "Bad"},
    "spec": {"containers": [{"name": "a"}]},
}
HOST_POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "host"},
    "spec": {
        "hostNetwork": True,
        "containers": [{"name": "a", "image": "b", "ports": [{"containerPort": 80, "hostPort": 80}]}],
        "volumes": [{"name": "root", "hostPath": {"path": "/"}}],
    },
}
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "p"},
    "spec": {"containers": [{"name": "a", "image": "b"}]},
}
MISMATCHED_SELECTOR_SET = {
    "apiVersion": "apps/v1",
    "kind": "StatefulSet",
    "metadata": {"name": "s"},
    "spec": {
        "serviceName": "x",
        "selector": {"matchLabels": {"a": "b"}},
        "template": {"metadata": {"labels": {"a": "c"}}, "spec": POD["spec"]},
    },
}
LEASE_PATH = "/apis/coordination.k8s.io/v1/namespaces/default/leases/mine"
LEASE = json.dumps(
    {
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": "mine", "namespace": "default"},
    }
)
COMMANDS = [
    ("apply -f -", VAULT),
    ("apply -f -", VAULT),
    ("apply --server-side -f -", VAULT),
    ("apply --server-side --force-conflicts -f -", VAULT),
    ("apply --server-side --field-manager=other -f -", VAULT.replace('"replicas": 3', '"replicas": 2')),
    ("get statefulset vault -n oracle -o yaml", ""),
    ("get poddisruptionbudget vault -n oracle -o yaml", ""),
    ("get service vault -n oracle -o yaml", ""),
    ("scale statefulset vault -n oracle --replicas=2", ""),
    ("label namespace oracle tier=one", ""),
    ('patch statefulset vault -n oracle -p {"spec":{"serviceName":"y"}}', ""),
    ("apply -f -", json.dumps(BAD_POD)),
    ("apply -f -", json.dumps(HOST_POD)),
    ("apply -f -", json.dumps(MISMATCHED_SELECTOR_SET)),
    ("apply -f -", json.dumps({**manifests.make_config_map("c"), "dataa": {}})),
    ("create deployment d --image=nginx", ""),
    ("get deployment d -o yaml", ""),
    ("set image deployment/d nginx=nginx:2", ""),
    ("get deployment d -o jsonpath={.metadata.generation}", ""),
    ("get deployments -o wide", ""),
    ("create configmap c --from-literal=a=b", ""),
    ('patch configmap c -p {"data":{"c":"d"}}', ""),
    ('patch configmap c --type=json -p [{"op":"remove","path":"/data/missing"}]', ""),
    ("get configmap c -o yaml", ""),
    ("get pods --field-selector spec.foo=1", ""),
    ("get pods nope", ""),
    ("create -f -", LEASE),
    (f"replace --raw {LEASE_PATH} -f -", LEASE),
    ("create namespace default", ""),
    ("delete namespace kube-system --wait=false", ""),
    ("get nodes,pv,pvc,sc", ""),
    ("explain pod.spec.nodeName", ""),
]


@pytest.mark.parametrize(
    ("command", "stdin"), COMMANDS, ids=[f"{i:02}-{c[:40]}" for i, (c, _) in enumerate(COMMANDS)]
)
def test_kubectl_output_matches_real_server(
    emulated_and_real: tuple[KubeLab, KubeLab], command: str, stdin: str
) -> None:
    emulated, real = (lab.try_kubectl(*command.split(), stdin=stdin) for lab in emulated_and_real)
    assert normalize_output(emulated.stdout) == normalize_output(real.stdout)
    assert normalize_output(emulated.stderr) == normalize_output(real.stderr)
    assert emulated.returncode == real.returncode
