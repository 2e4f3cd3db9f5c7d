"""Printing and file helpers shared by all commands. Results go to stdout; progress and errors to stderr."""

from __future__ import annotations

import json
import os
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, replace
from errno import EISDIR
from pathlib import Path
from tempfile import TemporaryFile
from typing import TYPE_CHECKING, Any

from meshlab.base.environment.extras import MissingExtra
from meshlab.base.errors import InputError, MeshlabError
from meshlab.base.folders import explain_write_errors, keep_backup, lock_folder, replacing_file
from meshlab.base.folders.access import describe_read_only, is_read_only
from meshlab.base.messages.sanitize import sanitize_text, shorten
from meshlab.base.units import humanize_duration
from meshlab.views.terminal import format_for_terminal, get_terminal_width

if TYPE_CHECKING:
    from meshlab.capacity.progress import Progress
    from meshlab.live.target import Target
    from meshlab.model import Topology

_SHARED_ARGUMENTS = ("budget", "growth", "load", "replicates", "samples", "seed", "workers")
"""Python arguments whose command-line option has the same name."""


def print_error(error: MeshlabError) -> None:
    """Print an error on stderr and, with ``--json``, also as JSON on stdout."""
    print_notice("\n".join([str(error), *getattr(error, "__notes__", ())]))
    if "--json" not in sys.argv:
        return
    document: dict[str, Any] = {"error": str(error), "exit_code": error.exit_code, **error.details}
    if isinstance(error, InputError):
        document["problems"] = list(map(asdict, error.problems))
    print_json(document)


def print_notice(text: str) -> None:
    """Print progress or a warning on stderr, so that stdout contains only the result."""
    print(format_for_terminal(text, sys.stderr), file=sys.stderr, flush=True)


@contextmanager
def progress_bar(label: str) -> Iterator[Progress]:
    """Yield a callback that updates a progress bar. The bar is hidden unless stderr is a terminal."""
    from tqdm import tqdm

    with tqdm(total=0, desc=label, file=sys.stderr, leave=False, disable=not sys.stderr.isatty()) as bar:

        def update(done: int, total: int, current_step: str) -> None:
            bar.total = total
            bar.n = done
            bar.set_postfix_str(current_step)

        yield update


def print_json(document: Any) -> None:
    """Print the document that ``--json`` asks for."""
    print(json.dumps(document, indent=2))


def print_result(document: Any, as_json: bool, text: str) -> None:
    """Print `document` as JSON, or `text` formatted for the terminal."""
    print(json.dumps(document, indent=2) if as_json else format_for_terminal(text))


def print_text(text: str) -> None:
    """Print a result's text, formatted for the terminal."""
    print(format_for_terminal(text))


def print_unwrapped(text: str) -> None:
    """Print machine-readable text, such as YAML or Mermaid, without wrapping its lines."""
    print(sanitize_text(text))


def update_status_line(text: str) -> None:
    """Overwrite the status line on a terminal. An empty string clears it."""
    if not sys.stderr.isatty():
        return
    max_width = get_terminal_width(sys.stderr) - 1
    line = sanitize_text(text, single_line=True)
    line = shorten(line, max_width)
    print(f"\r{line}\x1b[K", end="", file=sys.stderr, flush=True)  # ESC [K erases the rest of the line


@contextmanager
def show_activity(label: str) -> Iterator[None]:
    """Show a label and the elapsed time on a terminal, once the block has run for 1.5 seconds."""
    if not sys.stderr.isatty():
        yield
        return
    finished = threading.Event()

    def show() -> None:
        start = time.monotonic()
        delay_s = 1.5
        while not finished.wait(delay_s):
            delay_s = 0.5
            update_status_line(f"{label} … {humanize_duration(round(time.monotonic() - start))}")
        if delay_s != 1.5:  # the label was shown, so clear it
            update_status_line("")

    thread = threading.Thread(target=show, name="working", daemon=True)
    thread.start()
    try:
        yield
    finally:
        finished.set()
        thread.join()


def split_list_option(values: list[str] | None) -> list[str]:
    """Return the items of a comma-separated option, which may also be repeated."""
    return [item.strip() for value in values or () for item in value.split(",") if item.strip()]


def parse_duration_option(option: str, text: str, hint: str) -> float:
    """Parse an option's positive duration to seconds."""
    from meshlab.api import arguments

    return arguments.parse_duration(option, text, hint=hint)


@contextmanager
def errors_as_options(**options: str) -> Iterator[None]:
    """Make errors from `meshlab.api` name the command-line option instead of the Python argument.

    `options` maps the arguments whose option has a different name, such as ``fail="--without"``.
    """
    options = {name: f"--{name}" for name in _SHARED_ARGUMENTS} | options
    try:
        yield
    except InputError as error:
        if not any(problem.file in options for problem in error.problems):
            raise
        raise InputError(
            replace(problem, file=options.get(problem.file, problem.file)) for problem in error.problems
        ) from None


