"""`meshlab latency` gives the answers of `Cluster.latency` for round trips, payloads and scenarios."""

from __future__ import annotations

import pytest

from meshlab import reference


@pytest.mark.parametrize(
    ("option", "payload"), [("1KB,5MB", ("1KB", "5MB")), ("1,000KB", "1MB"), ("0,1MB", ("0", "1MB"))]
)
def test_round_trip_with_a_payload_agrees(meshlab, option, payload):
    arguments = ("--between", "worker-1,master-1", "--payload", option, "--samples", "100", "--json")
    [request] = meshlab("latency", "reference", *arguments).document["requests"]
    [expected] = reference().latency("worker-1", "master-1", payload=payload, samples=100).requests
    assert request["p50"]["value"] == expected.p50.value


def test_scenario_agrees_and_is_plotted(meshlab, tmp_path):
    plot = tmp_path / "latency.png"
    arguments = ("--scenario", "cut-datacentre", "--replicates", "2", "--samples", "600", "--plot", str(plot))
    document = meshlab("latency", "reference", *arguments, "--json").document
    expected = reference().latency(scenario="cut-datacentre", replicates=2, samples=600).to_dict()
    assert document["periods"] == expected["periods"]
    assert (document["periods"][1]["failing"], document["periods"][1]["p99_s"]) == (0.5, None)
    assert plot.read_bytes().startswith(b"\x89PNG")


@pytest.mark.parametrize(
    "arguments",
    [
        ("--between", "worker-1"),
        ("--payload", "5"),
        ("--timeout", "0"),
        ("--plot", "latency.txt"),
        ("--relay", "--scenario", "slow-link"),
        ("--scenario", "master-1"),
    ],
)
def test_invalid_option_is_named(meshlab, arguments):
    result = meshlab("latency", "reference", *arguments)
    assert result.returncode == 2
    assert arguments[0] in result.stderr


def test_plot_has_the_format_of_its_name_also_through_a_link(meshlab, tmp_path):
    plot = tmp_path / "latency.svg"
    plot.symlink_to(tmp_path / "latest")
    arguments = ("--between", "worker-1,master-1", "--samples", "100", "--plot", str(plot))
    assert meshlab("latency", "reference", *arguments).returncode == 0
    assert b"<svg" in plot.read_bytes()
