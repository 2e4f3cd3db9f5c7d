"""Check that an upgrade from the running versions to those in the spec is supported."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.live.talos.config_schema.minors import MINORS, mismatch, unmanaged
from meshlab.provision.plan.draft import CannotPlan
from meshlab.review.versions.compatibility import numbers


def refuse_path(software: str, runs: Mapping[str, str], wanted: str) -> None:
    """Raise `CannotPlan` for a downgrade, or an upgrade that skips a minor release.

    Parameters
    ----------
    software
        ``Talos`` or ``Kubernetes``.
    running_versions
        The current version of each machine, by name.
    """
    for machine, version in runs.items():
        current = numbers(version)
        goal = numbers(wanted)
        if current > goal:
            raise CannotPlan(
                f"{machine} runs {software} {version}, but the spec has {wanted}: downgrades are not supported, as"
                f" older releases may not read newer data. Set {version} in the spec"
            )
        if current[0] != goal[0] or goal[1] > current[1] + 1:
            raise CannotPlan(
                f"{machine} runs {software} {version}, but the spec has {wanted}: upgrades cannot skip a minor"
                f" release. Upgrade to the latest {current[0]}.{current[1] + 1} patch first"
            )


def refuse_pair(talos: str, kubernetes: str) -> None:
    """Raise `CannotPlan` if `data/versions.csv` shows the versions as incompatible. Unlisted Talos versions pass."""
    if reason := mismatch(talos, kubernetes):
        raise CannotPlan(f"{reason}: order the Talos and Kubernetes upgrades so that they stay compatible")


def refuse_unmanaged(software: str, wanted: str) -> None:
    """Raise `CannotPlan` unless `apply` can manage this version of ``talos`` or ``kubernetes``."""
    if problem := unmanaged(software, wanted):
        raise CannotPlan(f"cannot upgrade: {problem}. Set `versions.{software}` to a supported version")


def refuse_newer_talos(version: str) -> None:
    """Raise `CannotPlan` for a Kubernetes upgrade on a Talos whose configuration format meshlab does not know."""
    if numbers(version)[:2] > max(MINORS):
        raise CannotPlan(
            f"meshlab cannot upgrade Kubernetes on Talos {version} yet: use `talosctl upgrade-k8s` or Omni"
        )
