"""What a configuration makes, worked out as `terraform plan` does it, as far as the files tell.

Nothing is made yet, so a resource has no id: ``${aws_subnet.a.id}`` stands for it wherever another one names it.
A value that the files do not tell is left away, and listed.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from meshlab.importers.configs.aws.resources import Resource
from meshlab.importers.configs.hcl.functions import PLAIN_TYPES, converted
from meshlab.importers.configs.hcl.syntax import FUNCTIONS, Attribute, Block, Body, Scope, keyed
from meshlab.importers.configs.hcl.templates import Functions
from meshlab.importers.configs.hcl.values import (
    Id,
    Lazy,
    PartialText,
    Set,
    Unknown,
    number,
    text,
    truth,
    unknown,
)
from meshlab.importers.configs.normalize import version_of
from meshlab.importers.configs.roles import EACH
from meshlab.model.parsing import coercion

Labels = tuple[str, str]
"""Type and name of a resource."""
Given = Mapping[str, Callable[[], Any]]
"""Values of variables, each worked out when it is asked for: what one module takes another may give."""
Modules = Callable[[str, str, str], tuple[str, Body] | None]
"""Gives a module's folder and what stands in it, by the folder that it is called in, its source and its names from the
root on (``pool.nodes``); None where it is not to be had."""

_MOST = 10_000
"""Resources of a configuration that are worked out."""
_DEEPEST = 8
_ABOUT = {"count", "for_each", "provider", "providers", "depends_on", "source", "version", "lifecycle"}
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
_LETTERS = "abcdef"
_CALL = re.compile(r"module\.([\w-]+)")
_PROVIDER = re.compile(r"([\w-]+(?:\.[\w-]+)?)\s*[=:]\s*([\w-]+(?:\.[\w-]+)?)")


@dataclass
class Worked:
    """What was worked out so far, and each thing that the files do not tell, once."""

    found: list[Resource] = field(default_factory=list)
    uncounted: dict[str, str] = field(default_factory=dict)
    """What tells how many there are and is missing, by the address of the one that is taken."""
    missing: dict[str, dict[str, None]] = field(default_factory=dict)
    """Where something is needed that is missing, by what that is."""
    zones: str = ""
    """How the zones begin that are asked of AWS, and assumed: with their region, or ``zone-`` where none is named."""
    region: str = ""
    versions: dict[str, str] = field(default_factory=dict)
    """Versions from conventionally named variables and locals."""
    root: str = "."
    functions: Functions = field(default_factory=lambda: Functions(None))
    room: int = 400_000
    """Values that may still be looked through."""

    def needs(self, one: Unknown, where: str) -> None:
        """Notes that something is missing, and where."""
        self.missing.setdefault(one.why, {})[where] = None


def worked_out(
    body: Body, given: Mapping[str, Attribute], folder: str, modules: Modules, files: Path | None = None
) -> Worked:
    """Gives the resources of a configuration whose variables have the given values."""
    worked = Worked(root=folder, functions=Functions(files))
    values = {name: lambda one=one: one.value({}) for name, one in given.items()}
    root = _Module(body, values, "", folder, {}, worked, modules)
    root.make()
    worked.region = root.regions.get("aws", "")
    return worked


def overlay(body: Body, other: Body) -> None:
    """Puts what an override says into a block's body: attributes one by one, and all blocks of a kind at once."""
    kinds = {block.kind for block in _shown(other)}
    kept = [block for block, shown in zip(body.blocks, _shown(body), strict=True) if shown.kind not in kinds]
    body.attributes |= other.attributes
    body.blocks = [*kept, *other.blocks]


