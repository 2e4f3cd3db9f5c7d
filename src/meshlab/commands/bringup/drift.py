"""The `meshlab drift` command, which lists the differences between a running cluster and its spec."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

import typer

from meshlab.commands.bringup import options
from meshlab.commands.output import (
    Json,
    Spec,
    TargetName,
    load_topology,
    print_notice,
    print_result,
    resolve_target,
    show_activity,
    table,
)
from meshlab.commands.snapshot import FromCluster, Kubeconfig, read_state
from meshlab.model.errors import CheckFailed, LiveError

if TYPE_CHECKING:
    from collections.abc import Iterable

    from meshlab.api.live.drift import FieldComparison
    from meshlab.provision.bringup import Drift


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
    With `--from-cluster`, only Nodes and workloads are compared.
    """
    from meshlab.api.live import drift as live_drift
    from meshlab.api.live.binding import Binding
    from meshlab.api.live.inventory import Inventory
    from meshlab.provision import bringup

    topology = load_topology(spec)
    if from_cluster is not None or kubeconfig is not None:
        report = live_drift.detect_drift(topology, read_state(topology, kubeconfig, from_cluster, target))
        comparisons = (
            comparison
            for comparison in (*report.differences, *report.unchecked)
            if comparison.source == "kubernetes"
        )
        result = _add_comparisons(bringup.Drift((), ()), comparisons)
        print_notice("Comparing only Nodes and workloads")
    else:
        live_target = resolve_target(target, topology)
        with show_activity(f"comparing {live_target.name} with {spec.name}"):
            result = bringup.detect_drift(topology, live_target, mode)
            if topology.applications:
                snapshot = Binding(live_target).read_state(topology)
                result = _add_comparisons(
                    result, live_drift.compare_applications(Inventory(topology, snapshot))
                )
    document = {
        "drift": [
            {"step": entry.step, "title": entry.title, "difference": entry.text}
            for entry in result.differences
        ],
        "unseen": [
            {"step": entry.step, "title": entry.title, "reason": entry.text} for entry in result.unreachable
        ],
        "below": [
            {"step": entry.step, "title": entry.title, "reason": entry.text}
            for entry in result.missing_prerequisites
        ],
    }
    print_result(document, as_json, _format_drift(result))
    if result:
        raise typer.Exit(CheckFailed.exit_code if result.differences else LiveError.exit_code)


def _add_comparisons(result: Drift, comparisons: Iterable[FieldComparison]) -> Drift:
    """Add the comparisons that differ or could not be made."""
    from meshlab.provision.bringup import DriftEntry

    differences = list(result.differences)
    unchecked_entries = list(result.unreachable)
    for comparison in comparisons:
        if comparison.actual is None:
            unchecked_entries.append(
                DriftEntry(comparison.component, comparison.field, "unreachable", "not observed")
            )
        elif comparison.actual != comparison.expected:
            text = f"{comparison.actual}; expected {comparison.expected}"
            differences.append(DriftEntry(comparison.component, comparison.field, "change", text))
    return replace(result, differences=tuple(differences), unreachable=tuple(unchecked_entries))


def _format_drift(result: Drift) -> str:
    if not result:
        return "no drift"
    rows = [[entry.step, entry.title, entry.text] for entry in result.differences]
    count = len(rows)
    lines = [f"{count} difference{'' if count == 1 else 's'}" if rows else "no differences found"]
    if rows:
        lines = [table(lines[0], ["step", "description", "difference"], rows)]
    if result.missing_prerequisites:
        names = ", ".join(entry.step for entry in result.missing_prerequisites[:4]) + (
            " …" if len(result.missing_prerequisites) > 4 else ""
        )
        lines.append(f"{len(result.missing_prerequisites)} dependent steps could not be checked: {names}")
    if result.unreachable:
        rows = [[entry.step, entry.title, entry.text] for entry in result.unreachable]
        lines.append(table("not checked", ["step", "description", "reason"], rows))
    return "\n".join(lines)
