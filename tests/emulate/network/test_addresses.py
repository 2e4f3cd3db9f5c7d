"""The mapping between cluster addresses and loopback addresses."""

from __future__ import annotations

import pytest

from meshlab.emulate.network.addresses import cluster_address, loopback


def test_mapping_keeps_last_three_octets() -> None:
    assert loopback("10.20.1.11") == "127.20.1.11"
    assert cluster_address("127.20.1.11") == "10.20.1.11"


@pytest.mark.parametrize("address", ["203.0.113.1", "127.20.1.11", "10.20.1", "master-1", "fd00::1"])
def test_loopback_rejects_non_cluster_address(address: str) -> None:
    with pytest.raises(ValueError, match="address"):
        loopback(address)


def test_inverse_mapping_rejects_non_loopback_address() -> None:
    with pytest.raises(ValueError, match=r"10\.20\.1\.11 is not a loopback address"):
        cluster_address("10.20.1.11")
