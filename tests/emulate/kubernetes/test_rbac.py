"""The roles of a plan let its objects be applied, and none of their verbs is idle: here, and on a real API server."""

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
    """An administrator, who hands out kubeconfigs that may do just what is asked for."""

    def __init__(self, server: Any, folder: Path) -> None:
        self._server = server
        self._folder = folder
        self._numbers = count()
        own = Secret(json.dumps(Lab.kubeconfig(server)), name="kubeconfig")
        self.admin = connect(own, timeouts=PATIENT)
        self.target = replace(quick_target(folder), kubeconfig=str(folder / "narrow"))
        with opened(self.target, "hybrid") as context:
            context.strongbox.put(KUBECONFIG, own)

    def allow(self, rights: set[Right]) -> Target:
        """Gives a target whose kubeconfig is that of somebody new, once these rights of his count."""
        name = f"meshlab-{next(self._numbers)}"
        for one in rbac(rights):
            own = json.loads(json.dumps(one).replace('"name": "meshlab"', f'"name": "{name}"'))
            self.admin.apply(own | ({"rules": one["rules"]} if "rules" in one else {}))
        (self._folder / "narrow").write_text(json.dumps(Lab.kubeconfig(self._server, "somebody", (name,))))
        until(lambda: all(_may(self.admin, name, right) for right in rights), "the roles to count")
        return self.target


def _may(api: KubernetesApi, who: str, right: Right) -> bool:
    whole, _, group = right.on.partition(".")
    resource, _, part = whole.partition("/")
    what = {"verb": right.verb, "group": group, "resource": resource, "subresource": part}
    what |= {"namespace": right.namespace, "name": right.name}
    review = {"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview"}
    body = review | {"spec": {"groups": [who], "resourceAttributes": what}}
    return bool(api.request("POST", api.path(*review.values()), body=body)["status"]["allowed"])


@pytest.fixture(scope="module", params=["ours", REAL])
def office(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Office]:
    server = Servers() if request.param == "ours" else request.getfixturevalue("both")[1]
    made = Office(server, tmp_path_factory.mktemp("office"))
    with made.admin:
        yield made
    if request.param == "ours":
        server.close()


def test_each_kind_of_object_is_applied_with_its_rights_and_with_no_fewer(office: Office) -> None:
    applying = ("kubernetes.apply", "kubernetes.jwt", "vault.storage")
    steps = [
        one for one in plan_bringup(reference(), office.target, looked=False) if one.operation in applying
    ]
    seen: set[frozenset[tuple[str, str]]] = set()

    def carried(operation: Any, rights: set[Right]) -> None:
        with opened(office.allow(rights), "hybrid") as context:
            operation.probe(context)
            operation.perform(context)
            assert isinstance(operation.probe(context), Found)

    for operation in map(operation_for, steps):
        rights = operation.rights()
        kind = frozenset((one.verb, one.on) for one in rights)
        if kind in seen and ("get", "namespaces") not in kind:
            continue
        seen.add(kind)
        for one in sorted(rights):
            if one.on != "pods":  # those are for a StatefulSet that was there, and changes
                with pytest.raises(StepFailed, match="forbidden"):
                    carried(operation, rights - {one})
        carried(operation, rights)
    assert len(seen) >= 12


@pytest.mark.parametrize("verb", ["get", "create"])
def test_a_forwarded_port_takes_both_its_verbs(office: Office, verb: str) -> None:
    needed = into_pods("portforward", "default", ["nobody"])
    codes = []
    for rights in (needed, {one for one in needed if one.verb != verb}):
        with opened(office.allow(rights), "hybrid") as context, pytest.raises(KubernetesError) as refused:
            certificate(context.connections.kubernetes, "default", "nobody", 8200)
        codes.append(refused.value.code)
    minor = int(office.admin.request("GET", "/version")["minor"].rstrip("+"))
    assert codes == [404, 404 if verb == "create" and minor < 35 else 403]


def test_who_may_not_take_the_turn_does_not_work_without_it(office: Office, tmp_path: Path) -> None:
    def taken(rights: set[Right]) -> None:
        office.admin.delete("coordination.k8s.io/v1", "Lease", "meshlab", "kube-system")
        with opened(office.allow(rights), "hybrid") as context:
            for _ in range(2):  # made, and written anew
                with turn.Turn(
                    lease_backends.InCluster(lambda: context.connections.kubernetes), Workspace(tmp_path), str
                ):
                    pass

    taken(set(lease_backends.RIGHTS))
    for one in lease_backends.RIGHTS:
        with pytest.raises(Busy, match=f"cannot check whether .* cannot {one.verb} resource"):
            taken(set(lease_backends.RIGHTS - {one}))


def test_a_kubeconfig_that_is_not_there_is_named_and_the_administrators_is_not_taken_instead(
    office: Office,
) -> None:
    target = replace(office.target, kubeconfig=f"{office.target.kubeconfig}-lost")
    step = plan_bringup(reference(), target, looked=False)["kubernetes/storage-class"]
    with opened(target, "hybrid") as context, pytest.raises(StepFailed, match="narrow-lost") as failed:
        operation_for(step).perform(context)
    assert failed.value.reaction == "stop"
