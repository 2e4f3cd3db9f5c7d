"""Calls to Omni, errors turned into reactions; and which of its machines is which of the spec."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from meshlab.live.errors import NoWay
from meshlab.live.omni.labelled import CLUSTER
from meshlab.provision.systems.aws.instances import terminated
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.outcome import Reaction, StepFailed

if TYPE_CHECKING:
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.talos.resources import Resource


@contextmanager
def asking_omni(context: Context, what: str, *, changing: bool = False) -> Iterator[OmniClient]:
    """Gives a client of Omni for a `with` block, and turns its errors into what the executor does about them.

    Raises
    ------
    StepFailed
        Omni refused, or did not answer.
    """
    from meshlab.live.omni.client import OmniError

    try:
        with context.connections.omni() as client:
            yield client
    except NoWay as error:
        # Nothing was asked: a plan can still be made, and says what was not seen.
        raise StepFailed(str(error), "stop", silent=True) from None
    except OmniError as error:
        reaction: Reaction = "stop"
        if error.outcome_unknown:
            reaction = "unknown" if changing else "retry"
        elif error.code in ("FAILED_PRECONDITION", "ABORTED", "RESOURCE_EXHAUSTED"):
            reaction = "retry"  # somebody changed the same thing in between, or asks too much
        raise StepFailed(f"{what}: {error}", reaction, silent=error.silent) from None


def to_be_had(context: Context, omni: OmniClient) -> list[Resource]:
    """Gives the machines that are this cluster's, labelled for it, or nobody's.

    Another site of the same account may have the same private addresses; its machines are never taken.
    """
    return [
        one
        for one in omni.machines()
        if (one.spec.cluster or one.labels.get(CLUSTER)) in (None, context.cluster)
    ]


def known_as(machines: list[Resource], settings: Mapping[str, Any], instance: str) -> Resource | None:
    """Gives the machine that Omni has for one of the spec; None where it has not joined.

    An EC2 machine is known by its instance, another one by its address, of which there is one in a network;
    of several there, the one that is connected and has the cluster's label.

    Raises
    ------
    StepFailed
        Two machines say that they are it.
    """
    found = [machine for machine in machines if _is(machine, settings, instance)]
    found = [one for one in found if one.spec.connected and CLUSTER in one.labels] or found
    if len(found) > 1:
        names = ", ".join(machine.id for machine in found)
        raise StepFailed(
            f"Omni has {len(found)} machines at {settings['address']}: {names}; delete the stale ones in Omni, or set"
            f" the label {CLUSTER} to the cluster name on the correct one",
            "needs-you",
        )
    return found[0] if found else None


def uuid_of(context: Context, joined: str) -> str:
    """Return the UUID that a join step found, or that of the machine which replaced it after a failed inspection.

    Raises
    ------
    NothingToAsk
        The machine has not joined.
    """
    inspected = context.known(joined.removesuffix("-joined") + "-inspected", "uuid")
    return str(inspected or context.result(joined)["uuid"])


def _is(machine: Resource, settings: Mapping[str, Any], instance: str) -> bool:
    if instance:
        return bool(machine.spec.platform_metadata.instance_id == instance)
    return is_at(machine, str(settings["address"]))


def is_at(machine: Resource, address: str) -> bool:
    """Whether Omni last knew a machine at an address."""
    return address in [one.partition("/")[0] for one in machine.spec.network.addresses]


def away(context: Context, machines: Iterable[Resource]) -> list[Resource]:
    """Gives those of some machines that are not connected, or are instances of ours that were terminated.

    Omni calls a machine connected for up to five minutes after its last sign of life (siderolabs/omni v1.10.4
    ``internal/pkg/siderolink/manager.go``, ``PeerDownInterval``); AWS knows at once.
    """
    found = list(machines)
    instances = {one.spec.platform_metadata.instance_id for one in found if one.spec.connected} - {""}
    over = terminated(context, instances) if instances else set()
    return [one for one in found if not one.spec.connected or one.spec.platform_metadata.instance_id in over]