def ensure_writable(file: Path | None, *, folder: bool = False) -> None:
    """Check that an output path is writable before slow work starts. With `folder`, create the directory.

    Raises
    ------
    InputError
        The path has the wrong type, its parent is missing, permission is denied, or the disk is full.
    """
    if file is None:
        return
    with explain_write_errors(file):
        if folder:
            file.mkdir(parents=True, exist_ok=True)
        elif file.is_dir():
            raise IsADirectoryError(EISDIR, "is a directory")
        elif file.exists() and not file.is_file():
            return  # a device or a pipe, such as /dev/stdout, cannot be tested in advance
        elif is_read_only(file.resolve()):
            raise InputError([describe_read_only(file)])
        with TemporaryFile(dir=file if folder else file.parent, prefix=".meshlab-") as probe:
            probe.write(b"\0" * 4096)  # an empty file would not reveal a full disk
            probe.flush()


def check_plot_file(plot: Path | None) -> None:
    """Check that the file of ``--plot`` is writable, and that its suffix names an image format."""
    if plot and plot.suffix.lower() not in (".png", ".svg", ".pdf"):
        raise InputError.single(
            "--plot", f"cannot tell the format of {plot}", "end it with .png, .svg or .pdf"
        )
    ensure_writable(plot)


def write_figure(file: Path, figure: Any, image_format: str | None = None) -> None:
    """Write a figure as `open_output` does, by default in the format of the file's suffix."""
    # The draft of a symbolic link is named after its target, whose suffix may differ.
    with open_output(file) as draft:
        figure.savefig(draft, dpi=150, format=image_format or file.suffix[1:].lower())


def write_output(file: Path, text: str) -> None:
    """Write a UTF-8 text file as `open_output` does."""
    with open_output(file) as path:
        path.write_text(text, encoding="utf-8")


@contextmanager
def open_output(file: Path) -> Iterator[Path]:
    """Yield the path to write an output to. A file is replaced in one step, and a device or a pipe is written directly.

    Raises
    ------
    InputError
        The file is read-only, or cannot be written.
    """
    # The shell may have redirected /dev/stdout to a regular file, which it still has open.
    is_descriptor = file.absolute().as_posix().startswith(("/dev/std", "/dev/fd/", "/proc/"))
    if is_descriptor or (file.exists() and not file.is_file()):
        with explain_write_errors(file):
            yield file
    else:
        with replacing_file(file) as draft:
            yield draft


def load_topology(spec: Path) -> Topology:
    """Load a spec and its usage. For a file in an importable format, the error suggests `meshlab import`."""
    from meshlab.model.spec import load

    try:
        with show_activity("reading the spec"):
            topology = load(spec)
    except InputError:
        from meshlab.importers.table import detect_format

        notation = detect_format(spec) if spec.is_file() else ""
        if not notation:
            raise
        hint = f"convert it: `meshlab import {spec} -o cluster.yaml`"
        raise InputError.single(spec, f"expected a meshlab spec, found {notation}", hint, 1) from None
    if not topology.tables.usage:
        return topology
    from meshlab.capacity.inputs import with_spec_usage

    with show_activity("reading usage"):
        return with_spec_usage(topology)


def resolve_target(name: str, topology: Topology, *, download: bool = True) -> Target:
    """Resolve ``--target``, and `download` its shared state. ``embedded`` selects this cluster's emulator."""
    from meshlab.live.target_lookup import target_for

    if name != "embedded":
        target = target_for(name, topology)
        if target.state is not None:
            from meshlab.provision.run.handover import try_download_state
            from meshlab.provision.state.shared.sync import require_own_directory

            require_own_directory(target, topology.name)
            if download and (problem := try_download_state(target, topology.name)):
                print_notice(f"warning: {problem}")
        return target
    try:
        from meshlab.emulate import running
    except MissingExtra as error:
        raise MissingExtra(
            f"the default target is the emulator; pass --target FILE for a real cluster. For the emulator, {error}"
        ) from None
    return running.target_for(topology)


def format_spec(topology: Topology, output: Path | None, sources: Iterable[Path]) -> str:
    """Return the text of a spec. If it replaces a spec among its `sources`, that one's layout and comments are kept."""
    from meshlab.base.parsing import YAML_LIMITS, read_text
    from meshlab.model.spec import dump, parse
    from meshlab.model.spec.rewrite import dump_like

    if output and os.path.realpath(output) in map(os.path.realpath, sources):
        with suppress(InputError):  # the source is not a spec
            text = read_text(output, YAML_LIMITS)
            parse(text, str(output))
            return dump_like(replace(topology, origin=str(output)), text, str(output), {}).text
    return dump(topology)


def write_spec(output: Path, text: str) -> None:
    """Write a spec. If the file has another text, keep a backup and say where."""
    with lock_folder(Path(os.path.realpath(output)).parent):
        backup = keep_backup(output, text.encode())
        write_output(output, text)
    if backup:
        print_notice(f"The previous {output} is in {backup}.")
