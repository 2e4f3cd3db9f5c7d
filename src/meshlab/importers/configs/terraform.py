"""Import Terraform or OpenTofu JSON: `terraform show -json`, a state file or a ``.tf.json`` configuration.

Supports developer.hashicorp.com/terraform/internals/json-format (1.x) and state file version 4. From
``.tf.json`` (developer.hashicorp.com/terraform/language/syntax/json) only literal values are read. Values
marked sensitive are dropped first.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import zip_longest
from pathlib import Path
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.parsing import parse_json
from meshlab.base.parsing.coercion import as_list, as_mapping, as_mappings, as_strings, dig
from meshlab.importers.configs.aws.machines import import_aws_resources
from meshlab.importers.configs.aws.resources import (
    MODULE_INDEX_PREFIX,
    RESOURCE_INDEX_PREFIXES,
    Resource,
    Resources,
    format_index,
)
from meshlab.importers.configs.clouds import import_non_aws_machines
from meshlab.importers.configs.talos.provider import with_talos
from meshlab.importers.partial_spec import PartialSpec, merge

_HINT = "create the file with `terraform show -json PLAN > plan.json`"
_INDEX = re.compile(r"\[[^\]]*\]")


class Terraform:
    """The importer for Terraform plans and states."""

    name = "a Terraform plan or state (JSON)"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the file is ``.tf.json``, or JSON with ``terraform_version`` near its start."""
        is_object = text.lstrip()[:1] == "{"
        return is_object and (file.endswith(".tf.json") or '"terraform_version"' in text[:4_000])

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        """Return the machines and their networking. Raise `InputError` if the file is invalid or has no resources."""
        data = parse_json(text, file, _HINT)
        resources = _TerraformJsonReader(data).resources()
        if not resources.all and as_mapping(data).get("version") == 3:
            message = "state files from Terraform 0.11 or older are not supported"
            raise InputError.single(
                file, message, "export with a newer Terraform: `terraform show -json > state.json`", 1
            )
        if not resources.all:
            raise InputError.single(file, "no resources found in the plan or state", _HINT, 1)
        return import_resources(resources, Path(file).name)


def import_resources(resources: Resources, file: str) -> PartialSpec:
    """Return the machines of all providers, with their networking and their Talos configurations."""
    machines = merge([import_aws_resources(resources, file), import_non_aws_machines(resources, file)])
    return with_talos(machines, resources, file)


