"""Create and revoke a cluster's Omni join token, and wait for machines to join.

A machine first joins with the join token, which is in its boot image or EC2 user data. Once Talos is on its disk, it
keeps a unique token there, and the join token can be revoked.

A "state" is a cluster's local journal and secret store, identified by an owner id. In a step's result, `kept`
names the secret store entry that holds the token.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import unquote

from meshlab.base.messages.sanitize import join_names
from meshlab.live.circuit_breaker import MAX_FAILURES
from meshlab.live.errors import NoRouteError
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.roles import check_role
from meshlab.live.secret import Secret
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.resources import Resource
from meshlab.provision.plan.declaration import Declaration
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.connections import JOIN_CONFIG, JOIN_TOKEN
from meshlab.provision.state.records import COMPLETION_KINDS
from meshlab.provision.systems.aws.instances import find_live_instances
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import Operation, WaitOperation
from meshlab.provision.systems.omni.calls import (
    connect_to_omni,
    find_machine,
    get_machine_uuid,
    has_address,
    list_eligible_machines,
)
from meshlab.provision.systems.results import MachineResult
from meshlab.provision.systems.talos.calls import PROBE_TIMEOUT_S

TOKEN_LIFETIME = timedelta(days=2)
RENEWAL_WINDOW = timedelta(hours=12)
_RESOURCE_NAME = "Omni join token"
_MAX_TOKEN_NAME_LENGTH = 16


@dataclass(kw_only=True)
class JoinToken(Operation):
    """A join token for this cluster only, valid for two days.

    It is needed until the machines at these addresses have joined. A token `for_media` is always needed.
    """

    name = "omni.join-token"
    traits = Trait.PREPARES_MACHINES
    changed_systems = ()
    marks_resources = True
    """The token's name contains part of the owner id, so the token is recognized even after a lost response."""
    systems = ("omni",)
    destroys = Destroys.NOTHING

    cloud_addresses: list[str] = setting(key="cloud")
    on_premises_addresses: list[str] = setting(key="racked")
    for_media: bool = setting(key="media", default=False)

    @classmethod
    def from_step(cls, step: Step) -> Any:
        """Plans store the revocation after a destroy under this name too."""
        return RemainingJoinTokens.from_step(step) if step.intent == "remove" else super().from_step(step)

    def name_resource(self) -> str:
        return _RESOURCE_NAME

    def export(self, export: Export) -> None:
        name = export.plan.cluster[:_MAX_TOKEN_NAME_LENGTH]
        export.commands.append(f"token=$(omnictl jointoken create {name} --ttl 48h)")
        if self.cloud_addresses:
            export.commands.append(
                'export TF_VAR_join_config="$(omnictl jointoken machine-config --token-id "$token")"'
            )
        if self.on_premises_addresses:
            export.commands += [
                f"# Boot the servers at {join_names(self.on_premises_addresses)} with these kernel arguments.",
                'omnictl jointoken kernel-args --token-id "$token"',
            ]

    def probe(self, context: OperationContext) -> Probe:
        if JOIN_TOKEN not in context.secret_store:
            return Absent()
        with connect_to_omni(context, self.step.title) as omni:
            token = find_stored_token(context, omni)
            if token is not None and is_valid(token, RENEWAL_WINDOW):
                return Found(Result(stored_secret=JOIN_TOKEN))
            required = self.for_media or self._is_in_use(context, omni, token)
            if not required and self._have_all_joined(context, omni):
                return Found(Result(stored_secret=JOIN_TOKEN))
            planned_state = "extended by two days" if self._should_renew(context, omni, token) else "replaced"
        if token is None:
            current_state = "deleted"
        else:
            current_state = "revoked" if token.spec.revoked else "expiring or expired"
        return Found(
            Result(stored_secret=JOIN_TOKEN), (FieldDiff("join token", current_state, planned_state),)
        )

    def would_create(self, context: OperationContext, omni: OmniClient) -> bool:
        """Return whether the step would create a token, which can need the Admin role."""
        probe = self.probe(context)
        pending = not isinstance(probe, Found) or bool(probe.differs)
        return pending and not self._should_renew(context, omni, find_stored_token(context, omni))

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        with connect_to_omni(context, self.step.title) as omni:
            role = check_role(omni, creates_token=self.would_create(context, omni))
        return (str(role),) if role.status == "fail" else ()

    def _is_in_use(self, context: OperationContext, omni: OmniClient, token: Resource | None) -> bool:
        """Return whether a machine of the spec needs the token to rejoin after its installation."""
        installed_uuids = list_installed_machines(omni)
        if token is None:
            return False
        for machine in list_eligible_machines(context, omni):
            is_in_spec = any(has_address(machine, address) for address in self.on_premises_addresses)
            if is_in_spec and boots_with(machine, token):
                awaits_config = machine.spec.cluster and machine.spec.maintenance
                if machine.id not in installed_uuids or awaits_config:
                    return True
        return False

    def _should_renew(self, context: OperationContext, omni: OmniClient, token: Resource | None) -> bool:
        """Return whether to extend the token, which keeps boot media working, instead of replacing it."""
        return token is not None and (not token.spec.revoked or self._is_in_use(context, omni, token))

    def _have_all_joined(self, context: OperationContext, omni: OmniClient) -> bool:
        """Return whether every machine has joined. A terminated instance counts as missing, as it will be replaced."""
        machines = list_eligible_machines(context, omni)
        instances = find_live_instances(context) if self.cloud_addresses else {}
        if not all(find_machine(machines, address) for address in self.on_premises_addresses):
            return False
        return all(
            address in instances and find_machine(machines, address, instances[address])
            for address in self.cloud_addresses
        )

    def perform(self, context: OperationContext) -> Result:
        with connect_to_omni(context, self.step.title, mutating=True) as omni:
            token = find_stored_token(context, omni)
            if token is not None and self._should_renew(context, omni, token):
                omni.renew_join_token(Secret(token.id, name=JOIN_TOKEN), TOKEN_LIFETIME)
                return Result(stored_secret=JOIN_TOKEN)
            # A token whose create response was lost is not stored, but would admit machines until it expires.
            _revoke_owned_tokens(context, omni)
            new_token = omni.create_join_token(
                _token_name(context.cluster, context.ownership.owner_id()), TOKEN_LIFETIME
            )
            configuration = omni.join_config(new_token)
        context.secret_store.put(JOIN_CONFIG, configuration, replace=True)
        context.secret_store.put(JOIN_TOKEN, new_token, replace=True)
        return Result(stored_secret=JOIN_TOKEN)

    def absence_proves_no_effect(self, context: OperationContext) -> bool:
        return True  # a retry revokes any earlier token before creating one


