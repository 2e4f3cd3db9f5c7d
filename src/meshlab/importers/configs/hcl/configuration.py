"""Evaluate a Terraform configuration like `terraform plan`, using only its files.

Resources have no ids yet, so references use placeholders such as ``${aws_subnet.a.id}``. Values that cannot be
resolved are omitted and listed.
"""

import os
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from meshlab.base.parsing import coercion
from meshlab.importers.configs.aws.resources import Resource, format_index
from meshlab.importers.configs.hcl.functions import PLAIN_TYPES, convert_to_type
from meshlab.importers.configs.hcl.syntax import FUNCTIONS, Attribute, Block, Body, Scope, iteration_pairs
from meshlab.importers.configs.hcl.templates import Functions
from meshlab.importers.configs.hcl.values import (
    Lazy,
    PartialText,
    PlaceholderId,
    Set,
    Unknown,
    first_unknown,
    to_bool,
    to_number,
    to_string,
)
from meshlab.importers.configs.normalize import normalize_version
from meshlab.importers.configs.roles import EACH_VALUE_KEY

Labels = tuple[str, str]
"""Type and name of a resource."""
ModuleInputs = Mapping[str, Callable[[], Any]]
"""Variable values. They are lazy because one module's input may be another's output."""
ModuleLoader = Callable[[str, str, str], tuple[str, Body] | None]
"""Maps a caller's folder, a source and a module key (``pool.nodes``) to the module's folder and body, or None."""

_MAX_RESOURCES = 10_000
_MAX_MODULE_DEPTH = 8
_META_ARGUMENTS = {
    "count",
    "for_each",
    "provider",
    "providers",
    "depends_on",
    "source",
    "version",
    "lifecycle",
}
_IDS = ("id", "arn")
_TALOS_DATA = (
    "talos_machine_configuration",
    "talos_image_factory_urls",
    "talos_image_factory_extensions_versions",
)
"""Data sources whose arguments describe the cluster. They are evaluated like resources."""
_NAMED_DATA = ("hcloud_location", "hcloud_datacenter", "hcloud_server_type", "vsphere_host")
"""Data sources that look something up by name; the name stands in for the ID."""
_VERSIONS = {"talos_version": "talos", "kubernetes_version": "kubernetes", "k8s_version": "kubernetes"}
_ZONE_LETTERS = "abcdef"
_MODULE_CALL_PATTERN = re.compile(r"module\.([\w-]+)")
_PROVIDER_MAPPING_PATTERN = re.compile(r"([\w-]+(?:\.[\w-]+)?)\s*[=:]\s*([\w-]+(?:\.[\w-]+)?)")


@dataclass
class HclEvaluation:
    """The resources evaluated so far and the values that could not be resolved."""

    resources: list[Resource] = field(default_factory=list)
    unknown_counts: dict[str, str] = field(default_factory=dict)
    """The unresolved value that determines a block's instance count, by block address."""
    missing: dict[str, dict[str, None]] = field(default_factory=dict)
    """The uses of each unresolved value."""
    zone_prefix: str = ""
    """The prefix of assumed availability zones: the region, or ``zone-`` if it is unknown."""
    region: str = ""
    versions: dict[str, str] = field(default_factory=dict)
    """Versions from conventionally named variables and locals."""
    root: str = "."
    functions: Functions = field(default_factory=lambda: Functions(None))
    value_budget: int = 400_000
    """The number of values that may still be visited."""

    def record_missing(self, item: Unknown, where: str) -> None:
        """Record a use of an unresolved value."""
        self.missing.setdefault(item.reason, {})[where] = None


def evaluate_configuration(
    body: Body, inputs: Mapping[str, Attribute], folder: str, modules: ModuleLoader, files: Path | None = None
) -> HclEvaluation:
    """Evaluate a root module with the given variable values."""
    evaluation = HclEvaluation(root=folder, functions=Functions(files))
    values = {name: lambda item=item: item.value({}) for name, item in inputs.items()}
    root = _Module(body, values, "", folder, {}, evaluation, modules)
    root.evaluate()
    evaluation.region = root.regions.get("aws", "")
    return evaluation


