"""The generated designs are reproducible, and vary what the property tests rely on."""

import pytest

from support.generated_designs import generate_design, three_site_design


def test_seed_decides_design():
    assert generate_design(3).to_dict() == generate_design(3).to_dict()
    assert generate_design(3).to_dict() != generate_design(4).to_dict()


@pytest.mark.parametrize("workers", [1, 6, 20])
def test_design_has_requested_workers(workers):
    assert len(generate_design(0, workers).workers) == workers
    assert len(three_site_design(workers).workers) == workers


def test_thirty_designs_use_every_varied_key():
    specs = [generate_design(seed).to_dict() for seed in range(30)]
    chain_keys = {key for spec in specs for workload in spec["workloads"] for key in workload}
    assert chain_keys >= {
        "proxy",
        "request-retries",
        "request-timeout",
        "response-size",
        "daily-low",
        "starts",
    }
    assert {key for spec in specs for key in spec} >= {"users", "offers", "growth", "demand"}
    assert {len(spec["sites"]) - 1 for spec in specs} == {1, 2, 3}
