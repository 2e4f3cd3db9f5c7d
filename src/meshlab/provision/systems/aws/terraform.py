"""The Terraform or OpenTofu configuration, in JSON syntax, to which each AWS operation adds its own blocks.

Attributes are those of the provider hashicorp/aws 6 (registry.terraform.io/providers/hashicorp/aws).
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems.exported import Export

Attributes = dict[str, Any]


class Expression(str):
    """A string in which Terraform evaluates ``${...}``. In all other strings, that sequence is escaped."""


def refer_to(kind: str, name: str, attribute: str = "id") -> Expression:
    """Return a reference to an attribute of another block."""
    return Expression(f"${{{kind}.{name}.{attribute}}}")


def escape_template(text: str) -> str:
    """Keep a text as it is written. Terraform treats every string as a template."""
    return re.sub(r"([$%])\{", r"\1\1{", text)


def to_resource_name(step_id: str) -> str:
    """Convert a step id to a Terraform name, which cannot contain a dot or start with a digit."""
    return re.sub(r"\.|^(?=\d)", "_", step_ids.AWS.read_subject(step_id) or step_id)


@dataclass(frozen=True)
class TerraformConfig:
    """The Terraform part of an export."""

    export: Export

    @property
    def cluster(self) -> str:
        return self.export.plan.cluster

    @property
    def region(self) -> str:
        return self.export.topology.aws_region

    @property
    def uses_existing_network(self) -> bool:
        return "aws_vpc" not in self.export.terraform.get("resource", {})

    def read_operation(self, step_id: str) -> Any:
        """Return the operation of another step of the plan."""
        return self.export.plan[step_id].read_operation()

    def get_id(self, step_id: str) -> str:
        """Return the id of a step's VPC or subnet, which is a reference unless it exists already."""
        terraform_id: str = self.read_operation(step_id).terraform_id
        return terraform_id

    def set_section(self, name: str, content: Attributes) -> None:
        """Set a top-level section other than the resources, such as ``provider``."""
        self.export.terraform[name] = _escape_templates(content)

    def add_output(self, name: str, value: Expression) -> None:
        self.export.terraform.setdefault("output", {})[name] = {"value": str(value)}

    def add_resource(self, kind: str, name: str, attributes: Attributes) -> None:
        """Add a resource, or raise `CannotPlan` if another one has its name."""
        resources = self.export.terraform.setdefault("resource", {}).setdefault(kind, {})
        attributes = _escape_templates(attributes)
        if resources.setdefault(name, attributes) != attributes:
            raise CannotPlan(f"duplicate Terraform resource {kind}.{name}; rename it in the spec")


def _escape_templates(value: Any) -> Any:
    if isinstance(value, Expression):
        return str(value)
    if isinstance(value, Mapping):
        return {key: _escape_templates(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_escape_templates(item) for item in value]
    return escape_template(value) if isinstance(value, str) else value
