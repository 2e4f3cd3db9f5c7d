"""The plans that save a copy of what etcd or Vault holds."""

from __future__ import annotations

from typing import Literal

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.maintenance.made import made
from meshlab.provision.maintenance.rekey_vault import insist_on_token
from meshlab.provision.mode import mode_of
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.attach import unfinished
from meshlab.provision.systems.session import opened
from meshlab.provision.systems.talos.calls import etcd_members

Saved = Literal["etcd", "vault"]
SAVE = Takes(10.0, 0.6, 0.5)
_STEPS: dict[str, Saved] = {"talos.save-etcd": "etcd", "vault.save": "vault"}


def plan_save(topology: Topology, target: Target, what: Saved) -> Plan:
    """Gives the plan that saves what etcd or Vault holds, sealed in the cluster's workspace.

    Raises
    ------
    CannotPlan
        There is no Vault, no token of it that may do that, or no etcd that serves.
    """
    draft = Draft(topology, target, mode=mode_of(topology, target))
    if what == "vault":
        save_vault(draft, insist_on_token(draft))
    else:
        save_etcd(draft, _serving(draft))
    begun = unfinished(target, topology.name, "maintenance", tuple(draft.steps))
    return begun or made(draft, f"Save what {what} of {topology.name} holds")


def save_vault(draft: Draft, pods: list[str], *needs: str, name: str = "vault/save") -> str:
    """Adds the step that saves what Vault holds now."""
    return draft.add(
        name,
        "vault.save",
        "Save what Vault holds now",
        "A raft snapshot, sealed once more by the strongbox, beside the journal; `--recover vault` puts it back.",
        SAVE,
        *needs,
        settings={"pods": pods},
    )


def save_etcd(draft: Draft, address: str) -> str:
    """Adds the step that saves what etcd on one master holds now."""
    return draft.add(
        "etcd/save",
        "talos.save-etcd",
        "Save what etcd holds now",
        "A snapshot, sealed by the strongbox, beside the journal: every object of Kubernetes, secrets too.",
        SAVE,
        system="talos",
        settings={"address": address},
    )


def saved(plan: Plan) -> Saved | None:
    """Gives what a plan saves a copy of, where it does nothing else."""
    return _STEPS.get(plan.steps[0].operation) if len(plan.steps) == 1 else None


def _serving(draft: Draft) -> str:
    """Gives a master whose etcd has a quorum: what another holds may be old."""
    with opened(draft.target, draft.topology.name) as context:
        for address in draft.control_plane:
            if etcd_members(context, address):
                return address
    raise CannotPlan("no etcd serves now: `--recover etcd` saves what is left before it does anything else")