def apply_override(body: Body, override: Body) -> None:
    """Merge an override into a body. Attributes are replaced individually, and blocks by type."""
    kinds = {block.kind for block in _effective_blocks(override)}
    retained = [
        block
        for block, effective_block in zip(body.blocks, _effective_blocks(body), strict=True)
        if effective_block.kind not in kinds
    ]
    body.attributes |= override.attributes
    body.blocks = [*retained, *override.blocks]


class _Module:
    """One instance of a Terraform module, whose variables, locals, resources and outputs are evaluated on demand."""

    def __init__(
        self,
        body: Body,
        inputs: ModuleInputs,
        prefix: str,
        folder: str,
        regions: Mapping[str, str],
        evaluation: HclEvaluation,
        modules: ModuleLoader,
    ) -> None:
        self.body = body
        self.inputs = inputs
        self.prefix = prefix  # The address prefix, such as "module.pool[0]."; empty for the root module.
        self.folder = folder
        self.evaluation = evaluation
        self.modules = modules
        self.variables, self.calls, self.outputs = (
            {block.labels[0]: block for block in body.find_blocks(kind) if block.labels}
            for kind in ("variable", "module", "output")
        )
        self.resources, self.data_sources = (
            {
                (block.labels[0], block.labels[1]): block
                for block in body.find_blocks(kind)
                if len(block.labels) == 2
            }
            for kind in ("resource", "data")
        )
        self.locals = {
            name: item for b in body.find_blocks("locals") for name, item in b.body.attributes.items()
        }
        self.instances: dict[Labels, list[tuple[Any, Lazy]]] = {}
        self.children: dict[str, list[tuple[Any, _Module]]] = {}
        self.loaded_modules: set[str] = set()
        self.entry: dict[str, str] = {}  # The `for_each` entry of the call that created this instance.
        self.scope: dict[str, Any] = {
            "var": Lazy(self._resolve_variable),
            "local": Lazy(lambda name: self._evaluate_attribute(self.locals.get(name), f"local.{name}")),
            "module": Lazy(self._resolve_module_outputs),
            "data": Lazy(lambda kind: Lazy(lambda name: self._resolve_data_source(kind, name))),
            "terraform": _partial_object("terraform", workspace="default"),
            "path": _partial_object("path", root=".", module=os.path.relpath(folder or ".", evaluation.root)),
            FUNCTIONS: evaluation.functions,
        }
        for kind in {kind for kind, _ in self.resources}:
            self.scope[kind] = Lazy(partial(self._resolve_resource, kind))
        self.resources |= {
            (f"data.{kind}", name): b for (kind, name), b in self.data_sources.items() if kind in _TALOS_DATA
        }
        self.regions = {**regions, **dict(self._iter_provider_regions())}

    def evaluate(self) -> None:
        """Evaluate every resource of this module and its child modules."""
        for labels, block in self.resources.items():
            for key, instance in self._get_instances(labels):
                if len(self.evaluation.resources) < _MAX_RESOURCES:
                    address = f"{self.prefix}{'.'.join(labels)}{format_index(key)}"
                    names = (*block.body.attributes, *(b.kind for b in _effective_blocks(block.body)), *_IDS)
                    values = {
                        name: instance[name] for name in dict.fromkeys(names) if name not in _META_ARGUMENTS
                    }
                    if region := self._get_region(block) if "provider" in block.body.attributes else "":
                        values.setdefault("region", region)
                    resolved_values = {
                        name: self._drop_unknowns(value, f"{name} of {address}")
                        for name, value in values.items()
                    }
                    if "config_patches" in values:
                        resolved_values["config_patches"] = _extract_patch_texts(values["config_patches"])
                    if entry := instance[EACH_VALUE_KEY] or self.entry:
                        resolved_values[EACH_VALUE_KEY] = entry
                    kind = labels[0].removeprefix("data.")
                    self.evaluation.resources.append(
                        Resource(kind, address, resolved_values, data=kind != labels[0])
                    )
        for name, software in _VERSIONS.items():
            namespace = "local" if name in self.locals else "var"
            if version := normalize_version(coercion.as_string(self.scope[namespace][name])):
                self.evaluation.versions.setdefault(software, version)
        for name in self.calls:
            for _, module in self._get_child_modules(name):
                module.evaluate()

    def _drop_unknowns(self, value: Any, where: str) -> Any:
        """Remove and record the unknown parts of a value. Stop when the value budget is exhausted."""
        self.evaluation.value_budget -= 1
        if self.evaluation.value_budget < 0:
            return None
        if isinstance(value, Unknown):
            self.evaluation.record_missing(value, where)
            return None
        if isinstance(value, list):
            return [known for item in value if (known := self._drop_unknowns(item, where)) is not None]
        if isinstance(value, dict):
            return {key: self._drop_unknowns(item, where) for key, item in value.items()}
        if isinstance(value, str):
            return str(value)
        return value if isinstance(value, (int, float)) else None

    # -- name resolution

    def _resolve_variable(self, name: str) -> Any:
        declaration = self.variables[name].body.attributes if name in self.variables else {}
        if "sensitive" in declaration and declaration["sensitive"].value({}) is True:
            return Unknown(f"{self.prefix}var.{name}")
        value = self.inputs[name]() if name in self.inputs else None
        never_null = "nullable" in declaration and declaration["nullable"].value({}) is False
        if name not in self.inputs or (value is None and never_null):
            value = self._evaluate_attribute(declaration.get("default"), f"{self.prefix}var.{name}")
        return (
            convert_to_type(value, declaration["type"].value(PLAIN_TYPES)) if "type" in declaration else value
        )

    def _evaluate_attribute(self, attribute: Attribute | None, name: str) -> Any:
        return attribute.value(self.scope) if attribute else Unknown(name)

    def _resolve_data_source(self, kind: str, name: str) -> Any:
        """Return the attributes of a data source that are predictable offline, such as region and zone names."""
        if kind in _TALOS_DATA:
            return self._resolve_resource(f"data.{kind}", name)
        block = self.data_sources.get((kind, name))
        region = self._get_region(block) if block else ""
        if kind == "aws_region" and region and block and not {"name", "region"} & {*block.body.attributes}:
            return _partial_object(f"data.{kind}.{name}", name=region, id=region, region=region)
        if kind in _NAMED_DATA and block and "name" in block.body.attributes:
            lookup_name = block.body.attributes["name"].value(self.scope)
            return _partial_object(
                f"data.{kind}.{name}", name=lookup_name, id=lookup_name, location={"name": lookup_name}
            )
        if kind == "aws_availability_zones":
            self.evaluation.zone_prefix = region or "zone-"
            return _partial_object(
                f"data.{kind}.{name}",
                names=[self.evaluation.zone_prefix + letter for letter in _ZONE_LETTERS],
            )
        return _partial_object(f"data.{kind}.{name}")

    def _resolve_resource(self, kind: str, name: str) -> Any:
        if (kind, name) not in self.resources:
            return Unknown(f"{kind}.{name}")
        instances = [
            (key, Lazy(partial(_exported_attribute, f"{kind}.{name}", item)))
            for key, item in self._get_instances((kind, name))
        ]
        return self._group_instances(self.resources[kind, name], f"{kind}.{name}", instances)

    def _resolve_module_outputs(self, name: str) -> Any:
        modules = self._get_child_modules(name) if name in self.calls else []
        if name not in self.loaded_modules:
            return _partial_object(f"module.{name}")
        instances = [(key, Lazy(module._resolve_output)) for key, module in modules]
        return self._group_instances(self.calls[name], f"module.{name}", instances)

    def _group_instances(self, block: Block, address: str, instances: list[tuple[Any, Lazy]]) -> Any:
        """Return a list for `count`, a map for `for_each`, and otherwise the single instance."""
        if reason := self.evaluation.unknown_counts.get(self.prefix + address):
            return Unknown(reason)
        if "count" in block.body.attributes:
            return [item for _, item in instances]
        if "for_each" in block.body.attributes:
            return dict(instances)
        return instances[0][1] if instances else Unknown(address)

    def _resolve_output(self, name: str) -> Any:
        block = self.outputs.get(name)
        return self._evaluate_attribute(
            block.body.attributes.get("value") if block else None, f"{self.prefix}{name}"
        )

    # -- blocks

    def _get_instances(self, labels: Labels) -> list[tuple[Any, Lazy]]:
        """Return the key and lazy attributes of each instance of a resource block."""
        if labels not in self.instances:
            self.instances[labels] = []  # breaks the cycle if the count refers to this resource
            block = self.resources[labels]
            address = f"{self.prefix}{'.'.join(labels)}"
            evaluate = partial(_evaluate_resource_attribute, block.body)
            self.instances[labels] = [
                (key, Lazy(partial(evaluate, scope, address + format_index(key))))
                for key, scope in self._expand_block(block, address)
            ]
        return self.instances[labels]

    def _get_child_modules(self, name: str) -> list[tuple[Any, _Module]]:
        """Return the instances of a module call, or an empty list if its source is unavailable."""
        if name in self.children:
            return self.children[name]
        self.children[name] = []
        block = self.calls[name]
        source = coercion.as_string(self._evaluate_attribute(block.body.attributes.get("source"), ""))
        module_key = ".".join(_MODULE_CALL_PATTERN.findall(f"{self.prefix}module.{name}"))
        is_too_deep = module_key.count(".") >= _MAX_MODULE_DEPTH
        loaded = None if is_too_deep else self.modules(self.folder, source, module_key)
        if not loaded:
            self.evaluation.record_missing(
                Unknown(f"module {name} ({source or 'no source'})"), "all that it makes"
            )
            return []
        folder, body = loaded
        regions = self._inherited_regions(block)
        for key, scope in self._expand_block(block, f"{self.prefix}module.{name}"):
            inputs = {
                argument: lambda item=item, scope=scope: item.value(scope)
                for argument, item in block.body.attributes.items()
                if argument not in _META_ARGUMENTS
            }
            prefix = f"{self.prefix}module.{name}{format_index(key)}."
            module = _Module(body, inputs, prefix, folder, regions, self.evaluation, self.modules)
            module.entry = _get_for_each_entry(scope)
            self.children[name].append((key, module))
        self.loaded_modules.add(name)
        return self.children[name]

    def _expand_block(self, block: Block, address: str) -> Iterator[tuple[Any, Scope]]:
        """Return the key and scope of each instance of a block."""
        attributes = block.body.attributes
        enabled_attributes = (
            lifecycle.body.attributes.get("enabled") for lifecycle in block.body.find_blocks("lifecycle")
        )
        instances: Any = [(None, {})]
        if "count" in attributes:
            instances = _expand_count(to_number(attributes["count"].value(self.scope)))
        elif "for_each" in attributes:
            instances = _expand_for_each(attributes["for_each"].value(self.scope))
        elif enabled_attribute := next(filter(None, enabled_attributes), None):
            enabled = to_bool(enabled_attribute.value(self.scope))
            instances = first_unknown([enabled]) or instances * enabled
        if isinstance(instances, Unknown):
            self.evaluation.unknown_counts[address] = instances.reason
            each = dict.fromkeys(("key", "value"), Unknown(instances.reason))
            instances = [(None, {"count": {"index": 0}, "each": each})]
        return ((key, {**self.scope, **bindings}) for key, bindings in instances)

    # -- providers

    def _iter_provider_regions(self) -> Iterator[tuple[str, str]]:
        for block in self.body.find_blocks("provider"):
            region = self._evaluate_attribute(block.body.attributes.get("region"), "")
            alias = coercion.as_string(self._evaluate_attribute(block.body.attributes.get("alias"), ""))
            if block.labels and isinstance(region, str):
                yield ".".join(filter(None, (block.labels[0], alias))), region

    def _get_region(self, block: Block) -> str:
        provider = block.body.attributes.get("provider")
        return self.regions.get(provider.source if provider else "aws", "")

    def _inherited_regions(self, block: Block) -> dict[str, str]:
        """Return a child module's provider regions, from its `providers` argument or from this module."""
        providers_argument = block.body.attributes.get("providers")
        default_regions = {name: region for name, region in self.regions.items() if "." not in name}
        pairs = _PROVIDER_MAPPING_PATTERN.findall(providers_argument.source) if providers_argument else []
        return default_regions | {
            child_alias: self.regions[parent_alias]
            for child_alias, parent_alias in pairs
            if parent_alias in self.regions
        }


