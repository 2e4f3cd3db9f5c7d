"""Check that a plan's RBAC permissions are sufficient and minimal, on the emulator and a real API server."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from fakes.fake_operations import make_fast_target
from fakes.kubelab import KubeLab
from meshlab.emulate.kubernetes.upstream.server import find_api_server_binary
from meshlab.live.kubernetes import KubernetesApi, KubernetesError, connect
from meshlab.live.kubernetes_streams import fetch_pod_certificate
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.policies import build_rbac_objects
from meshlab.provision.plan.outcome import Found, StepFailed
from meshlab.provision.run import distributed_lease, lease_backends
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.lease import Busy
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.permissions import Permission, allow_pod_streams
from meshlab.provision.systems.session import open_context
from support.api_server_pair import emulated_and_real
from support.api_servers import LONG_TIMEOUTS, ApiServerGroup
from support.clock import until
from support.needs import format_skip_reason

__all__ = ["emulated_and_real"]
REAL = pytest.param(
    "real",
    marks=[
        pytest.mark.vendor,
        pytest.mark.skipif(not find_api_server_binary(), reason=format_skip_reason("kube-apiserver")),
    ],
)


class KubeconfigIssuer:
    """An administrator that issues kubeconfigs with exactly the requested permissions."""

    def __init__(self, server: Any, folder: Path) -> None:
        self._server = server
        self._folder = folder
        self._numbers = count()
        admin_kubeconfig = Secret(json.dumps(KubeLab.kubeconfig(server)), name="kubeconfig")
        self.admin = connect(admin_kubeconfig, timeouts=LONG_TIMEOUTS)
        self.target = replace(make_fast_target(folder), kubeconfig=str(folder / "narrow"))
        with open_context(self.target, "hybrid") as context:
            context.secret_store.put(KUBECONFIG, admin_kubeconfig)

    def grant(self, permissions: set[Permission]) -> Target:
        """Grant the permissions to a new group, wait until they apply, and return a target that uses them."""
        name = f"meshlab-{next(self._numbers)}"
        for manifest in build_rbac_objects(permissions):
            renamed = json.loads(json.dumps(manifest).replace('"name": "meshlab"', f'"name": "{name}"'))
            self.admin.apply(renamed | ({"rules": manifest["rules"]} if "rules" in manifest else {}))
        (self._folder / "narrow").write_text(
            json.dumps(KubeLab.kubeconfig(self._server, "somebody", (name,)))
        )
        until(
            lambda: all(_is_allowed(self.admin, name, permission) for permission in permissions),
            "the roles to count",
        )
        return self.target


def _is_allowed(api: KubernetesApi, user_group: str, permission: Permission) -> bool:
    resource_path, _, group = permission.resource.partition(".")
    resource, _, subresource = resource_path.partition("/")
    attributes = {"verb": permission.verb, "group": group, "resource": resource, "subresource": subresource}
    attributes |= {"namespace": permission.namespace, "name": permission.name}
    review = {"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview"}
    body = review | {"spec": {"groups": [user_group], "resourceAttributes": attributes}}
    return bool(api.request("POST", api.path(*review.values()), body=body)["status"]["allowed"])


@pytest.fixture(scope="module", params=["ours", REAL])
def issuer(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[KubeconfigIssuer]:
    server = ApiServerGroup() if request.param == "ours" else request.getfixturevalue("emulated_and_real")[1]
    kubeconfig_issuer = KubeconfigIssuer(server, tmp_path_factory.mktemp("office"))
    with kubeconfig_issuer.admin:
        yield kubeconfig_issuer
    if request.param == "ours":
        server.close()


def test_apply_permissions_are_sufficient_and_minimal(issuer: KubeconfigIssuer) -> None:
    apply_operations = ("kubernetes.apply", "kubernetes.jwt", "vault.storage")
    steps = [
        step
        for step in plan_bringup(reference(), issuer.target, compare_live=False)
        if step.operation in apply_operations
    ]
    seen: set[frozenset[tuple[str, str]]] = set()

    def perform_with(operation: Any, permissions: set[Permission]) -> None:
        with open_context(issuer.grant(permissions), "hybrid") as context:
            operation.probe(context)
            operation.perform(context)
            assert isinstance(operation.probe(context), Found)

    for operation in map(create_operation, steps):
        permissions = operation.permissions()
        signature = frozenset((permission.verb, permission.resource) for permission in permissions)
        if signature in seen and ("get", "namespaces") not in signature:
            continue
        seen.add(signature)
        for permission in sorted(permissions):
            if (
                permission.resource != "pods"
            ):  # Pod permissions are needed only to update an existing StatefulSet.
                with pytest.raises(StepFailed, match="forbidden"):
                    perform_with(operation, permissions - {permission})
        perform_with(operation, permissions)
    assert len(seen) >= 12


@pytest.mark.parametrize("verb", ["get", "create"])
def test_port_forward_requires_get_and_create(issuer: KubeconfigIssuer, verb: str) -> None:
    needed = allow_pod_streams("portforward", "default", ["nobody"])
    codes = []
    for permissions in (needed, {permission for permission in needed if permission.verb != verb}):
        with (
            open_context(issuer.grant(permissions), "hybrid") as context,
            pytest.raises(KubernetesError) as refused,
        ):
            fetch_pod_certificate(context.connections.kubernetes, "default", "nobody", 8200)
        codes.append(refused.value.code)
    minor = int(issuer.admin.request("GET", "/version")["minor"].rstrip("+"))
    assert codes == [404, 404 if verb == "create" and minor < 35 else 403]


def test_missing_lease_permission_blocks_run(issuer: KubeconfigIssuer, tmp_path: Path) -> None:
    def acquire_lease_with(permissions: set[Permission]) -> None:
        issuer.admin.delete("coordination.k8s.io/v1", "Lease", "meshlab", "kube-system")
        with open_context(issuer.grant(permissions), "hybrid") as context:
            for _ in range(2):  # Create the lease, then update it.
                with distributed_lease.DistributedLease(
                    lease_backends.KubernetesLeaseBackend(lambda: context.connections.kubernetes),
                    Workspace(tmp_path),
                    str,
                ):
                    pass

    acquire_lease_with(set(lease_backends.LEASE_PERMISSIONS))
    for permission in lease_backends.LEASE_PERMISSIONS:
        with pytest.raises(Busy, match=f"cannot check whether .* cannot {permission.verb} resource"):
            acquire_lease_with(set(lease_backends.LEASE_PERMISSIONS - {permission}))


def test_missing_kubeconfig_does_not_fall_back_to_admin(
    issuer: KubeconfigIssuer,
) -> None:
    target = replace(issuer.target, kubeconfig=f"{issuer.target.kubeconfig}-lost")
    step = plan_bringup(reference(), target, compare_live=False)["kubernetes/storage-class"]
    with open_context(target, "hybrid") as context, pytest.raises(StepFailed, match="narrow-lost") as failed:
        create_operation(step).perform(context)
    assert failed.value.reaction == "stop"