@dataclass
class _TerraformJsonReader:
    data: Any
    expressions: dict[str, dict[str, tuple[str, ...]]] = field(default_factory=dict)
    """The references in each attribute, by resource address."""
    aliases: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The references that each module variable and output resolves to."""

    def resources(self) -> Resources:
        data = as_mapping(self.data)
        configuration = as_mapping(data.get("configuration"))
        self._collect_references(as_mapping(configuration.get("root_module")), "")
        for references in self.expressions.values():
            references |= {key: tuple(self._resolve_aliases(names)) for key, names in references.items()}
        resources = [
            *self._read_state_file(data.get("resources")),
            *_read_json_configuration(as_mapping(data.get("resource"))),
            *(
                one
                for one in self._read_module(dig(data, "prior_state", "values", "root_module"))
                if one.data
            ),
            *self._read_module(dig(data, "planned_values", "root_module")),
            *self._read_module(dig(data, "values", "root_module")),
        ]
        return Resources(tuple(resources), self._region(data, configuration))

    def _read_module(self, module: Any) -> Iterator[Resource]:
        for entry in as_mappings(dig(module, "resources")):
            address = str(entry.get("address", ""))
            values = _drop_sensitive_values(as_mapping(entry.get("values")), entry.get("sensitive_values"))
            yield self._resource(str(entry.get("type", "")), address, values, entry.get("mode") == "data")
        for child in as_mappings(dig(module, "child_modules")):
            yield from self._read_module(child)

    def _read_state_file(self, entries: Any) -> Iterator[Resource]:
        for entry in as_mappings(entries):
            is_data_source = entry.get("mode") == "data"
            parts = (
                entry.get("module"),
                "data" if is_data_source else "",
                entry.get("type"),
                entry.get("name"),
            )
            base = ".".join(str(part) for part in parts if part)
            for instance in as_mappings(entry.get("instances")):
                index = format_index(instance.get("index_key"))
                values = as_mapping(instance.get("attributes"))
                for path in as_list(instance.get("sensitive_attributes")):
                    values = _drop_sensitive_attribute(values, path)
                yield self._resource(str(entry.get("type", "")), base + index, values, is_data_source)

    def _resource(self, kind: str, address: str, values: Mapping[str, Any], is_data_source: bool) -> Resource:
        return Resource(
            kind, address, values, self.expressions.get(_INDEX.sub("", address), {}), is_data_source
        )

    def _collect_references(self, module: Mapping[str, Any], prefix: str) -> None:
        """Record attribute references, because resources have no ids before apply."""
        for entry in as_mappings(module.get("resources")):
            references = {}
            for name, expression in as_mapping(entry.get("expressions")).items():
                references[name] = tuple(_qualify_references(expression, prefix))
            self.expressions[prefix + str(entry.get("address", ""))] = references
        for name, output in as_mapping(module.get("outputs")).items():
            self.aliases[prefix + name] = tuple(_qualify_references(dig(output, "expression"), prefix))
        for name, call in as_mapping(module.get("module_calls")).items():
            child_prefix = f"{prefix}module.{name}."
            for variable, expression in as_mapping(dig(call, "expressions")).items():
                # `count.index` in a call is the module's own, not that of a resource in it.
                self.aliases[f"{child_prefix}var.{variable}"] = tuple(
                    f"{MODULE_INDEX_PREFIX}{child_prefix[:-1]}"
                    if entry.startswith(RESOURCE_INDEX_PREFIXES)
                    else entry
                    for entry in _qualify_references(expression, prefix)
                )
            self._collect_references(as_mapping(dig(call, "module")), child_prefix)

    def _resolve_aliases(
        self, names: tuple[str, ...], visited: frozenset[str] = frozenset()
    ) -> Iterator[str]:
        """Follow references through module variables and outputs."""
        for name in names:
            base = _INDEX.sub("", name)
            if base in self.aliases and base not in visited:
                yield from self._resolve_aliases(self.aliases[base], visited | {base})
            else:
                yield name

    def _region(self, data: Mapping[str, Any], configuration: Mapping[str, Any]) -> str:
        """Return the AWS provider's region, from a literal or a variable."""
        region = as_mapping(dig(configuration, "provider_config", "aws", "expressions", "region"))
        value = region.get("constant_value", dig(data, "provider", "aws", "region"))
        for text in _references(region):
            value = as_mapping(dig(data, "variables", text.removeprefix("var."))).get("value", value)
        return value if isinstance(value, str) and re.fullmatch(r"[a-z]{2}(-[a-z]+)+-\d", value) else ""


def _read_json_configuration(resources_by_type: Mapping[str, Any]) -> Iterator[Resource]:
    """Yield the resources of a ``.tf.json`` file. Each uses its reference expression as a placeholder id."""
    for kind, resources_by_name in resources_by_type.items():
        for name, attributes in as_mapping(resources_by_name).items():
            values = {**_wrap_blocks(as_mapping(attributes)), "id": f"${{{kind}.{name}.id}}"}
            yield Resource(kind, f"{kind}.{name}", values)


def _wrap_blocks(attributes: Mapping[str, Any]) -> dict[str, Any]:
    """Wrap each nested block in a list, as plans and states do."""
    return {
        key: [_wrap_blocks(value)] if isinstance(value, dict) and key != "tags" else value
        for key, value in attributes.items()
    }


def _qualify_references(expression: Any, prefix: str) -> Iterator[str]:
    """Yield an expression's references, prefixed with the address of its module."""
    for text in _references(expression):
        yield text if text.startswith(RESOURCE_INDEX_PREFIXES) else prefix + text


def _references(expression: Any) -> Iterator[str]:
    """Yield the references in an expression and its nested blocks."""
    if isinstance(dig(expression, "references"), list):
        yield from as_strings(expression["references"])
    else:
        for child in as_mapping(expression).values() or as_list(expression):
            yield from _references(child)


def _drop_sensitive_values(value: Any, sensitive: Any) -> Any:
    """Remove sensitive values. `sensitive` mirrors the value's structure, with True at each one."""
    if isinstance(value, dict):
        marks = as_mapping(sensitive)
        return {
            key: _drop_sensitive_values(item, marks.get(key))
            for key, item in value.items()
            if marks.get(key) is not True
        }
    if isinstance(value, list):
        marked = zip_longest(value, as_list(sensitive)[: len(value)])
        return [_drop_sensitive_values(item, mark) for item, mark in marked if mark is not True]
    return value


def _drop_sensitive_attribute(values: dict[str, Any], path: Any) -> dict[str, Any]:
    """Remove the top-level attribute that contains a sensitive path."""
    first_step = path[0] if isinstance(path, list) and path else path
    name = first_step.get("value") if isinstance(first_step, dict) else first_step
    return {key: value for key, value in values.items() if key != name}
