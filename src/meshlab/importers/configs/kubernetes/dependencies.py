"""Infer the `needs` of workloads from the Service addresses in their environments, arguments and ConfigMaps."""

from collections.abc import Iterator, Sequence
from functools import cache

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing.coercion import as_mappings, as_string, dig
from meshlab.importers.configs.kubernetes.drafts import WorkloadDraft
from meshlab.importers.configs.kubernetes.objects import Index
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.snapshot import Record
from meshlab.importers.snapshot.addresses import may_hold_address
from meshlab.importers.snapshot.services import ServiceResolver, selects
from meshlab.model.dependencies.edges import UNREAD_CONFIGURATION


def apply_dependencies(index: Index, drafts: Sequence[WorkloadDraft], names: Sequence[str]) -> None:
    """Set `needs` and `inferred_from` in the drafts, whose workloads have these names."""
    resolver = ServiceResolver(index.snapshot)
    servers: dict[str, list[WorkloadDraft]] = {}
    main_names: dict[int, str] = {}
    for draft, name in zip(drafts, names, strict=True):
        main_names.setdefault(id(draft.group), name)
        if draft.group.controller != "job":
            servers.setdefault(draft.group.namespace, []).append(draft)

    @cache
    def list_backends(service: Record, namespace: str) -> list[str]:
        """Return the workloads behind a Service, the one with the most replicas first."""
        selected = [
            draft
            for draft in servers.get(namespace, ())
            if selects(service, draft.labels) or any(selects(service, pod.labels) for pod in draft.pods)
        ]
        selected.sort(key=lambda draft: -draft.fields["replicas"])
        return list(dict.fromkeys(main_names[id(draft.group)] for draft in selected))

    for draft in drafts:
        sources: dict[str, str] = {}
        for reference in resolver.list_references(draft.spec, draft.group.namespace):
            address = resolver.follow_alias(reference.address)
            service = index.find("Service", address.namespace, address.name)
            backends = list_backends(service, address.namespace) if service else []
            if not backends or main_names[id(draft.group)] in backends:
                continue
            sources.setdefault(backends[0], reference.source)
            if len(backends) > 1:
                draft.gaps.append(
                    f"needs: Service {normalize_name(address.name)} selects several workloads; "
                    f"assuming that the largest, {backends[0]}, must serve"
                )
        draft.fields |= {"needs": tuple(sorted(sources)), "inferred_from": tuple(sorted(sources.items()))}
        if unread := dict.fromkeys(_iter_unread_configuration(draft, resolver)):
            draft.gaps.append(
                f"{UNREAD_CONFIGURATION}: {join_truncated(unread, 3)} may name further dependencies"
            )


def _iter_unread_configuration(draft: WorkloadDraft, resolver: ServiceResolver) -> Iterator[str]:
    """Yield an application's ConfigMaps that were not read, and its Secrets that may hold addresses."""
    if draft.group.namespace == "kube-system" or draft.group.controller == "job":
        return
    for name in resolver.list_unread_config_maps(draft.spec, draft.group.namespace):
        yield f"ConfigMap {normalize_name(name)}"
    for container in as_mappings(draft.spec.get("containers")):
        secrets = [dig(source, "secretRef", "name") for source in as_mappings(container.get("envFrom"))]
        secrets += (
            dig(variable, "valueFrom", "secretKeyRef", "name")
            for variable in as_mappings(container.get("env"))
            if may_hold_address(as_string(variable.get("name")))
        )
        yield from (f"Secret {normalize_name(str(secret))}" for secret in secrets if secret)
