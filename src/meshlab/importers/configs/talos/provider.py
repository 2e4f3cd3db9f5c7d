"""Import roles, versions, the endpoint and config patches from Terraform's siderolabs/talos provider."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from meshlab.importers.configs.aws.resources import Resource, Resources
from meshlab.importers.configs.normalize import (
    normalize_address,
    normalize_name,
    normalize_version,
    sanitize_url,
    without_empty,
)
from meshlab.importers.configs.roles import parse_role
from meshlab.importers.configs.talos.documents import TalosSettings
from meshlab.importers.configs.talos.nodes import ConfiguredNode, build_partial_spec
from meshlab.importers.configs.talos.patches import TalosPatchLoader
from meshlab.importers.partial_spec import PartialComponent, PartialSpec, merge
from meshlab.model.components import Machine, Site, Zone


class _Target(NamedTuple):
    """A configuration, the resource that generates or applies it, and the values that identify its machine."""

    config: TalosSettings
    resource: Resource
    keys: frozenset[str]


def with_talos(machines: PartialSpec, resources: Resources, file: str) -> PartialSpec:
    """Return the machines with their Talos configurations. Without any, nodes come from the apply resources."""
    patches = TalosPatchLoader(file)
    targets = list(_iter_targets(resources, patches, file))
    if not targets:
        return machines
    by_address = {resource.address: resource for resource in resources.all}
    by_key: dict[str, list[_Target]] = {}
    for target in targets:
        target.config.whole = not patches.missing
        for key in target.keys:
            by_key.setdefault(key, []).append(target)
    nodes = []
    matched = set()
    for component in machines.find_all(Machine):
        keys = _machine_keys(component, by_address.get(component.location.partition(": ")[2]))
        if exact_target := next((by_key[key][-1] for key in keys if key in by_key), None):
            matched.add(exact_target.resource.address)
            config: TalosSettings | None = exact_target.config
        else:
            config = _common_config(
                [target for target in targets if target.config.role == component.get("role")]
            )
        if config:
            nodes.append(ConfiguredNode(config, component.location, component.name))
    for config, resource, _ in targets:
        is_unmatched = not resource.data and resource.address not in matched
        if is_unmatched and len(matched) == len(machines.find_all(Machine)) and config.addresses:
            key = "" if resource.key.isdecimal() or normalize_address(resource.key) else resource.key
            where = f"{file}: {resource.address}"
            fallback_name = f"{config.role or 'node'}-{len(nodes) + 1}"
            nodes.append(
                ConfiguredNode(config, where, config.hostname or key, fallback_name, "no hostname is set")
            )
    cluster_settings = min(targets, key=lambda target: target.config.role != "control-plane").config.copy()
    talos = build_partial_spec(cluster_settings, nodes)
    if machines_by_name := {component.name: component for component in machines.find_all(Machine)}:
        # The infrastructure resources already give the location; topology labels stay labels.
        components = (
            _without_placement(component, machines_by_name.get(component.name))
            for component in talos.components
            if component.kind not in (Site, Zone)
        )
        machines = replace(machines, components=(*machines.components, *components))
        talos = replace(talos, components=())
    return merge([machines, talos])


def _without_placement(component: PartialComponent, existing: PartialComponent | None) -> PartialComponent:
    has_explicit_name = (existing or component).has_explicit_name
    return replace(component.without_fields("site", "zone"), has_explicit_name=has_explicit_name)


def _machine_keys(component: PartialComponent, resource: Resource | None) -> list[str]:
    keys = [component.get("address", ""), component.ids.get("address", ""), component.name]
    if resource:
        keys += [_index_key(resource, component.get("role", "")), resource.text("user_data")]
    return keys


def _index_key(resource: Resource, role: str) -> str:
    """A ``for_each`` key identifies a machine; a ``count`` index does so only within a role."""
    return f"{role}[{resource.key}]" if resource.key.isdecimal() else resource.key


def _common_config(targets: list[_Target]) -> TalosSettings | None:
    """Return what the configurations of one role share, for a machine that matches none in particular."""
    configs = [t.config for t in targets if not t.resource.data] or [t.config for t in targets]
    if not configs:
        return None
    config = replace(configs[0].copy(), role="", hostname="", addresses={})
    for name in ("labels", "node_taints", "kubelet", "sysctls"):
        shared = set.intersection(*(set(getattr(other, name).items()) for other in configs))
        setattr(config, name, dict(sorted(shared)))
    return config


def _iter_targets(resources: Resources, patches: TalosPatchLoader, file: str) -> Iterator[_Target]:
    images = resources.find_by_type("talos_image_factory_urls", "talos_image_factory_extensions_versions")
    image_versions = {normalize_version(resource.text("talos_version")) for resource in images} - {""}
    generated_configs: dict[str, TalosSettings] = {}
    for resource in resources.find_by_type("talos_machine_configuration"):
        config = TalosSettings(
            role=parse_role(resource.text("machine_type")), name=resource.text("cluster_name")
        )
        # `talos_version` selects the configuration format, which may be older than the image.
        talos = normalize_version(resource.text("talos_version"))
        if len(image_versions) == 1:
            (talos,) = image_versions
        versions = {"talos": talos, "kubernetes": normalize_version(resource.text("kubernetes_version"))}
        config.versions = without_empty(versions)
        if endpoint := sanitize_url(resource.text("cluster_endpoint")):
            config.networks["endpoint"] = endpoint
        config.places = dict.fromkeys((*config.versions, *config.networks), f"{file}: {resource.address}")
        target = _build_target(config, resource, patches)
        generated_configs |= dict.fromkeys(target.keys, target.config)
        yield target
    for resource in resources.find_by_type("talos_machine_configuration_apply"):
        base = generated_configs.get(resource.text("machine_configuration_input")) or generated_configs.get(
            resource.key
        )
        config = base.copy() if base else TalosSettings()
        if address := normalize_address(resource.text("node")):
            config.addresses.setdefault(address, resource.address)
        yield _build_target(config, resource, patches)


def _build_target(config: TalosSettings, resource: Resource, patches: TalosPatchLoader) -> _Target:
    patch_texts = resource.values.get("config_patches")
    where = f"{resource.base}.config_patches"
    for patch in patch_texts if isinstance(patch_texts, list) else ():
        if isinstance(patch, str):
            config = patches.apply_text(config, patch, where, 0)
        else:
            config = patches.record_unreadable(
                config, where, "a patch that cannot be evaluated; also import the machine configurations"
            )
    keys = {
        *config.addresses,
        normalize_name(config.hostname),
        _index_key(resource, config.role),
        f"${{{resource.address}.machine_configuration}}",
    }
    return _Target(config, resource, frozenset(keys - {""}))