@dataclass(kw_only=True)
class RemainingJoinTokens(Operation):
    """The join tokens that are still valid after a destroy, for removal only."""

    name = JoinToken.name
    traits = Trait.PREPARES_MACHINES
    changed_systems = ()
    systems = ("omni",)
    destroys_when_undone = Destroys.KEYS

    def name_resource(self) -> str:
        return _RESOURCE_NAME

    def probe(self, context: OperationContext) -> Probe:
        with connect_to_omni(context, self.step.title) as omni:
            valid_tokens = list_owned_tokens(context, omni)
        return Found.with_details(tokens=len(valid_tokens)) if valid_tokens else Absent()

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        with connect_to_omni(context, self.step.title) as omni:
            role = check_role(omni)
        return (str(role),) if role.status == "fail" else ()

    def perform(self, context: OperationContext) -> Result:
        return Result()

    def undo(self, context: OperationContext) -> Result:
        with connect_to_omni(context, self.step.title, mutating=True) as omni:
            _revoke_owned_tokens(context, omni)
        return Result()

    def absence_proves_no_effect(self, context: OperationContext) -> bool:
        return True


@dataclass(kw_only=True)
class RevokeJoinToken(Operation):
    """Revoke the join token, so that the copy in EC2 user data is useless."""

    name = "omni.token-revoked"
    changed_systems = ()
    repeatable = True
    systems = ("omni",)
    destroys = Destroys.KEYS

    def export(self, export: Export) -> None:
        export.commands.append('omnictl jointoken revoke "$token"')

    def probe(self, context: OperationContext) -> Probe:
        # Having no valid token proves nothing before it was created.
        context.require_result("omni/join-token")
        with connect_to_omni(context, self.step.title) as omni:
            return Absent("the join token is still valid") if list_owned_tokens(context, omni) else Found()

    def perform(self, context: OperationContext) -> Result:
        context.wait_until(
            lambda: self._check_installed(context), context.target.timeouts.machine_running, self.step.title
        )
        with connect_to_omni(context, self.step.title, mutating=True) as omni:
            _revoke_owned_tokens(context, omni)
        return Result()

    def _check_installed(self, context: OperationContext) -> Probe:
        """Check that every machine has booted from its disk. Stored plans start this step before the installation.

        Talos 1.13.9 loses its unique token when Omni installs it, and joins again with the join token. Omni reports
        the unique token as persistent once it sees a system disk, which can be before that reboot.
        """
        machines = {
            get_machine_uuid(context, step)
            for step in self.step.needs
            if context.get_result(step).read_as(MachineResult).uuid
        }
        with connect_to_omni(context, self.step.title) as omni:
            configured = {machine.id for machine in omni.machines() if not machine.spec.maintenance}
            pending = sorted(machines - (list_installed_machines(omni) & configured))
        hint = (
            "Check `omnictl get nodeuniquetokenstatuses`; a self-hosted Omni must not use legacy join tokens"
        )
        return Absent(f"the join token is still needed by {', '.join(pending)}", hint) if pending else Found()


