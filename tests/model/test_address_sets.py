"""Operations on address ranges agree with those on sets of addresses."""

from __future__ import annotations

import random
from ipaddress import ip_network

import pytest

from meshlab.model.network.ranges import intersect_networks, is_internet, subtract_networks


def expand(cidrs):
    return {address for cidr in cidrs for address in ip_network(cidr, strict=False)}


def test_difference_and_intersection():
    rng = random.Random(1)

    def draw():
        last, bits = rng.randrange(32), rng.randrange(5)
        return rng.choice([f"0.0.0.{last}/{32 - bits}", f"::{last:x}/{128 - bits}"])

    for _ in range(200):
        first, second = ([draw() for _ in range(rng.randrange(9))] for _ in range(2))
        assert expand(subtract_networks(first, second)) == expand(first) - expand(second)
        assert expand(intersect_networks([first, second])) == expand(first) & expand(second)


@pytest.mark.parametrize(
    ("sources", "expected"),
    [
        (["128.0.0.0/1"], True),
        (["32.0.0.0/5", "40.0.0.0/5"], True),
        (["32.0.0.0/5", "33.0.0.0/5"], False),
        (subtract_networks(["0.0.0.0/0"], ["10.0.0.0/8", "192.168.0.0/16"]), True),
        (["10.0.0.0/8", "224.0.0.0/3", "fc00::/7", "2001:db8::/32", "dc-1"], False),
    ],
)
def test_the_union_decides_what_is_the_internet(sources, expected):
    assert is_internet(*sources) is expected
