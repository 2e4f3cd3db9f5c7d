"""Terraform resources and the references between them, resolved by id or, before apply, by name."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from meshlab.model.parsing.coercion import mapping, mappings, number, text

INSTANCES = ("aws_instance", "aws_spot_instance_request")
"""Resource types that create one machine each."""
OWN_INDEX = ("count.", "each.")
"""Prefixes of a reference to a resource's own index."""
INDEX_OF = "index of "
"""The prefix of a reference to an enclosing module's index. The module's address follows it."""
_MODULE = re.compile(r'(module\.[\w-]+)(?:\["?([^\]"]*)"?\])?')
_PATH = re.compile(r'(?:^|\.)(?:module|data|aws_\w+)\.([\w-]+)(?:\["?([^\]"]*)"?\])?')
_LOCAL = re.compile(r"(?:module\.[\w-]+\.)*(local\.[\w-]+)")
_SAYS_NOTHING = {"this", "main", "default"}
_KEY = re.compile(r"\[\"?([^\]\"]*)\"?\]$")


@dataclass(frozen=True)
class Resource:
    """One instance of a Terraform resource or data source."""

    type: str
    address: str
    values: Mapping[str, Any]
    refers: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    data: bool = False

    @property
    def key(self) -> str:
        """The instance key, such as ``0`` or ``blue``. Empty for a single instance."""
        match = _KEY.search(self.address)
        return match[1] if match else ""

    def key_by(self, reference: str) -> str | None:
        """Return the resource or module index that a reference denotes, or None."""
        if reference.startswith(OWN_INDEX):
            return self.key
        modules = _MODULE.findall(self.address) if reference.startswith(INDEX_OF) else []
        depth = len(_MODULE.findall(reference))
        return modules[depth - 1][1] if 0 < depth <= len(modules) else None

    @property
    def base(self) -> str:
        """The address without the index."""
        return _KEY.sub("", self.address)

    @property
    def path(self) -> str:
        """The address as a name, without generic parts: ``module.pool[1].aws_instance.this`` is ``pool-1``."""
        words = _PATH.findall(self.address)
        meaningful = [(name, key) for name, key in words if name not in _SAYS_NOTHING] or words[-1:]
        return "-".join(part for pair in meaningful for part in pair if part)

    @property
    def called(self) -> str:
        """The ``meshlab:machine`` tag, the ``Name`` tag, or the last part of the address."""
        tag = self.tags.get("meshlab:machine") or self.tags.get("Name")
        if isinstance(tag, str) and tag:
            return tag
        return "-".join(filter(None, (self.base.split(".")[-1], self.key)))

    @property
    def tags(self) -> Mapping[str, Any]:
        """The tags, including the provider's default tags."""
        return {**mapping(self.values.get("tags_all")), **mapping(self.values.get("tags"))}

    def text(self, name: str) -> str:
        """Return a string attribute, or an empty string if it is missing or unknown."""
        return text(self.values.get(name))

    def number(self, name: str) -> float:
        """Return a numeric attribute, or 0."""
        return number(self.values.get(name))

    def blocks(self, name: str) -> list[dict[str, Any]]:
        """Return the nested blocks with a name."""
        return mappings(self.values.get(name))


@dataclass(frozen=True)
class Resources:
    """All resources of a plan or state, and the provider's region."""

    all: tuple[Resource, ...]
    region: str = ""
    unfollowed: dict[tuple[str, str], str] = field(default_factory=dict)
    """The local value that blocked `find_referenced`, by resource and attribute.

    A plan's configuration does not hold `locals` (developer.hashicorp.com/terraform/internals/json-format).
    """
    _ties: dict[tuple[str, tuple[str, ...]], dict[str, list[Resource]]] = field(default_factory=dict)

    def of(self, *types: str) -> Iterator[Resource]:
        """Return the resources of the given types."""
        return (resource for resource in self.all if resource.type in types)

    def linked(self, one: Resource, attribute: str, *types: str) -> list[Resource]:
        """Return the resources that an attribute refers to, by id or else by configuration reference."""
        value = one.values.get(attribute)
        ids = value if isinstance(value, list) else [str(value) if isinstance(value, int) else value]
        targets = [self._by_id[i] for i in ids if isinstance(i, str) and i in self._by_id]
        if not targets and not any(isinstance(i, str) and i for i in ids):
            targets = list(self._referred(one, attribute))
        return [other for other in targets if not types or other.type in types]

    def tied(self, one: Resource, attribute: str, *types: str) -> list[Resource]:
        """Return the resources of the given types whose attribute refers to this one."""
        key = attribute, types
        if key not in self._ties:
            referrers: dict[str, list[Resource]] = {}
            for other in self.of(*types):
                for named in self.linked(other, attribute):
                    referrers.setdefault(named.address, []).append(other)
            self._ties[key] = referrers
        return self._ties[key].get(one.address, [])

    def by_id(self, value: Any) -> Resource | None:
        """Return the resource with an id or ARN."""
        return self._by_id.get(value) if isinstance(value, str) else None

    def _referred(self, one: Resource, attribute: str) -> Iterator[Resource]:
        names = one.refers.get(attribute, ())
        key = next(filter(None, map(one.key_by, names)), None)
        for name in dict.fromkeys(names):
            if (local := _LOCAL.fullmatch(name)) and one.values.get(attribute, "not known yet"):
                self.unfollowed.setdefault((one.base, attribute), local[1])
            others = self._by_base.get(name, [])
            if key is None or len(others) < 2:
                yield from others
            elif key.isdecimal():
                yield others[int(key) % len(others)]
            else:
                yield from (other for other in others if other.key == key)

    @cached_property
    def where(self) -> str:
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
