"""The parsers reject special, oversized, deeply nested and badly encoded files with a clear error."""

from __future__ import annotations

import json
import os
import socket
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.base.parsing import (
    LIMITS_ENV_VAR,
    Limits,
    iter_file_chunks,
    parse_json,
    parse_yaml,
    read_bytes,
    read_json,
    read_json_lines,
    read_text,
    yaml_text,
)
from meshlab.base.parsing.table import read_table
from meshlab.model import InputError
from meshlab.model.spec import load


def assert_rejected(call: Callable[[], object], *words: str) -> InputError:
    with pytest.raises(InputError) as caught:
        call()
    for word in words:
        assert word in str(caught.value)
    assert caught.value.exit_code == 2
    return caught.value


def test_named_pipe_is_rejected_without_blocking(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "spec.yaml")
    assert_rejected(lambda: load(tmp_path / "spec.yaml"), "named pipe")


@pytest.mark.parametrize("device", ["/dev/zero", "/dev/urandom", "/dev/full"])
def test_device_and_symlink_to_device_are_rejected(device: str, tmp_path: Path) -> None:
    assert_rejected(lambda: load(device), "is a device")
    (tmp_path / "link.yaml").symlink_to(device)
    assert_rejected(lambda: load(tmp_path / "link.yaml"), "is a device")


def test_folder_and_socket_are_rejected(tmp_path: Path) -> None:
    assert_rejected(lambda: read_text(tmp_path), "is a folder")
    with socket.socket(socket.AF_UNIX) as listener:
        os.chdir(tmp_path)  # Unix socket paths have a short length limit.
        listener.bind("s")
        assert_rejected(lambda: read_text("s"), "is a socket")


def test_invalid_paths_have_helpful_errors(tmp_path: Path) -> None:
    (tmp_path / "cluster.yaml").write_text("")
    assert_rejected(
        lambda: read_text(tmp_path / "clustre.yaml"), "no such file", "did you mean", "cluster.yaml"
    )
    assert_rejected(lambda: read_text(tmp_path / "none" / "x"), "none does not exist")
    assert_rejected(lambda: read_text(tmp_path / "a\0b"), "cannot be read")
    assert_rejected(lambda: read_text(tmp_path / ("x" * 300)), "cannot be read: file name too long")


def test_process_substitution_is_read_to_eof() -> None:
    read_fd, write_fd = os.pipe()
    writer = threading.Thread(target=lambda: (os.write(write_fd, b"a: 1\n"), os.close(write_fd)))
    writer.start()
    assert read_text(f"/dev/fd/{read_fd}") == "a: 1\n"
    writer.join()
    os.close(read_fd)


def test_unclosed_pipe_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(LIMITS_ENV_VAR, "time=50ms")
    read_fd, write_fd = os.pipe()
    assert_rejected(lambda: read_text(f"/dev/fd/{read_fd}"), "timed out after 0.05 s", "--limits time=")
    os.close(read_fd)
    os.close(write_fd)


def test_size_error_explains_how_to_raise_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "big.yaml"
    path.write_bytes(b"#" * (9 * 2**20))
    assert_rejected(lambda: load(path), "is 9 MiB", "limit is 8 MiB", "meshlab --limits size=200MB")
    monkeypatch.setenv(LIMITS_ENV_VAR, "size=20MB")
    assert_rejected(lambda: load(path), "YAML mapping")


