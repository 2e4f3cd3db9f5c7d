"""Build in-memory archives for tests."""

from __future__ import annotations

import io
import tarfile
import zipfile
from collections.abc import Mapping


def make_tar(files: Mapping[str, bytes], *others: tarfile.TarInfo, mode: str = "w:gz") -> bytes:
    """Build a tar archive from regular files and special members."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode=mode) as tar:
        for name, data in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(data)
            tar.addfile(member, io.BytesIO(data))
        for member in others:
            tar.addfile(member)
    return out.getvalue()


def make_zip(files: Mapping[str, bytes], method: int = zipfile.ZIP_DEFLATED) -> bytes:
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w", method) as archive:
        for name, data in files.items():
            archive.writestr(name, data)
    return out.getvalue()


def make_special_member(name: str, kind: bytes, link_target: str = "") -> tarfile.TarInfo:
    """Build a tar entry for a link, device or pipe."""
    member = tarfile.TarInfo(name)
    member.type = kind
    member.linkname = link_target
    return member
