"""Check the tutorial's figures against computed results."""

from __future__ import annotations

import re

from doc_snippets import ROOT, find_blocks

from meshlab import load_scenario, reference, review
from meshlab.availability import availability
from meshlab.simulate import simulate

TEXT = (ROOT / "docs" / "tutorial.md").read_text()


def test_downtime_after_control_plane_node_loss() -> None:
    cluster = reference()
    scenario = load_scenario(ROOT / "data" / "scenarios" / "lose-master.yaml", cluster)
    services = simulate(cluster, scenario, replicates=100, seed=0).services
    documented = re.findall(
        r"^([a-z-]+) +([\d.]+) +([\d.]+) +([\d.]+) +([\d.]+) +([\d.]+)$",
        next(block.text for block in find_blocks("text") if "availability" in block.text),
        re.M,
    )
    down = {name: outage for name, outage in services.items() if outage.mean}
    assert documented == [
        (
            name,
            f"{outage.mean:.1f}",
            f"{outage.p05:.1f}",
            f"{outage.p50:.1f}",
            f"{outage.p95:.1f}",
            f"{outage.availability:.6f}",
        )
        for name, outage in down.items()
    ]
    assert "The other five services stay available" in TEXT
    assert len(services) - len(down) == 5


def test_review_finding_count() -> None:
    assert "18 findings; the most severe is an Auto Scaling group" in TEXT
    findings = review(reference())
    assert len(findings) == 18
    assert "Auto Scaling group" in findings[0].message


def test_annual_downtime() -> None:
    assert "6.6 minutes for etcd" in TEXT
    assert "about two hours for each chain" in TEXT
    results = availability(reference())
    minutes = {name: result.unavailability * 525_960 for name, result in results.items()}
    assert f"{minutes['etcd']:.1f}" == "6.6"
    assert f"{minutes['mesh']:.0f} minutes for the mesh" in TEXT
    assert all(100 < minutes[chain] < 140 for chain in ("solana", "ethereum", "tron"))
