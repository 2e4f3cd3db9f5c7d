"""How machines come to Omni: a token of their own for this cluster, and the look who has joined."""

from __future__ import annotations

import hashlib
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING
from urllib.parse import unquote

from meshlab.live.secret import Secret
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.state.connections import JOIN_CONFIG, JOIN_TOKEN
from meshlab.provision.systems.aws.instances import living
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation, Waiting
from meshlab.provision.systems.omni.calls import asking_omni, is_at, known_as, to_be_had, uuid_of
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed

if TYPE_CHECKING:
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.talos.resources import Resource

LIFETIME = timedelta(days=2)
RENEWAL = timedelta(hours=12)


class JoinToken(Operation):
    """A join token for this cluster alone, valid for two days.

    Settings: the addresses that must join (`cloud`, `racked`), and `media` if a token is needed in any case.
    """

    name = "omni.join-token"
    marks_resources = True

    def probe(self, context: Context) -> Probe:
        kept = context.strongbox.get(JOIN_TOKEN)
        if kept is None and self.step.intent != "remove":
            return Absent()
        with asking_omni(context, self.step.title) as omni:
            if self.step.intent == "remove":
                valid = own_tokens(context, omni)
                return Found({"tokens": len(valid)}) if valid else Absent()
            token = kept_token(context, omni)
            if token is not None and is_valid(token, RENEWAL):
                return Found({"kept": JOIN_TOKEN})
            if not (self.settings.get("media") or self._in_use(context, omni, token)) and self._all_in(
                context, omni
            ):
                return Found({"kept": JOIN_TOKEN})
            after = "extended by two days" if self._renewable(context, omni, token) else "replaced"
        before = "deleted" if token is None else "revoked" if token.spec.revoked else "expiring or expired"
        return Found({"kept": JOIN_TOKEN}, (Edit("join token", before, after),))

    def creates(self, context: Context, omni: OmniClient) -> bool:
        """Return whether the step would create a token, which needs the Admin role."""
        probe = self.probe(context)
        pending = not isinstance(probe, Found) or bool(probe.differs)
        return pending and not self._renewable(context, omni, kept_token(context, omni))

    def unmet(self, context: Context) -> tuple[str, ...]:
        from meshlab.live.omni.roles import check_role

        with asking_omni(context, self.step.title) as omni:
            creates = self.step.intent != "remove" and self.creates(context, omni)
            role = check_role(omni, "Admin" if creates else "Operator")
        return (str(role),) if role.status == "fail" else ()

    def _in_use(self, context: Context, omni: OmniClient, token: Resource | None) -> bool:
        """Return whether a machine of the spec needs the token to come back from its installation."""
        on_disk = installed(omni)
        return token is not None and any(
            boots_with(one, token) and (one.id not in on_disk or (one.spec.cluster and one.spec.maintenance))
            for one in to_be_had(context, omni)
            if any(is_at(one, address) for address in self.settings["racked"])
        )

    def _renewable(self, context: Context, omni: OmniClient, token: Resource | None) -> bool:
        """Return whether to extend the token, which keeps boot media working, instead of replacing it."""
        return token is not None and (not token.spec.revoked or self._in_use(context, omni, token))

    def _all_in(self, context: Context, omni: OmniClient) -> bool:
        """Whether nobody is still to join. An instance that is gone has to be replaced by one that is."""
        machines = to_be_had(context, omni)
        instances = living(context) if self.settings["cloud"] else {}
        return all(known_as(machines, {"address": one}, "") for one in self.settings["racked"]) and all(
            one in instances and known_as(machines, {"address": one}, instances[one])
            for one in self.settings["cloud"]
        )

    def perform(self, context: Context) -> Result:
        with asking_omni(context, self.step.title, changing=True) as omni:
            token = kept_token(context, omni)
            if token is not None and self._renewable(context, omni, token):
                omni.renew_join_token(Secret(token.id, name=JOIN_TOKEN), LIFETIME)
                return {"kept": JOIN_TOKEN}
            # One whose answer was lost is known to nobody, and would let machines in until it ends.
            _revoke(context, omni)
            made = omni.create_join_token(
                _token_name(context.cluster, context.ownership.owner_id()), LIFETIME
            )
            configuration = omni.join_config(made)
        context.strongbox.put(JOIN_CONFIG, configuration, replace=True)
        context.strongbox.put(JOIN_TOKEN, made, replace=True)
        return {"kept": JOIN_TOKEN}

    def undo(self, context: Context) -> Result:
        with asking_omni(context, self.step.title, changing=True) as omni:
            _revoke(context, omni)
        return {}

    def never_happened(self, context: Context) -> bool:
        return True  # another one is made, and this one revoked


class TokenRevoked(Operation):
    """The join token is revoked: who reads it in an instance's user data can do nothing with it."""

    name = "omni.token-revoked"
    repeatable = True

    def probe(self, context: Context) -> Probe:
        context.result("omni/join-token")  # before there is one, none lets machines in, and that says nothing
        with asking_omni(context, self.step.title) as omni:
            return Absent("the join token is still valid") if own_tokens(context, omni) else Found()

    def perform(self, context: Context) -> Result:
        context.wait_until(
            lambda: self._installed(context), context.target.patience.machine_running, self.step.title
        )
        with asking_omni(context, self.step.title, changing=True) as omni:
            _revoke(context, omni)
        return {}

    def _installed(self, context: Context) -> Probe:
        """Check that every machine has booted from its disk. Stored plans start this step before the installation.

        Talos 1.13.9 loses its unique token when Omni installs it, and joins again with the join token. Omni reports
        the unique token as persistent once it sees a system disk, which can be before that reboot.
        """
        machines = {uuid_of(context, step) for step in self.step.needs if context.known(step, "uuid")}
        with asking_omni(context, self.step.title) as omni:
            configured = {one.id for one in omni.machines() if not one.spec.maintenance}
            pending = sorted(machines - (installed(omni) & configured))
        hint = (
            "Check `omnictl get nodeuniquetokenstatuses`; a self-hosted Omni must not use legacy join tokens"
        )
        return Absent(f"the join token is still needed by {', '.join(pending)}", hint) if pending else Found()


