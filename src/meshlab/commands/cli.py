"""The command-line application: command registration and top-level error handling.

Exit codes: 0 success; 1 a check failed; 2 invalid input; 3 a live system failed and the run can be resumed.
"""

import errno
import io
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
from meshlab.base.errors import InputError, MeshlabError
from meshlab.base.messages.call_log import enable_call_log
from meshlab.base.parsing import LIMITS_ENV_VAR, Limits
from meshlab.commands import ctrl_c, design, emulate, getting_started, simulate, snapshot
from meshlab.commands.bringup import (
    credentials,
    doctor,
    drift,
    export,
    journals,
    media,
    pause,
    plans,
    sharing,
    status,
)
from meshlab.commands.capacity import availability, cost, explore, forecast, latency, report, savings
from meshlab.commands.helptext import Command, Group, describe_similar
from meshlab.commands.incidents import advising, evidence, watching
from meshlab.commands.incidents import group as incidents
from meshlab.commands.output import print_error, print_json, print_notice
from meshlab.commands.validation import calibration, validation

COMMANDS: dict[str, dict[str, Callable[..., None] | typer.Typer]] = {
    "Start": {
        "init": getting_started.init,
        "lab": getting_started.lab,
        "demo": getting_started.demo,
        "import": design.import_,
        "show": design.show,
    },
    "Capacity planning": {
        "explore": explore.explore,
        "capacity": forecast.capacity,
        "availability": availability.availability,
        "fail": simulate.fail,
        "simulate": simulate.simulate,
        "check": design.check,
        "review": design.review,
        "latency": latency.latency,
        "cost": cost.cost,
        "report": report.report,
        "headroom": savings.headroom,
        "rightsize": savings.rightsize,
        "calibrate": calibration.calibrate,
        "validate": validation.validate,
    },
    "Bring-up": {
        "plan": plans.plan,
        "apply": plans.apply,
        "export": export.export,
        "status": status.status,
        "emulate": emulate.app,
        "doctor": doctor.doctor,
        "drift": drift.drift,
        "pause": pause.pause,
        "destroy": plans.destroy,
        "media": media.media,
        "credentials": credentials.credentials,
        "backup": credentials.backup,
        "restore": credentials.restore,
        "share": sharing.share,
        "journal": journals.journal,
    },
    "Post-mortems": {
        "triage": evidence.triage,
        "incident": incidents.app,
        "advise": advising.advise,
        "snapshot": snapshot.snapshot,
        "diff": snapshot.diff,
        "observe": watching.observe,
    },
}
"""The commands and groups by job, in the order of `--help`: the main ones first."""
PASS_THROUGH_SETTINGS = {"allow_extra_args": True, "ignore_unknown_options": True}
"""Click settings with which `lab` forwards unknown options to JupyterLab."""
_INTERRUPTED = 130
"""The exit code after Ctrl-C, which Typer also returns."""
_FILESYSTEM_ERRNOS = {
    errno.EACCES,
    errno.EPERM,
    errno.EROFS,
    errno.ENOSPC,
    errno.EDQUOT,
    errno.ENOTDIR,
    errno.EISDIR,
    errno.ENAMETOOLONG,
    errno.ELOOP,
    errno.EFBIG,
    errno.EIO,
}


class RootGroup(Group):
    """Lists the commands in the order of `COMMANDS`. Typer would put the groups last."""

    def list_commands(self, ctx: Any) -> list[str]:
        return [name for commands in COMMANDS.values() for name in commands if name in self.commands]


app = typer.Typer(
    name="meshlab",
    cls=RootGroup,
    no_args_is_help=True,
    pretty_exceptions_enable=False,
    rich_markup_mode="markdown",
    context_settings={"help_option_names": ["-h", "--help"]},
)
for section, commands in COMMANDS.items():
    for name, command in commands.items():
        if isinstance(command, typer.Typer):
            app.add_typer(command, name=name, rich_help_panel=section)
        else:
            settings = PASS_THROUGH_SETTINGS if name == "lab" else None
            app.command(name, rich_help_panel=section, context_settings=settings)(command)
for prefix, group in {"": app, "incident ": incidents.app, "emulate ": emulate.app}.items():
    for registered in group.registered_commands:
        registered.cls = Command
        registered.epilog = describe_similar(f"{prefix}{registered.name}")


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
    Or ask the bundled design a question: `meshlab fail hardened worker-2`. Each job lists its main commands first.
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
        code = _build_root_command(*sys.argv[1:2])(standalone_mode=False)
    except KeyboardInterrupt, typer.Abort:
        code = _INTERRUPTED
    except Exception as error:
        code = _report_error(error)
    if code == _INTERRUPTED:
        print_notice("interrupted")
    sys.exit(code if isinstance(code, int) else 0)


def _report_error(error: Any) -> int:
    """Print an error that the user can act on, and return its exit code. Any other is a bug, and is raised again."""
    if user_error := to_user_error(error):
        print_error(user_error)
        return user_error.exit_code
    if not hasattr(error, "format_message"):  # Typer does not export the classes of its usage errors.
        raise error
    error.show()
    if "--json" in sys.argv:
        print_json({"error": error.format_message(), "exit_code": error.exit_code})
    return int(error.exit_code)


def to_user_error(error: BaseException) -> MeshlabError | None:
    """Return an error that the user can act on, or None if the failure is a bug in meshlab."""
    if isinstance(error, MeshlabError):
        return error
    if isinstance(error, ModuleNotFoundError):
        return to_missing_extra_error(error)
    if isinstance(error, OSError) and error.errno in _FILESYSTEM_ERRNOS:
        path = os.fsdecode(error.filename) if isinstance(error.filename, (str, bytes)) else "a file"
        reason = (error.strerror or str(error)).lower()
        hint = "check free space and permissions, or use another path ($MESHLAB_STATE for state)"
        return InputError.single(path, reason, hint)
    if isinstance(error, RecursionError):
        return InputError.single("the input", "is nested too deeply or refers to itself", "reduce nesting")
    if isinstance(error, MemoryError):
        return InputError.single("the input", "needs more memory than is available", "reduce its size")
    return None


if __name__ == "__main__":
    main()