def _expand_count(count: Any) -> Any:
    if not isinstance(count, int) or count < 0:
        return first_unknown([count]) or Unknown("a non-integer count")
    return [(i, {"count": {"index": i}}) for i in range(min(count, _MAX_RESOURCES))]


def _expand_for_each(collection: Any) -> Any:
    if not isinstance(collection, (dict, Set)):
        return first_unknown([collection]) or Unknown("a for_each that is neither map nor set")
    keys = [to_string(key) for key, _ in iteration_pairs(collection)]
    values = (value for _, value in iteration_pairs(collection))
    return first_unknown(keys) or [(key, {"each": {"key": key, "value": next(values)}}) for key in keys]


def _partial_object(address: str, /, **known: Any) -> Lazy:
    """Return an object whose other attributes are unknown."""
    return Lazy(lambda name: Unknown(f"{address}.{name}") if known.get(name) is None else known[name])


def _exported_attribute(address: str, instance: Lazy, name: str) -> Any:
    """Return a referenced attribute, allowing for the provider to fill in nulls and extend blocks."""
    value = instance[name]
    path = f"{address}.{name}"
    match value:
        case [dict(block)]:
            return [_partial_object(path, **block)]
        case list() if any(isinstance(item, (dict, Unknown)) for item in value):
            return Unknown(path)
    return Unknown(path) if value is None else value


