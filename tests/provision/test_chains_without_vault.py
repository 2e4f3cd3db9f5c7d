"""Chain nodes start and serve while Vault is sealed, so none of their objects may refer to it."""

from __future__ import annotations

import json
import re

import meshlab
from meshlab.live.target import Target
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.provision.bringup import plan_bringup


def list_chain_objects(cluster, folder):
    plan = plan_bringup(cluster.topology, Target("live", folder), compare_live=False)
    manifests = [step.settings["manifest"] for step in plan.steps if "manifest" in step.settings]
    return [item for item in manifests if item["metadata"].get("namespace") == NAMESPACE]


def test_chain_objects_are_the_same_without_vault(tmp_path):
    hardened = meshlab.load("hardened")
    objects = list_chain_objects(hardened, tmp_path)

    assert [item["kind"] for item in objects].count("StatefulSet") == 6
    assert not re.search("vault|openbao|secrets-store", json.dumps(objects), re.IGNORECASE)
    assert objects == list_chain_objects(hardened.without("vault-server", "vault"), tmp_path)