def installed(omni: OmniClient) -> set[str]:
    """Return the UUIDs of the machines that have Talos, and so a place for their unique token, on disk."""
    from meshlab.live.omni import resources as types

    return {
        one.id for one in omni.resources(types.NODE_TOKEN_STATUS) if one.spec.state == one.spec.PERSISTENT
    }


def kept_token(context: Context, omni: OmniClient) -> Resource | None:
    """Return Omni's record of the token in the secret store. Its id is the secret."""
    from meshlab.live.omni import resources as types

    kept = context.strongbox.get(JOIN_TOKEN)
    if kept is None:
        return None
    # Listed, because an error from a Get would quote the id.
    return next((one for one in omni.resources(types.JOIN_TOKEN) if one.id == kept.reveal_text()), None)


def is_valid(token: Resource, margin: timedelta = timedelta()) -> bool:
    """Return whether a token admits machines, and still will after `margin`."""
    spec = token.spec
    ends = spec.expiration_time.ToDatetime(tzinfo=UTC) if spec.HasField("expiration_time") else None
    return not spec.revoked and (ends is None or ends > datetime.now(UTC) + margin)


def boots_with(machine: Resource, token: Resource) -> bool:
    """Return whether a token is built into a machine's image."""
    return any(token.id in unquote(argument) for argument in machine.spec.schematic.kernel_args)


def _token_name(cluster: str, owner: str) -> str:
    """Return the name of one state's join tokens. Omni allows 16 characters."""
    return f"ml-{hashlib.sha256(cluster.encode()).hexdigest()[:5]}{owner[:8]}"


def _legacy_token_name(cluster: str) -> str:
    return f"meshlab-{hashlib.sha256(cluster.encode()).hexdigest()[:8]}"


def _valid_for(omni: OmniClient, cluster: str) -> list[Resource]:
    from meshlab.live.omni import resources as types

    prefixes = _token_name(cluster, ""), _legacy_token_name(cluster)
    return [
        one
        for one in omni.resources(types.JOIN_TOKEN)
        if one.spec.name.startswith(prefixes) and is_valid(one)
    ]


def valid_tokens(omni: OmniClient, cluster: str) -> list[str]:
    """Return the valid join tokens that any meshlab state created for a cluster of this name."""
    return [token.id for token in _valid_for(omni, cluster)]


def own_tokens(context: Context, omni: OmniClient) -> list[str]:
    """Return the valid join tokens that this state created, including those whose response was lost."""
    ownership = context.ownership
    stored = context.strongbox.get(JOIN_TOKEN)
    names = {_token_name(context.cluster, owner) for owner in ownership.owner_ids}

    def owned(token: Resource) -> bool:
        if token.spec.name in names or (stored is not None and token.id == stored.reveal_text()):
            return True
        legacy = token.spec.name == _legacy_token_name(context.cluster)
        return legacy and ownership.created_by_legacy_step("omni/join-token", token.created)

    return [token.id for token in _valid_for(omni, context.cluster) if owned(token)]


def _revoke(context: Context, omni: OmniClient) -> None:
    for token in own_tokens(context, omni):
        omni.revoke_join_token(Secret(token, name=JOIN_TOKEN))


class Joined(Waiting):
    """A machine has joined Omni; what it is called there is the result."""

    name = "omni.joined"
    patience = "machine_maintenance"

    def look(self, context: Context) -> Probe:
        made_by = list(self.settings["made_by"])
        context.insist(*made_by)
        instance = str(context.result(made_by[0])["id"]) if made_by else ""
        with asking_omni(context, self.step.title) as omni:
            machine = known_as(to_be_had(context, omni), self.settings, instance)
        if machine is None:
            boots = "" if made_by else ": boot it from Omni installation media (see `meshlab media`)"
            return Absent(f"no machine at {self.settings['address']} has joined Omni{boots}")
        if not machine.spec.connected:
            return Absent(f"{machine.id} has joined Omni but is disconnected")
        disk = str(self.settings["disk"])
        disks = [one.linux_name for one in machine.spec.hardware.blockdevices]
        if disk and disks and disk not in disks:
            raise StepFailed(
                f"{machine.id} at {self.settings['address']} has no disk {disk} (the spec's install disk); available"
                f" disks: {', '.join(disks)}",
                "needs-you",
            )
        return Found({"uuid": machine.id})

    def unmet(self, context: Context) -> tuple[str, ...]:
        with asking_omni(context, self.step.title) as omni:
            token = kept_token(context, omni)
        if token is None or token.spec.revoked or is_valid(token):
            return ()
        return ("the join token has expired: extend it with `meshlab media`, then run `meshlab apply`",)


OPERATIONS = (
    JoinToken,
    TokenRevoked,
    Joined,
)
