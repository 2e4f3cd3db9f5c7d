"""Read the StatefulSets with which meshlab deploys a chain, one for each replica, as one workload."""

import re
from collections.abc import Sequence
from dataclasses import replace

from meshlab.base.parsing.coercion import as_mappings, as_string
from meshlab.importers.configs.kubernetes.drafts import WorkloadDraft
from meshlab.importers.configs.normalize import normalize_name
from meshlab.model.profiles import CHAINS

_PIN_PATTERN = re.compile(r"kubernetes\.io/hostname in \(([\w.-]+)\)")


def _is_replica(draft: WorkloadDraft) -> bool:
    return (
        draft.labels.get("meshlab/kind") == "chain"
        and draft.group.kind == "StatefulSet"
        and draft.fields["replicas"] == 1
    )


def apply_pinned_machine(draft: WorkloadDraft) -> None:
    """Assign each unscheduled replica to its pinned machine."""
    pin = _PIN_PATTERN.fullmatch(" ".join(draft.fields.get("node_affinity", ())))
    if pin and _is_replica(draft) and not draft.fields["machines"]:
        machine = normalize_name(pin[1])
        draft.fields |= {"machines": (machine,), "unscheduled": 0}
        if draft.pods or draft.fields.get("not_started"):
            draft.fields["not_started"] = (machine,)


def merge_replicas(drafts: Sequence[WorkloadDraft]) -> list[WorkloadDraft]:
    """Return the drafts with one for each chain in place of its replicas."""
    groups: dict[object, list[WorkloadDraft]] = {}
    replicas = [draft for draft in drafts if draft.fields.get("role") in CHAINS and _is_replica(draft)]
    # Pods from earlier releases have no label. A rollout can mix them with labelled pods.
    names = {
        id(draft): draft.labels.get("meshlab/workload") or re.sub(r"-\d+$", "", draft.group.name)
        for draft in replicas
    }
    for draft in drafts:
        key = (draft.group.namespace, names[id(draft)]) if id(draft) in names else id(draft)
        groups.setdefault(key, []).append(draft)
    return [
        _merge(names[id(members[0])], members) if id(members[0]) in names else members[0]
        for members in groups.values()
    ]


def _merge(name: str, replicas: list[WorkloadDraft]) -> WorkloadDraft:
    """Replicas differ during a rollout. The workload then has the settings of the one with the most memory."""
    replicas = sorted(replicas, key=lambda replica: replica.group.name)
    main = max(replicas, key=lambda replica: replica.fields["memory"])
    deployment = CHAINS[main.fields["role"]].deployment
    images = {
        as_string(c.get("name")): as_string(c.get("image")) for c in as_mappings(main.spec.get("containers"))
    }
    fields = main.fields | {
        "replicas": len(replicas),
        "replica_names": tuple(sorted((r.fields["machines"][0], r.group.name) for r in replicas)),
        "node_affinity": (),
        "mode": deployment.mode,
        "consensus_image": next((images.get(c.name, "") for c in deployment.containers if c.image), ""),
        "extra_volumes": tuple(
            replace(volume, name=volume.name.removeprefix("extra-"))
            for volume in main.fields["extra_volumes"]
        ),
    }
    for key in ("machines", "not_ready", "not_started"):
        fields[key] = tuple(machine for replica in replicas for machine in replica.fields.get(key, ()))
    gaps = [gap for replica in replicas for gap in replica.gaps]
    compared = ("cores", "memory", "storage", "image", "tolerations")
    if different := [
        key for key in compared if any(r.fields.get(key) != main.fields.get(key) for r in replicas)
    ]:
        gaps.append(
            f"variants: the replicas differ in {', '.join(different)}; using those of {main.group.name}"
        )
    pods = [pod for replica in replicas for pod in replica.pods]
    labels = {k: v for k, v in main.labels.items() if all(r.labels.get(k) == v for r in replicas)}
    group = replace(main.group, name=name, pods=pods)
    return replace(main, group=group, pods=pods, labels=labels, fields=fields, gaps=gaps)
