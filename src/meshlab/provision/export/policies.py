"""What the credentials of a run must be allowed, for exactly one plan: as IAM, Kubernetes and Vault take it."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator
from typing import Any

from meshlab.live import yaml_text
from meshlab.model import Topology
from meshlab.provision.guard import observed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run import lease_backends
from meshlab.provision.systems.aws.access.policy import lease_statement, split_policy
from meshlab.provision.systems.aws.steps import policy as iam
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.permissions import Right, on_kubernetes

IAM = "iam.json"
RBAC = "rbac.yaml"
VAULT = "vault.hcl"
NAME = "meshlab"
"""Of the roles and their bindings, and of whom they bind: a service account in kube-system, and a group."""
_GROUP = "rbac.authorization.k8s.io"
_PLANNING = on_kubernetes("list", "nodes") | on_kubernetes("list", "persistentvolumes")
"""A plan says which nodes are none of the spec's, which versions run, and what a wipe would lose."""


def policies(plan: Plan, topology: Topology, region: str) -> dict[str, str]:
    """Return the policies that a plan needs, by file name. A long IAM policy continues in ``iam-2.json``."""
    needed = rights(plan, topology)
    document = iam(plan, region)
    if lease_backends.asks_the_account(plan, topology):
        document["Statement"].append(lease_statement(plan.cluster, region).to_dict())
    objects = rbac(needed)
    # No Namespace is among the objects: `kubectl delete -f` of this file would take all that is in it.
    spaces = sorted({one["metadata"].get("namespace", "kube-system") for one in objects} - {"kube-system"})
    # The field manager hands the namespace to meshlab, which would otherwise refuse to label it.
    first = "".join(
        f"# If the namespace does not exist: kubectl create namespace {one} --field-manager={NAME}\n"
        for one in spaces
    )
    files = {
        IAM if number == 1 else f"iam-{number}.json": json.dumps(part, indent=2) + "\n"
        for number, part in enumerate(split_policy(document), 1)
    }
    files |= {
        RBAC: first + yaml_text.dump_all(objects),
        VAULT: "\n".join(vault_paths(needed)),
    }
    return {name: text for name, text in files.items() if text}


def rights(plan: Plan, topology: Topology) -> set[Right]:
    """Gives all that making and running a plan takes: its steps, the guard's look at the voters, the turn."""
    of_steps = {right for step in plan for right in operation_for(step).rights()}
    return of_steps | observed.rights(plan, topology) | lease_backends.RIGHTS | _PLANNING


def rbac(needed: Collection[Right]) -> list[dict[str, Any]]:
    """Gives a service account, and the roles and bindings by which it may do just that on Kubernetes."""
    own = {one for one in needed if one.system == "kubernetes"}
    least = [one for one in sorted(own) if own.isdisjoint(_wider(one))]
    account = {"name": NAME, "namespace": "kube-system"}
    subjects = [{"kind": "ServiceAccount", **account}, {"kind": "Group", "apiGroup": _GROUP, "name": NAME}]
    objects: list[dict[str, Any]] = [{"apiVersion": "v1", "kind": "ServiceAccount", "metadata": account}]
    for namespace in sorted({one.namespace for one in least}):
        kind = "Role" if namespace else "ClusterRole"
        head = {"apiVersion": f"{_GROUP}/v1", "kind": kind}
        metadata = {"name": NAME} | ({"namespace": namespace} if namespace else {})
        rules = list(_rules([one for one in least if one.namespace == namespace]))
        role = {"apiGroup": _GROUP, "kind": kind, "name": NAME}
        objects += [
            head | {"metadata": metadata, "rules": rules},
            head | {"kind": f"{kind}Binding", "metadata": metadata, "roleRef": role, "subjects": subjects},
        ]
    plain: list[dict[str, Any]] = json.loads(
        json.dumps(objects)
    )  # what is shared would be written as aliases
    return plain


def _wider(one: Right) -> set[Right]:
    """Gives the rights that hold this one: the same on any name, or in any namespace."""
    places = {(one.namespace, ""), ("", one.name), ("", "")}
    return {Right(one.system, one.verb, one.on, *place) for place in places} - {one}


def _rules(of_one_namespace: list[Right]) -> Iterator[dict[str, list[str]]]:
    verbs: dict[tuple[str, str], list[str]] = {}
    for one in of_one_namespace:
        verbs.setdefault((one.on, one.name), []).append(one.verb)
    names: dict[tuple[str, bool, tuple[str, ...]], list[str]] = {}
    for (on, name), same in sorted(verbs.items()):
        names.setdefault((on, bool(name), tuple(same)), []).append(name)
    for (on, by_name, alike), named in names.items():
        resource, _, group = on.partition(".")
        rule = {"apiGroups": [group], "resources": [resource], "verbs": list(alike)}
        yield rule | ({"resourceNames": named} if by_name else {})


def vault_paths(needed: Collection[Right]) -> list[str]:
    """Gives the statements of the policy by which a token may do just that on Vault, one for each path."""
    paths: dict[str, list[str]] = {}
    for one in sorted(needed):
        if one.system == "vault":
            paths.setdefault(one.on, []).append(one.verb)
    return [f'path "{path}" {{\n  capabilities = {json.dumps(paths[path])}\n}}\n' for path in sorted(paths)]
