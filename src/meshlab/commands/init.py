"""The `init` command: start a project folder."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Sequence
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.environment.extras import find_remote_url, install_command
from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import format_count
from meshlab.commands.capacity.inputs import Headers, Selector, build_prometheus_client
from meshlab.commands.output import Json, Verbose, print_notice, print_result, print_unwrapped, progress_bar
from meshlab.commands.snapshot import (
    FromCluster,
    Kubeconfig,
    Timeout,
    bind_context,
    describe_failed_reads,
    parse_timeout,
)

if TYPE_CHECKING:
    from meshlab.api.live.discovery import DiscoveredCluster
    from meshlab.api.scaffold import Project

_STARTER_NOTE = (
    "This starter has no chains. For Solana, Ethereum and Tron, use `meshlab init DIR --from hardened`."
)


def init(
    paths: Annotated[
        list[Path] | None,
        typer.Argument(
            metavar="DIR", help="the project folder; default: the current folder", show_default=False
        ),
    ] = None,
    sources: Annotated[
        list[Path] | None,
        typer.Option(
            "--from",
            metavar="FILE…",
            help="`hardened` or another bundled design, a spec, or files that `meshlab import` reads"
            " (Omni template, talconfig, diagram)",
        ),
    ] = None,
    as_json: Json = False,
    from_cluster: FromCluster = None,
    kubeconfig: Kubeconfig = None,
    prometheus: Annotated[
        str | None,
        typer.Option(
            "--prometheus",
            metavar="SERVER",
            help="with --from-cluster: a URL, namespace/service:port or `none`; default: discover it",
        ),
    ] = None,
    selector: Selector = "",
    headers: Headers = None,
    timeout: Timeout = "2m",
    verbose: Verbose = False,
) -> None:
    """Create a project with a spec, scenarios and notebooks. Example: `meshlab init prod --from hardened`

    `hardened` runs Solana, Ethereum and Tron nodes. Without `--from` or `--from-cluster` the spec is a small starter
    cluster without chains. Existing files are never overwritten.
    A GitHub workflow runs `meshlab check` on pull requests. `prod.json` is the target file for a real bring-up.
    """
    from meshlab.api.scaffold import init_from_cluster, init_project

    # An option takes one value, so the further files of `--from A B` arrive as arguments.
    extra_paths = list(paths or ())
    directory = extra_paths.pop(0) if extra_paths and not (sources and extra_paths[0].is_file()) else Path()
    if extra_paths and not sources:
        raise InputError.single(extra_paths[0], "unexpected argument", "usage: meshlab init DIR --from FILE…")
    if from_cluster is None:
        if kubeconfig or prometheus or selector or headers:
            raise InputError.single("init", "the kubeconfig and Prometheus options need --from-cluster")
        project = init_project(directory, *sources or (), *extra_paths)
    elif sources:
        hint = "save the cluster with `meshlab snapshot -o FILE`, and add that file to --from"
        raise InputError.single("--from-cluster", "cannot be combined with --from", hint)
    else:
        history_source = (
            False
            if prometheus == "none"
            else build_prometheus_client(prometheus, headers, selector, discover=True)
        )
        discover = partial(_discover, kubeconfig, from_cluster, history_source, parse_timeout(timeout))
        project = init_from_cluster(directory, discover)
    commands = _suggest_next_commands(project)
    document = {
        "directory": str(project.directory),
        "cluster": project.topology.name,
        "created": project.created,
        "kept": project.kept,
        "skipped_scenarios": project.skipped_scenarios,
        "assumed": project.assumed,
        "left_out": project.topology.left_out,
        "next": commands,
    }
    print_result(document, as_json, format_summary(project, verbose))
    if not as_json:
        if not sources and from_cluster is None and "cluster.yaml" in project.created:
            print_unwrapped(_STARTER_NOTE)
        print_unwrapped("\n  ".join(["\nNext:", *commands]))


def _discover(
    kubeconfig: Path | None, context: str, prometheus: object, timeout_s: float
) -> DiscoveredCluster:
    """Read the cluster, and report failed reads on stderr."""
    from meshlab.api.live.discovery import discover

    empty_topology, binding = bind_context(kubeconfig, context)
    with progress_bar("reading the cluster") as progress:
        discovered = discover(empty_topology, binding, prometheus, timeout_s, progress)
    for note in (*describe_failed_reads(discovered.snapshot, binding), *discovered.usage.notes):
        print_notice(f"Note: {note}")
    return discovered


def format_summary(project: Project, verbose: bool = False) -> str:
    """Summarize the files written, the scenarios skipped and the values assumed."""
    from meshlab.live.target_lookup import TARGET_FILE
    from meshlab.model.resolved_design import resolve

    cluster = project.topology
    lines = [
        f"Created in {project.directory.absolute()}: {_summarize_files(project.created) or 'nothing'}",
        f"Cluster {cluster.name}: {format_count(len(cluster.control_plane), 'control-plane node')},"
        f" {format_count(len(cluster.workers), 'worker')}, {format_count(len(cluster.sites), 'site')}",
    ]
    if project.kept:
        lines.append(f"Already there, left unchanged: {_summarize_files(project.kept)}")
    skip_reasons = project.skipped_scenarios
    if verbose:
        lines += [f"Skipped {name}: {reason}" for name, reason in skip_reasons.items()]
    elif skip_reasons:
        skipped = format_count(len(skip_reasons), "scenario")
        lines.append(f"Skipped {skipped} for components that this cluster lacks (see --verbose)")
    if project.assumed:
        lines.append(f"Assumed, please check (`gaps` in cluster.yaml): {', '.join(project.assumed)}")
    if cluster.left_out:
        lines.append(
            f"Not imported (`left-out` in cluster.yaml): {format_count(len(cluster.left_out), 'item')}"
        )
    if steps := _list_workflow_steps(project):
        lines.append(f"To check pull requests, {' and '.join(steps)}")
    if TARGET_FILE in project.created:
        lines.append(f"For a real bring-up with {TARGET_FILE}, follow docs/first-bring-up.md")
    scope = resolve(cluster).coverage
    return "\n".join([*lines, *scope.notes, *scope.not_ready_notes()])


def _list_workflow_steps(project: Project) -> list[str]:
    """Return what the user must do before a new workflow can run."""
    from meshlab.api.scaffold import WORKFLOW_FILE, find_repository_root

    if WORKFLOW_FILE not in project.created:
        return []
    steps = [] if find_remote_url() else [f"set MESHLAB_URL in {WORKFLOW_FILE}"]
    if not find_repository_root(project.directory).samefile(project.directory):
        steps.append("move .github to the root of the repository")
    return steps


def _suggest_next_commands(project: Project) -> list[str]:
    """Return core commands that work on the project's spec, and last the one that opens its notebooks."""
    commands = [] if project.directory.samefile(".") else [f"cd {shlex.quote(str(project.directory))}"]
    commands.append("meshlab capacity cluster.yaml")
    if machines := project.topology.workers or project.topology.machines:
        commands.append(f"meshlab fail cluster.yaml {shlex.quote(machines[-1].name)}")
    if "lose-master" not in project.skipped_scenarios:
        commands.append("meshlab simulate cluster.yaml --scenario scenarios/lose-master.yaml")
    commands.append("meshlab check cluster.yaml")
    if find_spec("jupyterlab") is None:
        commands.append(install_command("lab"))
    return [*commands, "meshlab lab"]


def _summarize_files(names: Sequence[str]) -> str:
    counts = Counter(name.removeprefix(".github/").partition("/")[0] for name in names)
    return ", ".join(
        name
        if name in names
        else format_count(count, "manual page" if name == "docs" else name.removesuffix("s"))
        for name, count in counts.items()
    )
