"""The command-line application: command registration and top-level error handling.

Exit codes: 0 success; 1 a check failed; 2 invalid input; 3 a live system failed and the run can be resumed.
"""

import io
import json
import os
import platform
import sys
from collections.abc import Callable
from copy import copy
from functools import cache
from typing import Annotated, Any

import typer

from meshlab import __version__
from meshlab.base.environment.extras import to_missing_extra_error
from meshlab.base.errors import MeshlabError
from meshlab.base.messages.call_log import enable_call_log
from meshlab.base.parsing import LIMITS_ENV_VAR, Limits
from meshlab.commands import check, ctrl_c, design, getting_started, init, simulate, snapshot
from meshlab.commands import emulate as emulation
from meshlab.commands.bringup import credentials as credential_commands
from meshlab.commands.bringup import doctor, drift, export, journals, media, pause, state
from meshlab.commands.bringup import plans as plan_commands
from meshlab.commands.bringup import status as cluster_status
from meshlab.commands.capacity import availability, cost, explore, forecast, latency, report, savings
from meshlab.commands.helptext import Command, Group
from meshlab.commands.incidents import advising, injecting, watching
from meshlab.commands.incidents import evidence as evidence_commands
from meshlab.commands.incidents import group as incidents
from meshlab.commands.output import print_error, print_notice
from meshlab.commands.system_errors import to_user_error
from meshlab.commands.validation import calibration, validation

app = typer.Typer(
    name="meshlab",
    cls=Group,
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    rich_markup_mode="markdown",
    context_settings={"help_option_names": ["-h", "--help"]},
)
COMMANDS: dict[str, dict[str, Callable[..., None]]] = {
    "Start": {
        "init": init.init,
        "lab": getting_started.lab,
        "demo": getting_started.demo,
    },
    "Core": {
        "capacity": forecast.capacity,
        "availability": availability.availability,
        "fail": simulate.fail,
        "simulate": simulate.simulate,
        "check": check.check,
        "plan": plan_commands.plan,
        "status": cluster_status.status,
        "triage": evidence_commands.triage,
    },
    "Design": {
        "import": design.import_,
        "show": design.show,
        "review": design.review,
    },
    "Capacity": {
        "latency": latency.latency,
        "cost": cost.cost,
        "report": report.report,
    },
    "Bring-up": {
        "doctor": doctor.doctor,
        "apply": plan_commands.apply,
        "pause": pause.pause,
        "drift": drift.drift,
        "destroy": plan_commands.destroy,
    },
    "Incident": {
        "snapshot": snapshot.snapshot,
        "diff": snapshot.diff,
        "observe": watching.observe,
    },
    "Operations": {
        "media": media.media,
        "credentials": credential_commands.credentials,
        "backup": credential_commands.backup,
        "restore": credential_commands.restore,
        "share": state.share,
        "journal": journals.journal,
    },
    "Specialist": {
        "rightsize": savings.rightsize,
        "headroom": savings.headroom,
        "explore": explore.explore,
        "export": export.export,
        "advise": advising.advise,
        "validate": validation.validate,
        "calibrate": calibration.calibrate,
    },
}
"""The commands by help section, in the order of `--help`. "Core" has the counterparts of docs/core.md's calls."""
GROUPS = {"Incident": {"incident": incidents.app}, "Bring-up": {"emulate": emulation.app}}
"""The command groups, which are listed last in their help sections."""
PASS_THROUGH_SETTINGS = {"allow_extra_args": True, "ignore_unknown_options": True}
"""Click settings with which `lab` forwards unknown options to JupyterLab."""
for section, commands in COMMANDS.items():
    for name, group in GROUPS.get(section, {}).items():
        app.add_typer(group, name=name, rich_help_panel=section)
    for name, command in commands.items():
        settings = PASS_THROUGH_SETTINGS if name == "lab" else None
        app.command(name, rich_help_panel=section, context_settings=settings)(command)
emulation.app.command()(injecting.inject)
for group in (app, incidents.app, emulation.app):
    for registered in group.registered_commands:
        registered.cls = Command


def _print_version(requested: bool) -> None:
    if requested:
        print(f"meshlab {__version__}, Python {platform.python_version()}")
        raise typer.Exit


@app.callback()
def meshlab(
    version: Annotated[
        bool,
        typer.Option(
            "--version", is_eager=True, callback=_print_version, help="show the meshlab and Python versions"
        ),
    ] = False,
    limits: Annotated[
        str,
        typer.Option(
            "--limits",
            metavar="size=200MB,…",
            envvar=LIMITS_ENV_VAR,
            help="raise the limits on input files: size, depth, values, time",
        ),
    ] = "",
    debug: Annotated[
        bool, typer.Option("--debug", help="log each call to a live system on stderr, without secrets")
    ] = False,
) -> None:
    """Plan, bring up and diagnose a Talos Kubernetes cluster that runs Solana, Ethereum and Tron nodes.

    Start with `meshlab init my-cluster --from hardened`, and open its notebooks with `meshlab lab`.
    Or ask the bundled design a question: `meshlab fail hardened worker-2`.
    """
    if debug:
        enable_call_log()
    Limits().with_overrides(limits)
    if limits:
        os.environ[LIMITS_ENV_VAR] = limits  # inherited by runners and other child processes


@cache
def _build_root_command(name: str = "") -> Callable[..., Any]:
    """Build the command line, with only the command `name` if there is one. Building all takes 0.2 s."""
    selected = copy(app)
    if commands := [command for command in app.registered_commands if command.name == name]:
        selected.registered_commands = commands
        selected.registered_groups = []
    return typer.main.get_command(selected)


def _use_utf8_when_redirected() -> None:
    """Replace the legacy code page that Windows uses for files and pipes: it lacks characters of meshlab's output."""
    if sys.platform == "win32":
        for stream in (sys.stdout, sys.stderr):
            if isinstance(stream, io.TextIOWrapper):
                stream.reconfigure(encoding="utf-8", errors=stream.errors)


def main() -> None:
    """Run the command line. Invalid input produces a message and exit code 2, never a traceback."""
    ctrl_c.install()
    _use_utf8_when_redirected()
    try:
        status = _build_root_command(*sys.argv[1:2])(standalone_mode=False)
        if status == 130:  # Typer's exit status after Ctrl-C
            print_notice("interrupted")
        sys.exit(status if isinstance(status, int) else 0)
    except MeshlabError as error:
        print_error(error)
        sys.exit(error.exit_code)
    except ModuleNotFoundError as error:
        missing_extra = to_missing_extra_error(error)
        print_error(missing_extra)
        sys.exit(missing_extra.exit_code)
    except KeyboardInterrupt, typer.Abort:
        print_notice("interrupted")
        sys.exit(130)
    except Exception as error:
        code, show = getattr(error, "exit_code", None), getattr(error, "show", None)
        user_error = to_user_error(error)
        if user_error is not None:
            print_error(user_error)
            sys.exit(user_error.exit_code)
        if code is None or show is None:
            raise
        show()
        if "--json" in sys.argv:
            format_message = getattr(error, "format_message", None)
            print(
                json.dumps(
                    {"error": format_message() if format_message else str(error), "exit_code": code}, indent=2
                )
            )
        sys.exit(code)


if __name__ == "__main__":
    main()
