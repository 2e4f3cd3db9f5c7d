"""Imports the AWS part of Terraform (or OpenTofu): `terraform show -json`, a state file, a configuration in JSON.

Forms: developer.hashicorp.com/terraform/internals/json-format (format version 1.x), and version 4 of the state file;
of a configuration (``.tf.json``, developer.hashicorp.com/terraform/language/syntax/json) what it says as it stands.
What either marks as sensitive is dropped before anything else looks at it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from meshlab.importers.configs.aws.machines import stated
from meshlab.importers.configs.aws.resources import INDEX_OF, OWN_INDEX, Resource, Resources
from meshlab.importers.configs.clouds import elsewhere
from meshlab.importers.configs.talos.provider import with_talos
from meshlab.importers.partial_spec import Stated, merge
from meshlab.model.errors import InputError
from meshlab.model.parsing import parse_json
from meshlab.model.parsing.coercion import mapping, mappings

_HINT = "create the file with `terraform show -json PLAN > plan.json`"
_INDEX = re.compile(r"\[[^\]]*\]")


class Terraform:
    """The AWS part of a plan or state: VPC, subnets, instances, scaling groups, volumes, firewalls, load balancers."""

    name = "a Terraform plan or state (JSON)"

    def recognises(self, file: str, text: str) -> bool:
        """By the version of Terraform that every such document names near its beginning."""
        begins = text.lstrip()[:1] == "{"
        return begins and (file.endswith(".tf.json") or '"terraform_version"' in text[:4_000])

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Gives the machines in AWS and what is around them.

        Raises
        ------
        InputError
            It is no such document, or no resource is in it.
        """
        data = parse_json(text, file, _HINT)
        found = _Reading(data).resources()
        if not found.all and mapping(data).get("version") == 3:
            message = "state files from Terraform 0.11 or older are not supported"
            raise InputError.single(
                file, message, "export with a newer Terraform: `terraform show -json > state.json`", 1
            )
        if not found.all:
            raise InputError.single(file, "no resources found in the plan or state", _HINT, 1)
        name = Path(file).name
        return with_talos(merge([stated(found, name), elsewhere(found, name)]), found, name)


@dataclass
class _Reading:
    data: Any
    expressions: dict[str, dict[str, tuple[str, ...]]] = field(default_factory=dict)
    """Of each resource of the configuration: to what its attributes refer."""
    means: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """What a module's variables and outputs stand for: names in the module around it, or within it."""

    def resources(self) -> Resources:
        data = mapping(self.data)
        configuration = mapping(data.get("configuration"))
        self._configured(mapping(configuration.get("root_module")), "")
        for refers in self.expressions.values():
            refers |= {key: tuple(self._meant(names)) for key, names in refers.items()}
        found: list[Resource] = []
        if isinstance(data.get("resources"), list):
            found += self._of_state_file(data["resources"])
        found += _of_configuration(mapping(data.get("resource")))
        before = mapping(mapping(data.get("prior_state")).get("values"))
        found += (one for one in self._of_module(mapping(before.get("root_module"))) if one.data)
        for key in ("planned_values", "values"):
            found += self._of_module(mapping(mapping(data.get(key)).get("root_module")))
        return Resources(tuple(found), self._region(data, configuration))

    def _of_module(self, module: Mapping[str, Any]) -> Iterator[Resource]:
        for one in mappings(module.get("resources")):
            address = str(one.get("address", ""))
            values = _visible(mapping(one.get("values")), one.get("sensitive_values"))
            yield self._resource(str(one.get("type", "")), address, values, one.get("mode") == "data")
        for child in mappings(module.get("child_modules")):
            yield from self._of_module(child)

    def _of_state_file(self, listed: list[Any]) -> Iterator[Resource]:
        for one in mappings(listed):
            data = one.get("mode") == "data"
            parts = (one.get("module"), "data" if data else "", one.get("type"), one.get("name"))
            base = ".".join(str(part) for part in parts if part)
            for instance in mappings(one.get("instances")):
                key = instance.get("index_key")
                index = "" if key is None else f'["{key}"]' if isinstance(key, str) else f"[{key}]"
                values = mapping(instance.get("attributes"))
                hidden = instance.get("sensitive_attributes")
                for path in hidden if isinstance(hidden, list) else ():
                    values = _without(values, path)
                yield self._resource(str(one.get("type", "")), base + index, values, data)

    def _resource(self, kind: str, address: str, values: Mapping[str, Any], data: bool) -> Resource:
        return Resource(kind, address, values, self.expressions.get(_INDEX.sub("", address), {}), data)

    def _configured(self, module: Mapping[str, Any], prefix: str) -> None:
        """Notes to what the attributes refer: ids are known once the resources are made."""
        for one in mappings(module.get("resources")):
            refers = {}
            for name, expression in mapping(one.get("expressions")).items():
                blocks = expression if isinstance(expression, list) else [expression]
                refers[name] = tuple(name for block in blocks for name in _named(block, prefix))
            self.expressions[prefix + str(one.get("address", ""))] = refers
        for name, output in mapping(module.get("outputs")).items():
            self.means[prefix + name] = tuple(_named(mapping(output).get("expression"), prefix))
        for name, call in mapping(module.get("module_calls")).items():
            within = f"{prefix}module.{name}."
            for variable, expression in mapping(mapping(call).get("expressions")).items():
                # `count.index` in a call is the module's own, not that of a resource in it.
                self.means[f"{within}var.{variable}"] = tuple(
                    f"{INDEX_OF}{within[:-1]}" if one.startswith(OWN_INDEX) else one
                    for one in _named(expression, prefix)
                )
            self._configured(mapping(mapping(call).get("module")), within)

    def _meant(self, names: tuple[str, ...], through: frozenset[str] = frozenset()) -> Iterator[str]:
        """The same names, those of variables and outputs of modules followed to what they stand for."""
        for name in names:
            base = _INDEX.sub("", name)
            if base in self.means and base not in through:
                yield from self._meant(self.means[base], through | {base})
            else:
                yield name

    def _region(self, data: Mapping[str, Any], configuration: Mapping[str, Any]) -> str:
        """The region that the provider is configured with: written there, or a variable's value."""
        written = mapping(mapping(data.get("provider")).get("aws")).get("region")
        provider = mapping(mapping(configuration.get("provider_config")).get("aws"))
        region = mapping(mapping(provider.get("expressions")).get("region"))
        value = region.get("constant_value", written)
        for text in _references(region):
            value = mapping(mapping(data.get("variables")).get(text.removeprefix("var."))).get("value", value)
        return value if isinstance(value, str) and re.fullmatch(r"[a-z]{2}(-[a-z]+)+-\d", value) else ""


