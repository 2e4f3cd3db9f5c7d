"""Identification of client software from images, and selection of the matching table rows."""

from __future__ import annotations

from dataclasses import replace
from datetime import date

import pytest

from meshlab.model import Topology
from meshlab.model.spec import reference
from meshlab.model.tables.clients import RowSelector, build_row_selector, parse_image_version
from meshlab.model.tables.loading import (
    RangeRow,
    WorkloadRowKey,
    load_clients,
    load_growth_table,
    load_requirements_table,
)
from meshlab.simulate.input_samples import GrowthSampler

APRIL = date(2026, 4, 15)


def with_ethereum_image(image: str, mode: str = "") -> Topology:
    cluster = reference()
    return cluster.with_component(replace(cluster.workload("ethereum"), image=image, mode=mode))


def describe_programs(image: str, mode: str = "") -> list[str]:
    cluster = with_ethereum_image(image, mode)
    return [
        program.describe() for program in build_row_selector(cluster.workload("ethereum"), cluster).programs
    ]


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
def test_image_identifies_execution_client(image: str, client: str) -> None:
    assert describe_programs(image) == [f"{client}, full (assumed)", "lighthouse 9.0.0"]


def test_explicit_mode_is_not_marked_assumed() -> None:
    assert describe_programs("ethereum/client-go:v1.17.2", "archive")[0] == "geth 1.17.2, archive"


def test_separate_consensus_client_is_counted_once() -> None:
    """An Ethereum node needs the same resources whether the spec models it as one workload or two."""
    cluster = reference()
    beacon = replace(cluster.workload("ethereum"), name="beacon", image="sigp/lighthouse:v8.1.3")
    both = cluster.with_component(beacon)
    assert [p.part for p in build_row_selector(both.workload("ethereum"), both).programs] == [
        "ethereum/execution"
    ]
    assert [p.part for p in build_row_selector(beacon, both).programs] == ["ethereum/consensus"]


@pytest.mark.parametrize(
    ("image", "version"),
    [("a/b:v1.17.2", (1, 17, 2)), ("a/b:GreatVoyage-v4.8.1", (4, 8, 1)), ("a/b:latest", ()), ("a:5/b", ())],
)
def test_version_is_parsed_from_tag(image: str, version: tuple[int, ...]) -> None:
    assert parse_image_version(image) == version


def sample_mean_size_tb(image: str, mode: str = "", day: date = APRIL) -> float:
    cluster = with_ethereum_image(image, mode)
    selector = build_row_selector(cluster.workload("ethereum"), cluster)
    return float(GrowthSampler(load_growth_table(), 400, 0, day)(selector, "size").mean()) / 1e12


def test_reth_and_geth_sizes_match_published_figures() -> None:
    """eth-docker, April 2026: 1.8 and 1.2 TiB; the consensus client takes 20 to 80 GiB more."""
    assert sample_mean_size_tb("paradigmxyz/reth:v2.1.0") == pytest.approx(1.8 * 1.0995 + 0.05, rel=0.03)
    assert sample_mean_size_tb("ethereum/client-go:v1.17.2") == pytest.approx(1.2 * 1.0995 + 0.05, rel=0.03)


def test_size_depends_on_history_mode() -> None:
    image = "nethermind/nethermind:1.36.2"
    assert (
        sample_mean_size_tb(image, "expiry")
        < 0.6 * sample_mean_size_tb(image)
        < 0.1 * sample_mean_size_tb(image, "archive")
    )


def test_newer_version_uses_newer_row() -> None:
    assert sample_mean_size_tb("nethermind/nethermind:1.37.1") > 1.2 * sample_mean_size_tb(
        "nethermind/nethermind:1.36.2"
    )


def test_size_is_projected_to_reference_date() -> None:
    """From April 2026, Geth grows by 7 to 11 GiB per week, and the consensus client adds a little."""
    image = "ethereum/client-go:v1.17.2"
    year = sample_mean_size_tb(image, day=date(2027, 4, 15)) - sample_mean_size_tb(image)
    assert 0.390 < year < 0.615 + 0.1 * 0.365
    assert sample_mean_size_tb(image, day=date(2026, 10, 15)) == pytest.approx(
        sample_mean_size_tb(image) + year / 2, rel=0.01
    )


def test_unlisted_mode_has_no_rows() -> None:
    cluster = reference()
    tron = replace(cluster.workload("tron"), mode="archive")
    assert build_row_selector(tron, cluster).select_rows(load_growth_table(), "size") == ()


def test_name_row_overrides_role_row() -> None:
    cluster = reference()
    measured = RangeRow(1, 1, 1, "TB", "[T] measured here")
    renamed = replace(cluster.workload("solana"), name="solana-b")
    table = {WorkloadRowKey("solana-b", "size"): measured, **load_growth_table()}
    selector = build_row_selector(renamed, cluster)
    assert selector.select_rows(table, "size") == ((WorkloadRowKey("solana-b", "size"), measured),)
    assert [key.workload for key, _ in selector.select_rows(table, "writes")] == ["solana"]


def test_every_client_has_sourced_requirements() -> None:
    sizes = load_growth_table()
    requirements = load_requirements_table()
    for client in load_clients():
        workload = replace(
            reference().workload("ethereum"), role=client.part.split("/")[0], image=client.images[0]
        )
        programs = build_row_selector(workload, reference().with_component(workload)).programs
        program = next(p for p in programs if p.client == client.name)
        role = client.part.split("/")[0]
        selector = RowSelector(role, role, (program,))
        for table, quantity in ((sizes, "size"), (requirements, "memory"), (requirements, "cores")):
            assert selector.select_rows(table, quantity), (client.name, quantity)
    for row in (*sizes.values(), *requirements.values()):
        assert "[" in row.source, row
