"""Fill a chain replica's empty volume from a tar archive. This is the init container ``initial-data``.

The archive is unpacked into a staging folder while it downloads. One rename then moves the checked data to where the
client looks for it. The settings are the environment variables that `main` reads. The last line of the output is
the status that meshlab shows; no line contains more of the URL than its host.

Two hazards shape the code:

- The checksum may have been computed from an incomplete file. So the archive itself must show that it is whole.
- A decompressor's state cannot be saved, so exiting loses all progress. After the first byte, every failed request is
  retried, and no response reaches the decompressor until it is known to continue the archive.
"""

from __future__ import annotations

import base64
import hashlib
import http.client
import importlib
import io
import os
import re
import shutil
import signal
import ssl
import sys
import tarfile
import time
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path, PurePosixPath

STALL_TIMEOUT_S = 60
REPORT_INTERVAL_S = 10
MAX_DELAY_S = 30
MAX_FIRST_ATTEMPTS = 4
MAX_LATER_ATTEMPTS = 2880
"""A server may be unavailable for a day."""
MAX_REFUSALS = 120
"""It may refuse a started download for an hour. A status such as 403 can mean maintenance or an expired URL."""
MAX_REREADS = 3
"""How often in a row a server that ignores ``Range`` may fail before it reaches new bytes."""
REJECTED_STATUS = 3
CHUNK = 2**20
RECORD_SIZES = [factor * tarfile.BLOCKSIZE for factor in (*range(1, 129), 256, 512, 1024, 2048)]
"""tar pads its last record, of 20 blocks by default. More zeros are the unwritten part of a preallocated file."""
DECOMPRESSORS = {
    rb"\x1f\x8b": "gzip",
    rb"\x28\xb5\x2f\xfd": "compression.zstd",
    rb"[\x50-\x5f]\x2a\x4d\x18": "compression.zstd",  # pzstd starts with a skippable frame.
}


class Unavailable(Exception):
    """The server does not provide the archive. The kubelet's next attempt may succeed."""


class Rejected(Exception):
    """Another download would fail in the same way, so this pod does not try again."""


class WrongContent(http.client.HTTPException):
    """A response is not the requested part of an archive. It may be a maintenance page."""


