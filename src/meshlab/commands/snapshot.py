"""The `snapshot` and `diff` commands, and the helpers of commands that read a cluster through a kubeconfig."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.base.errors import InputError
from meshlab.commands.options import Json, Kubeconfig, Timeout, Verbose
from meshlab.commands.output import (
    ensure_writable,
    parse_duration_option,
    print_json,
    print_notice,
    print_result,
    print_unwrapped,
    progress_bar,
    show_activity,
)
from meshlab.commands.strict import Problems, Strict

if TYPE_CHECKING:
    from meshlab.api.live.binding import Binding
    from meshlab.importers.snapshot import Snapshot as ClusterState
    from meshlab.live.target import Target
    from meshlab.model import Topology


def snapshot(
    output: Annotated[
        Path | None, typer.Option("-o", "--output", metavar="FILE", help="the zip to write")
    ] = None,
    context: Annotated[str | None, typer.Option(help="default: the current context")] = None,
    kubeconfig: Kubeconfig = None,
    talosconfig: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="also read Talos services and etcd members"),
    ] = None,
    timeout: Timeout = "2m",
    print_role: Annotated[
        bool, typer.Option("--print-role", help="print the read-only ClusterRole and exit")
    ] = False,
    as_json: Json = False,
    strict: Strict = False,
) -> None:
    """Save the state of a running cluster, without Secrets. Example: `meshlab snapshot -o prod.zip`

    Only reads are sent. `import`, `init --from` and `triage` accept the file.
    """
    if print_role:
        _print_role(as_json)
        return
    if output is None:
        raise InputError.single("snapshot", "no output file", "pass `-o prod.zip`, or `--print-role`")
    from meshlab.api.live.discovery import snapshot_running_cluster
    from meshlab.api.snapshots import Snapshot
    from meshlab.importers.snapshot.storage import check_destination

    check_destination(output)
    ensure_writable(output)
    timeout_s = parse_timeout(timeout)
    empty_topology, binding = bind_context(kubeconfig, context, talos=talosconfig)
    with progress_bar("reading the cluster") as progress:
        cluster_snapshot = Snapshot._from_state(
            snapshot_running_cluster(empty_topology, binding, timeout_s, progress)
        )
    cluster_snapshot.save(output)
    failed_reads = describe_failed_reads(cluster_snapshot, binding)
    lines = [f"Wrote {output}. {cluster_snapshot.title}.", *failed_reads]
    document = {
        "file": str(output),
        "cluster": cluster_snapshot.name,
        "objects": len(list(cluster_snapshot)),
        "coverage": [asdict(read) for read in cluster_snapshot.reads],
    }
    print_result(document, as_json, "\n".join(lines))
    if strict:
        Problems(unchecked=failed_reads).exit_if_any()


def diff(
    before: Annotated[
        Path, typer.Argument(metavar="BEFORE", help="a snapshot, support bundle or kubectl output")
    ],
    after: Annotated[Path, typer.Argument(metavar="AFTER", help="a later one of the same cluster")],
    verbose: Verbose = False,
    as_json: Json = False,
) -> None:
    """Show what changed between two snapshots. Example: `meshlab diff yesterday.zip now.zip`

    Events, counters, autoscaling and the replacement of healthy pods are left out. Values stay masked.
    """
    from meshlab.api import differences

    with show_activity("comparing the snapshots"):
        result = differences.diff(before, after)
    print_result(result.to_dict(), as_json, result.to_text(verbose))


def bind_context(kubeconfig: Path | None, context: str | None, **clients: Any) -> tuple[Topology, Binding]:
    """Bind a kubeconfig context, and print its name on stderr."""
    from meshlab.api.live.discovery import bind_running_cluster

    empty_topology, binding = bind_running_cluster(kubeconfig, context or None, **clients)
    print_notice(f"Using {binding.description}")
    return empty_topology, binding


def describe_failed_reads(state: ClusterState, binding: Binding) -> list[str]:
    """Describe the failed reads of the bound systems, and how to get the missing permissions."""
    from meshlab.api.live.coverage import describe_coverage_gaps
    from meshlab.api.live.discovery import ROLE_HINT
    from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS

    notes = describe_coverage_gaps(state, KUBERNETES_KINDS, binding.systems)
    if any(read.outcome == "denied" and read.system == "kubernetes" for read in state.reads):
        notes.append(ROLE_HINT)
    return notes


def read_state(topology: Topology, target: Target) -> ClusterState:
    """Read the snapshot for `status` or `drift` through a target's kubeconfig context."""
    from meshlab.api.live.binding import Binding
    from meshlab.api.live.discovery import TIMEOUT_S, require_nodes

    binding = Binding(target, stored_credentials=False)
    with show_activity("reading the cluster"):
        state = binding.read_state(topology, timeout=TIMEOUT_S)
    require_nodes(state, binding)
    return state


def parse_timeout(text: str) -> float:
    """Parse the value of ``--timeout``."""
    return parse_duration_option("--timeout", text, "for example 5m")


def _print_role(as_json: bool) -> None:
    from meshlab.live import yaml_text
    from meshlab.live.kubernetes_snapshot import ROLE_NAME, reader_role

    if as_json:
        return print_json(reader_role())
    grant = f"kubectl create clusterrolebinding {ROLE_NAME} --clusterrole={ROLE_NAME} --user=NAME"
    return print_unwrapped(
        f"# Apply this role, then grant it:\n# {grant}\n{yaml_text.dump(reader_role()).rstrip()}"
    )
