"""Export the permissions that one plan needs as an IAM policy, Kubernetes RBAC objects and a Vault policy."""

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
"""The name of the roles, the bindings and their subjects: a service account in kube-system and a group."""
_GROUP = "rbac.authorization.k8s.io"
_PLANNING = on_kubernetes("list", "nodes") | on_kubernetes("list", "persistentvolumes")
"""Planning reports nodes missing from the spec, running versions, and the volumes that a wipe would lose."""


def policies(plan: Plan, topology: Topology, region: str) -> dict[str, str]:
    """Return the policies that a plan needs, by file name. A long IAM policy continues in ``iam-2.json``."""
    needed = rights(plan, topology)
    document = iam(plan, region)
    if lease_backends.asks_the_account(plan, topology):
        document["Statement"].append(lease_statement(plan.cluster, region).to_dict())
    objects = rbac(needed)
    # Namespaces are not exported: `kubectl delete -f` on this file would delete everything in them.
    namespaces = {manifest["metadata"].get("namespace", "kube-system") for manifest in objects}
    # The field manager hands the namespace to meshlab, which would otherwise refuse to label it.
    header = "".join(
        f"# If the namespace does not exist: kubectl create namespace {namespace} --field-manager={NAME}\n"
        for namespace in sorted(namespaces - {"kube-system"})
    )
    files = {
        IAM if number == 1 else f"iam-{number}.json": json.dumps(part, indent=2) + "\n"
        for number, part in enumerate(split_policy(document), 1)
    }
    files |= {
        RBAC: header + yaml_text.dump_all(objects),
        VAULT: "\n".join(vault_paths(needed)),
    }
    return {name: text for name, text in files.items() if text}


def rights(plan: Plan, topology: Topology) -> set[Right]:
    """Return the permissions for planning, the plan's steps, the quorum guard and the run lease."""
    step_permissions = {permission for step in plan for permission in operation_for(step).rights()}
    return step_permissions | observed.rights(plan, topology) | lease_backends.RIGHTS | _PLANNING


def rbac(needed: Collection[Right]) -> list[dict[str, Any]]:
    """Return a service account, with roles and bindings that grant exactly the needed Kubernetes permissions."""
    kubernetes = {permission for permission in needed if permission.system == "kubernetes"}
    minimal = [permission for permission in sorted(kubernetes) if kubernetes.isdisjoint(_wider(permission))]
    account = {"name": NAME, "namespace": "kube-system"}
    subjects = [{"kind": "ServiceAccount", **account}, {"kind": "Group", "apiGroup": _GROUP, "name": NAME}]
    objects: list[dict[str, Any]] = [{"apiVersion": "v1", "kind": "ServiceAccount", "metadata": account}]
    for namespace in sorted({permission.namespace for permission in minimal}):
        kind = "Role" if namespace else "ClusterRole"
        head = {"apiVersion": f"{_GROUP}/v1", "kind": kind}
        metadata = {"name": NAME} | ({"namespace": namespace} if namespace else {})
        rules = list(_rules([permission for permission in minimal if permission.namespace == namespace]))
        role = {"apiGroup": _GROUP, "kind": kind, "name": NAME}
        objects += [
            head | {"metadata": metadata, "rules": rules},
            head | {"kind": f"{kind}Binding", "metadata": metadata, "roleRef": role, "subjects": subjects},
        ]
    # Copy shared objects, which YAML would otherwise write as aliases.
    plain: list[dict[str, Any]] = json.loads(json.dumps(objects))
    return plain


def _wider(one: Right) -> set[Right]:
    """Return the permissions that imply this one: the same verb on any name or in any namespace."""
    scopes = {(one.namespace, ""), ("", one.name), ("", "")}
    return {Right(one.system, one.verb, one.on, *scope) for scope in scopes} - {one}


def _rules(of_one_namespace: list[Right]) -> Iterator[dict[str, list[str]]]:
    verbs: dict[tuple[str, str], list[str]] = {}
    for permission in of_one_namespace:
        verbs.setdefault((permission.on, permission.name), []).append(permission.verb)
    names: dict[tuple[str, bool, tuple[str, ...]], list[str]] = {}
    for (qualified_resource, name), object_verbs in sorted(verbs.items()):
        names.setdefault((qualified_resource, bool(name), tuple(object_verbs)), []).append(name)
    for (qualified_resource, by_name, shared_verbs), object_names in names.items():
        resource, _, group = qualified_resource.partition(".")
        rule = {"apiGroups": [group], "resources": [resource], "verbs": list(shared_verbs)}
        yield rule | ({"resourceNames": object_names} if by_name else {})


def vault_paths(needed: Collection[Right]) -> list[str]:
    """Return one HCL rule per path, granting exactly the needed Vault capabilities."""
    paths: dict[str, list[str]] = {}
    for permission in sorted(needed):
        if permission.system == "vault":
            paths.setdefault(permission.on, []).append(permission.verb)
    return [f'path "{path}" {{\n  capabilities = {json.dumps(paths[path])}\n}}\n' for path in sorted(paths)]
