"""A real bring-up through Omni is refused if its Talos firewall could block Omni's gRPC tunnel."""

from __future__ import annotations

from dataclasses import replace

import pytest

import meshlab
from meshlab.model.components.settings import AcceptedRisk
from meshlab.provision.doctor.versions import check_omni_tunnel


@pytest.mark.parametrize(
    ("talos", "statuses"), [("v1.13.14", ["fail"]), ("v1.14.7", ["fail"]), ("v1.14.8", [])]
)
def test_an_affected_release_needs_an_accepted_risk(talos, statuses):
    hardened = meshlab.load("hardened").topology
    topology = replace(hardened, versions=replace(hardened.versions, talos=talos))
    assert [result.status for result in check_omni_tunnel(topology)] == statuses
    risk = AcceptedRisk("firewall-blocks-omni-tunnel", "UDP is open")
    assert not list(check_omni_tunnel(replace(topology, accepted_risks=(risk,))))
