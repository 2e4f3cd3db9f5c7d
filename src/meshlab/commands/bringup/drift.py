"""The `meshlab drift` command, which lists the differences between a running cluster and its spec."""

from __future__ import annotations

from typing import Any

import typer

from meshlab.commands.bringup import options
from meshlab.commands.output import (
    Json,
    Spec,
    TargetName,
    load_topology,
    print_result,
    resolve_target,
    show_activity,
    table,
)
from meshlab.commands.snapshot import FromCluster, Kubeconfig, read_state
from meshlab.model.errors import CheckFailed, LiveError
from meshlab.model.extras import require_modules

RESOURCES_TIMEOUT_S = 3600.0
"""A large cluster behind a slow tunnel takes minutes to compare, and the user can interrupt the command."""


def drift(
    spec: Spec,
    target: TargetName = "embedded",
    mode: options.ProvisioningMode = None,
    as_json: Json = False,
    from_cluster: FromCluster = None,
    kubeconfig: Kubeconfig = None,
) -> None:
    """Compare the live systems with the spec. Example: `meshlab drift cluster.yaml`

    Exits with 1 if they differ, or with 3 if no difference was found but something could not be checked.
    With `--from-cluster`, unchecked systems other than Kubernetes do not affect the exit code.
    """
    from meshlab.api.live.binding import Binding
    from meshlab.api.live.discovery import bind_running_cluster
    from meshlab.api.live.drift import detect_drift

    topology = load_topology(spec)
    if from_cluster is not None or kubeconfig is not None:
        state = read_state(topology, kubeconfig, from_cluster, target)
        _, binding = bind_running_cluster(kubeconfig, from_cluster or None)
        deployment = binding.target if binding.has_deployed(topology) else None
        report = detect_drift(topology, state, deployment, RESOURCES_TIMEOUT_S)
        is_incomplete = any(comparison.source in ("kubernetes", "plan") for comparison in report.unchecked)
    else:
        binding = Binding(resolve_target(target, topology))
        require_modules("boto3", "grpc")
        with show_activity(f"comparing {binding.target.name} with {spec.name}"):
            report = binding.drift(topology, mode=mode, resources_timeout_s=RESOURCES_TIMEOUT_S)
        is_incomplete = bool(report.unchecked)
    document = report.to_dict()
    print_result(document, as_json, _format_drift(document))
    if report.differences:
        raise typer.Exit(CheckFailed.exit_code)
    if is_incomplete:
        raise typer.Exit(LiveError.exit_code)


def _format_drift(document: dict[str, list[Any]]) -> str:
    differences = [list(entry.values()) for entry in document["drift"]]
    unseen = [list(entry.values()) for entry in document["unseen"]]
    blocked_steps = [entry["step"] for entry in document["below"]]
    if differences:
        title = f"{len(differences)} difference{'' if len(differences) == 1 else 's'}"
        lines = [table(title, ["step or component", "description", "difference"], differences)]
    else:
        lines = ["no differences found" if unseen else "no drift"]
    if blocked_steps:
        names = ", ".join(blocked_steps[:4]) + (" …" if len(blocked_steps) > 4 else "")
        lines.append(f"{len(blocked_steps)} dependent steps could not be checked: {names}")
    if unseen:
        lines.append(table("not checked", ["step or component", "description", "reason"], unseen))
    return "\n".join([*lines, *document["notes"]])
