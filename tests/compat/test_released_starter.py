"""What a plan changes on a cluster that 0.3.0 built from its starter. Each change must be in the changelog.

To record a release: PYTHONPATH=TREE/src:tests python tests/compat/test_released_starter.py > starter.json
"""

from __future__ import annotations

import hashlib
import json
import tempfile
from pathlib import Path

import pytest

from meshlab.live.target import Target
from meshlab.model.spec import load
from meshlab.provision.bringup import plan_bringup
from support.provision.sent_configs import render_requests

RELEASE = Path(__file__).parent / "data" / "d1f5e536"
MODES = ("direct", "omni")
VAULT_POLICY = "kubernetes/vault-server-network-policy"
MACHINES = ("cp-1", "cp-2", "cp-3", "worker-1", "worker-2")
ANNOUNCED_CHANGES = {
    "direct": {VAULT_POLICY, *(f"talos/{name}-config" for name in MACHINES)},
    "omni": {VAULT_POLICY, "omni/cluster"},
}
"""The ids of the steps whose change the changelog describes: network policies, and Omni's backups of etcd."""


def compute_digests(mode: str, state: Path) -> dict[str, str]:
    plan = plan_bringup(load(RELEASE / "starter.yaml"), Target.for_loopback(state), mode, compare_live=False)
    return {
        step: hashlib.sha256(text.encode()).hexdigest()[:12] for step, text in render_requests(plan).items()
    }


@pytest.mark.long
@pytest.mark.parametrize("mode", MODES)
def test_the_released_starter_gets_only_announced_changes(mode, tmp_path):
    released = json.loads((RELEASE / "starter.json").read_text())[mode]
    changed = {step for step, _ in compute_digests(mode, tmp_path).items() ^ released.items()}
    assert changed == ANNOUNCED_CHANGES[mode]


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        print(json.dumps({mode: compute_digests(mode, Path(folder)) for mode in MODES}, indent=2))
