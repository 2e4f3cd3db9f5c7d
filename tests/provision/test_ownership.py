"""Every operation is covered by an ownership check, and the journals of releases prove what they created."""

from __future__ import annotations

import tarfile
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path
from types import SimpleNamespace

import pytest

from fakes.ownership_checks import settle
from fakes.talos_site import shared_bundle
from meshlab.importers.table import import_text
from meshlab.live.clients import Clients
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.adopt import _parse_member
from meshlab.provision.bringup import plan_adoption
from meshlab.provision.ownership import find_unowned
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.interface import Operation, WaitOperation
from meshlab.provision.systems.operations import OPERATIONS, create_operation
from meshlab.provision.systems.session import open_context
from support.blank_steps import make_blank_step

RELEASES = sorted((Path(__file__).parents[1] / "compat" / "data").glob("*/state.tar.xz"))
WITHOUT_NAMED_RESOURCES = {
    "writes only the secret store": """
        chains.new-jwt strongbox.adopt strongbox.authority strongbox.retire strongbox.talos-secrets
        strongbox.backup-bucket strongbox.talosconfig vault.shares vault.under-way""",
    "selects only what this state created": "omni.forgotten omni.join-token omni.token-revoked verify.claims",
    "acts on the owned Omni cluster": "omni.authority omni.kubeconfig omni.member omni.talosconfig omni.worker",
    "acts on a machine that proves its membership by TLS": """
        kubernetes.version strongbox.followed talos.bootstrap talos.config talos.defragment talos.disarm talos.empty
        talos.empty-etcd talos.forfeit talos.image talos.install talos.kubeconfig talos.member talos.reboot
        talos.recover-etcd talos.rejoin talos.restart-kubelets talos.save-etcd talos.upgrade""",
    "acts on the nodes, pods or Services of the owned Kubernetes cluster": """
        chains.end-pod kubernetes.drain kubernetes.flannel kubernetes.load-balancers kubernetes.node kubernetes.proxy
        kubernetes.system-pods kubernetes.uncordon vault.replace-stopped vault.restart vault.start-anew vault.update""",
    "acts on a Vault server with a certificate from the stored CA": """
        vault.certificate vault.init vault.kept-unsealed vault.known vault.rekey vault.restore vault.revoke-root
        vault.save vault.unseal""",
}
WRITERS = {
    name: kind
    for name, kind in OPERATIONS.items()
    if kind.__module__.startswith("meshlab.") and not issubclass(kind, WaitOperation)
}


def test_every_operation_lists_resources_or_is_exempt() -> None:
    """Each system's ownership test plants a resource for every operation that implements `resources`."""
    without = {name for name, kind in WRITERS.items() if kind.find_resources is Operation.find_resources}
    assert without == {name for names in WITHOUT_NAMED_RESOURCES.values() for name in names.split()}


def test_unadopted_cluster_allows_only_reboot_and_snapshot(cluster: Topology, target: Target) -> None:
    config = Talosconfig.issue(shared_bundle(), cluster.name, endpoints=["127.0.0.1"])
    bound = replace(target, clients=Clients(talos=config))
    names = {name for name in WRITERS if name.startswith("talos.")} | {
        "kubernetes.version",
        "strongbox.followed",
    }
    steps = [make_blank_step(name, system="talos") for name in sorted(names)]
    with open_context(bound, cluster.name) as context:
        refused = {name for name, resources in find_unowned(steps, context).by_step.items() if resources}
        assert refused == names - {"talos.forfeit", "talos.reboot", "talos.save-etcd"}
        (adoption,) = plan_adoption(cluster, bound)
        settle(adoption, context)
        assert not find_unowned(steps, context).distinct


@pytest.mark.parametrize("archive", RELEASES, ids=lambda path: path.parent.name)
def test_legacy_journal_owns_only_its_ec2_resources(archive: Path, tmp_path: Path) -> None:
    with tarfile.open(archive) as files:
        files.extraction_filter = getattr(tarfile, "data_filter", None)
        files.extractall(tmp_path)
    plan = Plan.load(next(tmp_path.glob("clusters/hybrid/runs/bring-up-*/plan.json")))
    with open_context(Target.for_loopback(tmp_path), "hybrid") as context:
        results = context.journal.read_results(plan.run)
        steps = [
            step for step in plan if step.system == "aws" and getattr(OPERATIONS[step.operation], "kind", "")
        ]
        assert len(steps) >= 7
        for step in steps:
            classify = create_operation(step).classify
            assert classify(SimpleNamespace(id=results[step.id].resource_id, tags={}), context).owned
            assert not classify(SimpleNamespace(id="other", tags={}), context).owned


@pytest.mark.parametrize(
    ("network", "endpoint", "addresses", "expected"),
    [
        (
            "{interfaces: [{interface: eth0, dhcp: true, vip: {ip: 10.0.0.5}}]}",
            "api.lab",
            "10.0.0.5 10.0.0.11",
            "10.0.0.11",
        ),
        (
            "{}\n---\n{apiVersion: v1alpha1, kind: Layer2VIPConfig, name: 10.0.0.5, link: eth0}",
            "api.lab",
            "10.0.0.5 10.0.0.11",
            "10.0.0.11",
        ),
        ("{}", "10.0.0.5", "10.0.0.5 10.0.0.11", "10.0.0.11"),
        ("{}", "10.0.0.11", "10.0.0.11 192.168.7.11 fd00::11", "10.0.0.11"),
    ],
    ids=["interface", "document", "kube-vip", "no VIP"],
)
def test_import_does_not_use_vip_as_node_address(
    network: str, endpoint: str, addresses: str, expected: str
) -> None:
    text = (
        f"version: v1alpha1\ncluster: {{controlPlane: {{endpoint: 'https://{endpoint}:6443'}}}}\n"
        f"machine:\n  type: controlplane\n  network: {network}\n"
    )
    listed = [SimpleNamespace(ip=ip_address(address).packed) for address in addresses.split()]
    member = SimpleNamespace(hostname="master-1", machine_type=2, addresses=listed)
    assert _parse_member(member, [import_text(text, "master-1.yaml")]).get("address") == expected
