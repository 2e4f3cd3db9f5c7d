"""Read user-supplied files and standard input within size and time limits."""

from __future__ import annotations

import codecs
import os
import re
import select
import stat
import time
from collections.abc import Iterator
from contextlib import suppress
from difflib import get_close_matches
from pathlib import Path

from meshlab.model.errors import InputError, Problem
from meshlab.model.parsing.limits import TEXT, Limits, beyond, told

STDIN = "-"
_CHUNK = 1 << 20
_OWN_STREAMS = ("/dev/stdin", "/dev/fd/", "/proc/self/fd/")
_KINDS = {
    stat.S_IFIFO: "a named pipe",
    stat.S_IFCHR: "a device",
    stat.S_IFBLK: "a device",
    stat.S_IFSOCK: "a socket",
}


def read_text(path: str | Path, limits: Limits = TEXT, hint: str = "") -> str:
    """Read and decode a text file.

    Parameters
    ----------
    path
        A regular file, ``-`` for standard input, or a shell process substitution (``<(…)``).
    hint
        Advice that replaces the default hint if the file cannot be opened.

    Raises
    ------
    InputError
        The file is missing, is not a regular file, exceeds the limits or cannot be decoded.
    """
    return text_of(read_bytes(path, limits, hint), str(path))


def read_bytes(path: str | Path, limits: Limits = TEXT, hint: str = "") -> bytes:
    """Read a binary file; see `read_text`."""
    return b"".join(file_parts(path, limits.raised(), hint))


def file_parts(path: str | Path, limits: Limits, hint: str = "") -> Iterator[bytes]:
    """Yield a file in chunks, using constant memory; see `read_text`.

    `limits` is used as is. Call `Limits.with_env_overrides` first to apply the user's overrides.
    """
    name = str(path)
    try:
        if name == STDIN:
            yield from _stream(os.dup(0), name, limits)
        else:
            yield from _file(Path(path), name, limits)
    except FileNotFoundError:
        raise InputError.single(name, "no such file", hint or near_file(Path(path))) from None
    except IsADirectoryError:
        raise InputError.single(name, "is a folder, not a file", hint or "specify a file inside it") from None
    except (OSError, ValueError) as error:  # ValueError: a name with a NUL in it
        reason = getattr(error, "strerror", None) or str(error)
        raise InputError.single(name, f"cannot be read: {reason.lower()}", hint or "check the path") from None


def text_of(data: bytes, file: str) -> str:
    """Decode UTF-8, or raise `InputError` with the position of the first invalid byte.

    UTF-16 with a byte-order mark is also accepted, because PowerShell's ``>`` writes it.
    """
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        with suppress(UnicodeDecodeError):
            return data.decode("utf-16")
    try:
        return data.decode("utf-8")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        start = data.rfind(b"\n", 0, error.start) + 1
        message = f"not UTF-8 text: invalid byte 0x{data[error.start]:02x}"
        raise InputError(
            [Problem(file, line, error.start - start + 1, message, "save the file as UTF-8")]
        ) from None


def file_lines(path: str | Path, limits: Limits = TEXT, hint: str = "") -> Iterator[tuple[int, str]]:
    """Return (line number, text) pairs. Invalid UTF-8, which is common in logs, becomes U+FFFD."""
    text = read_bytes(path, limits, hint).decode("utf-8", errors="replace")
    return enumerate(text.split("\n"), 1)


def near_file(path: Path) -> str:
    """Return a hint for a missing file, such as a similar file name or the missing folder."""
    if re.match(r"[A-Za-z][\w+.-]+:/", str(path)):
        return "expected a local path, not a URL; download the file first"
    try:
        if not path.parent.is_dir():
            return f"the folder {path.parent} does not exist"
        names = [entry.name for entry, _ in zip(os.scandir(path.parent), range(2_000), strict=False)]
    except (OSError, ValueError):
        return "check the path"
    matches = get_close_matches(path.name[:255], names, n=1)
    return f"did you mean {path.parent / matches[0]}?" if matches else "check the path"


def _file(path: Path, name: str, limits: Limits) -> Iterator[bytes]:
    is_process_stream = name.startswith(_OWN_STREAMS)
    _refuse_what_is_no_file(path.stat().st_mode, name, is_process_stream)
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
    file_stat = os.fstat(descriptor)
    if stat.S_ISFIFO(file_stat.st_mode) and is_process_stream:
        yield from _stream(descriptor, name, limits)
        return
    try:
        _refuse_what_is_no_file(file_stat.st_mode, name, is_process_stream)
        if file_stat.st_size > limits.size:
            raise _too_large(name, limits, f"is {told(file_stat.st_size)}")
        yield from _all(descriptor, name, limits)
    finally:
        os.close(descriptor)


def _refuse_what_is_no_file(mode: int, name: str, own: bool) -> None:
    if stat.S_ISREG(mode) or (own and stat.S_ISFIFO(mode)):
        return
    if stat.S_ISDIR(mode):
        raise IsADirectoryError
    file_type = _KINDS.get(stat.S_IFMT(mode), "a special file")
    raise InputError.single(name, f"is {file_type}, not a file", "specify a regular file")


def _all(descriptor: int, name: str, limits: Limits) -> Iterator[bytes]:
    """Yield chunks while enforcing the size limit. Files in /proc can be longer than their reported size."""
    total_bytes = 0
    while chunk := os.read(descriptor, _CHUNK):
        total_bytes += len(chunk)
        if total_bytes > limits.size:
            raise _too_large(name, limits, f"is larger than {told(limits.size)}")
        yield chunk


def _stream(descriptor: int, name: str, limits: Limits) -> Iterator[bytes]:
    """Yield chunks until the writer closes the pipe. Only waiting counts towards the time limit."""
    total_bytes = 0
    waited_s = 0.0
    try:
        while True:
            wait_start = time.monotonic()
            ready, _, _ = select.select([descriptor], [], [], max(0.0, limits.time - waited_s))
            waited_s += time.monotonic() - wait_start
            if not ready:
                raise beyond(name, f"reading timed out after {limits.time:g} s", "time")
            chunk = os.read(descriptor, _CHUNK)
            if not chunk:
                return
            total_bytes += len(chunk)
            if total_bytes > limits.size:
                raise _too_large(name, limits, f"is larger than {told(limits.size)}")
            yield chunk
    finally:
        os.close(descriptor)


def _too_large(name: str, limits: Limits, message: str) -> InputError:
    return beyond(name, f"{message}; the size limit is {told(limits.size)}", "size")
