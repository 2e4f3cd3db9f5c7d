"""A new workload profile is not mistaken for a blockchain."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import meshlab

# The spec schema reads the registry at import, so the profile is added in a new process.
ANALYSE_DATABASE = """
import json, pathlib, sys
from meshlab.model.profiles import PROFILES, Profile

PROFILES["postgres"] = Profile(name="postgres", title="PostgreSQL", color="#336791", mentions="postgres", shutdown=30)

import meshlab
from meshlab.model.components import Workload
from meshlab.provision.bringup import plan_bringup

answers = []
for role in ("postgres", ""):
    database = Workload(name="orders-db", role=role, machines=("worker-1",), cores=1, memory=2**30)
    cluster = meshlab.reference().with_component(database)
    plan = plan_bringup(cluster, meshlab.Target("here", pathlib.Path(sys.argv[1])), compare_live=False)
    answers.append({
        "steps": [step.id for step in plan],
        "fail": cluster.fail("worker-1").to_frame().to_csv(),
        "simulate": cluster.simulate("lose-worker", replicates=2).to_frame().to_csv(),
        "review": cluster.review().to_frame().to_csv(),
        "capacity": cluster.capacity(samples=100).to_frame().to_csv(),
    })
print(json.dumps(answers))
"""


def test_only_chain_profiles_are_blockchains() -> None:
    roles = {workload.role for workload in meshlab.reference().workloads if workload.is_blockchain}
    assert roles == {"solana", "ethereum", "tron"}


def test_database_profile_is_analysed_as_an_ordinary_application(tmp_path: Path) -> None:
    output = subprocess.check_output([sys.executable, "-c", ANALYSE_DATABASE, tmp_path])
    with_profile, without_profile = json.loads(output)
    assert "orders-db" in with_profile["simulate"]
    assert with_profile == without_profile
