"""The README of an export: the commands that go with its files, and how it differs from an apply."""

import textwrap
from collections.abc import Iterable

from meshlab.provision.doctor.safeguards import explain_missing_safeguards
from meshlab.provision.manifests import vault
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.talos.patches.references import describe_redacted_files

_INTRODUCTION = (
    "Run the commands in this folder. It has no secrets, and Git ignores those that the commands write: back them up."
    " Edit the spec instead of these files. The manual's page is gitops.md."
)
_ROUTINE = (
    "# Before you commit: create the missing Secrets, and check that the cluster runs this folder.",
    "sh operate.sh prepare",
    "# Commit the folder for Flux or Argo CD, or apply it. That stops no pod, and deletes no replica or volume.",
    "kubectl apply --kustomize=.",
    "# Replace the outdated pods, one at a time. It prints the command that removes a replica which has left the spec.",
    "sh operate.sh restart",
)
_TAKE_OVER = (
    "# `meshlab apply` or a release before 0.7 made it. Its pods keep running.",
    "kubectl delete statefulset NAME --namespace=NAMESPACE --cascade=orphan",
    "# Flux creates it again. Argo CD gives up a failed sync after its retries, so wait for that and start another:",
    "argocd app wait APPLICATION --operation",
    "argocd app sync APPLICATION --resource apps:StatefulSet:NAMESPACE/NAME",
)
_RENEWAL = (
    f"kubectl delete secret {vault.TLS_SECRET} --namespace={vault.NAMESPACE} && sh operate.sh prepare",
    "# Two minutes later, for each pod:",
    f"kubectl exec POD --namespace={vault.NAMESPACE} --container=vault -- sh -c 'kill -HUP 1'",
)


def format_title(cluster: str) -> str:
    return f"# Export of {cluster}"


def render_readme(export: Export) -> str:
    """Return the README. A step that neither a file nor a command covers is listed, so none is left out silently."""
    redactions = [f"# Warning: {warning}." for warning in describe_redacted_files(export.files)]
    commands = {
        "Create the cluster": [*_list_refusals(export), *redactions, *export.commands],
        "Change a running machine": export.change_commands,
        "Prepare the backups": export.backup_commands,
        "Deploy the workloads, and each change": _ROUTINE,
        "Start Vault, once its pods run": export.vault_start_commands,
        "Check that the backups work": export.backup_check_commands,
        "Renew Vault's certificate, within a year": _RENEWAL if export.vault_start_commands else (),
        "If Kubernetes refuses a StatefulSet's claim templates": _TAKE_OVER,
    }
    notes = {
        "Differences from `meshlab apply`": _list_differences(export),
        "Steps of `meshlab apply` that are not exported": [step.title for step in export.left_out],
        "Limits of both the export and `meshlab apply`": _list_limits(export),
    }
    parts = [format_title(export.plan.cluster), _INTRODUCTION]
    for heading, lines in commands.items():
        if lines:
            parts += [f"## {heading}", textwrap.indent(_join_distinct(lines), "    ")]
    for heading, lines in notes.items():
        if lines:
            parts += [f"## {heading}", textwrap.indent(_join_distinct(lines), "- ")]
    return "\n\n".join(parts) + "\n"


def _list_refusals(export: Export) -> list[str]:
    """Return comments that say what `operate.sh` will refuse, before the commands have created anything."""
    reasons = explain_missing_safeguards(export.topology, export.plan.mode)
    heading = "Correct the spec first, because operate.sh refuses this as a new cluster:"
    return [f"# {line}" for line in "\n".join([heading, *reasons]).splitlines()] if reasons else []


def _join_distinct(lines: Iterable[str]) -> str:
    return "\n".join(dict.fromkeys(lines))


def _list_differences(export: Export) -> list[str]:
    differences = list(export.differences)
    monitoring = export.topology.monitoring
    if monitoring and not monitoring.labels:
        differences.append(
            "Your Prometheus's selectors are not read. A default kube-prometheus-stack ignores the PodMonitors and"
            " rules unless you set `monitoring.labels` to {release: NAME}, with the name of its Helm release"
        )
    return differences


def _list_limits(export: Export) -> list[str]:
    limits = format_approval_notices(export.plan, export.topology)
    endpoint = export.topology.networks.endpoint
    if export.plan.mode == "omni" and endpoint:
        limits.append(f"Omni chooses the cluster's endpoint, so {endpoint} is not used")
    return limits