def list_installed_machines(omni: OmniClient) -> set[str]:
    """Return the UUIDs of the machines that have Talos, and so a place for their unique token, on disk."""
    return {
        status.id
        for status in omni.resources(types.NODE_TOKEN_STATUS)
        if status.spec.state == status.spec.PERSISTENT
    }


def find_stored_token(context: OperationContext, omni: OmniClient) -> Resource | None:
    """Return Omni's record of the token in the secret store. Its id is the secret."""
    stored = context.secret_store.get(JOIN_TOKEN)
    if stored is None:
        return None
    # Listed, because an error from a Get would quote the id.
    return next(
        (token for token in omni.resources(types.JOIN_TOKEN) if token.id == stored.reveal_text()), None
    )


def is_valid(token: Resource, margin: timedelta = timedelta()) -> bool:
    """Return whether a token admits machines, and still will after `margin`."""
    spec = token.spec
    expires_at = spec.expiration_time.ToDatetime(tzinfo=UTC) if spec.HasField("expiration_time") else None
    return not spec.revoked and (expires_at is None or expires_at > datetime.now(UTC) + margin)


def boots_with(machine: Resource, token: Resource) -> bool:
    """Return whether a token is built into a machine's image."""
    return any(token.id in unquote(argument) for argument in machine.spec.schematic.kernel_args)


def _token_name(cluster: str, owner: str) -> str:
    """Return the name of one state's join tokens, within `_MAX_TOKEN_NAME_LENGTH`."""
    return f"ml-{hashlib.sha256(cluster.encode()).hexdigest()[:5]}{owner[:8]}"


def _legacy_token_name(cluster: str) -> str:
    return f"meshlab-{hashlib.sha256(cluster.encode()).hexdigest()[:8]}"


def _list_valid_tokens(omni: OmniClient, cluster: str) -> list[Resource]:
    prefixes = _token_name(cluster, ""), _legacy_token_name(cluster)
    return [
        token
        for token in omni.resources(types.JOIN_TOKEN)
        if token.spec.name.startswith(prefixes) and is_valid(token)
    ]


