"""A run outlasts the discovery record of a machine that it replaces."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from meshlab.live.talos.resources import AFFILIATE, KUBESPAN_PEER_SPEC
from meshlab.live.target import Target
from meshlab.provision.plan.outcome import Absent, Found, StepFailed
from meshlab.provision.systems import context as context_module
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.talos.cluster_operations import with_discovery_delay
from support.blank_steps import make_blank_step
from support.clock import ManualClock

MESH = make_blank_step("talos.mesh", settings={"machines": {"cp-1": "10.0.0.1", "cp-2": "10.0.0.2"}})


@pytest.mark.parametrize(
    ("holder", "expires_s", "joins"), [("dead", 1790, True), ("new", 1790, False), ("dead", 9000, False)]
)
def test_wait_is_extended_only_while_a_dead_peer_has_the_address(
    tmp_path, monkeypatch, holder, expires_s, joins
):
    clock = ManualClock()
    expires_at = clock.now() + expires_s
    monkeypatch.setattr(context_module, "time", SimpleNamespace(monotonic=clock.now))

    def read_peer(kind, key):
        if kind is AFFILIATE:
            return {"addresses": ["10.0.0.2"], "kubespan": {"publicKey": key}}
        if kind is KUBESPAN_PEER_SPEC:
            return {"allowedIPs": ["fd00::1/128", *(["10.0.0.2/32"] if key == holder else [])]}
        return {"state": "up" if key == "new" else "down"}

    def list_peers(kind):
        keys = ("dead", "new") if clock.now() < expires_at else ("new",)
        return [SimpleNamespace(id=key, data=read_peer(kind, key)) for key in keys]

    connections = SimpleNamespace(talos=lambda *_, **__: nullcontext(SimpleNamespace(list=list_peers)))
    context = OperationContext(
        Target("test", tmp_path), "hybrid", None, connections, stop=SimpleNamespace(wait=clock.sleep)
    )

    with nullcontext() if joins else pytest.raises(StepFailed, match="timed out"):
        with_discovery_delay(context, [MESH]).wait_until(
            lambda: Found() if clock.now() > expires_at + 60 else Absent(),
            context.target.timeouts.etcd_voters,
            "etcd",
        )
