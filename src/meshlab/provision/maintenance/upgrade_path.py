"""Check that the versions in the spec, and an upgrade to them from the running ones, are supported."""

from collections.abc import Mapping

from meshlab.live.talos.config_schema.minors import explain_version_mismatch
from meshlab.model import Topology
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.talos.versions import explain_unsupported_path


def require_supported_path(software: str, running_versions: Mapping[str, str], desired: str) -> None:
    """Raise `CannotPlan` for a downgrade, or an upgrade that skips a minor release.

    Parameters
    ----------
    software
        ``Talos`` or ``Kubernetes``.
    running_versions
        The current version of each machine, by name.
    """
    for machine, version in running_versions.items():
        if problem := explain_unsupported_path(version, desired):
            raise CannotPlan(f"{machine} runs {software} {version}, but the spec has {desired}: {problem}")


def require_compatible_versions(talos: str, kubernetes: str, topology: Topology | None = None) -> None:
    """Raise `CannotPlan` if the version table shows the versions as incompatible. Unlisted Talos versions pass."""
    if reason := explain_version_mismatch(talos, kubernetes, topology):
        raise CannotPlan(f"{reason}: order the Talos and Kubernetes upgrades so that they stay compatible")