class Download(io.RawIOBase):
    """The bytes at a URL, over as many connections as it takes. Only the checksum proves that they are one file."""

    def __init__(self, url: str, algorithm: str, expected_digest: str) -> None:
        self.digest = hashlib.new(algorithm, usedforsecurity=False)
        self.position = 0
        self.size = 0
        self._url = urllib.parse.urlsplit(url)
        self._response: http.client.HTTPResponse | None = None
        self._response_position = 0
        self._first_block = io.BytesIO()
        self._content_type = ""
        self._expected_digest = expected_digest
        self._possible_end = 0
        self._rereads = 0
        self._started_at = time.monotonic()
        self._report_at = 0.0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:
        data = self._read_with_retries(len(buffer))
        buffer[: len(data)] = data
        self.digest.update(data)
        self.position += len(data)
        self._rereads = 0
        if time.monotonic() >= self._report_at:
            self._report()
        return len(data)

    def _report(self, problem: str = "") -> None:
        now = time.monotonic()
        self._report_at = now + REPORT_INTERVAL_S
        line = (
            f"downloaded {self.position} of {self.size or 'unknown'} bytes in {now - self._started_at:.0f} s"
        )
        print(f"{line}; {problem}" if problem else line, flush=True)

    def _read_with_retries(self, count: int) -> bytes:
        refusals = 0
        for attempt in range(MAX_LATER_ATTEMPTS if self.position else MAX_FIRST_ATTEMPTS):
            time.sleep(min(2**attempt - 1, MAX_DELAY_S))
            try:
                return self._read(count)
            except (OSError, http.client.HTTPException) as error:
                if self._response:
                    self._response.close()
                self._response = None
                problem = f"{self._url.hostname}: {describe_network_error(error)}"
                if is_refusal(error):
                    refusals += 1
                    if not self.position or refusals == MAX_REFUSALS:
                        break
                self._report(f"retrying after {problem}")
        raise Unavailable(f"cannot download from {problem}. Check the server and `initial-data.url`")

    def _read(self, count: int) -> bytes:
        if not self._response and not self._is_complete():
            self._connect()
        if self._is_complete():
            return b""
        while self._response_position < self.position:
            if not self._read_response(min(CHUNK, self.position - self._response_position)):
                raise http.client.IncompleteRead(b"")
            if time.monotonic() >= self._report_at:
                self._report(
                    f"the server ignores `Range`, so {self._response_position} bytes were read again"
                )
        data = self._read_response(count)
        if not data:
            self._confirm_end()
        return data

    def _is_complete(self) -> bool:
        return 0 < self.size == self.position

    def _read_response(self, count: int) -> bytes:
        data = self._first_block.read(count) or self._response.read1(count)
        self._response_position += len(data)
        return data

    def _confirm_end(self) -> None:
        """Raise `IncompleteRead` unless the file ends where the response did.

        Without a stated size, a dropped connection looks like the end. The checksum confirms the end, and so does a
        second response that stops at the same byte.
        """
        is_confirmed = self.digest.hexdigest() == self._expected_digest or self._possible_end == self.position
        if self.size or not is_confirmed:
            self._possible_end = self.position
            raise http.client.IncompleteRead(b"")
        self.size = self.position

    def _connect(self) -> None:
        """Get a response that starts at or before `position`, or learn that the file ends there."""
        try:
            size = self._request(self.position)
        except urllib.error.HTTPError as error:
            if error.code != http.HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
                raise
            stated = re.fullmatch(r"bytes \*/(\d+)", error.headers.get("Content-Range", ""))
            error.close()
            self._require_same_file()
            if self.size or (stated and int(stated[1]) != self.position):
                raise
            self.size = self.position
            return
        if self.size and size and size != self.size:
            self._response.close()
            self._require_same_file()
            raise WrongContent
        self.size = self.size or size
        if self._response_position < self.position:
            self._rereads += 1
            if self._rereads > MAX_REREADS:
                raise Rejected("the server keeps dropping the connection, and does not support `Range`")

    def _require_same_file(self) -> None:
        """Read the start of the file again. Only that tells another archive from a maintenance page."""
        size = self._request(0)
        self._response.close()
        if self.size and size and size != self.size:
            raise Rejected("the file on the server changed during the download")

    def _request(self, start: int) -> int:
        """Request the file from a byte on. Return its whole size, or 0 if the server states none."""
        response = urllib.request.urlopen(build_request(self._url, start), timeout=STALL_TIMEOUT_S)
        self._response, self._response_position, self._first_block = response, 0, io.BytesIO()
        size = response.length or 0
        if response.status == http.HTTPStatus.PARTIAL_CONTENT:
            part = re.fullmatch(r"bytes (\d+)-\d+/(\d+|\*)", response.headers.get("Content-Range", ""))
            if not part or int(part[1]) > start:
                raise WrongContent
            self._response_position, size = int(part[1]), int(part[2].replace("*", "0"))
        content_type = response.headers.get_content_type()
        if not self.position:
            self._content_type = content_type
        # Some servers label every file as HTML, so the type alone does not identify a page.
        if content_type == "text/html" and content_type != self._content_type:
            raise WrongContent
        if self._response_position == 0:
            block = response.read(tarfile.BLOCKSIZE)
            if not starts_archive(block):
                raise WrongContent
            self._first_block = io.BytesIO(block)
        return size


def build_request(url: urllib.parse.SplitResult, start: int = 0) -> urllib.request.Request:
    login, _, host = url.netloc.rpartition("@")
    headers = {"User-Agent": "meshlab"} | ({"Range": f"bytes={start}-"} if start else {})
    request = urllib.request.Request(url._replace(netloc=host).geturl(), headers=headers)
    if login:
        token = base64.b64encode(urllib.parse.unquote_to_bytes(login if ":" in login else f"{login}:"))
        request.add_unredirected_header("Authorization", f"Basic {token.decode()}")
    return request


