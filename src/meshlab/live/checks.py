"""The result of a read-only preflight check, and the check for supported vendor versions."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from meshlab.review.compatibility import find_compatibility_range, format_version, parse_version

Status = Literal["pass", "fail", "unknown"]


@dataclass(frozen=True)
class CheckResult:
    """One row of the ``meshlab doctor`` checklist. It never contains a secret.

    Parameters
    ----------
    id
        Stable identifier, ``area.check`` or ``area.check/subject``, such as ``disk.install/worker-1``.
    status
        ``fail`` if the bring-up would stop or destroy data; ``unknown`` if the check could not decide.
    detail
        What was observed.
    fix
        What to do about a result other than ``pass``.

    Examples
    --------
    >>> CheckResult("disk.install/worker-1", "pass", "/dev/sda is empty").subject
    'worker-1'
    """

    id: str
    status: Status
    detail: str
    fix: str = ""

    @property
    def subject(self) -> str:
        """The machine, zone or image that was checked; empty for a cluster-wide check."""
        return self.id.partition("/")[2]

    def __str__(self) -> str:
        return f"{self.detail}: {self.fix}" if self.fix else self.detail


def check_version(software: str, version: str) -> CheckResult:
    """Compare a version with the supported range, the ``meshlab`` rows of ``data/versions.csv``.

    A version outside the range may work, so the result is ``unknown`` and never ``fail``.

    Parameters
    ----------
    software
        ``talos``, ``kubernetes``, ``omni``, ``openbao`` or ``vault``.
    version
        The version as the vendor reports it.

    Examples
    --------
    >>> check_version("talos", "v1.13.9").status, check_version("omni", "v2.0.0").status
    ('pass', 'unknown')
    """
    check_id = f"version.{software}"
    supported_range = find_compatibility_range("meshlab", software)
    if supported_range is None:
        return CheckResult(
            check_id, "unknown", f"meshlab has no supported versions of {software}", _REHEARSAL_HINT
        )
    range_text = " to ".join(
        dict.fromkeys(map(format_version, (supported_range.lowest, supported_range.highest)))
    )
    version_numbers = parse_version(version)
    if len(version_numbers) > 1 and supported_range.includes(version_numbers):
        return CheckResult(check_id, "pass", f"{software} {version} is supported ({range_text})")
    detail = f"{software} {version} is untested" if version_numbers else f"the {software} version is unknown"
    return CheckResult(check_id, "unknown", detail, f"use {software} {range_text}, or {_REHEARSAL_HINT}")


_REHEARSAL_HINT = "rehearse on disposable machines first"
