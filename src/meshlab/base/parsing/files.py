"""Read user-supplied files and standard input within size and time limits."""

import os
import re
import select
import stat
import sys
import time
from collections.abc import Generator, Iterator
from contextlib import closing
from difflib import get_close_matches
from pathlib import Path

from meshlab.base.errors import InputError, Problem
from meshlab.base.parsing.limits import TEXT_LIMITS, Limits, make_limit_error
from meshlab.base.units import humanize_bytes

STDIN = "-"
UTF8_HINT = 'save the file as UTF-8 ("CSV UTF-8" in Excel, `Out-File -Encoding utf8` in PowerShell)'
_CHUNK_BYTES = 1 << 20
# Without these flags, Windows would translate line ends, and other systems would block when they open a named pipe.
if sys.platform == "win32":
    _READ_FLAGS = os.O_RDONLY | os.O_BINARY
else:
    _READ_FLAGS = os.O_RDONLY | os.O_NONBLOCK
_CONTENT_PATTERN = re.compile(r"\n\s*\S|: .*\n|\A\s*\{.*:")
"""Several lines, a whole line of YAML, or a JSON object."""
_PROCESS_STREAM_PREFIXES = ("/dev/stdin", "/dev/fd/", "/proc/self/fd/")
_SPECIAL_FILE_TYPES = {
    stat.S_IFIFO: "a named pipe",
    stat.S_IFCHR: "a device",
    stat.S_IFBLK: "a device",
    stat.S_IFSOCK: "a socket",
}


def read_text(path: str | Path, limits: Limits = TEXT_LIMITS, hint: str = "") -> str:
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
    return decode_text(read_bytes(path, limits, hint), str(path))


def read_bytes(path: str | Path, limits: Limits = TEXT_LIMITS, hint: str = "") -> bytes:
    """Read a binary file; see `read_text`."""
    return b"".join(iter_file_chunks(path, limits.with_env_overrides(), hint))


def iter_file_chunks(path: str | Path, limits: Limits, hint: str = "") -> Iterator[bytes]:
    """Yield a file in chunks, using constant memory; see `read_text`.

    `limits` is used as is. Call `Limits.with_env_overrides` first to apply the user's overrides.
    """
    reject_content(path)
    name = str(path)
    try:
        chunks = (
            _read_pipe(os.dup(0), name, limits) if name == STDIN else _read_path(Path(path), name, limits)
        )
        total_bytes = 0
        with closing(chunks):
            # A pipe has no size, and files in /proc can be longer than their reported one.
            for chunk in chunks:
                total_bytes += len(chunk)
                if total_bytes > limits.size:
                    raise _make_size_error(name, limits, f"is larger than {humanize_bytes(limits.size)}")
                yield chunk
    except FileNotFoundError:
        raise InputError.single(name, "no such file", hint or suggest_path(Path(path))) from None
    except IsADirectoryError:
        raise InputError.single(name, "is a folder, not a file", hint or "specify a file inside it") from None
    except (OSError, ValueError) as error:  # ValueError: a name with a NUL in it
        reason = getattr(error, "strerror", None) or str(error)
        raise InputError.single(name, f"cannot be read: {reason.lower()}", hint or "check the path") from None


def reject_content(path: object, argument: str = "file") -> None:
    """Raise `InputError` if the content of a file was passed for its name. It may hold secrets, so it is not quoted."""
    if _CONTENT_PATTERN.search(str(path)) and not os.path.lexists(str(path)):
        hint = "write the text to a file, and pass the file's name"
        raise InputError.single(argument, "expected a file name, got the content of a file", hint)


def decode_text(data: bytes, file: str) -> str:
    """Decode UTF-8, or raise `InputError` with the position of the first invalid byte."""
    try:
        return data.decode("utf-8")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        start = data.rfind(b"\n", 0, error.start) + 1
        message = f"not UTF-8 text: invalid byte 0x{data[error.start]:02x}"
        raise InputError([Problem(file, line, error.start - start + 1, message, UTF8_HINT)]) from None


def suggest_path(path: Path) -> str:
    """Return a hint for a missing file, such as a similar file name or the missing folder."""
    if re.match(r"[A-Za-z][\w+.-]+:/", str(path)):
        return "expected a local path, not a URL; download the file first"
    try:
        if not path.parent.is_dir():
            return f"the folder {path.parent} does not exist"
        names = [entry.name for entry, _ in zip(os.scandir(path.parent), range(2_000), strict=False)]
    except OSError, ValueError:
        return "check the path"
    matches = get_close_matches(path.name[:255], names, n=1)
    return f"did you mean {path.parent / matches[0]}?" if matches else "check the path"


def _read_path(path: Path, name: str, limits: Limits) -> Generator[bytes]:
    is_process_stream = name.startswith(_PROCESS_STREAM_PREFIXES)
    _require_regular_file(path.stat().st_mode, name, is_process_stream)
    descriptor = os.open(path, _READ_FLAGS)
    file_stat = os.fstat(descriptor)
    if stat.S_ISFIFO(file_stat.st_mode) and is_process_stream:
        yield from _read_pipe(descriptor, name, limits)
        return
    try:
        _require_regular_file(file_stat.st_mode, name, is_process_stream)
        if file_stat.st_size > limits.size:
            raise _make_size_error(name, limits, f"is {humanize_bytes(file_stat.st_size)}")
        while chunk := os.read(descriptor, _CHUNK_BYTES):
            yield chunk
    finally:
        os.close(descriptor)


def _require_regular_file(mode: int, name: str, is_process_stream: bool) -> None:
    if stat.S_ISREG(mode) or (is_process_stream and stat.S_ISFIFO(mode)):
        return
    if stat.S_ISDIR(mode):
        raise IsADirectoryError
    file_type = _SPECIAL_FILE_TYPES.get(stat.S_IFMT(mode), "a special file")
    raise InputError.single(name, f"is {file_type}, not a file", "specify a regular file")


def _read_pipe(descriptor: int, name: str, limits: Limits) -> Generator[bytes]:
    """Yield chunks until the writer closes the pipe. Only waiting counts towards the time limit."""
    waited_s = 0.0
    try:
        while True:
            wait_start = time.monotonic()
            ready = _wait_until_readable(descriptor, max(0.0, limits.time - waited_s))
            waited_s += time.monotonic() - wait_start
            if not ready:
                raise make_limit_error(name, f"reading timed out after {limits.time:g} s", "time")
            chunk = os.read(descriptor, _CHUNK_BYTES)
            if not chunk:
                return
            yield chunk
    finally:
        os.close(descriptor)


def _wait_until_readable(descriptor: int, timeout_s: float) -> bool:
    """Return whether a read will not block. Windows can wait only for sockets, so reads there have no time limit."""
    if sys.platform == "win32":
        return True
    return bool(select.select([descriptor], [], [], timeout_s)[0])


def _make_size_error(name: str, limits: Limits, message: str) -> InputError:
    return make_limit_error(name, f"{message}; the size limit is {humanize_bytes(limits.size)}", "size")