def find_decompressor(start: bytes) -> str | None:
    return next((module for magic, module in DECOMPRESSORS.items() if re.match(magic, start)), None)


def starts_archive(block: bytes) -> bool:
    try:
        tarfile.TarInfo.frombuf(block, "utf-8", "replace")
    except tarfile.HeaderError:
        return find_decompressor(block) is not None
    return True


def is_refusal(error: Exception) -> bool:
    if isinstance(error, urllib.error.HTTPError):
        return error.code < 500 and error.code not in (408, 416, 429)
    cause = getattr(error, "reason", None)
    return isinstance(error, http.client.InvalidURL) or isinstance(cause, ssl.SSLCertVerificationError)


def describe_network_error(error: Exception) -> str:
    """Describe an error without its own text, which can quote the URL."""
    if isinstance(error, urllib.error.HTTPError):
        return f"HTTP {error.code} {http.client.responses.get(error.code, '')}".strip()
    if isinstance(error, http.client.IncompleteRead):
        return "the connection was dropped"
    if isinstance(error, WrongContent):
        return "the response is not the archive (tar, gzip or zstd), and may be a maintenance page"
    cause = error.reason if isinstance(error, urllib.error.URLError) else error
    return getattr(cause, "strerror", None) or type(cause).__name__


class StrictHeader(tarfile.TarInfo):
    """Lets only a block of zeros end an archive. `tarfile` also stops silently at a missing or damaged header."""

    @classmethod
    def fromtarfile(cls, archive: tarfile.TarFile) -> tarfile.TarInfo:
        try:
            return super().fromtarfile(archive)
        except tarfile.EOFHeaderError:
            raise
        except tarfile.HeaderError:
            raise Rejected(
                f"the archive is incomplete or corrupt: it has no tar header or end marker at byte {archive.offset}"
            ) from None


def require_only_padding(archive: tarfile.TarFile) -> None:
    """Read what follows the end marker. A second archive is refused, because a zeroed part of one looks the same."""
    padding = -tarfile.BLOCKSIZE  # `tarfile` has read only the first of the marker's two blocks.
    while padding < max(RECORD_SIZES) and (data := archive.fileobj.read(CHUNK)):
        if any(data):
            raise Rejected(
                "the archive has data after its end marker, so it is damaged or consists of several tar files;"
                " pack the data as one"
            )
        padding += len(data)
    size = archive.fileobj.tell()
    if not any(padding < record and size % record == 0 for record in RECORD_SIZES):
        raise Rejected(
            f"the archive is incomplete: the zeros after byte {archive.offset} are not the padding of a tar record;"
            " pack the data again with tar's default blocking factor"
        )


def resolve_member(staging: Path, name: str) -> Path:
    """Return where a member goes. No symbolic link is ever created, so checking the name is enough."""
    path = PurePosixPath(name)
    if path.is_absolute() or ".." in path.parts:
        raise Rejected(f"the archive has a path outside its folder: {name[:100]!a}")
    return staging / path


def unpack_member(archive: tarfile.TarFile, member: tarfile.TarInfo, staging: Path) -> None:
    """Write a folder, file or hard link. The archive's owners and modes are ignored."""
    path = resolve_member(staging, member.name)
    if member.isdir():
        path.mkdir(parents=True, exist_ok=True)
        return
    if not (member.isfile() or member.islnk()):
        raise Rejected(f"the archive has a symbolic link or a special file: {member.name[:100]!a}")
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    if member.islnk():
        os.link(resolve_member(staging, member.linkname), path)
        return
    with path.open("xb") as file:
        shutil.copyfileobj(archive.extractfile(member), file, CHUNK)
        file.flush()
        os.fsync(file.fileno())


