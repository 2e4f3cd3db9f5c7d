"""Whether an upgrade goes from the versions that run to the one that the spec names."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.live.talos.config_schema.minors import MINORS, mismatch, unmanaged
from meshlab.provision.plan.draft import CannotPlan
from meshlab.review.versions.compatibility import numbers


def refuse_path(software: str, runs: Mapping[str, str], wanted: str) -> None:
    """Refuses what is no supported path: back, or over a minor release (facts: talos-omni-kubespan §5.4).

    Parameters
    ----------
    software
        ``Talos`` or ``Kubernetes``.
    runs
        The version that runs, by machine.

    Raises
    ------
    CannotPlan
        Names the machine, why, and what to write into the spec.
    """
    for machine, version in runs.items():
        there = numbers(version)
        goal = numbers(wanted)
        if there > goal:
            raise CannotPlan(
                f"{machine} runs {software} {version}, but the spec has {wanted}: downgrades are not supported, as"
                f" older releases may not read newer data. Set {version} in the spec"
            )
        if there[0] != goal[0] or goal[1] > there[1] + 1:
            raise CannotPlan(
                f"{machine} runs {software} {version}, but the spec has {wanted}: upgrades cannot skip a minor"
                f" release. Upgrade to the latest {there[0]}.{there[1] + 1} patch first"
            )


def refuse_pair(talos: str, kubernetes: str) -> None:
    """Refuses a Talos that does not run a Kubernetes (`data/versions.csv`); one that the table lacks is not judged.

    Raises
    ------
    CannotPlan
        Says which it runs.
    """
    if why := mismatch(talos, kubernetes):
        raise CannotPlan(f"{why}: order the Talos and Kubernetes upgrades so that they stay compatible")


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
