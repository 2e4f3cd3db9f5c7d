"""The `init`, `demo` and `lab` commands, which start a project, run the end-to-end demo and open the notebooks."""

from __future__ import annotations

import json
import os
import shlex
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.environment.extras import find_remote_url, install_command, require_modules
from meshlab.base.environment.user_cache import get_user_cache_dir
from meshlab.base.errors import CheckFailed, InputError, MeshlabError
from meshlab.base.messages.sanitize import format_count
from meshlab.commands.capacity.inputs import Headers, Selector, build_prometheus_client
from meshlab.commands.options import FromCluster, Json, Kubeconfig, OutputFolder, Overwrite, Timeout, Verbose
from meshlab.commands.output import (
    ensure_writable,
    print_notice,
    print_result,
    print_unwrapped,
    progress_bar,
    update_status_line,
)
from meshlab.commands.snapshot import bind_context, describe_failed_reads, parse_timeout

if TYPE_CHECKING:
    from meshlab.api.live.discovery import DiscoveredCluster
    from meshlab.api.scaffold import Project

_STARTER_NOTE = (
    "This starter has no chains. For Solana, Ethereum and Tron, use `meshlab init DIR --from hardened`."
)
OFFLINE_OPTIONS = (
    "--LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate",
    "--LabApp.news_url=None",
)
"""Stop JupyterLab from fetching updates and news."""
PAGE_CONFIG = {"disabledExtensions": {"@jupyterlab/apputils-extension:announcements": True}}
"""Disable JupyterLab's news prompt, which would cover the first figure."""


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
    parts = []
    for name, count in counts.items():
        noun = "manual file" if name == "docs" else name.removesuffix("s")
        parts.append(name if name in names else format_count(count, noun))
    return ", ".join(parts)


def demo(
    output: OutputFolder = Path("out"),
    as_json: Json = False,
    verbose: Verbose = False,
    overwrite: Overwrite = False,
) -> None:
    """Choose a design, emulate it, break it and write the post-mortem. Example: `meshlab demo`"""
    from meshlab.commands.demo import run

    ensure_writable(output, folder=True)
    result = run(output, print_notice, None if verbose else update_status_line, overwrite=overwrite)
    print_result(result.summary, as_json, result.text)
    if not result.passed:
        raise typer.Exit(CheckFailed.exit_code)


def lab(
    context: typer.Context,
    notebooks: Annotated[Path, typer.Argument(help="notebook directory")] = Path("notebooks"),
    as_json: Json = False,
) -> None:
    """Open the notebooks in JupyterLab. Example: `meshlab lab`, `meshlab lab notebooks --port 8899 --no-browser`

    Serves the parent of the notebook directory; notebooks write to `out/` there. Other options are passed to
    JupyterLab; as root, add `--allow-root`. If there are no notebooks, offers to run `meshlab init`.
    """
    extra_args = list(context.args)
    if str(notebooks).startswith("-"):  # the directory was omitted, and this is a JupyterLab option
        extra_args = [str(notebooks), *extra_args]
        notebooks = Path("notebooks")
    can_offer = notebooks.name == "notebooks" and not as_json and sys.stdin.isatty() and sys.stderr.isatty()
    if not notebooks.is_dir() and not can_offer:
        raise _missing_notebooks_error(notebooks)
    require_modules("jupyterlab")
    if sys.platform != "win32" and os.geteuid() == 0 and "--allow-root" not in extra_args:
        raise MeshlabError(
            "JupyterLab refuses to run as root. Switch user, or run `meshlab lab --allow-root`, which gives"
            " root access to anyone who can use the server"
        )
    if not notebooks.is_dir():
        _offer_init(notebooks)
    command = build_lab_command(notebooks, extra_args)
    if as_json:
        print(json.dumps({"command": command}))
    raise typer.Exit(run_server(command, build_lab_environment(get_user_cache_dir() / "jupyter")))


def run_server(command: list[str], environment: dict[str, str]) -> int:
    """Replace this process with JupyterLab, so that every signal reaches the server, which stops its kernels.

    Windows cannot replace a process. There, the server is a child that shares the console, and its exit code is
    returned.
    """
    sys.stdout.flush()
    sys.stderr.flush()
    if sys.platform == "win32":
        with subprocess.Popen(command, env=environment) as server:
            # The server receives Ctrl-C too, and needs time to stop.
            signal.signal(signal.SIGINT, signal.SIG_IGN)
            return server.wait()
    else:
        os.execve(command[0], command, environment)


def _offer_init(notebooks: Path) -> None:
    from meshlab.api.scaffold import init_project

    question = f"No notebooks in {notebooks.absolute().parent}. Create a project there (meshlab init)?"
    if not typer.confirm(question, default=True, err=True):
        raise _missing_notebooks_error(notebooks)
    print_notice(format_summary(init_project(notebooks.parent)))


def _missing_notebooks_error(notebooks: Path) -> MeshlabError:
    project = notebooks.parent if notebooks.name == "notebooks" else notebooks
    return MeshlabError(
        f"directory {notebooks} not found. Create a project with `meshlab init"
        f" {shlex.quote(str(project))}` (add `--from FILE` to import your cluster), or specify a notebook"
        " directory"
    )


def build_lab_environment(config: Path) -> dict[str, str]:
    """Write `PAGE_CONFIG` under `config`, and return an environment that adds it to the user's Jupyter settings."""
    page_config_file = config / "labconfig" / "page_config.json"
    try:
        page_config_file.parent.mkdir(parents=True, exist_ok=True)
        page_config_file.write_text(json.dumps(PAGE_CONFIG), encoding="utf-8")
    except OSError:  # without the setting, JupyterLab only shows its news prompt
        return dict(os.environ)
    existing_path = os.environ.get("JUPYTER_CONFIG_PATH")
    return {**os.environ, "JUPYTER_CONFIG_PATH": os.pathsep.join(filter(None, [str(config), existing_path]))}


def build_lab_command(notebooks: Path, extra_args: list[str]) -> list[str]:
    """Return the JupyterLab command that serves the parent of `notebooks` and opens that directory."""
    folder = notebooks.resolve()
    return [
        sys.executable,
        "-m",
        "jupyterlab",
        *OFFLINE_OPTIONS,
        f"--ServerApp.root_dir={folder.parent}",
        f"--LabApp.default_url=/lab/tree/{folder.name}",
        *extra_args,
    ]
