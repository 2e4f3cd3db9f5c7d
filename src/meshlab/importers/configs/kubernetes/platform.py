"""Record a workload's platform software, its primary, and whether it uses cluster DNS."""

from collections.abc import Sequence

from meshlab.importers.configs.kubernetes.drafts import WorkloadDraft
from meshlab.importers.configs.kubernetes.objects import get_labels
from meshlab.importers.configs.normalize import normalize_labels, normalize_name
from meshlab.importers.snapshot.services import uses_cluster_dns
from meshlab.model.components import Application
from meshlab.model.constraints import matches_selector
from meshlab.model.platform.profiles import UNKNOWN_STATEFUL, ProfileRegistry


def apply_software(drafts: Sequence[WorkloadDraft], registry: ProfileRegistry) -> None:
    """Recognise the software of one controller's drafts. Replicated stateful pods of unknown software get a quorum."""
    main = drafts[0]
    software = registry.find_software(
        Application(
            name=normalize_name(main.group.name),
            image=main.fields["image"],
            labels=normalize_labels(main.labels),
            controller=main.group.controller,
        )
    )
    for draft in drafts:
        draft.software = software
        if draft.group.controller not in ("daemonset", "static") and not uses_cluster_dns(draft.spec):
            draft.fields["cluster_dns"] = False
        selector = software.leader_selector if software else ""
        if selector and (leader := _find_leader(draft, selector)):
            draft.fields["leader"] = leader
    if software is None and _is_replicated_and_stateful(drafts):
        main.fields["software"] = UNKNOWN_STATEFUL
        main.gaps.append("software: not recognised; assuming that it needs a majority of its pods")


def _find_leader(draft: WorkloadDraft, selector: str) -> str:
    for pod in draft.pods:
        node = normalize_name(pod.node)
        if node in draft.fields["machines"] and matches_selector(selector, get_labels(pod)):
            return node
    return ""


def _is_replicated_and_stateful(drafts: Sequence[WorkloadDraft]) -> bool:
    main = drafts[0]
    has_own_volume = main.fields.get("storage") or any(not v.shared for v in main.fields["extra_volumes"])
    replicas = sum(draft.fields["replicas"] for draft in drafts)
    return (
        main.group.controller == "statefulset" and not main.profile and bool(has_own_volume) and replicas > 1
    )
