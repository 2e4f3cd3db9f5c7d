"""What a spec must satisfy to be emulated; checked before anything is started."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.emulate.network.addresses import RANGES, loopback, range_of
from meshlab.emulate.published import INSTALLER, missing
from meshlab.live.talos.accepted.minors import minor
from meshlab.model import LiveError, Topology

_PRIVATE = f"{', '.join(RANGES[:-1])} or {RANGES[-1]}"


class CannotEmulate(LiveError):
    """The emulator does not support something in the spec; the message lists what to change."""


def check(topology: Topology) -> None:
    """Raise `CannotEmulate` with every reason why the machines of a cluster cannot be emulated."""
    problems = [*_address_problems(topology), *_version_problems(topology)]
    if problems:
        raise CannotEmulate("\n  - ".join([f"cluster {topology.name} cannot be emulated:", *problems]))


def _address_problems(topology: Topology) -> Iterator[str]:
    used = {"127.0.0.1": "localhost"}
    for machine in topology.machines:
        name, address = machine.name, machine.address
        if range_of(address) is None:
            has = f"the address {address}" if address else "no address"
            yield f"{name} has {has}: set its `address` to one in {_PRIVATE}"
        elif (other := used.setdefault(loopback(address), name)) != name:
            yield (
                f"{name} ({address}) would share {loopback(address)} with {other}: "
                "change one of the last three octets of its `address`"
            )
    if range_of(topology.networks.pods) is None:
        yield f"the pod network is {topology.networks.pods}: set `networks.pods` to a block in {_PRIVATE}"


def _version_problems(topology: Topology) -> Iterator[str]:
    minor(topology.versions.talos)
    if why := missing(f"{INSTALLER}:{topology.versions.talos}"):
        yield f"no machine can be of Talos {topology.versions.talos}: {why}"
