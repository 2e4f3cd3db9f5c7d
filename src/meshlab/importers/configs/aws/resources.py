"""Terraform resources and the references between them, resolved by id or, before apply, by name."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_number, as_string

INSTANCE_RESOURCE_TYPES = ("aws_instance", "aws_spot_instance_request")
"""Resource types that create one machine each."""
MACHINE_RESOURCE_TYPES = (*INSTANCE_RESOURCE_TYPES, "aws_autoscaling_group")
RESOURCE_INDEX_PREFIXES = ("count.", "each.")
"""Prefixes of a reference to a resource's own index."""
MODULE_INDEX_PREFIX = "index of "
"""The prefix of a reference to an enclosing module's index. The module's address follows it."""
_MODULE_ADDRESS_PATTERN = re.compile(r'(module\.[\w-]+)(?:\["?([^\]"]*)"?\])?')
_ADDRESS_SEGMENT_PATTERN = re.compile(r'(?:^|\.)(?:module|data|aws_\w+)\.([\w-]+)(?:\["?([^\]"]*)"?\])?')
_LOCAL_REFERENCE_PATTERN = re.compile(r"(?:module\.[\w-]+\.)*(local\.[\w-]+)")
_GENERIC_NAMES = {"this", "main", "default"}
_INSTANCE_KEY_PATTERN = re.compile(r"\[\"?([^\]\"]*)\"?\]$")


def format_index(key: Any) -> str:
    """Return the end of an instance's address: ``[0]``, ``["blue"]`` or nothing."""
    if key is None:
        return ""
    return f'["{key}"]' if isinstance(key, str) else f"[{key}]"


@dataclass(frozen=True)
class Resource:
    """One instance of a Terraform resource, or of a data source if `data` is true."""

    type: str
    address: str
    values: Mapping[str, Any]
    references: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    data: bool = False

    @property
    def key(self) -> str:
        """The instance key, such as ``0`` or ``blue``. Empty for a single instance."""
        match = _INSTANCE_KEY_PATTERN.search(self.address)
        return match[1] if match else ""

    def resolve_index(self, reference: str) -> str | None:
        """Return the resource or module index that a reference denotes, or None."""
        if reference.startswith(RESOURCE_INDEX_PREFIXES):
            return self.key
        modules = (
            _MODULE_ADDRESS_PATTERN.findall(self.address) if reference.startswith(MODULE_INDEX_PREFIX) else []
        )
        depth = len(_MODULE_ADDRESS_PATTERN.findall(reference))
        return modules[depth - 1][1] if 0 < depth <= len(modules) else None

    @property
    def base(self) -> str:
        """The address without the index."""
        return _INSTANCE_KEY_PATTERN.sub("", self.address)

    @property
    def label(self) -> str:
        """The name of the resource's block."""
        return self.base.split(".")[-1]

    @property
    def short_address(self) -> str:
        """The last part of the address, with its index: ``worker-0``."""
        return "-".join(filter(None, (self.label, self.key)))

    @property
    def path(self) -> str:
        """The address as a name, without generic parts: ``module.pool[1].aws_instance.this`` is ``pool-1``."""
        words = _ADDRESS_SEGMENT_PATTERN.findall(self.address)
        meaningful = [(name, key) for name, key in words if name not in _GENERIC_NAMES] or words[-1:]
        return "-".join(part for pair in meaningful for part in pair if part)

    @property
    def display_name(self) -> str:
        """The ``meshlab:machine`` tag, the ``Name`` tag, or the last part of the address."""
        return as_string(self.tags.get("meshlab:machine") or self.tags.get("Name")) or self.short_address

    @property
    def tags(self) -> Mapping[str, Any]:
        """The tags, including the provider's default tags."""
        return {**as_mapping(self.values.get("tags_all")), **as_mapping(self.values.get("tags"))}

    def text(self, name: str) -> str:
        """Return a string attribute, or an empty string if it is missing or unknown."""
        return as_string(self.values.get(name))

    def number(self, name: str) -> float:
        """Return a numeric attribute, or 0."""
        return as_number(self.values.get(name))

    def blocks(self, name: str) -> list[dict[str, Any]]:
        """Return the nested blocks with a name."""
        return as_mappings(self.values.get(name))