class _Module:
    def __init__(
        self,
        body: Body,
        given: Given,
        prefix: str,
        folder: str,
        regions: Mapping[str, str],
        worked: Worked,
        modules: Modules,
    ) -> None:
        self.body = body
        self.given = given
        self.prefix = prefix
        self.folder = folder
        self.worked = worked
        self.modules = modules
        self.variables, self.calls, self.outputs = (
            {block.labels[0]: block for block in body.of(kind) if block.labels}
            for kind in ("variable", "module", "output")
        )
        self.resources, self.asked = (
            {(block.labels[0], block.labels[1]): block for block in body.of(kind) if len(block.labels) == 2}
            for kind in ("resource", "data")
        )
        self.locals = {name: one for b in body.of("locals") for name, one in b.body.attributes.items()}
        self.made: dict[Labels, list[tuple[Any, Lazy]]] = {}
        self.called: dict[str, list[tuple[Any, _Module]]] = {}
        self.had: set[str] = set()
        self.entry: dict[str, str] = {}
        self.scope: dict[str, Any] = {
            "var": Lazy(self._variable),
            "local": Lazy(lambda name: self._value(self.locals.get(name), f"local.{name}")),
            "module": Lazy(self._outputs),
            "data": Lazy(lambda kind: Lazy(lambda name: self._answer(kind, name))),
            "terraform": _partly("terraform", workspace="default"),
            "path": _partly("path", root=".", module=os.path.relpath(folder or ".", worked.root)),
            FUNCTIONS: worked.functions,
        }
        for kind in {kind for kind, _ in self.resources}:
            self.scope[kind] = Lazy(partial(self._referred, kind))
        self.resources |= {
            (f"data.{kind}", name): b for (kind, name), b in self.asked.items() if kind in _TALOS_DATA
        }
        self.regions = {**regions, **dict(self._regions())}

    def make(self) -> None:
        """Works out every resource of this module and of those that it calls."""
        for labels, block in self.resources.items():
            for key, instance in self._instances(labels):
                if len(self.worked.found) < _MOST:
                    address = f"{self.prefix}{'.'.join(labels)}{_index(key)}"
                    names = (*block.body.attributes, *(b.kind for b in _shown(block.body)), *_IDS)
                    values = {name: instance[name] for name in dict.fromkeys(names) if name not in _ABOUT}
                    if region := self._region(block) if "provider" in block.body.attributes else "":
                        values.setdefault("region", region)
                    known = {
                        name: self._known(value, f"{name} of {address}") for name, value in values.items()
                    }
                    if "config_patches" in values:
                        known["config_patches"] = _patches(values["config_patches"])
                    if entry := instance[EACH] or self.entry:
                        known[EACH] = entry
                    kind = labels[0].removeprefix("data.")
                    self.worked.found.append(Resource(kind, address, known, data=kind != labels[0]))
        for name, software in _VERSIONS.items():
            if version := version_of(
                coercion.text(self.scope["local" if name in self.locals else "var"][name])
            ):
                self.worked.versions.setdefault(software, version)
        for name in self.calls:
            for _, module in self._modules(name):
                module.make()

    def _known(self, value: Any, where: str) -> Any:
        """The same value without what is not known; a list of lists of lists ends where there is too much of it."""
        self.worked.room -= 1
        if self.worked.room < 0:
            return None
        if isinstance(value, Unknown):
            self.worked.needs(value, where)
            return None
        if isinstance(value, list):
            return [known for one in value if (known := self._known(one, where)) is not None]
        if isinstance(value, dict):
            return {key: self._known(one, where) for key, one in value.items()}
        return str(value) if isinstance(value, str) else value if isinstance(value, (int, float)) else None

    # -- names that stand for something

    def _variable(self, name: str) -> Any:
        declared = self.variables[name].body.attributes if name in self.variables else {}
        if "sensitive" in declared and declared["sensitive"].value({}) is True:
            return Unknown(f"{self.prefix}var.{name}")
        value = self.given[name]() if name in self.given else None
        never_null = "nullable" in declared and declared["nullable"].value({}) is False
        if name not in self.given or (value is None and never_null):
            value = self._value(declared.get("default"), f"{self.prefix}var.{name}")
        return converted(value, declared["type"].value(PLAIN_TYPES)) if "type" in declared else value

    def _value(self, attribute: Attribute | None, called: str) -> Any:
        return attribute.value(self.scope) if attribute else Unknown(called)

    def _answer(self, kind: str, name: str) -> Any:
        """What a cloud is asked for: only the names of regions and zones can be told beforehand."""
        if kind in _TALOS_DATA:
            return self._referred(f"data.{kind}", name)
        block = self.asked.get((kind, name))
        region = self._region(block) if block else ""
        if kind == "aws_region" and region and block and not {"name", "region"} & {*block.body.attributes}:
            return _partly(f"data.{kind}.{name}", name=region, id=region, region=region)
        if kind in _NAMED_DATA and block and "name" in block.body.attributes:
            given = block.body.attributes["name"].value(self.scope)
            return _partly(f"data.{kind}.{name}", name=given, id=given, location={"name": given})
        if kind == "aws_availability_zones":
            self.worked.zones = region or "zone-"
            return _partly(f"data.{kind}.{name}", names=[self.worked.zones + letter for letter in _LETTERS])
        return _partly(f"data.{kind}.{name}")

    def _referred(self, kind: str, name: str) -> Any:
        if (kind, name) not in self.resources:
            return Unknown(f"{kind}.{name}")
        made = [
            (key, Lazy(partial(_seen, f"{kind}.{name}", one))) for key, one in self._instances((kind, name))
        ]
        return self._together(self.resources[kind, name], f"{kind}.{name}", made)

    def _outputs(self, name: str) -> Any:
        modules = self._modules(name) if name in self.calls else []
        if name not in self.had:
            return _partly(f"module.{name}")
        made = [(key, Lazy(module._output)) for key, module in modules]
        return self._together(self.calls[name], f"module.{name}", made)

    def _together(self, block: Block, address: str, made: list[tuple[Any, Lazy]]) -> Any:
        """How others see what a block makes: a list by `count`, a map by `for_each`, else the only one."""
        if why := self.worked.uncounted.get(self.prefix + address):
            return Unknown(why)
        if "count" in block.body.attributes:
            return [one for _, one in made]
        if "for_each" in block.body.attributes:
            return dict(made)
        return made[0][1] if made else Unknown(address)

    def _output(self, name: str) -> Any:
        block = self.outputs.get(name)
        return self._value(block.body.attributes.get("value") if block else None, f"{self.prefix}{name}")

    # -- blocks

    def _instances(self, labels: Labels) -> list[tuple[Any, Lazy]]:
        """The resources that one block makes, each with its attributes by name."""
        if labels not in self.made:
            self.made[labels] = []  # what asks how many of itself there are gets none
            block = self.resources[labels]
            address = f"{self.prefix}{'.'.join(labels)}"
            self.made[labels] = [
                (key, Lazy(partial(_attribute, block.body, scope, f"{address}{_index(key)}")))
                for key, scope in self._repeated(block, address)
            ]
        return self.made[labels]

    def _modules(self, name: str) -> list[tuple[Any, _Module]]:
        """The modules that one call makes; none where what it calls is not to be had."""
        if name in self.called:
            return self.called[name]
        self.called[name] = []
        block = self.calls[name]
        source = coercion.text(self._value(block.body.attributes.get("source"), ""))
        names = ".".join(_CALL.findall(f"{self.prefix}module.{name}"))
        found = self.modules(self.folder, source, names) if names.count(".") < _DEEPEST else None
        if not found:
            self.worked.needs(Unknown(f"module {name} ({source or 'no source'})"), "all that it makes")
            return []
        folder, body = found
        regions = self._handed_on(block)
        for key, scope in self._repeated(block, f"{self.prefix}module.{name}"):
            given = {
                word: lambda one=one, scope=scope: one.value(scope)
                for word, one in block.body.attributes.items()
                if word not in _ABOUT
            }
            prefix = f"{self.prefix}module.{name}{_index(key)}."
            module = _Module(body, given, prefix, folder, regions, self.worked, self.modules)
            module.entry = _entry(scope)
            self.called[name].append((key, module))
        self.had.add(name)
        return self.called[name]

    def _repeated(self, block: Block, address: str) -> Iterator[tuple[Any, Scope]]:
        """The index of each of those that a block makes, and what its expressions can speak of."""
        attributes = block.body.attributes
        switches = (life.body.attributes.get("enabled") for life in block.body.of("lifecycle"))
        found: Any = [(None, {})]
        if "count" in attributes:
            found = _counted(number(attributes["count"].value(self.scope)))
        elif "for_each" in attributes:
            found = _each(attributes["for_each"].value(self.scope))
        elif switch := next(filter(None, switches), None):
            found = unknown([on := truth(switch.value(self.scope))]) or found * on
        if isinstance(found, Unknown):
            self.worked.uncounted[address] = found.why
            found = [
                (None, {"count": {"index": 0}, "each": dict.fromkeys(("key", "value"), Unknown(found.why))})
            ]
        return ((key, {**self.scope, **more}) for key, more in found)

    # -- providers

    def _regions(self) -> Iterator[tuple[str, str]]:
        for block in self.body.of("provider"):
            region = self._value(block.body.attributes.get("region"), "")
            alias = coercion.text(self._value(block.body.attributes.get("alias"), ""))
            if block.labels and isinstance(region, str):
                yield ".".join(filter(None, (block.labels[0], alias))), region

    def _region(self, block: Block) -> str:
        provider = block.body.attributes.get("provider")
        return self.regions.get(provider.written if provider else "aws", "")

    def _handed_on(self, block: Block) -> dict[str, str]:
        """The regions that a called module works in: by its `providers`, else those of the module around it."""
        named = block.body.attributes.get("providers")
        plain = {name: region for name, region in self.regions.items() if "." not in name}
        pairs = _PROVIDER.findall(named.written) if named else []
        return plain | {inner: self.regions[outer] for inner, outer in pairs if outer in self.regions}


