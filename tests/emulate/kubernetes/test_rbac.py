"""Check that a plan's RBAC permissions are sufficient and minimal, on the emulator and a real API server."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from fakes.fake_world import quick_target
from fakes.kubelab import Lab
from meshlab.emulate.kubernetes.upstream.server import available
from meshlab.live.kubernetes import KubernetesApi, KubernetesError, connect
from meshlab.live.kubernetes_streams import certificate
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.policies import rbac
from meshlab.provision.run import lease_backends, turn
from meshlab.provision.state.connections import KUBECONFIG
from meshlab.provision.state.lease import Busy
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Found, StepFailed
from meshlab.provision.systems.permissions import Right, into_pods
from meshlab.provision.systems.session import opened
from support.api_server_pair import both
from support.api_servers import PATIENT, Servers
from support.clock import until
from support.needs import lacking

__all__ = ["both"]
REAL = pytest.param(
    "real", marks=[pytest.mark.vendor, pytest.mark.skipif(not available(), reason=lacking("kube-apiserver"))]
)


class Office:
    """An administrator that issues kubeconfigs with exactly the requested permissions."""

    def __init__(self, server: Any, folder: Path) -> None:
        self._server = server
        self._folder = folder
        self._numbers = count()
        admin_kubeconfig = Secret(json.dumps(Lab.kubeconfig(server)), name="kubeconfig")
        self.admin = connect(admin_kubeconfig, timeouts=PATIENT)
        self.target = replace(quick_target(folder), kubeconfig=str(folder / "narrow"))
        with opened(self.target, "hybrid") as context:
            context.strongbox.put(KUBECONFIG, admin_kubeconfig)

    def allow(self, rights: set[Right]) -> Target:
        """Grant the permissions to a new group, wait until they apply, and return a target that uses them."""
        name = f"meshlab-{next(self._numbers)}"
        for manifest in rbac(rights):
            renamed = json.loads(json.dumps(manifest).replace('"name": "meshlab"', f'"name": "{name}"'))
            self.admin.apply(renamed | ({"rules": manifest["rules"]} if "rules" in manifest else {}))
        (self._folder / "narrow").write_text(json.dumps(Lab.kubeconfig(self._server, "somebody", (name,))))
        until(lambda: all(_may(self.admin, name, permission) for permission in rights), "the roles to count")
        return self.target


def _may(api: KubernetesApi, who: str, right: Right) -> bool:
    resource_path, _, group = right.on.partition(".")
    resource, _, subresource = resource_path.partition("/")
    attributes = {"verb": right.verb, "group": group, "resource": resource, "subresource": subresource}
    attributes |= {"namespace": right.namespace, "name": right.name}
    review = {"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview"}
    body = review | {"spec": {"groups": [who], "resourceAttributes": attributes}}
    return bool(api.request("POST", api.path(*review.values()), body=body)["status"]["allowed"])


@pytest.fixture(scope="module", params=["ours", REAL])
def office(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Office]:
    server = Servers() if request.param == "ours" else request.getfixturevalue("both")[1]
    kubeconfig_issuer = Office(server, tmp_path_factory.mktemp("office"))
    with kubeconfig_issuer.admin:
        yield kubeconfig_issuer
    if request.param == "ours":
        server.close()


def test_each_kind_of_object_is_applied_with_its_rights_and_with_no_fewer(office: Office) -> None:
    apply_operations = ("kubernetes.apply", "kubernetes.jwt", "vault.storage")
    steps = [
        step
        for step in plan_bringup(reference(), office.target, looked=False)
        if step.operation in apply_operations
    ]
    seen: set[frozenset[tuple[str, str]]] = set()

    def perform_with(operation: Any, rights: set[Right]) -> None:
        with opened(office.allow(rights), "hybrid") as context:
            operation.probe(context)
            operation.perform(context)
            assert isinstance(operation.probe(context), Found)

    for operation in map(operation_for, steps):
        permissions = operation.rights()
        signature = frozenset((permission.verb, permission.on) for permission in permissions)
        if signature in seen and ("get", "namespaces") not in signature:
            continue
        seen.add(signature)
        for permission in sorted(permissions):
            if permission.on != "pods":  # Pod permissions are needed only to update an existing StatefulSet.
                with pytest.raises(StepFailed, match="forbidden"):
                    perform_with(operation, permissions - {permission})
        perform_with(operation, permissions)
    assert len(seen) >= 12


@pytest.mark.parametrize("verb", ["get", "create"])
def test_a_forwarded_port_takes_both_its_verbs(office: Office, verb: str) -> None:
    needed = into_pods("portforward", "default", ["nobody"])
    codes = []
    for permissions in (needed, {permission for permission in needed if permission.verb != verb}):
        with (
            opened(office.allow(permissions), "hybrid") as context,
            pytest.raises(KubernetesError) as refused,
        ):
            certificate(context.connections.kubernetes, "default", "nobody", 8200)
        codes.append(refused.value.code)
    minor = int(office.admin.request("GET", "/version")["minor"].rstrip("+"))
    assert codes == [404, 404 if verb == "create" and minor < 35 else 403]


def test_who_may_not_take_the_turn_does_not_work_without_it(office: Office, tmp_path: Path) -> None:
    def acquire_lease_with(rights: set[Right]) -> None:
        office.admin.delete("coordination.k8s.io/v1", "Lease", "meshlab", "kube-system")
        with opened(office.allow(rights), "hybrid") as context:
            for _ in range(2):  # Create the lease, then update it.
                with turn.Turn(
                    lease_backends.InCluster(lambda: context.connections.kubernetes), Workspace(tmp_path), str
                ):
                    pass

    acquire_lease_with(set(lease_backends.RIGHTS))
    for permission in lease_backends.RIGHTS:
        with pytest.raises(Busy, match=f"cannot check whether .* cannot {permission.verb} resource"):
            acquire_lease_with(set(lease_backends.RIGHTS - {permission}))


def test_a_kubeconfig_that_is_not_there_is_named_and_the_administrators_is_not_taken_instead(
    office: Office,
) -> None:
    target = replace(office.target, kubeconfig=f"{office.target.kubeconfig}-lost")
    step = plan_bringup(reference(), target, looked=False)["kubernetes/storage-class"]
    with opened(target, "hybrid") as context, pytest.raises(StepFailed, match="narrow-lost") as failed:
        operation_for(step).perform(context)
    assert failed.value.reaction == "stop"
