"""Export the permissions that one plan needs as an IAM policy, Kubernetes RBAC objects and a Vault policy."""

import json
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any

from meshlab.live import yaml_text
from meshlab.live.state_location import StateLocation
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.guard import live_membership
from meshlab.provision.maintenance.rejoin_waits import (
    add_drain_step,
    add_recovery_waits,
    add_workload_baseline,
)
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.protection.scope import find_guarded_steps
from meshlab.provision.run import lease_backends
from meshlab.provision.state.shared.encryption import KMS_CONTEXT_KEY
from meshlab.provision.systems.aws.access.policy import IamStatement, build_lease_statement, split_policy
from meshlab.provision.systems.aws.steps import build_plan_policy
from meshlab.provision.systems.chains.disruptions import GUARD_PERMISSIONS
from meshlab.provision.systems.monitoring import get_monitoring_permissions
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.permissions import DATA_READ_PERMISSIONS, Permission, allow_kubernetes
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from meshlab.provision.systems.vault.rollout import list_possible_updates

IAM_FILE = "iam.json"
RBAC_FILE = "rbac.yaml"
VAULT_POLICY_FILE = "vault.hcl"
RBAC_NAME = "meshlab"
"""The name of the roles, the bindings and their subjects: a service account in kube-system and a group."""
_RBAC_API_GROUP = "rbac.authorization.k8s.io"
_PLANNING_PERMISSIONS = allow_kubernetes("list", "nodes") | allow_kubernetes("list", "persistentvolumes")
"""Planning reports nodes missing from the spec, running versions, and the volumes that a wipe would lose."""


def export_policies(
    plan: Plan, topology: Topology, region: str, state: StateLocation | None = None
) -> dict[str, str]:
    """Return the policies that a plan needs, by file name. A long IAM policy continues in ``iam-2.json``."""
    permissions = collect_permissions(plan, topology)
    document = build_plan_policy(plan, region)
    if lease_backends.needs_aws_lease(plan, topology):
        document["Statement"].append(build_lease_statement(plan.cluster, region).to_dict())
    if state is not None:
        document["Statement"] += [
            each.to_dict() for each in _build_state_statements(state, plan.cluster, region)
        ]
    objects = build_rbac_objects(permissions)
    # Namespaces are not exported: `kubectl delete -f` on this file would delete everything in them.
    namespaces = {manifest["metadata"].get("namespace", "kube-system") for manifest in objects}
    # The field manager hands the namespace to meshlab, which would otherwise refuse to label it.
    header = "".join(
        f"# If the namespace does not exist: kubectl create namespace {namespace} --field-manager={RBAC_NAME}\n"
        for namespace in sorted(namespaces - {"kube-system"})
    )
    files = {
        IAM_FILE if number == 1 else f"iam-{number}.json": json.dumps(part, indent=2) + "\n"
        for number, part in enumerate(split_policy(document), 1)
    }
    files |= {
        RBAC_FILE: header + yaml_text.dump_all(objects),
        VAULT_POLICY_FILE: "\n".join(render_vault_rules(permissions)),
    }
    return {name: text for name, text in files.items() if text}


def _build_state_statements(state: StateLocation, cluster: str, region: str) -> Iterator[IamStatement]:
    """Yield the permissions for shared state. Without ListBucket, S3 reports a missing object as denied."""
    bucket = f"arn:aws:s3:::{state.bucket}"
    yield IamStatement("FindState", ("s3:ListBucket",), (bucket,))
    objects = f"{bucket}/{state.get_prefix(cluster)}*"
    yield IamStatement("ShareState", ("s3:GetObject", "s3:PutObject"), (objects,))
    if not state.endpoint:
        # The bucket's own key and region are unknown offline. With S3 Bucket Keys, the context names the bucket.
        through_s3 = {
            "kms:ViaService": ("s3.*.amazonaws.com",),
            "kms:EncryptionContext:aws:s3:arn": (bucket, objects),
        }
        actions = ("kms:Decrypt", "kms:GenerateDataKey")
        yield IamStatement("UseBucketKey", actions, ("arn:aws:kms:*:*:key/*",), through_s3)
    if key := state.effective_kms_key:
        # IAM does not accept an alias as the resource of these actions.
        key_id = "*" if "alias/" in key else key.rpartition("/")[2]
        key_region, account = state.kms_region_and_account or (state.region or region, "*")
        keys = (f"arn:aws:kms:{key_region}:{account}:key/{key_id}",)
        context = {f"kms:EncryptionContext:{KMS_CONTEXT_KEY}": (cluster,)}
        yield IamStatement("EncryptState", ("kms:Decrypt", "kms:Encrypt"), keys, context)
        yield IamStatement("CheckStateKey", ("kms:ListResourceTags",), keys)