def _counted(count: Any) -> Any:
    if not isinstance(count, int) or count < 0:
        return unknown([count]) or Unknown("a non-integer count")
    return [(i, {"count": {"index": i}}) for i in range(min(count, _MOST))]


def _each(over: Any) -> Any:
    if not isinstance(over, (dict, Set)):
        return unknown([over]) or Unknown("a for_each that is neither map nor set")
    keys = [text(key) for key, _ in keyed(over)]
    values = (value for _, value in keyed(over))
    return unknown(keys) or [(key, {"each": {"key": key, "value": next(values)}}) for key in keys]


def _partly(called: str, /, **known: Any) -> Lazy:
    """Something that has more attributes than those that are known."""
    return Lazy(lambda name: Unknown(f"{called}.{name}") if known.get(name) is None else known[name])


def _seen(address: str, instance: Lazy, name: str) -> Any:
    """An attribute as others see it: the provider may fill in a null, and adds to what blocks say."""
    value = instance[name]
    if isinstance(value, list) and any(isinstance(one, (dict, Unknown)) for one in value):
        one = value[0] if len(value) == 1 else None
        return (
            [_partly(f"{address}.{name}", **one)] if isinstance(one, dict) else Unknown(f"{address}.{name}")
        )
    return Unknown(f"{address}.{name}") if value is None else value


