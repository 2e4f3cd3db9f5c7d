"""The outputs that the guides show are those of the product. `...` stands for omitted text."""

from __future__ import annotations

import copy
import json
import runpy
from pathlib import Path

import pytest

import meshlab
from meshlab.commands import cli
from meshlab.model import InputError
from meshlab.provision.plan.data_loss import DataLoss, format_data_losses
from meshlab.provision.plan.plan import Plan
from support.doc_snippets import ROOT, assert_matches, find_block, find_blocks

pytestmark = pytest.mark.long


def save_failed_rollout(folder: Path) -> Path:
    """Save a capture in which `cart` crashes after a change of one variable."""
    small_shop = runpy.run_path(str(ROOT / "tests/incident/graph/small_shop.py"))
    shop = small_shop["Shop"]()
    shop.add_application("cart", "worker-2", env={"DB_SCHEMA": "new"})
    spec = shop.objects["Deployment", "cart"]["spec"]
    current = shop.objects["ReplicaSet", "cart-5d9c7b6f48"]
    current["spec"] = spec
    current["metadata"]["creationTimestamp"] = small_shop["ago"](910)
    previous = shop.add(
        "ReplicaSet", "cart-7c8d9f6b55", owner=("Deployment", "cart"), spec=copy.deepcopy(spec)
    )
    previous["spec"]["replicas"] = 0
    previous["spec"]["template"]["spec"]["containers"][0]["env"][0]["value"] = "old"
    for revision, replica_set in enumerate((previous, current), 7):
        replica_set["metadata"]["annotations"] = {"deployment.kubernetes.io/revision": str(revision)}
    shop.crash("cart")
    shop.save(folder)
    (folder / "cart-previous.log").write_text('2026-05-04T11:59:00Z FATAL relation "orders" does not exist\n')
    return folder


def test_triage_output(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("COLUMNS", "120")
    monkeypatch.setattr("sys.argv", ["meshlab", "triage", str(save_failed_rollout(tmp_path / "saved"))])
    with pytest.raises(SystemExit):
        cli.main()
    printed = capfd.readouterr().out
    samples = {block.document: block.text for block in find_blocks("text")}
    assert_matches(samples["docs/triage.md"], printed)
    assert_matches(f"...{samples['docs/changes.md']}...", printed)


def test_refusal_of_a_newer_format(tmp_path: Path) -> None:
    (tmp_path / "plan.json").write_text(json.dumps({"format": "meshlab-plan-3"}))
    with pytest.raises(InputError) as refusal:
        Plan.load(tmp_path / "plan.json")
    assert_matches(f"...{find_block('text', 'plan format 3').text}", str(refusal.value))


def test_list_of_lost_data() -> None:
    losses = [
        DataLoss("wipe", "worker-4", "shop/uploads", "Longhorn replica", ("worker-5",), needs_consent=False),
        DataLoss("wipe", "worker-4", "shop/data-db-0", "local volume"),
    ]
    assert format_data_losses(losses) == find_block("text", "loses this data").text.splitlines()


def test_refusal_of_a_managed_setting(tmp_path: Path) -> None:
    (tmp_path / "all.yaml").write_text("cluster:\n  network:\n    podSubnets: [10.99.0.0/16]\n")
    spec = tmp_path / "cluster.yaml"
    spec.write_text(f"{(ROOT / 'data/reference.yaml').read_text()}patches: [all.yaml]\n")
    with pytest.raises(InputError) as refusal:
        meshlab.load(spec).plan()
    assert_matches(f"...{find_block('text', 'which meshlab manages').text}", str(refusal.value))
