"""How a plan and its run are shown on a terminal."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from meshlab.commands.output import table

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.provision.plan.plan import Plan
    from meshlab.provision.run.standing import Standing

UNTOUCHED = "untouched"
SETTLED = ("done", "adopted")
MOST_REASONS = 5
MOST_OF_A_DIFF = 12


def steps(made: Plan, rows: Sequence[dict[str, Any]], *, every: bool, why: bool) -> str:
    """Gives the table of a plan's steps; those with nothing left to do only where `every` one is asked for."""
    if not rows:
        return "nothing to do"
    changing = {step.id for step in made.changes}
    done = [row for row in rows if row.get("stands") in SETTLED]
    idle = [row for row in rows if row["step"] not in changing and row["action"] != "check"]
    hidden = [] if every else [row for row in rows if row in done or row in idle]
    if not changing and not every:
        return f"all {len(rows)} steps find everything as it should be: --all shows them"
    columns = ["what", "will", "takes", "USD a month", "mind", *(["why"] if why else []), "step"]
    left = [row for row in rows if row not in hidden]
    cells = [
        [
            row["title"],
            _will(made, row),
            _takes(row["duration_s"]) if row["step"] in changing else "",
            _dollars(row),
            _mind(row),
            *([row["why"]] if why else []),
            row["step"],
        ]
        for row in left
    ]
    lines = [table("plan", columns, cells)]
    if hidden:
        lines.append(f"{len(hidden)} more are done, or find everything as it should be: --all shows them")
    return "\n".join([*lines, *_explained(left)])


def diffs(made: Plan, rows: Sequence[dict[str, Any]], *, every: bool) -> list[str]:
    """Gives what changes on things that are there, a unified diff a step; in full where `every` step is asked for."""
    from meshlab.provision.plan.preview import diff

    lines = []
    for row in rows:
        told = [] if row.get("stands") in SETTLED else diff(made, made[row["step"]])
        more = 0 if every else max(0, len(told) - MOST_OF_A_DIFF)
        lines += told[: len(told) - more]
        lines += [f"  and {more} more lines: --all shows them"] if more else []
    return lines


def standing(now: Standing | None, plan: Plan | None = None) -> list[str]:
    """Gives the line that says how an open run stands; none where there is none, or it is of another plan."""
    if now is None or not now.open or (plan is not None and now.plan.run != plan.run):
        return []
    line = now.sentence()
    return [line[0].upper() + line[1:]]


def left_out(made: Plan, names: Sequence[str]) -> list[str]:
    """Says which machines a destroy does not wipe, and which dead ones it would wait for."""
    lines = []
    if names:
        lines.append(f"left as they are, with the cluster's keys on their disks: {', '.join(names)}")
    wiped = "remove/talos/"
    silent = [s.id.removeprefix(wiped) for s in made.unseen if s.id.startswith(wiped)]
    if silent:
        also = "".join(f" --leave-out {name}" for name in silent)
        lines.append(
            f"{', '.join(silent)}: no answer, and nothing on AWS goes before it is wiped; a dead one can be left:{also}"
        )
    return lines


def passed_over(plan: Plan, topology: Topology) -> list[str]:
    """Says what the spec has and a bring-up goes past: who approves it may think otherwise."""
    from meshlab.model.components import LoadBalancer
    from meshlab.provision.systems.aws.variants import scaling_groups
    from meshlab.provision.systems.chains.anew import begun_anew

    if plan.purpose != "bring-up" or not plan.changes:
        return []
    lines = [
        f"{balancer.name} is not made by this plan: who reaches the API through it waits until it is there"
        for balancer in topology.of(LoadBalancer)
    ]
    clouds = {site.name for site in topology.sites if site.place == "aws-region"}
    lines += [
        f"{machine.name}: {disk.name} will be a gp3 volume, and not {disk.medium} as it was reckoned with"
        for machine in topology.machines
        for disk in machine.disks
        if machine.site in clouds and disk.system and disk.medium not in ("gp3", "io2")
    ]
    for vault in (one for one in topology.workloads if one.role == "vault"):
        if not vault.audit_storage:
            lines.append(
                f"{vault.name} is audited on standard output only; `audit-storage` gives it a volume for that"
            )
        if not vault.snapshot_storage:
            lines.append(
                f"{vault.name} saves no snapshots by itself; `snapshot-storage` and `snapshot-every` make it"
            )
    manager = topology.orchestrator
    if manager is not None and plan.mode == "direct":
        plain = ", and disks that are not encrypted" if manager.disk_encryption else ""
        plain += ", and no backups of etcd" if manager.backup_every else ""
        plain += ", and no extensions" if manager.extensions else ""
        lines.append(
            f"{manager.name} is not asked, and machines get their configuration directly{plain}; --mode omni goes"
            " through it"
        )
    if topology.versions.cni != "flannel":
        lines.append(
            f"the network plugin (cni: {topology.versions.cni}) is not installed by this plan: once the Kubernetes API"
            " answers, the run waits until you have done that"
        )
    if topology.workloads and not topology.versions.keeps_policies:
        lines.append(f"no network policies are made: {topology.versions.without_policies}")
    lines += [
        f"{name} will be single instances: an Auto Scaling group would end voters at any time"
        for name in scaling_groups(topology)
    ]
    return [*lines, *begun_anew(plan, topology)]


def unseen(plan: Plan) -> list[str]:
    """Gives why some steps could not be looked at, each reason once, the one of most steps first."""
    reasons = Counter(plan.reasons.get(step.id, "") for step in plan.unseen)
    return [
        f"{count} step{'' if count == 1 else 's'} {reason}"
        for reason, count in reasons.most_common(MOST_REASONS)
        if reason
    ]


def _will(made: Plan, row: dict[str, Any]) -> str:
    if row.get("stands") in SETTLED:
        return "done already"
    return "not looked at" if row["step"] in made.unlooked else str(row["action"])


def _takes(value: float) -> str:
    from meshlab.provision.plan.preview import seconds

    return seconds(value)


def _dollars(row: dict[str, Any]) -> str:
    if row["usd_per_month"] is None:
        return "not known"
    sign = -1 if row["action"] == "delete" else 1
    return f"{sign * row['usd_per_month']:+,.2f}" if row["usd_per_month"] else ""


def _mind(row: dict[str, Any]) -> str:
    ruling = row.get("guard", {}).get("ruling", UNTOUCHED)
    return ", ".join(
        [
            *(["irreversible"] if row["irreversible"] else []),
            *([f"guard: {ruling}"] if ruling != UNTOUCHED else []),
        ]
    )


def _explained(rows: Sequence[dict[str, Any]]) -> list[str]:
    """What the guard's words in the table mean."""
    from meshlab.provision.run.brief import GUARD_WORDS

    said = {row.get("guard", {}).get("ruling", UNTOUCHED) for row in rows}
    lines = [f"guard: {word} - it {GUARD_WORDS[word]}" for word in GUARD_WORDS if word in said]
    final = any(row["irreversible"] for row in rows)
    return [
        *(["irreversible - done once in this cluster's life, never retried blindly"] if final else []),
        *lines,
    ]
