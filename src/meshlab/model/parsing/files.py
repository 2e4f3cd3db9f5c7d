"""Bytes and text of a file that a person named: a regular one, no larger than the limits, UTF-8."""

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
    """Gives the text of a file.

    Parameters
    ----------
    path
        A regular file; ``-`` is standard input, and what the shell gives for ``<(…)`` is read as well.
    hint
        What to do where the file cannot be had, in place of the general word.

    Raises
    ------
    InputError
        It is not there, is no regular file, is beyond the limits or is not UTF-8 (names the line).
    """
    return text_of(read_bytes(path, limits, hint), str(path))


def read_bytes(path: str | Path, limits: Limits = TEXT, hint: str = "") -> bytes:
    """Gives the bytes of a file; see `read_text`."""
    return b"".join(file_parts(path, limits.raised(), hint))


def file_parts(path: str | Path, limits: Limits, hint: str = "") -> Iterator[bytes]:
    """Gives the bytes of a file part by part, so that a large one takes no memory; see `read_text`.

    The limits hold as they are given: whoever asks for them says whether a person's own are in them (`raised`).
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
        why = getattr(error, "strerror", None) or str(error)
        raise InputError.single(name, f"cannot be read: {why.lower()}", hint or "check the path") from None


def text_of(data: bytes, file: str) -> str:
    """Gives bytes as text; what is not UTF-8 is named with its line.

    What begins with a mark of UTF-16 is that: so PowerShell's ``>`` writes.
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
    """Gives the lines of a text file with their numbers; a byte that is not UTF-8 is shown as such (logs have them)."""
    text = read_bytes(path, limits, hint).decode("utf-8", errors="replace")
    return enumerate(text.split("\n"), 1)


def near_file(path: Path) -> str:
    """Gives a file of nearly that name, or says that even the folder is not there."""
    if re.match(r"[A-Za-z][\w+.-]+:/", str(path)):
        return "expected a local path, not a URL; download the file first"
    try:
        if not path.parent.is_dir():
            return f"the folder {path.parent} does not exist"
        names = [entry.name for entry, _ in zip(os.scandir(path.parent), range(2_000), strict=False)]
    except (OSError, ValueError):
        return "check the path"
    near = get_close_matches(path.name[:255], names, n=1)
    return f"did you mean {path.parent / near[0]}?" if near else "check the path"


def _file(path: Path, name: str, limits: Limits) -> Iterator[bytes]:
    own = name.startswith(_OWN_STREAMS)
    _refuse_what_is_no_file(path.stat().st_mode, name, own)
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
    found = os.fstat(descriptor)
    if stat.S_ISFIFO(found.st_mode) and own:
        yield from _stream(descriptor, name, limits)
        return
    try:
        _refuse_what_is_no_file(found.st_mode, name, own)
        if found.st_size > limits.size:
            raise _too_large(name, limits, f"is {told(found.st_size)}")
        yield from _all(descriptor, name, limits)
    finally:
        os.close(descriptor)


def _refuse_what_is_no_file(mode: int, name: str, own: bool) -> None:
    if stat.S_ISREG(mode) or (own and stat.S_ISFIFO(mode)):
        return
    if stat.S_ISDIR(mode):
        raise IsADirectoryError
    what = _KINDS.get(stat.S_IFMT(mode), "a special file")
    raise InputError.single(name, f"is {what}, not a file", "specify a regular file")


def _all(descriptor: int, name: str, limits: Limits) -> Iterator[bytes]:
    """All that a file holds: some (of /proc) are longer than they say."""
    count = 0
    while part := os.read(descriptor, _CHUNK):
        count += len(part)
        if count > limits.size:
            raise _too_large(name, limits, f"is larger than {told(limits.size)}")
        yield part


def _stream(descriptor: int, name: str, limits: Limits) -> Iterator[bytes]:
    """All that comes through a pipe until its other end closes it; only the waiting for it counts as time."""
    count = 0
    waited = 0.0
    try:
        while True:
            begun = time.monotonic()
            ready, _, _ = select.select([descriptor], [], [], max(0.0, limits.time - waited))
            waited += time.monotonic() - begun
            if not ready:
                raise beyond(name, f"reading timed out after {limits.time:g} s", "time")
            part = os.read(descriptor, _CHUNK)
            if not part:
                return
            count += len(part)
            if count > limits.size:
                raise _too_large(name, limits, f"is larger than {told(limits.size)}")
            yield part
    finally:
        os.close(descriptor)


def _too_large(name: str, limits: Limits, message: str) -> InputError:
    return beyond(name, f"{message}; the size limit is {told(limits.size)}", "size")
