"""Advice fits the machine's role, the installed versions, the error, and whether the incident is over."""

import re
from dataclasses import replace

import pytest
from small_shop import Shop

from meshlab.incident.advise.actions import build_fault_advice
from meshlab.incident.advise.roles import adapt_to_role
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.report.actions import list_advice_actions
from meshlab.incident.report.counterfactuals import can_use_kms, with_kms_unseal
from meshlab.incident.serialization import from_json
from meshlab.incident.store.topology import PLACEHOLDER_ORIGIN
from meshlab.incident.summary.causes import Ranking
from meshlab.model.spec import reference

QUORUM_WORDS = re.compile(r"Vault|etcd|unseal|control plane|\bvote|towards \w* ?quorum")


def advise(fault, component, topology):
    advice = build_fault_advice(FAULTS[fault], component, topology, confirmed=True)
    return " ".join(advice[key] for key in ("do", "why", "never"))


def test_no_machine_fault_treats_a_worker_as_a_voter():
    topology = reference()
    faults = ["kubelet-away", *(fault.id for fault in FAULTS.values() if fault.group == "machines")]
    assert [fault for fault in faults if QUORUM_WORDS.search(advise(fault, "worker-2", topology))] == []
    assert not QUORUM_WORDS.search(advise("place-lost", "dc-1", topology))


def test_unsealing_is_advised_where_a_shamir_seal_may_run():
    topology = reference()
    assert "unseal" in advise("machine-lost", "master-2", topology)
    assert "unseal" in advise("machine-lost", "unlisted-node", topology)
    assert "unseal" not in advise("machine-lost", "master-2", with_kms_unseal(topology))


@pytest.mark.parametrize(("node", "is_voter"), [("cp-1", True), ("worker-1", False), ("worker-2", True)])
def test_roles_come_from_the_snapshot_without_a_spec(node, is_voter):
    shop = Shop()
    shop.add("Pod", "vault-0", spec={"nodeName": "worker-2"})
    evidence = Evidence((), replace(reference(), origin=PLACEHOLDER_ORIGIN))
    fault = adapt_to_role(FAULTS["machine-lost"], node, evidence, shop.to_snapshot())
    assert bool(fault.advice.never) is is_voter


@pytest.mark.parametrize(("version", "needs_upgrade"), [("1.17.4", True), ("1.34.1", False)])
def test_upgrade_is_advised_only_before_the_fix(version, needs_upgrade):
    topology = reference()
    topology = replace(topology, versions=replace(topology.versions, kubernetes=version))
    assert ("upgrade" in advise("stale-connection", "worker-1", topology)) is needs_upgrade


@pytest.mark.parametrize(
    ("version", "machine", "is_possible"),
    [("2.6.0", "master-1", True), ("2.7.2", "master-1", True), ("2.6.0", "worker-1", False)],
)
def test_kms_seal_needs_an_instance(version, machine, is_possible):
    topology = reference()
    vault = replace(topology["vault-server"], image=f"openbao/openbao:{version}", machines=(machine,))
    assert can_use_kms(topology.with_component(vault)) is is_possible


def test_resolved_incident_has_nothing_to_do_now():
    ranking = from_json(Ranking, {"advice": [build_fault_advice(FAULTS["machine-lost"], "master-2")]})
    assert [action.kind for action in list_advice_actions(ranking)] == ["now", "never"]
    assert [action.kind for action in list_advice_actions(ranking, is_resolved=True)] == [
        "if it recurs",
        "never",
    ]


def test_rbac_denial_does_not_blame_the_api_server(tmp_path):
    shop = Shop()
    shop.crash("cart")
    denial = 'pods is forbidden: User "system:serviceaccount:shop:default" cannot list resource "pods"'
    shop.log("cart", f"FATAL GET https://kubernetes.default.svc/api/v1/pods: {denial}")
    ranking = shop.triage(tmp_path)["ranking"]
    assert ranking["causes"][0]["confidence"] == "high"
    assert "role" in ranking["advice"][0]["do"].lower()


def test_advice_to_read_a_log_comes_with_that_command(tmp_path):
    shop = Shop()
    shop.make_unready("cart")
    shop.add_event(
        "Pod", "cart", "Unhealthy", "Readiness probe failed: HTTP probe failed with statuscode: 503"
    )
    assert " logs " in shop.triage(tmp_path)["ranking"]["advice"][0]["commands"][0]
