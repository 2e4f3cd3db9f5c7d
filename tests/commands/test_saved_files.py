"""The JSON output and error messages of `meshlab incident ingest` and `incident events`."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from command_line import CliResult

LINE = "2026-05-01 10:00:07.250000 W | etcdserver: alarm NOSPACE raised by peer b2"


@pytest.fixture
def log_folder(tmp_path: Path) -> str:
    folder = tmp_path / "saved"
    folder.mkdir()
    (folder / "etcd-cp-2.log").write_text(f"{LINE}\n\nnobody knows this\n")
    (folder / "photo.png").write_bytes(b"\x89PNG\r\n\x1a\n" + bytes(200))
    return str(folder)


def test_ingest_counts_lines_per_file(
    meshlab: Callable[..., CliResult], log_folder: str, tmp_path: Path
) -> None:
    result = meshlab("incident", "ingest", log_folder, "-o", str(tmp_path / "out"), "--json")
    document = json.loads(result.stdout)
    assert (
        result.returncode,
        {"files", "unread", "clocks", "components", "from", "to"} <= set(document),
    ) == (
        0,
        True,
    )
    (log,) = document["files"]
    assert log == {
        "parser_errors": {},
        "path": "etcd-cp-2.log",
        "formats": ["etcd"],
        "lines": 3,
        "rows": 1,
        "blank": 1,
        "not_understood": 1,
    }
    assert [file["path"] for file in document["unread"]] == ["photo.png"]


def test_events_are_printed_as_json_lines(
    meshlab: Callable[..., CliResult], log_folder: str, tmp_path: Path
) -> None:
    meshlab("incident", "ingest", log_folder, "-o", str(tmp_path / "out"))
    line, unparsed = meshlab("incident", "events", str(tmp_path / "out"), "--json").stdout.splitlines()
    event = json.loads(line)
    assert json.loads(unparsed)["raw"] == "nobody knows this"
    assert set(event) == {"from", "to", "component", "kind", "text", "file", "line", "raw"}
    assert (event["raw"], event["component"]) == (LINE, "cp-2")


def test_malformed_map_option_is_rejected(
    meshlab: Callable[..., CliResult], log_folder: str, tmp_path: Path
) -> None:
    result = meshlab("incident", "ingest", log_folder, "-o", str(tmp_path / "out"), "--map", "i-0a1b")
    assert (result.returncode, "NAME=MACHINE" in result.stderr) == (2, True)


@pytest.mark.parametrize("args", [("ingest", "nofile", "-o", "out"), ("events", "nofolder")])
def test_missing_path_is_reported(
    meshlab: Callable[..., CliResult], args: tuple[str, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    result = meshlab("incident", *args)
    assert (result.returncode, args[1] in result.stderr, "Traceback" in result.stderr) == (2, True, False)
