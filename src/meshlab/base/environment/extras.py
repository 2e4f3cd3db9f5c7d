"""Explain what a feature needs: an optional extra, found in meshlab's package metadata, or another platform."""

import json
import re
import shlex
import sys
from collections.abc import Iterator
from importlib import metadata
from importlib.util import find_spec
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

from meshlab.base.errors import MeshlabError

_DISTRIBUTIONS = {"grpc": "grpcio"}
"""Distribution names by import name, where the two differ."""
_EXTRA_REQUIREMENT_PATTERN = re.compile(r"""^(?P<package>[\w.-]+).*;.*\bextra == ["'](?P<extra>[\w-]+)["']""")


class MissingExtra(MeshlabError):
    """An optional dependency is not installed. The message includes the install command."""


class UnsupportedPlatform(MeshlabError):
    """A feature does not run on Windows."""

    def __init__(self, feature: str) -> None:
        super().__init__(
            f"{feature} needs Linux or macOS; on Windows, install meshlab in WSL 2. Modelling, import,"
            " connect, triage and plan previews do not need it"
        )


def require_posix(feature: str) -> None:
    """Raise `UnsupportedPlatform` on Windows. `feature` is the subject of the message."""
    if sys.platform == "win32":
        raise UnsupportedPlatform(feature)


def require_modules(*modules: str) -> None:
    """Raise `MissingExtra` for the first of these modules that is not installed."""
    for module in modules:
        if find_spec(module) is None:
            raise to_missing_extra_error(ModuleNotFoundError(name=module))


def to_missing_extra_error(error: ModuleNotFoundError) -> MissingExtra:
    """Convert a failed import to `MissingExtra`. Re-raise `error` if no extra provides the module."""
    module = (error.name or "").partition(".")[0]
    extra = _choose_extra(module, subpackages=set(_iter_importing_subpackages(error)))
    if extra is None:
        raise error
    return MissingExtra(
        f"{module} is not installed; it is part of meshlab[{extra}]. Install it with:\n  {install_command(extra)}"
    )


def install_command(extra: str) -> str:
    """Return the shell command that adds an extra to this installation.

    meshlab is not on a package index, so the command names the path or URL that it was installed from (PEP 610).
    If that is unknown or gone, the command lists the extra's packages instead.
    """
    try:
        distribution = metadata.distribution("meshlab")
    except metadata.PackageNotFoundError:
        return f"pip install '/path/to/meshlab[{extra}]'"
    pip = ["uv", "pip"] if (distribution.read_text("INSTALLER") or "").strip() == "uv" else ["pip"]
    arguments = _build_pip_arguments(extra, _read_origin())
    if not arguments:
        for requirement in distribution.requires or ():
            match = _EXTRA_REQUIREMENT_PATTERN.match(requirement)
            if match and match["extra"] == extra:
                arguments.append(requirement.partition(";")[0].strip())
    return shlex.join([*pip, "install", *arguments])


def find_remote_url() -> str:
    """Return the URL from which another computer can install this meshlab; empty for a local or unknown origin."""
    origin = _read_origin()
    if origin.get("url", "").startswith("file:"):
        return ""
    requirement = "".join(_build_pip_arguments("", origin))  # as ``meshlab[] @ URL``
    _, _, url = requirement.partition(" @ ")
    return url


def _read_origin() -> dict[str, Any]:
    try:
        return dict(json.loads(metadata.distribution("meshlab").read_text("direct_url.json") or "{}"))
    except metadata.PackageNotFoundError:
        return {}


def _build_pip_arguments(extra: str, origin: dict[str, Any]) -> list[str]:
    """Return pip's arguments for the recorded origin; none if it is gone or its URL may hold a credential."""
    url = origin.get("url", "")
    parsed_url = urlsplit(url)
    path = Path(unquote(parsed_url.path))
    may_hold_secret = parsed_url.query or parsed_url.password or parsed_url.username not in (None, "git")
    if not url or may_hold_secret or (parsed_url.scheme == "file" and not path.exists()):
        return []
    if origin.get("dir_info", {}).get("editable"):
        return ["-e", f"{path}[{extra}]"]
    if vcs := origin.get("vcs_info"):
        url = url.replace("file:///", "file://localhost/", 1)  # pip 23 rejects a git URL without a host
        url = f"{vcs['vcs']}+{url}@{vcs['commit_id']}"
    if subdirectory := origin.get("subdirectory"):
        url += f"#subdirectory={subdirectory}"
    return [f"meshlab[{extra}] @ {url}"]


def _choose_extra(module: str, subpackages: set[str]) -> str | None:
    """Return an extra that provides `module`, preferring one named after the `subpackages`, then the smallest."""
    candidates = sorted(
        _find_extras_providing(module),
        key=lambda extra: (extra not in subpackages, len(_read_extras()[extra]), extra),
    )
    return candidates[0] if candidates else None


def _find_extras_providing(module: str) -> list[str]:
    package = _normalize_package_name(_DISTRIBUTIONS.get(module, module))
    return [extra for extra, packages in _read_extras().items() if package in packages]


def _read_extras() -> dict[str, set[str]]:
    """Return the packages of each extra, including those of nested extras."""
    try:
        requirements = metadata.requires("meshlab") or []
    except metadata.PackageNotFoundError:
        return {}
    packages_by_extra: dict[str, set[str]] = {}
    for requirement in requirements:
        if match := _EXTRA_REQUIREMENT_PATTERN.match(requirement):
            packages_by_extra.setdefault(match["extra"], set()).add(_normalize_package_name(match["package"]))
    return packages_by_extra


def _normalize_package_name(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def _iter_importing_subpackages(error: ModuleNotFoundError) -> Iterator[str]:
    """Yield the meshlab subpackages in the traceback of a failed import."""
    traceback = error.__traceback__
    while traceback is not None:
        top_level, _, submodule = traceback.tb_frame.f_globals.get("__name__", "").partition(".")
        if top_level == "meshlab":
            yield submodule.partition(".")[0]
        traceback = traceback.tb_next