def _attribute(body: Body, scope: Scope, address: str, name: str) -> Any:
    """An attribute of a resource, or its blocks of that name; an id stands for itself until it is known."""
    if name in body.attributes:
        return body.attributes[name].value(scope)
    if any(block.kind == name for block in _shown(body)):
        return _blocks(body, scope, name)
    if name == EACH:
        return _entry(scope)
    if name == "name" and "aws_launch_configuration." in address:  # its generated name is its ID
        name = "id"
    return (
        Id(f"${{{address}.{name}}}")
        if name in (*_IDS, "machine_configuration")
        else Unknown(f"{address}.{name}")
    )


def _entry(scope: Scope) -> dict[str, str]:
    """Return the known strings of the current ``for_each`` entry."""
    entry = coercion.mapping(coercion.mapping(scope.get("each")).get("value"))
    return {key: value for key, value in entry.items() if isinstance(value, str)}


def _patches(value: Any) -> list[str | None]:
    """Return the text of each Talos patch, or None where it cannot be evaluated."""
    patches = (one for one in (value if isinstance(value, list) else [value]) if one is not None)
    return [
        one.text if isinstance(one, PartialText) else one if isinstance(one, str) else None for one in patches
    ]


def _values(body: Body, scope: Scope) -> dict[str, Any]:
    found = {name: one.value(scope) for name, one in body.attributes.items()}
    return found | {kind: _blocks(body, scope, kind) for kind in dict.fromkeys(b.kind for b in _shown(body))}


def _blocks(body: Body, scope: Scope, kind: str) -> list[Any]:
    """The blocks of one kind in a block, those that `dynamic` makes among them."""
    found: list[Any] = []
    for block in body.blocks:
        if block.kind == kind:
            found.append(_values(block.body, scope))
        elif block.kind == "dynamic" and block.labels == (kind,):
            each, called = (block.body.attributes.get(name) for name in ("for_each", "iterator"))
            pairs = keyed(each.value(scope) if each else [])
            if isinstance(pairs, Unknown):
                found.append(pairs)
                continue
            for key, value in pairs:
                within = {**scope, called.written if called else kind: {"key": key, "value": value}}
                found += (_values(one.body, within) for one in block.body.of("content"))
    return found


def _shown(body: Body) -> Iterator[Block]:
    """The blocks as the resource has them: a dynamic one under the name of what it makes."""
    for block in body.blocks:
        yield (
            Block(block.labels[0], (), block.line, block.body)
            if block.kind == "dynamic" and block.labels
            else block
        )


def _index(key: Any) -> str:
    return "" if key is None else f'["{key}"]' if isinstance(key, str) else f"[{key}]"