def _evaluate_resource_attribute(body: Body, scope: Scope, address: str, name: str) -> Any:
    """Evaluate a resource's attribute or nested blocks. An id evaluates to a placeholder."""
    if name in body.attributes:
        return body.attributes[name].value(scope)
    if any(block.kind == name for block in _effective_blocks(body)):
        return _evaluate_blocks(body, scope, name)
    if name == EACH_VALUE_KEY:
        return _get_for_each_entry(scope)
    if name == "name" and "aws_launch_configuration." in address:  # its generated name is its ID
        name = "id"
    if name in (*_IDS, "machine_configuration"):
        return PlaceholderId(f"${{{address}.{name}}}")
    return Unknown(f"{address}.{name}")


def _get_for_each_entry(scope: Scope) -> dict[str, str]:
    """Return the known strings of the current ``for_each`` entry."""
    entry = coercion.as_mapping(coercion.as_mapping(scope.get("each")).get("value"))
    return {key: value for key, value in entry.items() if isinstance(value, str)}


def _extract_patch_texts(value: Any) -> list[str | None]:
    """Return the text of each Talos patch, or None where it cannot be evaluated."""
    patches = (item for item in (value if isinstance(value, list) else [value]) if item is not None)
    return [
        item.text if isinstance(item, PartialText) else item if isinstance(item, str) else None
        for item in patches
    ]


