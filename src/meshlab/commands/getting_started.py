"""The `demo` and `lab` commands, which run the end-to-end demo and open the notebooks."""

import json
import os
import shlex
import signal
import subprocess
import sys
from pathlib import Path
from typing import Annotated

import typer

from meshlab.base.environment.extras import require_modules
from meshlab.base.environment.user_cache import get_user_cache_dir
from meshlab.base.errors import CheckFailed, MeshlabError
from meshlab.commands.init import format_summary
from meshlab.commands.output import (
    Json,
    Overwrite,
    Verbose,
    ensure_writable,
    print_notice,
    print_result,
    update_status_line,
)

OFFLINE_OPTIONS = (
    "--LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate",
    "--LabApp.news_url=None",
)
"""Stop JupyterLab from fetching updates and news."""
PAGE_CONFIG = {"disabledExtensions": {"@jupyterlab/apputils-extension:announcements": True}}
"""Disable JupyterLab's news prompt, which would cover the first figure."""


def demo(
    output: Annotated[Path, typer.Option("--output", "-o", help="output directory")] = Path("out"),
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
