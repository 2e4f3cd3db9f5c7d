"""How long a chain node needs after an outage, and after a lost disk; and a voter after a lost disk."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import asdict, dataclass
from typing import Any

from meshlab.model import Estimate, Topology
from meshlab.parameters import Parameters
from meshlab.planning.capacity.claims import WIREGUARD_RATE
from meshlab.planning.capacity.needs import ETCD
from meshlab.planning.clients import kind_of
from meshlab.planning.sampling import WORLDS, Worlds
from meshlab.planning.tables import growth

HOUR = 3_600.0


@dataclass(frozen=True)
class Recovery:
    """Seconds until a chain node or Raft voter has caught up; `way` is the faster method in most samples.

    ``never`` is the fraction of samples in which replay cannot outpace the chain, so a snapshot is required.
    """

    workload: str
    after: str
    seconds: Estimate
    way: str
    never: float
    source: str

    def to_dict(self) -> dict[str, Any]:
        return asdict(self)


def recoveries(
    topology: Topology,
    parameters: Parameters | None = None,
    *,
    outages: tuple[float, ...] = (HOUR, 24 * HOUR),
    samples: int = WORLDS,
    seed: int = 0,
) -> tuple[Recovery, ...]:
    """Estimate catch-up times: of chain nodes after `outages` (seconds) or disk loss, of voters after disk loss.

    After an outage, a chain node replays the missed blocks at (replay rate - chain rate) or restores a snapshot,
    whichever is faster. Disk loss costs a replacement and a full resync.
    """
    import numpy as np

    known = parameters or Parameters.for_topology(topology)
    method = f"{samples} samples, seed {seed}"
    found = []
    for position, workload in enumerate(topology.workloads):
        if workload.group:
            continue
        kind = workload.role
        rng = np.random.Generator(np.random.Philox(key=[seed, 1000 + position]))
        rate = np.asarray(known.distribution(f"{kind}.catch-up").sample(rng, samples))
        resync = np.asarray(known.distribution(f"{kind}.resync").sample(rng, samples))
        swap = np.asarray(known.distribution("disk.replace").sample(rng, samples))
        chain = 1 / known.value(f"{kind}.block-time")
        gain = rate - chain
        for outage in outages:
            with np.errstate(divide="ignore"):
                replayed = np.where(gain > 0, outage * chain / np.maximum(gain, 1e-12), np.inf)
            best = np.minimum(replayed, resync)
            way = "replay" if np.mean(replayed <= resync) >= 0.5 else "snapshot"
            found.append(
                Recovery(
                    workload.name,
                    f"an outage of {outage / HOUR:g} h",
                    Estimate.of(best, method=method),
                    way,
                    float(np.mean(gain <= 0)),
                    known[f"{kind}.catch-up"].source,
                )
            )
        found.append(
            Recovery(
                workload.name,
                "a lost disk",
                Estimate.of(swap + resync, method=method),
                "snapshot",
                0.0,
                f"{known['disk.replace'].source}; {known[f'{kind}.resync'].source}",
            )
        )
    return (*found, *_voters(topology, known, samples, seed))


def _voters(topology: Topology, known: Parameters, samples: int, seed: int) -> Iterator[Recovery]:
    """A voter whose disk is lost: its machine boots anew, and the leader sends it the whole database.

    Over the slower of the machine's interface, the link, and one core of WireGuard; the group serves meanwhile.
    """
    import numpy as np

    worlds = Worlds(growth(topology), samples, seed)
    for group in topology.raft_groups:
        kinds = (
            [ETCD]
            if group.engine == "etcd"
            else [kind_of(w, topology) for w in topology.workloads if w.group == group.name]
        )
        sized = [kind for kind in kinds if worlds.knows(kind, "size")]
        if len(group.voters) < 2 or not sized:
            continue
        leader = group.voters[0]
        voter = topology.machine(group.voters[-1])
        link = topology.link_between(leader, voter.name)
        rates = [voter.network_rate, link.bandwidth if link else 0.0, WIREGUARD_RATE]
        rng = np.random.default_rng([seed, *f"{group.name}/disk".encode()])
        boot = np.asarray(known.distribution(f"machine.{voter.name}.boot").sample(rng, samples))
        copied = 8 * (group.database_size or worlds(sized[0], "size")) / min(rate for rate in rates if rate)
        yield Recovery(
            group.name,
            "a lost disk of one voter",
            Estimate.of(boot + copied, method=f"{samples} samples, seed {seed}"),
            "the leader's copy",
            0.0,
            f"{known[f'machine.{voter.name}.boot'].source}; {worlds.source(sized[0], 'size')}",
        )