def _evaluate_body(body: Body, scope: Scope) -> dict[str, Any]:
    attributes = {name: item.value(scope) for name, item in body.attributes.items()}
    return attributes | {
        kind: _evaluate_blocks(body, scope, kind)
        for kind in dict.fromkeys(b.kind for b in _effective_blocks(body))
    }


def _evaluate_blocks(body: Body, scope: Scope, kind: str) -> list[Any]:
    """Evaluate the nested blocks of one type, including dynamic ones."""
    values: list[Any] = []
    for block in body.blocks:
        if block.kind == kind:
            values.append(_evaluate_body(block.body, scope))
        elif block.kind == "dynamic" and block.labels == (kind,):
            each, iterator = (block.body.attributes.get(name) for name in ("for_each", "iterator"))
            pairs = iteration_pairs(each.value(scope) if each else [])
            if isinstance(pairs, Unknown):
                values.append(pairs)
                continue
            for key, value in pairs:
                inner_scope = {**scope, iterator.source if iterator else kind: {"key": key, "value": value}}
                values += (
                    _evaluate_body(item.body, inner_scope) for item in block.body.find_blocks("content")
                )
    return values


def _effective_blocks(body: Body) -> Iterator[Block]:
    """Yield the nested blocks, with each dynamic block under the type that it generates."""
    for block in body.blocks:
        is_dynamic = block.kind == "dynamic" and block.labels
        yield Block(block.labels[0], (), block.line, block.body) if is_dynamic else block
