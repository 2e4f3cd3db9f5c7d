"""Interactive use of the CLI: escaping, line width, progress display and Ctrl-C."""

from __future__ import annotations

import json
import os
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest
from command_line import CliResult

from fakes.probe_samples import write_leader_failure
from meshlab.commands.incidents.watching import RecordingProgress
from meshlab.commands.output import show_activity
from meshlab.incident.record import SAMPLES_FILE
from meshlab.model.spec import reference
from support.clock import until

REFERENCE = "data/reference.yaml"
HOSTILE = "[/x] [bold]b[/bold] [link=http://evil]l[/link] \x1b[31mRED\x1b]0;own\x07"


@pytest.fixture
def hostile_spec(tmp_path: Path) -> str:
    """The reference design with markup and terminal commands in every source and in an instance type."""
    spec = tmp_path / "hostile.yaml"
    text = Path(REFERENCE).read_text(encoding="utf-8")
    text = text.replace("instance-type: m6i.xlarge", f"instance-type: {json.dumps('m6i[/x]')}")
    text = text.replace('source: "', 'source: "' + HOSTILE.replace("\x1b", "\\e").replace("\x07", "\\a"))
    spec.write_text(text, encoding="utf-8")
    return str(spec)


def has_no_control_characters(text: str) -> bool:
    return not any(ord(c) < 32 and c not in "\n" for c in text)


@pytest.mark.parametrize(
    "args",
    [
        ("show", "--sources"),
        ("show", "--format", "mermaid"),
        ("review",),
        ("cost", "--sources", "--samples", "100"),
    ],
)
def test_markup_and_escapes_in_spec_are_not_interpreted(
    meshlab: Callable[..., CliResult], hostile_spec: str, args: tuple[str, ...]
) -> None:
    """Otherwise `[/x]` raises a MarkupError, and escapes change the terminal's colour and title."""
    result = meshlab(args[0], hostile_spec, *args[1:])
    assert "Traceback" not in result.stderr
    assert has_no_control_characters(result.stdout) and has_no_control_characters(result.stderr)
    if args == ("show", "--sources"):
        assert "[/x] [bold]b[/bold] [link=http://evil]l[/link]" in " ".join(result.stdout.split())


@pytest.mark.parametrize("width", [50, 120])
@pytest.mark.parametrize("command", ["review", "show", "cost", "advise"])
def test_output_respects_columns_variable(
    meshlab: Callable[..., CliResult], monkeypatch: pytest.MonkeyPatch, command: str, width: int
) -> None:
    monkeypatch.setenv("COLUMNS", str(width))
    result = meshlab(command, REFERENCE)
    assert result.returncode == (1 if command == "review" else 0)  # it has an error on purpose
    long_lines = [line for line in result.stdout.splitlines() if len(line) > width]
    # Text without spaces, such as a URL, is not wrapped.
    assert all(" " not in line.strip() for line in long_lines)


def test_urls_are_shown_only_with_sources_option(meshlab: Callable[..., CliResult]) -> None:
    assert "https://" not in meshlab("cost", REFERENCE, "--samples", "100").stdout
    assert "https://" in meshlab("cost", REFERENCE, "--samples", "100", "--sources").stdout


def test_unknown_service_lists_available_services(meshlab: Callable[..., CliResult]) -> None:
    result = meshlab("availability", REFERENCE, "--service", "foo")
    assert result.returncode == 2
    assert "unknown service 'foo'; available: etcd, kubernetes-api, vault, solana" in result.stderr


def test_json_conflicts_with_yaml_format(meshlab: Callable[..., CliResult]) -> None:
    result = meshlab("show", REFERENCE, "--format", "yaml", "--json")
    assert result.returncode == 2
    assert "--format yaml" in result.document["error"]


