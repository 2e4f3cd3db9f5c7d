"""Tests of the parameter table: defaults, sources and overrides."""

from __future__ import annotations

import pickle

import pytest

from meshlab.model import Distribution, InputError
from meshlab.model.spec import reference
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.parameter import parse_distribution
from meshlab.simulate.parameters.table import UnknownParameter, read_csv


@pytest.mark.parametrize(
    "table", [Parameters.defaults(), Parameters.embedded()], ids=["defaults", "embedded"]
)
def test_defaults_have_unit_source_and_bounds(table: Parameters) -> None:
    for row in table:
        assert row.unit, row.name
        assert row.source[:3] in ("[S]", "[D]", "[R]", "[E]", "[M]"), row.name
        assert row.low <= row.value.quantile(0.5) <= row.high, row.name


PUBLISHED = {
    "kubespan.peer-down-interval": 275.0,  # Talos: 180 + 5 + 90 s
    "kubespan.reconcile-tick": 30.0,
    "kubespan.endpoint-timeout": 15.0,
    "wireguard.rekey-after": 120.0,  # WireGuard protocol specification
    "wireguard.reject-after": 180.0,
    "discovery.ttl": 1800.0,
    "vault.stabilization": 10.0,
    "etcd.request-timeout": 7.0,
    "node.grace": 50.0,  # Kubernetes 1.32 and later
    "node.toleration": 300.0,
}


@pytest.mark.parametrize("name", PUBLISHED)
def test_constant_matches_published_value(name: str) -> None:
    row = Parameters.defaults()[name]
    assert row.value == Distribution.constant(PUBLISHED[name], row.source)
    assert row.source.startswith("[S]")


def test_topology_adds_component_rows() -> None:
    table = Parameters.for_topology(reference())
    assert table["machine.worker-1.boot"].value.a == 240.0
    assert table["machine.worker-1.boot"].source.startswith("[T]")
    assert table.value("raft.vault.lease") == 2.5
    assert table.distribution("link.us-east-1--dc-1.latency").a == 0.004


def test_emulated_boot_time_overrides_topology() -> None:
    assert Parameters.embedded().joined(reference()).value("machine.master-1.boot") < 5


def test_machine_row_overrides_class_and_topology() -> None:
    table = Parameters.embedded().with_value("machine.master-1.boot", 7.0, "[M] run 12")
    combined = table.joined(reference())
    assert combined.value("machine.master-1.boot") == 7.0
    assert combined["machine.master-1.boot"].source == "[M] run 12"
    assert combined.value("machine.master-2.boot") < 5


def test_with_value_copies_table_and_keeps_unit() -> None:
    old = Parameters.defaults()
    new = old.with_value("vault.unseal-by-people", Distribution.constant(60.0), "[M] last drill")
    assert new.value("vault.unseal-by-people") == 60.0 != old.value("vault.unseal-by-people")
    assert new["vault.unseal-by-people"].unit == "s"


def test_unknown_name_suggests_closest() -> None:
    with pytest.raises(UnknownParameter, match=r"did you mean 'vault.mount'"):
        Parameters.defaults()["vault.mont"]
    with pytest.raises(UnknownParameter):
        Parameters.defaults().with_value("vault.mont", 1.0, "[E]")


def test_table_pickles_and_compares_by_content() -> None:
    table = Parameters.defaults()
    assert pickle.loads(pickle.dumps(table)) == table
    assert hash(pickle.loads(pickle.dumps(table))) == hash(table)
    assert table.with_value("vault.mount", 1.0, "[E]") != table


def test_invalid_rows_report_their_lines() -> None:
    text = (
        "name,value,unit,low,high,source,meaning\na.b,uniform 1,s,0,1,[S] x,\nc.d,constant 1,s,0,1,guess,\n"
    )
    with pytest.raises(InputError) as error:
        read_csv(text, "table.csv")
    assert [p.line for p in error.value.problems] == [2, 3]
    assert "uniform (2 numbers)" in str(error.value) and "source tag" in str(error.value)


def test_parse_distribution() -> None:
    assert parse_distribution("lognormal 90 0.35") == Distribution.lognormal(90, 0.35)


def test_gamma_moments_quantiles_and_round_trip() -> None:
    import numpy as np

    from meshlab.model.spec.schemas.values import parse_duration_distribution
    from meshlab.simulate.parameters.parameter import format_distribution

    gamma = Distribution.gamma(4.0, 2.0)
    assert gamma.mean == 4.0
    assert gamma.quantile(0.5) == pytest.approx(3.3567, rel=1e-4)  # chi-square of 4 degrees of freedom
    samples = np.asarray(gamma.sample(np.random.default_rng(0), 20_000))
    assert samples.mean() == pytest.approx(4.0, rel=0.03) and samples.var() == pytest.approx(8.0, rel=0.1)
    assert gamma.scaled(0.5) == Distribution.gamma(2.0, 2.0)
    assert parse_distribution(format_distribution(gamma)) == gamma
    assert parse_duration_distribution({"mean": "4s", "shape": 2.0}) == gamma
    with pytest.raises(ValueError, match=r"non-negative.*b=0\.0"):
        Distribution.gamma(1.0, 0.0)