def collect_permissions(plan: Plan, topology: Topology) -> set[Permission]:
    """Return the permissions for planning, the plan's steps, the quorum guard and the run lease.

    Policies are made without credentials, so they also cover the rollouts that only the live state can call for.
    """
    steps = (*plan, *list_possible_updates(plan), *_list_possible_drains(plan, topology))
    step_permissions = {permission for step in steps for permission in create_operation(step).permissions()}
    if any(step.declaration.destroys in (Destroys.SYSTEM_VOLUMES, Destroys.MACHINE) for step in plan):
        step_permissions |= DATA_READ_PERMISSIONS
    is_guarded = step_permissions >= DATA_READ_PERMISSIONS or find_guarded_steps(plan)
    if topology.platform.chain_services and is_guarded:
        step_permissions |= GUARD_PERMISSIONS
    if topology.monitoring and plan.purpose == "bring-up":
        step_permissions |= get_monitoring_permissions(topology.monitoring.namespace)
    return (
        step_permissions
        | live_membership.get_guard_permissions(plan, topology)
        | lease_backends.LEASE_PERMISSIONS
        | _PLANNING_PERMISSIONS
    )


def _list_possible_drains(plan: Plan, topology: Topology) -> list[Step]:
    """Return the steps that would surround the reboots of a config rollout."""
    if not any(step.runs(ApplyConfiguration, SyncOmniCluster) and step.intent == "ensure" for step in plan):
        return []
    builder = PlanBuilder(topology, Target(plan.target, Path()))
    for machine in topology.machines:
        drain = add_drain_step(builder, machine, add_workload_baseline(builder, [machine]))
        add_recovery_waits(builder, machine, drain, drained=True)
    return builder.steps


def build_rbac_objects(permissions: Collection[Permission]) -> list[dict[str, Any]]:
    """Return a service account, with roles and bindings that grant exactly the needed Kubernetes permissions."""
    kubernetes_permissions = {permission for permission in permissions if permission.system == "kubernetes"}
    minimal_permissions = [
        permission
        for permission in sorted(kubernetes_permissions)
        if kubernetes_permissions.isdisjoint(_list_broader_permissions(permission))
    ]
    account = {"name": RBAC_NAME, "namespace": "kube-system"}
    subjects = [
        {"kind": "ServiceAccount", **account},
        {"kind": "Group", "apiGroup": _RBAC_API_GROUP, "name": RBAC_NAME},
    ]
    objects: list[dict[str, Any]] = [{"apiVersion": "v1", "kind": "ServiceAccount", "metadata": account}]
    for namespace in sorted({permission.namespace for permission in minimal_permissions}):
        kind = "Role" if namespace else "ClusterRole"
        type_meta = {"apiVersion": f"{_RBAC_API_GROUP}/v1", "kind": kind}
        metadata = {"name": RBAC_NAME} | ({"namespace": namespace} if namespace else {})
        rules = list(
            _build_role_rules(
                [permission for permission in minimal_permissions if permission.namespace == namespace]
            )
        )
        role = {"apiGroup": _RBAC_API_GROUP, "kind": kind, "name": RBAC_NAME}
        objects += [
            type_meta | {"metadata": metadata, "rules": rules},
            type_meta
            | {"kind": f"{kind}Binding", "metadata": metadata, "roleRef": role, "subjects": subjects},
        ]
    # Copy shared objects, which YAML would otherwise write as aliases.
    copied_objects: list[dict[str, Any]] = json.loads(json.dumps(objects))
    return copied_objects


def _list_broader_permissions(permission: Permission) -> set[Permission]:
    """Return the permissions that imply this one: the same verb on any name or in any namespace."""
    scopes = {(permission.namespace, ""), ("", permission.name), ("", "")}
    return {
        Permission(permission.system, permission.verb, permission.resource, *scope) for scope in scopes
    } - {permission}


def _build_role_rules(permissions: list[Permission]) -> Iterator[dict[str, list[str]]]:
    verbs: dict[tuple[str, str], list[str]] = {}
    for permission in permissions:
        verbs.setdefault((permission.resource, permission.name), []).append(permission.verb)
    names: dict[tuple[str, bool, tuple[str, ...]], list[str]] = {}
    for (qualified_resource, name), object_verbs in sorted(verbs.items()):
        names.setdefault((qualified_resource, bool(name), tuple(object_verbs)), []).append(name)
    for (qualified_resource, by_name, shared_verbs), object_names in names.items():
        resource, _, group = qualified_resource.partition(".")
        rule = {"apiGroups": [group], "resources": [resource], "verbs": list(shared_verbs)}
        yield rule | ({"resourceNames": object_names} if by_name else {})


def render_vault_rules(permissions: Collection[Permission]) -> list[str]:
    """Return one HCL rule per path, granting exactly the needed Vault capabilities."""
    paths: dict[str, list[str]] = {}
    for permission in sorted(permissions):
        if permission.system == "vault":
            paths.setdefault(permission.resource, []).append(permission.verb)
    return [f'path "{path}" {{\n  capabilities = {json.dumps(paths[path])}\n}}\n' for path in sorted(paths)]