@dataclass(frozen=True)
class Resources:
    """All resources of a plan or state, and the provider's region."""

    all: tuple[Resource, ...]
    region: str = ""
    unresolved_locals: dict[tuple[str, str], str] = field(default_factory=dict)
    """The local value that blocked `find_referenced`, by resource and attribute.

    A plan's configuration does not hold `locals` (developer.hashicorp.com/terraform/internals/json-format).
    """
    _referrers: dict[tuple[str, tuple[str, ...]], dict[str, list[Resource]]] = field(default_factory=dict)
    _by_types: dict[tuple[str, ...], list[Resource]] = field(default_factory=dict)

    def find_by_type(self, *types: str) -> Iterator[Resource]:
        """Return the resources of the given types."""
        if types not in self._by_types:
            self._by_types[types] = [resource for resource in self.all if resource.type in types]
        return iter(self._by_types[types])

    def find_referenced(self, resource: Resource, attribute: str, *types: str) -> list[Resource]:
        """Return the resources that an attribute refers to, by id or else by configuration reference."""
        value = resource.values.get(attribute)
        ids = value if isinstance(value, list) else [str(value) if isinstance(value, int) else value]
        targets = [self._by_id[i] for i in ids if isinstance(i, str) and i in self._by_id]
        if not targets and not any(isinstance(i, str) and i for i in ids):
            targets = list(self._follow_references(resource, attribute))
        return [other for other in targets if not types or other.type in types]

    def find_referrers(self, resource: Resource, attribute: str, *types: str) -> list[Resource]:
        """Return the resources of the given types whose attribute refers to this one."""
        key = attribute, types
        if key not in self._referrers:
            referrers: dict[str, list[Resource]] = {}
            for referrer in self.find_by_type(*types):
                for target in self.find_referenced(referrer, attribute):
                    referrers.setdefault(target.address, []).append(referrer)
            self._referrers[key] = referrers
        return self._referrers[key].get(resource.address, [])

    def by_id(self, value: Any) -> Resource | None:
        """Return the resource with an id or ARN."""
        return self._by_id.get(value) if isinstance(value, str) else None

    def _follow_references(self, resource: Resource, attribute: str) -> Iterator[Resource]:
        names = resource.references.get(attribute, ())
        key = next(filter(None, map(resource.resolve_index, names)), None)
        for name in dict.fromkeys(names):
            if (local := _LOCAL_REFERENCE_PATTERN.fullmatch(name)) and resource.values.get(
                attribute, "not known yet"
            ):
                self.unresolved_locals.setdefault((resource.base, attribute), local[1])
            instances = self._by_base.get(name, [])
            if key is None or len(instances) < 2:
                yield from instances
            elif key.isdecimal():
                yield instances[int(key) % len(instances)]
            else:
                yield from (instance for instance in instances if instance.key == key)

    @cached_property
    def effective_region(self) -> str:
        """The provider's region, else that of any zone or ARN."""
        if self.region:
            return self.region
        for resource in self.all:
            match = re.match(r"([a-z]{2}(?:-[a-z]+)+-\d)[a-z]", resource.text("availability_zone"))
            match = match or re.match(r"arn:aws[\w-]*:ec2:([a-z]{2}(?:-[a-z]+)+-\d):", resource.text("arn"))
            if match:
                return match[1]
        return ""

    @cached_property
    def _by_id(self) -> dict[str, Resource]:
        keys = ("id", "arn")
        return {
            resource.values[key]: resource
            for resource in self.all
            for key in keys
            if isinstance(resource.values.get(key), str)
        }

    @cached_property
    def _by_base(self) -> dict[str, list[Resource]]:
        instances: dict[str, list[Resource]] = {}
        for resource in self.all:
            instances.setdefault(resource.base, []).append(resource)
        return instances
