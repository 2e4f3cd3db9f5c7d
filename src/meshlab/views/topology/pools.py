"""Group identical workers into pools, so that the diagram of a large cluster stays legible."""

from collections import defaultdict
from collections.abc import Hashable
from dataclasses import dataclass

from meshlab.base.units import humanize_bytes
from meshlab.model import Machine, Topology

MIN_POOL_SIZE = 5
MAX_CARDS_PER_PLACE = 12
"""Beyond this number in one zone or site, the smallest groups of workers share one mixed pool."""


@dataclass(frozen=True)
class Card:
    """The machines that share one card of the diagram: a single machine, or a pool of workers in one place."""

    machines: tuple[Machine, ...]
    is_mixed: bool = False

    @property
    def is_pool(self) -> bool:
        return len(self.machines) > 1

    @property
    def name(self) -> str:
        """The machine's name, or an id for the pool that is not a valid component name."""
        return f"pool:{self.machines[0].name}" if self.is_pool else self.machines[0].name

    @property
    def title(self) -> str:
        return f"{len(self.machines):,} workers" if self.is_pool else self.name

    @property
    def hardware(self) -> str:
        sizes = {describe_hardware(machine) for machine in self.machines}
        return sizes.pop() if len(sizes) == 1 else f"{len(sizes)} different sizes"


def describe_hardware(machine: Machine) -> str:
    """Return a machine's instance type or core count, and its memory, as far as they are known."""
    processor = machine.instance_type or (f"{machine.cores} cores" if machine.cores else "")
    return " · ".join(filter(None, (processor, humanize_bytes(machine.memory) if machine.memory else "")))


def group_machines(topology: Topology) -> tuple[Card, ...]:
    """Return cards that hold every machine exactly once. Control-plane nodes and Raft voters are never pooled."""
    voters = {voter for group in topology.raft_groups for voter in group.voters}
    workloads_by_machine = defaultdict(list)
    for workload in topology.workloads:
        for name in workload.machines:
            workloads_by_machine[name].append(workload.name)
    individual: dict[str, list[Card]] = defaultdict(list)
    identical: dict[str, dict[Hashable, list[Machine]]] = defaultdict(lambda: defaultdict(list))
    for machine in topology.machines:
        if machine.role != "worker" or machine.name in voters:
            individual[machine.place].append(Card((machine,)))
            continue
        # The displayed size is compared, because nodes of one type report slightly different memory.
        key = (describe_hardware(machine), machine.host, machine.taints, *workloads_by_machine[machine.name])
        identical[machine.place][key].append(machine)
    cards = [card for place_cards in individual.values() for card in place_cards]
    for place, groups in identical.items():
        cards += _pool_workers(list(groups.values()), max(2, MAX_CARDS_PER_PLACE - len(individual[place])))
    position = {machine.name: index for index, machine in enumerate(topology.machines)}
    return tuple(sorted(cards, key=lambda card: (card.is_mixed, position[card.machines[0].name])))


def _pool_workers(groups: list[list[Machine]], limit: int) -> list[Card]:
    cards = []
    for group in groups:
        if len(group) >= MIN_POOL_SIZE:
            cards.append(Card(tuple(group)))
        else:
            cards += [Card((machine,)) for machine in group]
    if len(cards) <= limit:
        return cards
    pools = sorted((card for card in cards if card.is_pool), key=lambda card: -len(card.machines))[
        : limit - 1
    ]
    pool_names = {pool.name for pool in pools}
    others = tuple(machine for card in cards if card.name not in pool_names for machine in card.machines)
    return [*pools, Card(others, is_mixed=True)]
