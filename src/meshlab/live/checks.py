"""The result of a read-only preflight check, and the check for supported vendor versions."""

from dataclasses import dataclass
from typing import Literal

from meshlab.model.topology import Topology
from meshlab.review.compatibility import find_compatibility_range, format_version, parse_version
from meshlab.review.tested_versions import PLATFORM_SOFTWARE, accepts_untested, find_untested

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


def check_version(software: str, version: str, topology: Topology | None = None) -> CheckResult:
    """Compare a version with the supported range, the ``meshlab`` rows of ``data/versions.csv``.

    A version outside the range may work, so the result is ``unknown`` and never ``fail``.

    Parameters
    ----------
    software
        ``talos``, ``kubernetes``, ``omni``, ``openbao`` or ``vault``.
    version
        The version as the vendor reports it.
    topology
        The spec, whose `facts` can replace the range. A newer Talos, Kubernetes or Omni passes if it accepts that risk.

    Examples
    --------
    >>> check_version("talos", "v1.13.9").status, check_version("omni", "v2.0.0").status
    ('pass', 'unknown')
    """
    check_id = f"version.{software}"
    supported_range = find_compatibility_range("meshlab", software, topology)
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
    if software in PLATFORM_SOFTWARE and (untested := find_untested(software, version, topology)):
        if untested.is_newer and topology and accepts_untested(topology):
            return CheckResult(check_id, "pass", f"{untested.message}, and the spec accepts that risk")
        return CheckResult(check_id, "unknown", untested.message, untested.fix)
    if software == "omni":  # Only a self-hosted Omni has a version to choose.
        return CheckResult(check_id, "unknown", "the Omni version is unknown", _REHEARSAL_HINT)
    detail = f"{software} {version} is untested" if version_numbers else f"the {software} version is unknown"
    return CheckResult(check_id, "unknown", detail, f"use {software} {range_text}, or {_REHEARSAL_HINT}")


_REHEARSAL_HINT = "rehearse on disposable machines first"
