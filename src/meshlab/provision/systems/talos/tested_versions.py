"""Refuse to plan for a version of Talos, Kubernetes or Omni that meshlab is not tested with."""

from meshlab.model import Topology
from meshlab.provision.plan.builder import CannotPlan
from meshlab.review.tested_versions import UntestedVersion, accepts_untested, find_untested


def refuse_too_old(software: str, desired: str) -> None:
    """Raise `CannotPlan` if this version of ``talos`` or ``kubernetes`` is older than `apply` can manage."""
    untested = find_untested(software, desired)
    if untested and not untested.is_newer:
        raise CannotPlan(f"{untested.message}. To continue, {untested.fix}")


def require_accepted_version(topology: Topology, untested: UntestedVersion | None) -> None:
    """Raise `CannotPlan` for a version that is newer than meshlab knows, unless the spec accepts that risk."""
    if untested and untested.is_newer and not accepts_untested(topology):
        raise CannotPlan(f"{untested.message}. To continue, {untested.fix}")
