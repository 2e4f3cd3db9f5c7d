"""What troubles a machine before anything fails: a clock that is off, a volume that is nearly full."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, TypeVar

from meshlab.model.units import duration

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.target import Target
    from meshlab.model import Machine, Topology

HARMLESS_S = 1.0
"""etcd warns from a second on, and certificates go by the second."""
FULL = 0.85
"""From here on a kubelet deletes images, and at 0.9 it evicts pods (Kubernetes, "Node-pressure Eviction")."""
_LOOK_S = 6.0
_VOLUME = re.compile(r"/var(/mnt/[^/]+)?")
_OF_THE_SYSTEM = (
    "images, logs and etcd are there. On EC2 give its disk more in the spec, `apply` that, and `--reboot` it; `talosctl"
    " usage /var` says what takes the room"
)
_OF_A_WORKLOAD = (
    "what cannot write ends. Prune its data with its own program, or give it a larger disk; delete no file of a"
    " database by hand"
)
T = TypeVar("T")


def _of_each(topology: Topology, where: Target, ask: Callable[[TalosClient], T]) -> dict[str, T]:
    """Gives what each machine says; nothing of who does not."""
    from meshlab.live.no_way import NoWay
    from meshlab.live.talos.errors import TalosError
    from meshlab.provision.systems.session import opened

    with opened(where, topology.name) as context:
        if context.connections.talosconfig is None:
            return {}

        def of(machine: Machine) -> T | None:
            try:
                with context.connections.talos(machine.address, timeout_s=_LOOK_S) as client:
                    return ask(client)
            except (TalosError, NoWay):
                return None

        with ThreadPoolExecutor(len(topology.machines) or 1) as pool:
            asked = zip((m.name for m in topology.machines), pool.map(of, topology.machines), strict=True)
            return {name: said for name, said in asked if said is not None}


def looked_at(topology: Topology, where: Target) -> tuple[dict[str, float], dict[str, dict[str, float]]]:
    """Gives, by machine, the seconds that its clock is ahead of its time server's, and how full each volume is."""
    said = _of_each(topology, where, lambda client: (_used(client), _ahead(client)))
    clocks = {name: by for name, (_, by) in said.items() if by is not None}
    return clocks, {name: used for name, (used, _) in said.items()}


def _used(client: TalosClient) -> dict[str, float]:
    own = (one for one in client.mounts() if one.size and _VOLUME.fullmatch(one.mounted_on))
    return {str(one.mounted_on): round(1 - one.available / one.size, 3) for one in own}


def _ahead(client: TalosClient) -> float | None:
    from meshlab.live.talos.errors import TalosError

    try:
        found = client.clock()
    except TalosError:  # it does not reach its server
        return None
    return float(found.localtime.ToNanoseconds() - found.remotetime.ToNanoseconds()) / 1e9


def nearly_full(volumes: Mapping[str, Mapping[str, float]]) -> list[str]:
    """Says which volumes are about to refuse what is written, and what to do."""
    return [
        f"{place} of {name} is {share:.0%} full: {_OF_THE_SYSTEM if place == '/var' else _OF_A_WORKLOAD}"
        for name, used in sorted(volumes.items())
        for place, share in sorted(used.items())
        if share >= FULL
    ]


def told(found: Mapping[str, float]) -> list[str]:
    """Says which clocks are off by what troubles somebody, and what to do."""
    return [
        f"the clock of {name} is {duration(abs(by))} {'ahead of' if by > 0 else 'behind'} its time server: leases and"
        " certificates go by it. See that it reaches the server (UDP 123), and that all machines have the same one"
        " (`time-servers` in the spec). Certificates that it takes for expired, or for not valid yet, are good again"
        " as soon as the clock is right: do not issue them anew"
        for name, by in sorted(found.items())
        if abs(by) >= HARMLESS_S
    ]
