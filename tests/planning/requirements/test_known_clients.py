"""Identification of client software from images, and selection of the matching table rows."""

from __future__ import annotations

from dataclasses import replace
from datetime import date

import pytest

from meshlab.model import Topology
from meshlab.model.spec import reference
from meshlab.planning.clients import Kind, kind_of, version_of
from meshlab.planning.sampling import Worlds
from meshlab.planning.tables import Key, Row, clients, growth, needs

APRIL = date(2026, 4, 15)


def ethereum(image: str, mode: str = "") -> Topology:
    cluster = reference()
    return cluster.with_component(replace(cluster.workload("ethereum"), image=image, mode=mode))


def runs(image: str, mode: str = "") -> list[str]:
    cluster = ethereum(image, mode)
    return [program.told() for program in kind_of(cluster.workload("ethereum"), cluster).programs]


@pytest.mark.parametrize(
    ("image", "client"),
    [
        ("ethereum/client-go:v1.17.2", "geth 1.17.2"),
        ("ghcr.io/paradigmxyz/reth:v2.1.0", "reth 2.1.0"),
        ("registry.corp.example:5000/mirror/reth@sha256:00ff", "reth"),
        ("nethermind/nethermind:1.37.1", "nethermind 1.37.1"),
        ("hyperledger/besu:26.1.0-openjdk", "besu 26.1.0"),
        ("erigontech/erigon:v3.3.8", "erigon 3.3.8"),
        ("localhost:5000/geth", "geth"),
        ("corp/chain-node:7", "any execution client"),
        ("", "any execution client"),
    ],
)
def test_the_image_says_which_execution_client_it_is(image: str, client: str) -> None:
    assert runs(image) == [f"{client}, full (assumed)", "any consensus client"]


def test_a_mode_that_is_stated_is_not_assumed() -> None:
    assert runs("ethereum/client-go:v1.17.2", "archive")[0] == "geth 1.17.2, archive"


def test_a_consensus_client_of_its_own_is_not_counted_twice() -> None:
    """An Ethereum node needs the same resources whether the spec models it as one workload or two."""
    cluster = reference()
    beacon = replace(cluster.workload("ethereum"), name="beacon", image="sigp/lighthouse:v8.1.3")
    both = cluster.with_component(beacon)
    assert [p.part for p in kind_of(both.workload("ethereum"), both).programs] == ["ethereum/execution"]
    assert [p.part for p in kind_of(beacon, both).programs] == ["ethereum/consensus"]


@pytest.mark.parametrize(
    ("image", "version"),
    [("a/b:v1.17.2", (1, 17, 2)), ("a/b:GreatVoyage-v4.8.1", (4, 8, 1)), ("a/b:latest", ()), ("a:5/b", ())],
)
def test_a_tag_says_the_version(image: str, version: tuple[int, ...]) -> None:
    assert version_of(image) == version


def size(image: str, mode: str = "", day: date = APRIL) -> float:
    cluster = ethereum(image, mode)
    selector = kind_of(cluster.workload("ethereum"), cluster)
    return float(Worlds(growth(), 400, 0, day)(selector, "size").mean()) / 1e12


def test_a_full_reth_is_half_as_large_again_as_a_full_geth() -> None:
    """eth-docker, April 2026: 1.8 and 1.2 TiB; the consensus client takes 20 to 80 GiB more."""
    assert size("paradigmxyz/reth:v2.1.0") == pytest.approx(1.8 * 1.0995 + 0.05, rel=0.03)
    assert size("ethereum/client-go:v1.17.2") == pytest.approx(1.2 * 1.0995 + 0.05, rel=0.03)


def test_history_that_is_dropped_or_kept_whole_is_another_size() -> None:
    image = "nethermind/nethermind:1.36.2"
    assert size(image, "expiry") < 0.6 * size(image) < 0.1 * size(image, "archive")


def test_a_newer_version_has_the_row_since_that_version() -> None:
    assert size("nethermind/nethermind:1.37.1") > 1.2 * size("nethermind/nethermind:1.36.2")


def test_a_size_grows_from_the_day_of_its_figure_to_the_day_asked_for() -> None:
    """From April 2026, Geth grows by 7 to 11 GiB per week, and the consensus client adds a little."""
    image = "ethereum/client-go:v1.17.2"
    year = size(image, day=date(2027, 4, 15)) - size(image)
    assert 0.390 < year < 0.615 + 0.1 * 0.365
    assert size(image, day=date(2026, 10, 15)) == pytest.approx(size(image) + year / 2, rel=0.01)


def test_what_no_table_knows_is_not_known() -> None:
    cluster = reference()
    tron = replace(cluster.workload("tron"), mode="archive")
    assert kind_of(tron, cluster).rows(growth(), "size") == ()


def test_a_row_of_its_own_name_goes_before_that_of_the_role() -> None:
    cluster = reference()
    measured = Row(1, 1, 1, "TB", "[T] measured here")
    renamed = replace(cluster.workload("solana"), name="solana-b")
    table = {Key("solana-b", "size"): measured, **growth()}
    selector = kind_of(renamed, cluster)
    assert selector.rows(table, "size") == ((Key("solana-b", "size"), measured),)
    assert [key.workload for key, _ in selector.rows(table, "writes")] == ["solana"]


def test_every_client_has_a_size_and_needs_memory_and_says_where_that_is_read() -> None:
    sizes = growth()
    requirements = needs()
    for client in clients():
        workload = replace(
            reference().workload("ethereum"), role=client.part.split("/")[0], image=client.images[0]
        )
        programs = kind_of(workload, reference().with_component(workload)).programs
        program = next(p for p in programs if p.client == client.name)
        role = client.part.split("/")[0]
        selector = Kind(role, role, (program,))
        for table, quantity in ((sizes, "size"), (requirements, "memory"), (requirements, "cores")):
            assert selector.rows(table, quantity), (client.name, quantity)
    for row in (*sizes.values(), *requirements.values()):
        assert "[" in row.source, row
