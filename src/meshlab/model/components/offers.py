"""A server that can be rented or bought."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Offer:
    """A server that the owner can order at some `sites`; by default at every hosted site.

    `memory` and the size of each data disk in `storage` are in bytes, and `network_rate` is in bits per second.
    `monthly_cost` and the one-off `setup_cost` are in USD, and `delivery` is in seconds. None means unknown.
    A server that is bought has a `purchase_cost` in USD, and its `monthly_cost` is what it costs to run.
    `like` names the machine that the offer copies, at a site that states no offers.
    """

    name: str
    sites: tuple[str, ...] = ()
    cores: int = 0
    memory: float = 0.0
    storage: tuple[float, ...] = ()
    network_rate: float = 0.0
    monthly_cost: float | None = None
    setup_cost: float = 0.0
    delivery: float | None = None
    like: str = ""
    purchase_cost: float | None = None