@pytest.mark.parametrize(
    "args",
    [("nosuch",), ("simulate", REFERENCE), ("simulate", REFERENCE, "--replicates", "none"), ("lab", "-x")],
)
def test_usage_errors_are_printed_as_json(
    meshlab: Callable[..., CliResult], monkeypatch: pytest.MonkeyPatch, args: tuple[str, ...]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    result = meshlab(*args, "--json")
    assert result.returncode == 2
    assert result.document["exit_code"] == 2 and result.document["error"]


def test_emulate_status_succeeds_without_emulator(meshlab: Callable[..., CliResult]) -> None:
    result = meshlab("emulate", "status")
    assert (result.returncode, result.stderr) == (0, "")
    assert "no emulator" in result.stdout and "meshlab emulate up" in result.stdout
    assert meshlab("emulate", "status", "--json").document == {"up": False}


def test_missing_import_file_has_readable_error(meshlab: Callable[..., CliResult]) -> None:
    result = meshlab("import", "nosuch.md")
    assert result.returncode == 2
    assert "nosuch.md: no such file" in result.stderr
    assert "Errno" not in result.stderr


@pytest.fixture
def launched_commands(monkeypatch: pytest.MonkeyPatch) -> list[list[str]]:
    """The programs that `lab` would start."""
    from meshlab.commands import getting_started

    commands: list[list[str]] = []
    monkeypatch.setattr(getting_started, "run_server", lambda command, _: commands.append(command) or 0)
    return commands


def test_lab_forwards_unknown_options(
    meshlab: Callable[..., CliResult], monkeypatch: pytest.MonkeyPatch, launched_commands: list[list[str]]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert meshlab("lab", "--port", "8899", "--no-browser").returncode == 0
    assert meshlab("lab", "notebooks", "--ip=::").returncode == 0
    assert launched_commands[0][-3:] == ["--port", "8899", "--no-browser"]
    assert launched_commands[1][-1:] == ["--ip=::"]
    assert all("--LabApp.default_url=/lab/tree/notebooks" in command for command in launched_commands)


def test_lab_as_root_requires_allow_root(
    meshlab: Callable[..., CliResult], monkeypatch: pytest.MonkeyPatch, launched_commands: list[list[str]]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    result = meshlab("lab")
    assert result.returncode == 2 and "meshlab lab --allow-root" in result.stderr and not launched_commands
    assert meshlab("lab", "--allow-root").returncode == 0
    assert "--allow-root" in launched_commands[0]


def test_observe_rejects_zero_or_negative_duration(meshlab: Callable[..., CliResult]) -> None:
    for args in (("--for", "0s"), ("--for", "-5s"), ("--interval", "0ms")):
        result = meshlab("observe", REFERENCE, *args, "--target", "live")
        assert result.returncode == 2
        assert "positive duration" in result.stderr or "is not a duration" in result.stderr


class FakeTerminal:
    """A stream that reports being a terminal and records its output."""

    def __init__(self) -> None:
        self.text = ""

    def isatty(self) -> bool:
        return True

    def write(self, text: str) -> int:
        self.text += text
        return len(text)

    def flush(self) -> None:
        pass


def patch_terminal(monkeypatch: pytest.MonkeyPatch) -> FakeTerminal:
    """Replace stderr with a 40-column terminal for the rest of the test."""
    terminal = FakeTerminal()
    monkeypatch.setattr(sys, "stderr", terminal)
    monkeypatch.setenv("COLUMNS", "40")
    return terminal


def test_progress_line_fits_terminal_and_is_cleared(monkeypatch: pytest.MonkeyPatch) -> None:
    terminal = patch_terminal(monkeypatch)
    with RecordingProgress() as watching:
        watching(3.2, float("inf"), "mesh of master-1, vault of master-1, etcd of master-1")
        watching(4.0, 90.0, "")
    lines = terminal.text.split("\r")
    assert "\n" not in terminal.text
    assert lines[1].startswith("3 s, until Ctrl-C  no response: mesh") and lines[1].endswith("…\x1b[K")
    assert lines[2] == "4 s of 1 min 30 s\x1b[K"
    assert lines[-1] == "\x1b[K"
    assert all(len(line.removesuffix("\x1b[K")) < 40 for line in lines)


class FastEvent(threading.Event):
    """An event whose timeouts pass a hundred times faster."""

    def wait(self, timeout: float | None = None) -> bool:
        return super().wait(timeout and timeout / 100)


def test_activity_is_shown_only_for_slow_work_on_a_tty(monkeypatch: pytest.MonkeyPatch) -> None:
    terminal = patch_terminal(monkeypatch)
    with monkeypatch.context() as patch:
        patch.setattr(
            "meshlab.commands.output.threading", SimpleNamespace(Event=FastEvent, Thread=threading.Thread)
        )
        with show_activity("solving"):
            until(lambda: "solving" in terminal.text, "a terminal is told that the work goes on")
    assert terminal.text.endswith("\r\x1b[K")
    terminal.text = ""
    with show_activity("solving"):
        pass
    assert terminal.text == ""
    monkeypatch.setattr(terminal, "isatty", lambda: False, raising=False)
    with show_activity("solving"):
        pass
    assert terminal.text == ""


@pytest.fixture(scope="module")
def raw_recording(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with only the probe samples of a recording in which master-1 failed."""
    return write_leader_failure(tmp_path_factory.mktemp("night"))


@pytest.mark.long
def test_incident_output_is_short_and_leads_with_cause(
    meshlab: Callable[..., CliResult], raw_recording: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "100")
    monkeypatch.setattr("meshlab.commands.incidents.watching.LOG_INTERVAL_S", float("inf"))
    refused = meshlab("incident", str(raw_recording))
    assert refused.returncode == 2 and "--spec SPEC" in refused.stderr
    result = meshlab("incident", str(raw_recording), "--spec", REFERENCE)
    assert result.returncode == 0, result.stderr
    assert result.stderr == ""
    text = " ".join(result.stdout.split())
    assert text.startswith("vault and etcd were unavailable for up to 8 seconds. Ongoing: master-1 is down")
    assert "restore power or connectivity to master-1" in text
    assert len(result.stdout.splitlines()) <= 25
    assert "the probes show it" in " ".join(meshlab("incident", str(raw_recording), "--all").stdout.split())


def test_observe_records_until_interrupted_by_default(
    meshlab: Callable[..., CliResult], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    import meshlab.incident.watch as watching
    from meshlab.incident.collect.observe.connections import ObserverConnections

    durations: list[float] = []

    def watch(topology, target, folder, *, seconds, progress, **_):  # type: ignore[no-untyped-def]
        durations.append(seconds)

        def interrupt(*args: object) -> None:
            raise KeyboardInterrupt

        return watching.record_cluster(
            ObserverConnections(reference()), folder, seconds, gather=False, progress=interrupt
        )

    monkeypatch.setattr(watching, "watch", watch)
    monkeypatch.setattr("meshlab.commands.incidents.watching.resolve_target", lambda *_: None)
    monkeypatch.setattr("meshlab.live.omni.accounts.create_omni_probe", lambda _: None)
    result = meshlab("observe", REFERENCE, "-o", str(tmp_path / "i"))
    assert result.returncode == 0, result.stderr
    assert durations == [float("inf")]
    assert "everything was up" in result.stdout and f"meshlab incident {tmp_path / 'i'}" in result.stdout
    assert (tmp_path / "i" / "incident.json").exists()


@pytest.mark.parametrize("as_json", [False, True], ids=["people", "programs"])
def test_watch_saves_recording_on_ctrl_c(
    meshlab: Callable[..., CliResult], monkeypatch: pytest.MonkeyPatch, tmp_path: Path, as_json: bool
) -> None:
    import meshlab.incident.watch as watching
    from meshlab.incident.collect.observe.connections import ObserverConnections

    def watch(topology, target, folder, *, seconds, progress, allow_unreachable, **_):  # type: ignore[no-untyped-def]
        assert allow_unreachable, "an incident is watched also where nothing answers yet"

        def interrupt(*args: object) -> None:
            progress(*args)
            raise KeyboardInterrupt

        return watching.record_cluster(
            ObserverConnections(reference()), folder, seconds, gather=False, progress=interrupt
        )

    monkeypatch.setattr(watching, "watch", watch)
    monkeypatch.setattr("meshlab.commands.incidents.watching.resolve_target", lambda *_: None)
    monkeypatch.setattr("meshlab.live.omni.accounts.create_omni_probe", lambda _: None)
    output = tmp_path / "i"
    result = meshlab("incident", "watch", REFERENCE, "-o", str(output), *["--json"] * as_json)
    assert result.returncode == 0, result.stderr
    assert f"the incident is in {output}: meshlab incident {output}" in result.stdout
    assert (output / "incident.json").exists()
    assert not as_json or json.loads(result.stdout.splitlines()[-1])["incident"] == str(output)


@pytest.mark.parametrize(
    "has_samples", [True, False], ids=["while logs are collected", "before the watch began"]
)
def test_aborted_watch_reports_folder_only_with_samples(
    meshlab: Callable[..., CliResult], monkeypatch: pytest.MonkeyPatch, tmp_path: Path, has_samples: bool
) -> None:
    def interrupt_watch(topology: object, target: object, folder: Path, **_: object) -> None:
        if has_samples:
            (folder / SAMPLES_FILE).write_text("")
        raise KeyboardInterrupt

    monkeypatch.setattr("meshlab.incident.watch.watch", interrupt_watch)
    monkeypatch.setattr("meshlab.commands.incidents.watching.resolve_target", lambda *_: None)
    monkeypatch.setattr("meshlab.live.omni.accounts.create_omni_probe", lambda _: None)
    result = meshlab("incident", "watch", REFERENCE, "-o", str(tmp_path / "i"))
    assert result.returncode == 130
    assert (f"the incident is in {tmp_path / 'i'}" in result.stderr) == has_samples
