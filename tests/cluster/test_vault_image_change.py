"""Change the image of an OpenBao that has data, under real kubelets. Both tags hold the same program."""

from __future__ import annotations

import pytest

import meshlab
from meshlab.provision.plan.builder import CannotPlan
from support.real_cluster.images import with_programs
from support.real_workloads import IMAGES, apply, call_active, removing_workloads, write_vault_spec

NEWER = "openbao/openbao:2.7.99"
SECRET = {"password": "written first"}
PODS = ("pods", "--namespace=vault")


@pytest.mark.nightly
def test_upgrade_takes_a_snapshot_and_cannot_be_reversed(real_cluster, tmp_path):
    cluster = meshlab.load(write_vault_spec(real_cluster, tmp_path / "cluster.yaml", "bao"))
    real_cluster.load_image(with_programs("bao"), NEWER)
    state = tmp_path / "state"
    old, new, other = (
        cluster.update("vault-server", image=image).bind(kubernetes=real_cluster.kubeconfig, state_dir=state)
        for image in (IMAGES["bao"], NEWER, IMAGES["vault"])
    )
    with removing_workloads(real_cluster):
        apply(old)
        call_active(old, lambda client: client.write("kv/data/first", {"data": SECRET}))
        real_cluster.wait_until_ready(3, *PODS)

        apply(new)

        assert len(list(state.rglob("copies/vault-*"))) == 1
        assert {pod["spec"]["containers"][0]["image"] for pod in real_cluster.get(*PODS)} == {NEWER}
        assert call_active(new, lambda client: client.read("kv/data/first"))["data"] == SECRET
        assert new.plan(only="workloads").empty
        for live, reason in ((old, "downgrade"), (other, "product")):
            with pytest.raises(CannotPlan, match=reason):
                live.plan(only="workloads")
        assert old.drift().differences
