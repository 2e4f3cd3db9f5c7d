"""The plan that gives Vault new unseal shares, while it serves."""

from __future__ import annotations

import re

from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.provision.maintenance.snapshots import insist_on_token
from meshlab.provision.observed_state import Situation
from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import planned
from meshlab.provision.systems.vault.steps import VOTERS, unseal_again

REKEY = Takes(3.0, 0.5, 0.5)
MOST = 255
"""Vault's own limit of shares (``SealConfig.Validate``)."""


def plan_rekey(topology: Topology, target: Target, shares: str) -> Plan:
    """Gives the plan that makes new shares of Vault's key, and ends the old ones.

    Where a run of the very same steps was begun and is not finished, its plan is given again.

    Parameters
    ----------
    shares
        How many are enough, and how many there are: ``3/5``.

    Raises
    ------
    CannotPlan
        There is no Vault, or no token of it that may do that.
    InputError
        There can be no such shares.
    """
    threshold, number = _read(shares)

    def write(draft: Draft, situation: Situation) -> None:
        _steps(draft, insist_on_token(draft, situation), threshold, number)

    return planned(topology, target, f"Rekey Vault in {topology.name}", write)


def _steps(draft: Draft, pods: list[str], threshold: int, number: int) -> None:
    why = "A Vault pod that is down during the rekey would still need the old keys."
    unsealed = unseal_again(draft, pods, why)
    whole = draft.add(
        "vault/voters",
        "vault.voters",
        f"Wait for {len(pods)} Vault voters",
        "Every Vault pod must receive the new keys.",
        VOTERS,
        *unsealed,
        settings={"pods": pods},
    )
    draft.add(
        "vault/rekey",
        "vault.rekey",
        f"Rekey Vault to {number} key shares with a threshold of {threshold}",
        "Invalidates the old key shares (except for older snapshots) once the new ones are in the secret store.",
        REKEY,
        whole,
        settings={"pods": pods, "shares": number, "threshold": threshold},
        natural_key="secret store",
        preconditions=("the secret store is writable", "no other rekey is in progress"),
    )


def rekeyed(plan: Plan) -> str:
    """Gives the shares that a plan makes, as they were asked for; nothing where it makes none."""
    for step in plan:
        if step.operation == "vault.rekey":
            return f"{step.settings['threshold']}/{step.settings['shares']}"
    return ""


def _read(shares: str) -> tuple[int, int]:
    found = re.fullmatch(r"(\d{1,3})/(\d{1,3})", shares)
    threshold, number = (int(found[1]), int(found[2])) if found else (0, 0)
    if not (2 <= threshold <= number <= MOST or threshold == number == 1):
        raise InputError.single(
            "--rekey",
            f"expected THRESHOLD/SHARES with 2 <= THRESHOLD <= SHARES <= {MOST}, or 1/1; got {shares}",
            "for example, 3/5 means that any 3 of 5 key shares unseal Vault",
        )
    return threshold, number
