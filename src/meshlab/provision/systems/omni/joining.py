"""How machines come to Omni: a token of their own for this cluster, and the look who has joined."""

from __future__ import annotations

import hashlib
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING

from meshlab.provision.cluster.connections import JOIN_CONFIG, JOIN_TOKEN
from meshlab.provision.plan.edit import Edit
from meshlab.provision.systems.aws.instances import living
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation, Waiting
from meshlab.provision.systems.omni.calls import asking_omni, known_as, to_be_had
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result, StepFailed

if TYPE_CHECKING:
    from meshlab.live.omni.client import OmniClient

LIFETIME = timedelta(days=2)


class Account(Waiting):
    """Omni answers, knows us, lets us make clusters, and offers the versions of the spec."""

    name = "omni.account"

    def look(self, context: Context) -> Probe:
        from meshlab.live.omni import resources as types

        talos, kubernetes = str(self.settings["talos"]), str(self.settings["kubernetes"])
        with asking_omni(context, self.step.title) as omni:
            version = omni.get(types.SYS_VERSION, "current").spec.backend_version
            may = omni.get(types.PERMISSIONS, "permissions").spec
            offered = omni.find(types.TALOS_VERSION, talos.removeprefix("v"))
        wrong = (
            []
            if may.can_create_clusters
            else ["the service account needs the Operator role to create clusters"]
        )
        if offered is None:
            wrong.append(f"Talos {talos} is not available")
        elif kubernetes.removeprefix("v") not in offered.spec.compatible_kubernetes_versions:
            wrong.append(f"Kubernetes {kubernetes} is not available with Talos {talos}")
        if wrong:
            raise StepFailed(f"Omni {version}: {'; '.join(wrong)}")
        return Found({"version": version})


class JoinToken(Operation):
    """A join token for this cluster alone, for two days at most; it is worth nothing once its machines are in."""

    name = "omni.join-token"

    def probe(self, context: Context) -> Probe:
        kept = context.strongbox.get(JOIN_TOKEN)
        if kept is None and self.step.intent != "remove":
            return Absent()
        with asking_omni(context, self.step.title) as omni:
            valid = valid_tokens(omni, context.cluster)
            if self.step.intent == "remove":
                return Found({"tokens": len(valid)}) if valid else Absent()
            if kept is not None and (kept.reveal_text() in valid or self._all_in(context, omni)):
                return Found({"kept": JOIN_TOKEN})
        return Found({"kept": JOIN_TOKEN}, (Edit("join token", "expired", "renewed"),))

    def _all_in(self, context: Context, omni: OmniClient) -> bool:
        """Whether nobody is still to join. An instance that is gone has to be replaced by one that is."""
        machines, instances = to_be_had(context, omni), living(context) if self.settings["cloud"] else {}
        return all(known_as(machines, {"address": one}, "") for one in self.settings["racked"]) and all(
            one in instances and known_as(machines, {"address": one}, instances[one])
            for one in self.settings["cloud"]
        )

    def perform(self, context: Context) -> Result:
        with asking_omni(context, self.step.title, changing=True) as omni:
            # One whose answer was lost is known to nobody, and would let machines in until it ends.
            _revoke(omni, context.cluster)
            made = omni.create_join_token(_called(context.cluster), LIFETIME)
            configuration = omni.join_config(made)
        context.strongbox.put(JOIN_CONFIG, configuration, replace=True)
        context.strongbox.put(JOIN_TOKEN, made, replace=True)
        return {"kept": JOIN_TOKEN}

    def undo(self, context: Context) -> Result:
        with asking_omni(context, self.step.title, changing=True) as omni:
            _revoke(omni, context.cluster)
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
            return Absent("the join token is still valid") if valid_tokens(omni, context.cluster) else Found()

    def perform(self, context: Context) -> Result:
        with asking_omni(context, self.step.title, changing=True) as omni:
            _revoke(omni, context.cluster)
        return {}


def _called(cluster: str) -> str:
    """Gives the name of a cluster's join tokens, of which Omni takes 16 characters."""
    return f"meshlab-{hashlib.sha256(cluster.encode()).hexdigest()[:8]}"


def valid_tokens(omni: OmniClient, cluster: str) -> list[str]:
    """Gives the join tokens of a cluster that still let machines in."""
    from meshlab.live.omni import resources as types

    now, found = datetime.now(UTC), []
    for one in omni.resources(types.JOIN_TOKEN):
        ends = (
            one.spec.expiration_time.ToDatetime(tzinfo=UTC) if one.spec.HasField("expiration_time") else None
        )
        if one.spec.name == _called(cluster) and not one.spec.revoked and (ends is None or ends > now):
            found.append(one.id)
    return found


def _revoke(omni: OmniClient, cluster: str) -> None:
    from meshlab.live.secret import Secret

    for token in valid_tokens(omni, cluster):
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


OPERATIONS = (
    Account,
    JoinToken,
    TokenRevoked,
    Joined,
)