def _of_configuration(written: Mapping[str, Any]) -> Iterator[Resource]:
    """Resources as people write them. What others call one by is its id, as long as it has none."""
    for kind, named in written.items():
        for name, attributes in mapping(named).items():
            yield Resource(
                kind, f"{kind}.{name}", {**_listed(mapping(attributes)), "id": f"${{{kind}.{name}.id}}"}
            )


def _listed(attributes: Mapping[str, Any]) -> dict[str, Any]:
    """Gives attributes with each block as a list, as it stands in plans and states."""
    return {
        key: [_listed(value)] if isinstance(value, dict) and key != "tags" else value
        for key, value in attributes.items()
    }


def _named(expression: Any, prefix: str) -> Iterator[str]:
    """The names in an expression as the whole configuration has them: `prefix` is the module that it stands in."""
    for text in _references(expression):
        yield text if text.startswith(OWN_INDEX) else prefix + text


def _references(expression: Any) -> Iterator[str]:
    """The names in an expression and in the blocks below it."""
    if isinstance(expression, dict):
        names = expression.get("references")
        if isinstance(names, list):
            yield from (name for name in names if isinstance(name, str))
        else:
            for value in expression.values():
                for one in value if isinstance(value, list) else [value]:
                    yield from _references(one)


def _visible(value: Any, sensitive: Any) -> Any:
    """A value without what is marked: the marks have the value's own shape, with true at what is sensitive."""
    if isinstance(value, dict):
        marks = sensitive if isinstance(sensitive, dict) else {}
        return {k: _visible(v, marks.get(k)) for k, v in value.items() if marks.get(k) is not True}
    if isinstance(value, list):
        listed = sensitive if isinstance(sensitive, list) else []
        marks_of = [*listed, *([None] * (len(value) - len(listed)))]
        return [_visible(v, m) for v, m in zip(value, marks_of, strict=False) if m is not True]
    return value


def _without(values: dict[str, Any], path: Any) -> dict[str, Any]:
    """The attributes without the one in which a sensitive value stands."""
    first = path[0] if isinstance(path, list) and path else path
    name = first.get("value") if isinstance(first, dict) else first
    return {key: value for key, value in values.items() if key != name}