def test_size_limit_applies_to_proc_files(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Files in /proc report a size of 0."""
    monkeypatch.setenv(LIMITS_ENV_VAR, "size=10B")
    assert_rejected(lambda: read_bytes("/proc/self/smaps"), "larger than 10 B")


def test_chunked_read_ignores_env_overrides(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "etcd.log"
    path.write_bytes(b"x" * 3_000_000)
    monkeypatch.setenv(LIMITS_ENV_VAR, "size=10B")
    assert [len(part) for part in iter_file_chunks(path, Limits())] == [
        1 << 20,
        1 << 20,
        3_000_000 - (2 << 20),
    ]
    assert_rejected(lambda: next(iter_file_chunks(path, Limits(size=1e6))), "limit is 976.6 KiB")
    assert_rejected(lambda: next(iter_file_chunks(tmp_path, Limits())), "is a folder")


@pytest.mark.parametrize("read", [read_text, read_table])
@pytest.mark.parametrize("encoding", ["utf-16", "cp1251"])
def test_other_encodings_are_refused_with_advice(read, encoding: str, tmp_path: Path) -> None:
    path = tmp_path / "hosts.csv"
    path.write_text("host,site\nwk-1,Москва\n", encoding=encoding)
    problem = assert_rejected(lambda: read(path), "not UTF-8 text").problems[0]
    assert problem.hint.startswith("save the file as UTF-8")


def test_invalid_utf8_reports_position(tmp_path: Path) -> None:
    path = tmp_path / "latin.yaml"
    path.write_bytes("eins: 1\nzwei: für\n".encode("latin-1"))
    problem = assert_rejected(lambda: load(path), "not UTF-8 text: invalid byte 0xfc").problems[0]
    assert (problem.line, problem.column) == (2, 8)


@pytest.mark.parametrize(
    "text",
    ["[" * 5_000, '{"a":' * 5_000, "[" * 101 + "]" * 101, '{"a": [' * 60 + "]}" * 60],
)
def test_deeply_nested_json_reports_line(text: str) -> None:
    problem = assert_rejected(lambda: parse_json(f'{{"x":\n{text}}}', "f.json")).problems[0]
    assert problem.line == 2
    assert "nests deeper than 100" in problem.message


def test_json_at_depth_limit_is_accepted() -> None:
    assert parse_json("[" * 100 + "]" * 100, "f") is not None


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ('{\n"a": NaN}', "NaN is not a finite number"),
        ('{\n"a": 1e999}', "1e999 is not a finite number"),
        ('{\n"a": -Infinity}', "-Infinity is not a finite number"),
        ('{\n"a": ' + "9" * 5_000 + "}", "is not a finite number"),
        ('{"a": 1,\n"a": 2}', 'duplicate key "a"'),
        ('{\n"a" 1}', "expecting ':' delimiter"),
    ],
)
def test_invalid_json_reports_line(text: str, words: str) -> None:
    assert assert_rejected(lambda: parse_json(text, "f.json"), words).problems[0].line == 2


def test_json_lines_tolerates_only_truncated_last_line(tmp_path: Path) -> None:
    path = tmp_path / "rows.jsonl"
    path.write_text('{"a": 1}\n\n{"a": 2}\n{"a"')
    assert assert_rejected(lambda: list(read_json_lines(path)), "not JSON").problems[0].line == 4
    assert [line for line, _ in read_json_lines(path, allow_truncated=True)] == [1, 3]
    path.write_text('{"a": 1}\n{"b\n{"a": 2}\n')
    assert (
        assert_rejected(lambda: list(read_json_lines(path, allow_truncated=True)), "not JSON")
        .problems[0]
        .line
        == 2
    )
    path.write_text("[" * 9_000 + "\n")
    assert assert_rejected(lambda: list(read_json_lines(path)), "").problems[0].line == 1


ALIAS_BOMB = "a: &a [x, x, x, x, x, x, x, x, x, x]\n" + "".join(
    f"{new}: &{new} [{', '.join([f'*{old}'] * 10)}]\n"
    for old, new in zip("abcdefgh", "bcdefghi", strict=True)
)


@pytest.mark.parametrize(
    ("text", "line", "words"),
    [
        ("a: " + "[" * 300, 1, "nests deeper than 100"),
        ("a:\n" + "".join("  " * i + "- \n" for i in range(1, 300)), 101, "nests deeper than 100"),
        (ALIAS_BOMB, 6, "250000 values"),
        ("a: &a {<<: *a}", 1, "recursive"),
        ("a: &a\n  - *a", 2, "recursive"),
        (
            "a: &a0 [x]\n" + "".join(f"b{i}: &a{i + 1} [*a{i}]\n" for i in range(200)),
            100,
            "nests deeper than 100",
        ),
        ("a: 1\nb: !!python/object:os.system x", 2, "tag 'python/object:os.system'"),
        ("a: 1\n[x, y]: 2", 2, "scalar"),
        ("a: 1\na: 2", 2, 'duplicate key "a"'),
        ("a: 1\nb: \x07", 2, "U+0007"),
        ("a: 1\n<<: 2", 2, "`<<` needs a map"),
        ("a: *b", 1, "undefined alias 'b'"),
        ("%YAML 1.1.1\n---\na: 1", 1, "not YAML"),
    ],
)
def test_invalid_yaml_reports_line(text: str, line: int, words: str) -> None:
    assert assert_rejected(lambda: parse_yaml(text, "f.yaml"), words).problems[0].line == line


def test_scalars_follow_yaml_1_2() -> None:
    text = "a: 1\nb: 0x1F\nc: 1.5e3\nd: true\ne: ~\nf: yes\ng: 2026-13-45\nh: '1'\n"
    text += "i: 12:30:45\nj: 1_000\nk: _\nl: !!str 1\n"
    assert parse_yaml(text, "f") == {
        "a": 1, "b": 31, "c": 1500.0, "d": True, "e": None, "f": "yes", "g": "2026-13-45", "h": "1",
        "i": "12:30:45", "j": 1000, "k": "_", "l": "1",
    }  # fmt: skip


YAML_FRAGMENTS = st.sampled_from(
    [
        *"-:#|>'\"%@{}[],?~=\n",
        "  ",
        "- ",
        ": ",
        "a",
        "b: 1",
        "\n  c: x y",
        " &a x",
        " *a ",
        "<<: ",
        "1.5",
        "0x1F",
        "é",
    ]
)
"""Omits rare syntax on which the parsers are known to differ: a lone ``!`` and anchor names with a colon."""


@given(st.lists(YAML_FRAGMENTS, max_size=25).map(lambda parts: f"k: {''.join(parts)}"))
def test_libyaml_agrees_with_ruamel(text: str) -> None:
    def read() -> tuple[str, Any] | None:
        try:
            document = parse_yaml(text, "f")
        except InputError:
            return None
        return repr(document), getattr(document, "places", None)

    with_libyaml = read()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(yaml_text, "_parse_with_libyaml", lambda text: None)
        with_ruamel = read()
    assert with_ruamel in (None, with_libyaml)


def test_merge_keeps_overrides_and_source_positions() -> None:
    document = parse_yaml("a: &a {x: 1, y: 2}\nb:\n  <<: *a\n  y: 3\n", "f")
    assert document["b"] == {"y": 3, "x": 1}
    assert document["b"].places == {"y": (4, 3), "x": (1, 8)}


def test_limit_overrides_are_validated_and_applied(monkeypatch: pytest.MonkeyPatch) -> None:
    assert Limits().with_overrides("size=1GB, depth=300,time=5min") == Limits(1e9, 300, 1_000_000, 300.0)
    for text in (
        "size",
        "colour=red",
        "depth=0",
        "depth=2000",
        "values=1.5",
        "size=-1GB",
        "time=5GB",
        "depth=٣",
    ):
        assert_rejected(lambda text=text: Limits().with_overrides(text), "--limits")
    monkeypatch.setenv(LIMITS_ENV_VAR, "depth=300")
    assert parse_yaml("a: " + "[" * 250 + "]" * 250, "f") is not None
    assert parse_json("[" * 250 + "]" * 250, "f") is not None


def test_slow_parse_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(LIMITS_ENV_VAR, "time=1us")
    assert_rejected(
        lambda: parse_yaml("a: [" + "x, " * 2_000 + "]", "f"), "takes longer than", "--limits time="
    )


def test_read_json_requires_regular_file(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "x.json")
    assert_rejected(lambda: read_json(tmp_path / "x.json"), "named pipe")
    document: Any = {"a": [1, 2.5, None, "x"]}
    (tmp_path / "y.json").write_text(json.dumps(document))
    assert read_json(tmp_path / "y.json") == document