def unpack(download: Download, staging: Path) -> None:
    """Read the download to its end. The format is recognized by its first bytes."""
    source = stream = io.BufferedReader(download, CHUNK)
    start = source.peek(4)
    if download.size > (free := shutil.disk_usage(staging).free):
        raise Rejected(f"the archive has {download.size} bytes, but the volume has only {free} free")
    if module := find_decompressor(start):
        stream = importlib.import_module(module).open(source)
    with tarfile.open(fileobj=stream, mode="r|", bufsize=CHUNK // 16, tarinfo=StrictHeader) as archive:
        while member := archive.next():
            unpack_member(archive, member, staging)
            archive.members.clear()  # An archive can have millions.
        require_only_padding(archive)
    while source.read(CHUNK):
        pass


def has_files(path: Path) -> bool:
    """Return whether a path is anything but a tree of empty folders."""
    if path.is_symlink() or not path.is_dir():
        return os.path.lexists(path)
    return not os.access(path, os.R_OK | os.X_OK) or any(map(has_files, path.iterdir()))


def find_marker(staging: Path, marker: str) -> Path:
    """Return the archive's uppermost folder with this name."""
    level = [staging]
    while level := [path for folder in level for path in folder.iterdir() if path.is_dir()]:
        found = [path for path in level if path.name == marker and has_files(path)]
        if len(found) > 1:
            raise Rejected(f"the archive has {len(found)} folders named `{marker}`")
        if found:
            return found[0]
    raise Rejected(f"the archive has no data in a folder named `{marker}`, so it is not for this client")


def fetch(url: str, checksum: str, staging: Path) -> None:
    """Unpack the archive into a new folder, and check it."""
    algorithm, _, expected = checksum.lower().partition(":")
    download = Download(url, algorithm, expected)
    try:
        staging.mkdir()
        unpack(download, staging)
    except Unavailable, Rejected:
        raise
    except ImportError:
        raise Rejected("a zstd archive needs Python 3.14 in `versions.images.initial-data`") from None
    except Exception as error:  # Each decompressor has its own exceptions.
        if reason := getattr(error, "strerror", None):
            raise Rejected(f"cannot unpack the archive: {reason}") from None
        raise Rejected(
            f"the archive is corrupt before byte {download.position}, or is not a tar file that is plain or"
            f" compressed with gzip or zstd ({type(error).__name__})"
        ) from None
    if (actual := download.digest.hexdigest()) != expected:
        raise Rejected(f"the archive's checksum is {algorithm}:{actual}, not {algorithm}:{expected}")


def main() -> int:
    url, checksum, marker = (os.environ[f"ARCHIVE_{name}"] for name in ("URL", "CHECKSUM", "MARKER"))
    volume, destination = Path(os.environ["VOLUME"]), Path(os.environ["DESTINATION"])
    staging, rejection = volume / ".initial-data", volume / ".initial-data-rejected"
    # A mount point cannot be replaced, so it gets only the marker folder.
    target = destination / marker if destination == volume else destination
    shutil.rmtree(staging, ignore_errors=True)
    if has_files(target):
        print(f"{target} has data, which is kept", flush=True)
        return 0
    attempt = hashlib.sha256(f"{os.environ['POD_UID']} {url} {checksum}".encode()).hexdigest()
    if rejection.exists() and (record := rejection.read_text()).startswith(attempt):
        print(record.removeprefix(attempt), flush=True)
        return REJECTED_STATUS
    rejection.unlink(missing_ok=True)
    try:
        try:
            fetch(url, checksum, staging)
            found = find_marker(staging, marker)
            shutil.rmtree(target, ignore_errors=True)  # It has only empty folders.
            target.parent.mkdir(parents=True, exist_ok=True)
            (found if destination == volume else found.parent).rename(target)
        finally:
            shutil.rmtree(staging, ignore_errors=True)
    except Unavailable as error:
        print(f"error: {error}", flush=True)
        return 1
    except (Rejected, OSError) as error:
        print(f"error: {error}", flush=True)
        rejection.write_text(f"{attempt}error: {error}")
        return REJECTED_STATUS
    print(f"unpacked the archive into {target}", flush=True)
    return 0


if __name__ == "__main__":
    # PID 1 ignores a signal that has no handler. Exiting by an exception frees the staging folder's space.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    sys.exit(main())
