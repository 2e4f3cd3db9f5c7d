"""Resources of Terraform with what they refer to, by id where they exist and by name where they are yet to be made."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from meshlab.model.parsing.coercion import mapping, mappings, number, text

INSTANCES = ("aws_instance", "aws_spot_instance_request")
"""What makes one machine each."""
OWN_INDEX = ("count.", "each.")
"""How a reference to the index of a resource begins."""
INDEX_OF = "index of "
"""How one to that of a module around it does; the module's address follows."""
_MODULE = re.compile(r'(module\.[\w-]+)(?:\["?([^\]"]*)"?\])?')
_PATH = re.compile(r'(?:^|\.)(?:module|data|aws_\w+)\.([\w-]+)(?:\["?([^\]"]*)"?\])?')
_LOCAL = re.compile(r"(?:module\.[\w-]+\.)*(local\.[\w-]+)")
_SAYS_NOTHING = {"this", "main", "default"}
_KEY = re.compile(r"\[\"?([^\]\"]*)\"?\]$")


@dataclass(frozen=True)
class Resource:
    """One resource: its type, its address in the configuration, its attributes, and to what these refer."""

    type: str
    address: str
    values: Mapping[str, Any]
    refers: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    data: bool = False

    @property
    def key(self) -> str:
        """Its index among those of one name: ``0``, ``blue``; nothing where it is the only one."""
        found = _KEY.search(self.address)
        return found[1] if found else ""

    def key_by(self, reference: str) -> str | None:
        """Gives the index that a reference means: its own, or that of a module around it; None where it means none."""
        if reference.startswith(OWN_INDEX):
            return self.key
        modules = _MODULE.findall(self.address) if reference.startswith(INDEX_OF) else []
        depth = len(_MODULE.findall(reference))
        return modules[depth - 1][1] if 0 < depth <= len(modules) else None

    @property
    def base(self) -> str:
        """Its address without the index."""
        return _KEY.sub("", self.address)

    @property
    def path(self) -> str:
        """Its names from the root on but for those that say nothing: ``module.pool[1].aws_instance.this`` is pool-1."""
        words = _PATH.findall(self.address)
        told = [(name, key) for name, key in words if name not in _SAYS_NOTHING] or words[-1:]
        return "-".join(part for pair in told for part in pair if part)

    @property
    def called(self) -> str:
        """The name that people gave it: its tag, that of our machines first, else the last part of its address."""
        tag = self.tags.get("meshlab:machine") or self.tags.get("Name")
        return (
            tag
            if isinstance(tag, str) and tag
            else "-".join(filter(None, (self.base.split(".")[-1], self.key)))
        )

    @property
    def tags(self) -> Mapping[str, Any]:
        """Its tags, with those that the provider gives all."""
        return {**mapping(self.values.get("tags_all")), **mapping(self.values.get("tags"))}

    def text(self, name: str) -> str:
        """Gives an attribute that is a word; nothing where it is none, or not known yet."""
        return text(self.values.get(name))

    def number(self, name: str) -> float:
        """Gives an attribute that is a number; 0 where it is none."""
        return number(self.values.get(name))

    def blocks(self, name: str) -> list[dict[str, Any]]:
        """Gives the blocks of a name."""
        return mappings(self.values.get(name))


@dataclass(frozen=True)
class Resources:
    """All resources of a plan or state, and the region that the provider works in."""

    all: tuple[Resource, ...]
    region: str = ""
    unfollowed: dict[tuple[str, str], str] = field(default_factory=dict)
    """Of each resource and attribute that `linked` was asked for, the local value behind which its way was lost.

    A plan's configuration does not hold `locals` (developer.hashicorp.com/terraform/internals/json-format).
    """
    _ties: dict[tuple[str, tuple[str, ...]], dict[str, list[Resource]]] = field(default_factory=dict)

    def of(self, *types: str) -> Iterator[Resource]:
        """Gives those of some types."""
        return (one for one in self.all if one.type in types)

    def linked(self, one: Resource, attribute: str, *types: str) -> list[Resource]:
        """Gives the resources of some types that an attribute names: by their ids, else as the configuration has it."""
        value = one.values.get(attribute)
        ids = value if isinstance(value, list) else [str(value) if isinstance(value, int) else value]
        found = [self._by_id[i] for i in ids if isinstance(i, str) and i in self._by_id]
        if not found and not any(isinstance(i, str) and i for i in ids):
            found = list(self._referred(one, attribute))
        return [other for other in found if not types or other.type in types]

    def tied(self, one: Resource, attribute: str, *types: str) -> list[Resource]:
        """Gives the resources of some types whose attribute names this one."""
        key = attribute, types
        if key not in self._ties:
            found: dict[str, list[Resource]] = {}
            for other in self.of(*types):
                for named in self.linked(other, attribute):
                    found.setdefault(named.address, []).append(other)
            self._ties[key] = found
        return self._ties[key].get(one.address, [])

    def by_id(self, value: Any) -> Resource | None:
        """Gives the resource with an id or ARN."""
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
        for one in self.all:
            found = re.match(r"([a-z]{2}(?:-[a-z]+)+-\d)[a-z]", one.text("availability_zone"))
            found = found or re.match(r"arn:aws[\w-]*:ec2:([a-z]{2}(?:-[a-z]+)+-\d):", one.text("arn"))
            if found:
                return found[1]
        return ""

    @cached_property
    def _by_id(self) -> dict[str, Resource]:
        keys = ("id", "arn")
        return {
            one.values[key]: one for one in self.all for key in keys if isinstance(one.values.get(key), str)
        }

    @cached_property
    def _by_base(self) -> dict[str, list[Resource]]:
        found: dict[str, list[Resource]] = {}
        for one in self.all:
            found.setdefault(one.base, []).append(one)
        return found
