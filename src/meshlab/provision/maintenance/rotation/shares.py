"""Plan an online rekey of Vault, which replaces its unseal key shares."""

import re

from meshlab.live.target import Target
from meshlab.model import InputError, Topology
from meshlab.provision.maintenance.snapshots import require_vault_access
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.plan import Plan
from meshlab.provision.planner import build_plan
from meshlab.provision.systems.vault.rekeying import Rekey
from meshlab.provision.systems.vault.steps import add_unseal_steps, add_vault_voters_wait

REKEY_DURATION = StepDuration(3.0, 0.5, 0.5)
MAX_SHARES = 255
"""Vault's limit (``SealConfig.Validate``)."""


def plan_rekey(topology: Topology, target: Target, shares: str) -> Plan:
    """Plan replacing Vault's key shares, or return the unfinished plan with the same steps.

    Parameters
    ----------
    shares
        ``THRESHOLD/SHARES``, such as ``3/5``.

    Raises
    ------
    CannotPlan
        The spec has no Vault, or no Vault token is available.
    InputError
        `shares` is malformed or out of range.
    """
    threshold, share_count = _parse_shares(shares)

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        _add_rekey_steps(builder, require_vault_access(builder, observed), threshold, share_count)

    return build_plan(topology, target, f"Rekey Vault in {topology.name}", add_steps)


def _add_rekey_steps(builder: PlanBuilder, pods: list[str], threshold: int, share_count: int) -> None:
    reason = "A Vault pod that is down during the rekey would still need the old keys."
    unseal_steps = add_unseal_steps(builder, pods, reason)
    voters_ready = add_vault_voters_wait(
        builder, "vault/voters", pods, "Every Vault pod must receive the new keys.", unseal_steps
    )
    builder.add(
        "vault/rekey",
        Rekey(pods=pods, shares=share_count, threshold=threshold),
        title=f"Rekey Vault to {share_count} key shares with a threshold of {threshold}",
        why="Invalidates the old key shares (except for older snapshots) once the new ones are in the secret store.",
        duration=REKEY_DURATION,
        needs=[voters_ready],
        natural_key="secret store",
        preconditions=("the secret store is writable", "no other rekey is in progress"),
    )


def get_rekey_shares(plan: Plan) -> str:
    """Return the ``THRESHOLD/SHARES`` of a rekey plan; empty for other plans."""
    for step in plan:
        if step.runs(Rekey):
            rekey = Rekey.from_step(step)
            return f"{rekey.threshold}/{rekey.shares}"
    return ""


def _parse_shares(shares: str) -> tuple[int, int]:
    match = re.fullmatch(r"(\d{1,3})/(\d{1,3})", shares)
    threshold, share_count = (int(match[1]), int(match[2])) if match else (0, 0)
    if not (2 <= threshold <= share_count <= MAX_SHARES or threshold == share_count == 1):
        raise InputError.single(
            "--rekey",
            f"expected THRESHOLD/SHARES with 2 <= THRESHOLD <= SHARES <= {MAX_SHARES}, or 1/1; got {shares}",
            "for example, 3/5 means that any 3 of 5 key shares unseal Vault",
        )
    return threshold, share_count
