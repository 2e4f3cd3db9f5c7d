"""What the steps of a bring-up contribute to an export."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from meshlab.model import Topology
from meshlab.provision.manifests.secret_recipes import SecretRecipe
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step


@dataclass
class Export:
    """The parts of an export. Each operation adds its own in `Operation.export`; none may hold a secret.

    Attributes
    ----------
    earlier_files
        The files of the export that this one replaces, by name.
    config_contract
        The minor version of Talos to whose config layout Omni is told to move the cluster; usually empty.
    objects
        Kubernetes manifests as `meshlab apply` sends them, in the order of the plan.
    secrets
        The Secrets that those objects need.
    terraform
        The Terraform configuration, in JSON syntax.
    files
        Other files, by name.
    commands
        The shell commands that create the machines and the cluster, in the order of the plan. The README has
        each only once.
    change_commands
        The shell commands that give a running machine its new config.
    vault_start_commands
        The shell commands that initialise and unseal Vault.
    vault_commands
        Lines of `sh` that configure an unsealed Vault, and can be repeated. They call its CLI as ``vault``.
    backup_commands, backup_check_commands
        The shell commands that give the backups their keys, and those that take one of each.
    differences
        What `meshlab apply` does beyond the exported parts of a step.
    unencrypted_volumes
        The machine and name of each volume that `disk-encryption` does not cover, because an earlier export created
        it without encryption.
    left_out
        The steps that have no exported part.
    """

    topology: Topology
    plan: Plan
    earlier_files: Mapping[str, str] = field(default_factory=dict)
    config_contract: str = ""
    objects: list[dict[str, Any]] = field(default_factory=list)
    secrets: list[SecretRecipe] = field(default_factory=list)
    terraform: dict[str, Any] = field(default_factory=dict)
    files: dict[str, str] = field(default_factory=dict)
    commands: list[str] = field(default_factory=list)
    change_commands: list[str] = field(default_factory=list)
    vault_start_commands: list[str] = field(default_factory=list)
    vault_commands: list[str] = field(default_factory=list)
    backup_commands: list[str] = field(default_factory=list)
    backup_check_commands: list[str] = field(default_factory=list)
    differences: list[str] = field(default_factory=list)
    unencrypted_volumes: list[tuple[str, str]] = field(default_factory=list)
    left_out: list[Step] = field(default_factory=list)