def list_owned_tokens(context: OperationContext, omni: OmniClient) -> list[str]:
    """Return the valid join tokens that this state created, including those whose response was lost."""
    ownership = context.ownership
    stored = context.secret_store.get(JOIN_TOKEN)
    names = {_token_name(context.cluster, owner) for owner in ownership.owner_ids}

    def is_owned(token: Resource) -> bool:
        if token.spec.name in names or (stored is not None and token.id == stored.reveal_text()):
            return True
        legacy = token.spec.name == _legacy_token_name(context.cluster)
        return legacy and ownership.created_by_legacy_step("omni/join-token", token.created)

    return [token.id for token in _list_valid_tokens(omni, context.cluster) if is_owned(token)]


def _revoke_owned_tokens(context: OperationContext, omni: OmniClient) -> None:
    for token in list_owned_tokens(context, omni):
        omni.revoke_join_token(Secret(token, name=JOIN_TOKEN))


@dataclass(kw_only=True)
class MachineJoined(WaitOperation):
    """Wait until a machine has joined Omni. The result is its UUID."""

    name = "omni.joined"
    traits = Trait.PREPARES_MACHINES | Trait.WAITS_FOR_BOOT
    timeout_name = "machine_maintenance"
    systems = ("omni",)

    address: str
    launched_by: list[str] = setting(key="made_by")
    """The steps that launch an EC2 machine, the instance's first. It is empty on premises."""
    install_disk: str = setting(key="disk")

    def list_machines(self) -> tuple[str, ...]:
        return self.step.affected_components

    def declare(self) -> Declaration:
        return replace(super().declare(), address=self.address, launched_by=tuple(self.launched_by))

    def check(self, context: OperationContext) -> Probe:
        context.require_present(*self.launched_by)
        instance = context.require_result(self.launched_by[0]).resource_id if self.launched_by else ""
        with connect_to_omni(context, self.step.title) as omni:
            machine = find_machine(list_eligible_machines(context, omni), self.address, instance)
        if machine is None:
            hint = "" if self.launched_by else ": boot it from Omni installation media (see `meshlab media`)"
            return Absent(f"no machine at {self.address} has joined Omni{hint}")
        if not machine.spec.connected:
            return Absent(f"{machine.id} has joined Omni but is disconnected")
        is_planning = context.query_cache is not None
        if is_planning and _is_dead_member(context, machine, self.address):
            return Absent(f"{machine.id} has joined Omni but does not respond")
        disks = [device.linux_name for device in machine.spec.hardware.blockdevices]
        if self.install_disk and disks and self.install_disk not in disks:
            raise StepFailed(
                f"{machine.id} at {self.address} has no disk {self.install_disk} (the spec's install disk);"
                f" available disks: {', '.join(disks)}",
                "needs-you",
            )
        return Found(MachineResult(uuid=machine.id))

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        with connect_to_omni(context, self.step.title) as omni:
            token = find_stored_token(context, omni)
        if token is None or token.spec.revoked or is_valid(token):
            return ()
        return ("the join token has expired: extend it with `meshlab media`, then run `meshlab apply`",)


def _is_dead_member(context: OperationContext, machine: Resource, address: str) -> bool:
    """Return whether a machine of a cluster that has been up does not respond on the Talos API.

    Omni reports a dead machine as connected for up to five minutes. A plan must be the same during that time as after
    it. Otherwise its approval would expire, and it would write configs that Omni cannot deliver.
    """
    if not machine.spec.cluster or machine.spec.maintenance or not context.connections.through_omni:
        return False
    rows = context.ownership.current_rows
    if not any(row.step == "kubernetes/nodes" and row.kind in COMPLETION_KINDS for row in rows):
        return False  # The machines still reboot for their installation.
    for _ in range(MAX_FAILURES):
        try:
            with context.connections.talos(address, timeout_s=PROBE_TIMEOUT_S) as client:
                client.version()
            return False
        except (TalosError, NoRouteError) as error:
            if not (isinstance(error, TalosError) and error.unresponsive):
                return False  # The steps that need the Talos API report it.
    return True
