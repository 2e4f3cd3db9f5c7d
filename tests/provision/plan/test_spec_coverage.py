"""Every spec setting changes what a bring-up sends, is refused, or produces a notice. None is silently ignored."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

import pytest

import meshlab
from fakes.talos_site import shared_bundle
from meshlab.emulate.kubernetes.objects import schemas
from meshlab.importers import import_design
from meshlab.live import yaml_text
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model import components as c
from meshlab.model.components import MachineGroup
from meshlab.model.components.workload import Exposure, ExtraPort, InitialData
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.provision.bringup import destroy, plan_bringup
from meshlab.provision.manifests import vault
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from meshlab.provision.unapplied import describe_unapplied_settings
from support.provision.sent_configs import (
    render_config,
    render_omni_template,
    render_requests,
    render_sent_documents,
)

DESCRIPTIVE_FIELDS = {
    "site": "provider provider_outages internet_via monthly_cost included_traffic candidate",
    "uplink": "site bandwidth",
    "zone": "site zone_id",
    # on-premises hardware is discovered, not provisioned
    "machine": "site nat cores other_addresses memory network_rate boot disks host monthly_cost ephemeral_storage"
    " extended_resources not_ready observed offer purchase_cost",
    "link": "a b latency loss bandwidth mtu routed",
    "overlay": "technology discovery claimed_prefix",
    "discovery": "within",
    "orchestrator": "endpoint hosted monthly_cost",
    "raft-group": "engine backup_every database_size",
    "service": "role members needs",
    "workload": "group unscheduled max_replicas needs min_ready startup software leader part_of"
    " optional_needs inferred_from not_ready not_started object containers request_rules"
    " requests_per_second max_requests_per_second planned_restarts software_faults bad_changes dns_outages service_time"
    " request_timeout max_load max_latency daily_low queueing abandoned_requests request_retries"
    " connections proxy response_size survives",
    "group": "technology machines autoscaler max_nodes max_cores max_memory",
    "versions": "etcd omni",  # Talos bundles etcd, and meshlab does not install Omni
}
"""Facts about what exists without meshlab, by kind. Nothing that a user expects to be configured belongs here."""
REFUSED_FIELDS = {
    "site": "vpc_id",  # only valid together with the zones' subnet ids
    "zone": "subnet_id",
    "machine": "role public_address instance_type",
    "overlay": "port",
    "raft-group": "voters check_quorum lease",
    "workload": "audit_devices storage_class storage_path mode client consensus_client",
    "versions": "vault",
}
"""The fields that cannot change alone. For any other field, an error does not count as an effect."""
OTHER_MODE_FIELDS = {"direct": {"workers_at_once", "backup_every"}, "omni": {"endpoint"}}
"""Direct mode changes one worker at a time, and always reports that it has no backups. Omni provides the endpoint."""
VALID_VALUES = {
    "labels": (("more", "1"),),
    "images": (("etcd", "mirror.lab/etcd:v3.6.12"),),
    "egress": tuple(c.EgressRule(protocol, (1, 65535), ("0.0.0.0/0",)) for protocol in ("tcp", "udp")),
    "rules": (c.FirewallRule("udp", (51820, 51820), ("0.0.0.0/0",)),),
    "machines": ("master-1", "master-2", "worker-1"),
    "patches": (InlinePatch("machine: {sysctls: {a: b}}"),),
    "disruption_budget": c.DisruptionBudget(1),
    "replica_names": (("worker-1", "node"),),
    "reserved_cores": 1.0,
    "reserved_memory": 1.0,
    "zone": "us-east-1b",
    "address": "10.20.1.99",
    "consensus_image": "sigp/lighthouse:v8.0.0",
    "endpoint": "https://other.example:6443",
    "pods": "10.200.0.0/16",
    "services": "10.201.0.0/16",
    "operators": ("10.51.0.0/24",),
    "advertised_subnets": ("10.20.0.0/16",),
    "backup_every": 7200.0,
    "chain_network": "sepolia",
    "args": (("--more", "1"),),
    "consensus_args": (("--more", "1"),),
    "files": (str(Path(meshlab.__file__).with_name("py.typed")),),
    "run_as_user": 2000,
    "flannel_policies": False,
    "expose": Exposure("NodePort", ("10.50.0.0/24",)),
    "extra_ports": (ExtraPort("more", 10000),),
    "initial_data": InitialData("https://files.example/data.tgz", "md5:" + "0" * 32),
}
"""Replacements for the fields that `mutate_value` would make invalid."""


def mutate_value(value: Any) -> Any:
    """Return a different value of the same type, or None for anything but a scalar or a tuple of strings."""
    if isinstance(value, bool):
        return not value
    if isinstance(value, int | float):
        return 2 * value + 1
    if isinstance(value, str):
        return f"{value}x"
    return (*value, "more=1") if isinstance(value, tuple) and all(isinstance(v, str) for v in value) else None


def iter_mutations(cluster: Topology) -> Iterator[tuple[str, str, Topology]]:
    """Yield the kind, the field and the changed topology for each field that is not descriptive."""
    parts = [(name, getattr(cluster, name)) for name in ("networks", "settings", "versions")]
    for kind, part in (*parts, *((component.kind, component) for component in cluster.components)):
        exempt = (
            f"name reliability gaps assumed stated_defaults source {DESCRIPTIVE_FIELDS.get(kind, '')}".split()
        )
        for name in (field.name for field in fields(part) if field.name not in exempt):
            value = VALID_VALUES[name] if name in VALID_VALUES else mutate_value(getattr(part, name))
            assert value is not None, f"add {name} to VALID_VALUES"
            new = replace(part, **{name: value})
            yield (
                kind,
                name,
                cluster.with_component(new)
                if isinstance(new, c.Component)
                else replace(cluster, **{kind: new}),
            )


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_every_component_field_affects_plan(cluster: Topology, target: Target, mode: Any) -> None:
    """Wording, the settings of checks, and settings that no renderer reads are not effects."""
    original = plan_bringup(cluster, target, mode, compare_live=False)
    requests, notices = render_requests(original), format_approval_notices(original, cluster)
    assert not list(describe_unapplied_settings(cluster))

    def has_effect(kind: str, name: str, changed: Topology) -> bool:
        if any(name.replace("_", "-") in notice for notice in describe_unapplied_settings(changed)):
            return True
        try:
            plan = plan_bringup(changed, target, mode, compare_live=False)
        except CannotPlan:
            return name in REFUSED_FIELDS.get(kind, "").split()
        new_notices = set(format_approval_notices(plan, changed)).difference(notices)
        return render_requests(plan) != requests or name.partition("_")[0] in " ".join(new_notices)

    effects: dict[tuple[str, str], bool] = {}
    for kind, name, changed in iter_mutations(cluster):
        effects[kind, name] = effects.get((kind, name)) or has_effect(kind, name, changed)
    assert {name for (_, name), effective in effects.items() if not effective} == OTHER_MODE_FIELDS[mode]


@pytest.mark.parametrize(("mode", "scope"), [("direct", "master-1"), ("omni", "ControlPlane")])
@pytest.mark.parametrize(
    ("talos", "cni", "applied"),
    [("v1.14.1", "flannel", True), ("v1.13.9", "flannel", False), ("v1.14.1", "calico", False)],
)
def test_pod_mtu_is_applied_or_reported(cluster, target, mode, scope, talos, cni, applied) -> None:
    versions = replace(cluster.versions, talos=talos, cni=cni, flannel_policies=applied)
    changed = replace(cluster, versions=versions, networks=replace(cluster.networks, pod_mtu=1300))
    plan = plan_bringup(changed, target, mode, compare_live=False)
    flannel = [item for item in render_sent_documents(plan)[scope] if "backendMTU" in item]
    assert [(item["backendMTU"], item["kubeNetworkPoliciesEnabled"]) for item in flannel] == [
        (1350, True)
    ] * applied
    assert any("pod-mtu" in notice for notice in format_approval_notices(plan, changed)) != applied


def test_pod_mtu_is_refused_if_omni_keeps_an_older_layout(cluster: Topology, target: Target) -> None:
    settings = plan_bringup(cluster, target, "omni", compare_live=False)["omni/cluster"].settings
    upgraded = {"talos_version": "v1.14.1", "initial_talos_version": "v1.13.9", "flannel_mtu": 1350}
    with pytest.raises(StepFailed, match="pod-mtu"):
        render_omni_template({**settings, "cluster": settings["cluster"] | upgraded})


def test_pod_mtu_survives_an_import_of_the_machine_config(cluster, target, tmp_path) -> None:
    settings = plan_bringup(cluster, target, compare_live=False)["talos/master-1-config"].settings
    flannel = {"talos_version": "v1.14.1", "flannel_mtu": 1350}
    (file := tmp_path / "config.yaml").write_text(
        render_config({**settings, "cluster": settings["cluster"] | flannel})
    )
    assert import_design(file).topology.networks.pod_mtu == 1300


def test_applications_and_taints_only_add_notices(cluster: Topology, target: Target) -> None:
    changed = cluster.with_component(c.Application(name="shop", cores=1, machines=("worker-1",), storage=1e9))
    changed = changed.with_component(replace(cluster.machine("worker-2"), taints=("db:NoSchedule",)))
    before, after = (plan_bringup(topology, target, compare_live=False) for topology in (cluster, changed))
    assert [step.to_dict() for step in after] == [step.to_dict() for step in before]
    taints, application = (
        line
        for line in format_approval_notices(after, changed)
        if line not in format_approval_notices(before, cluster)
    )
    assert "worker-2" in taints and "taints" in taints and "shop" in application


def test_two_vault_pods_on_one_node_are_refused(cluster: Topology, target: Target) -> None:
    pods = replace(cluster.workload("vault-server"), machines=("master-1", "master-1", "master-2"))
    with pytest.raises(CannotPlan, match="own node"):
        plan_bringup(cluster.with_component(pods), target, compare_live=False)


@pytest.fixture
def wan_cluster(cluster: Topology) -> Topology:
    """A cluster with Raft timeouts tuned for high latency."""
    etcd, vault = (next(g for g in cluster.raft_groups if g.engine == e) for e in ("etcd", "hashicorp"))
    etcd = replace(etcd, heartbeat=0.5, election=5.0, quota=8 * 2.0**30)
    vault = replace(vault, heartbeat=8.0, election=8.0, lease=4.0, dead_server_after=5400.0)
    settings = c.ControlPlane(True, ("api.example.net",), ("10.20.0.0/16",))
    networks = replace(cluster.networks, time_servers=("time.example.net",))
    return replace(cluster.with_component(etcd).with_component(vault), settings=settings, networks=networks)


ETCD = {
    "extraArgs": {
        "heartbeat-interval": "500",
        "election-timeout": "5000",
        "quota-backend-bytes": str(8 * 2**30),
    },
    "advertisedSubnets": ["10.20.0.0/16"],
}


def test_talos_config_has_spec_raft_timeouts(wan_cluster: Topology, target: Target) -> None:
    step = plan_bringup(wan_cluster, target, mode="direct", compare_live=False)["talos/master-1-config"]
    with open_context(target, wan_cluster.name) as context:
        context.secret_store.put(TALOS_SECRETS, shared_bundle().to_yaml())
        config = ConfigView(
            yaml_text.load_all(ApplyConfiguration.from_step(step).generate_config(context).reveal())
        )
    etcd = {key: value for key, value in config.get_value("cluster.etcd").items() if key != "ca"}
    assert (etcd, config.get_value("machine.time")) == (ETCD, {"servers": ["time.example.net"]})
    assert config.get_value("cluster.allowSchedulingOnControlPlanes")
    assert "api.example.net" in config.get_value("cluster.apiServer.certSANs")


def test_omni_control_plane_patch_has_spec_settings(wan_cluster: Topology, target: Target) -> None:
    settings = plan_bringup(wan_cluster, target, mode="omni", compare_live=False)["omni/cluster"].settings
    documents = yaml_text.load_all(render_omni_template(settings))
    patches = {
        document["kind"]: yaml_text.load_all(document["patches"][0]["inline"])
        for document in documents
        if "patches" in document
    }
    assert next(iter(patches["ControlPlane"])) == {
        "cluster": {
            "etcd": ETCD,
            "apiServer": {"certSANs": ["api.example.net"]},
            "allowSchedulingOnControlPlanes": True,
        }
    }
    assert next(iter(patches["Cluster"]))["machine"]["time"] == {"servers": ["time.example.net"]}


def test_vault_has_spec_raft_and_autopilot_timeouts(wan_cluster: Topology, target: Target) -> None:
    plan = plan_bringup(wan_cluster, target, compare_live=False)
    manifest = plan["kubernetes/vault-config"].settings["manifest"]
    assert "performance_multiplier = 8\n" in manifest["data"]["vault.hcl"]
    assert plan["vault/autopilot"].settings["dead_server_after"] == 5400.0
    odd = replace(next(g for g in wan_cluster.raft_groups if g.engine == "hashicorp"), election=1.0)
    with pytest.raises(CannotPlan, match="heartbeat 8 s, election 1 s"):
        plan_bringup(wan_cluster.with_component(odd), target, compare_live=False)


def test_flannel_policies_require_supported_talos(cluster: Topology, target: Target) -> None:
    def plan_with(**more: str) -> Plan:
        versions = replace(cluster.versions, flannel_policies=True, **more)
        return plan_bringup(replace(cluster, versions=versions), target, compare_live=False)

    assert plan_with()["talos/master-1-config"].settings["cluster"]["flannel_policies"]
    assert "kubernetes/vault-server-network-policy" in plan_with().ancestors("kubernetes/vault-statefulset")
    with pytest.raises(CannotPlan, match=r"needs Talos 1\.13"):
        plan_with(talos="v1.12.11", kubernetes="v1.35.0")
    with pytest.raises(CannotPlan, match="requires cni: flannel"):
        plan_with(cni="cilium")


def test_workloads_wait_for_external_cni(cluster: Topology, target: Target) -> None:
    cluster = replace(cluster, versions=replace(cluster.versions, cni="calico"))
    plan = plan_bringup(cluster, target, compare_live=False)
    stateful_sets = [step.id for step in plan if step.id.endswith("statefulset")]
    assert stateful_sets and all(
        "kubernetes/pod-network" in plan.ancestors(step_id) for step_id in stateful_sets
    )
    assert any("does not install the CNI" in line for line in format_approval_notices(plan, cluster))


def test_network_policies_depend_on_cni_support(cluster: Topology, target: Target) -> None:
    cluster = replace(cluster, versions=replace(cluster.versions, flannel_policies=False))
    plan = plan_bringup(cluster, target, compare_live=False)
    assert not [step.id for step in plan if "network-policy" in step.id]
    assert any("flannel does not enforce" in line for line in format_approval_notices(plan, cluster))
    cluster = replace(cluster, versions=replace(cluster.versions, cni="calico"))
    plan = plan_bringup(cluster, target, compare_live=False)
    assert not any("NetworkPolic" in line for line in format_approval_notices(plan, cluster))
    policies = {
        step.settings["manifest"]["metadata"]["name"]: step for step in plan if "network-policy" in step.id
    }
    assert {name: step.settings["manifest"]["spec"]["ingress"] for name, step in policies.items()} == {
        "vault": [
            {"ports": [{"protocol": "TCP", "port": 8200}]},
            {
                "from": [{"podSelector": {"matchLabels": vault.LABELS}}],
                "ports": [{"protocol": "TCP", "port": 8201}],
            },
        ],
        "ethereum": [
            {
                "ports": [
                    {"protocol": protocol, "port": port}
                    for protocol, port in (
                        ("TCP", 8545),
                        ("TCP", 8546),
                        ("TCP", 5052),
                        ("TCP", 30303),
                        ("UDP", 30303),
                        ("TCP", 9000),
                        ("UDP", 9000),
                        ("UDP", 9001),
                    )
                ]
            }
        ],
        "tron": [
            {
                "ports": [
                    {"protocol": p, "port": n}
                    for p, n in (("TCP", 8090), ("TCP", 50051), ("TCP", 8091), ("TCP", 18888), ("UDP", 18888))
                ]
            }
        ],
    }
    for name, step in policies.items():
        schema = schemas.find_kind_schema("networking.k8s.io", "v1", "NetworkPolicy")
        assert schema
        assert schemas.find_unknown_fields(step.settings["manifest"], schema) == []
        selector = step.settings["manifest"]["spec"]["podSelector"]["matchLabels"]
        [pods] = [s for s in plan if s.id.endswith("-statefulset") and step.id in s.needs]
        assert (
            pods.settings["manifest"]["spec"]["template"]["metadata"]["labels"].items() >= selector.items()
        ), name


@pytest.mark.parametrize(
    "change", [{"size": 2.0**38}, {"medium": "io2"}, {"iops": 6000}, {"throughput": 500 * 2.0**20}], ids=str
)
def test_disk_settings_reach_instance_and_cost(
    cluster: Topology, target: Target, change: dict[str, Any]
) -> None:
    masters = [
        replace(machine, disks=tuple(replace(disk, **change) for disk in machine.disks))
        for machine in cluster.control_plane
    ]
    other = cluster
    for machine in masters:
        other = other.with_component(machine)
    plan, before = (plan_bringup(topology, target, compare_live=False) for topology in (other, cluster))
    for step in ("aws/launch-template", "aws/master-2"):
        assert plan[step].settings != before[step].settings
    assert plan["aws/master-2"].cost.monthly > before["aws/master-2"].cost.monthly


def test_unsupported_disk_is_refused_or_reported(cluster: Topology, target: Target) -> None:
    machine = cluster.machine("master-1")
    second = replace(machine, disks=(*machine.disks, c.Disk("xvdb", 2.0**37, "gp3")))
    with pytest.raises(CannotPlan, match="one EBS volume per instance is supported; remove xvdb"):
        plan_bringup(cluster.with_component(second), target, compare_live=False)
    rack = cluster.with_component(replace(machine, disks=(c.Disk("disk", 2.0**37, "ssd", system=True),)))
    assert (
        "disk will be a gp3 volume"
        in format_approval_notices(plan_bringup(rack, target, compare_live=False), rack)[0]
    )


def test_unsupported_aws_layout_can_only_be_destroyed(cluster: Topology, target: Target) -> None:
    hidden = replace(cluster.machine("master-2"), public_address=False, elastic_ip=False)
    group = MachineGroup(name="of-zone-a", technology="autoscaling-group", machines=("master-1",))
    for other, message in ((hidden, "master-2.* no NAT gateway"), (group, "Auto Scaling groups.* of-zone-a")):
        with pytest.raises(CannotPlan, match=message):
            plan_bringup(cluster.with_component(other), target, compare_live=False)
        assert destroy(cluster.with_component(other), target, compare_live=False).steps
    notices = format_approval_notices(plan_bringup(cluster, target, compare_live=False), cluster)
    assert any("control-plane will be standalone instances" in notice for notice in notices)


@pytest.mark.parametrize(
    ("name", "stated", "answer"),
    [
        ("solana", {"tolerations": ["a:NoSchedule"], "disruption_budget": {"max-unavailable": 1}}, ""),
        ("solana", {"extra_volumes": [{"name": "accounts", "size": "1TB"}], "chain_network": "mainnet"}, ""),
        ("solana", {"extra_volumes": [{"name": "accounts", "size": "1TB", "type": "zonal"}]}, "cost"),
        ("solana", {"extra_volumes": [{"name": "accounts", "size": "1TB", "shared": True}]}, "cost"),
        ("tron", {"extra_volumes": [{"name": "accounts", "size": "1TB"}]}, "cost"),
        ("tron", {"volume": "zonal"}, "cost"),
        ("tron", {"priority": 10}, "fail"),
        ("tron", {"min_ready": 2}, "availability"),
        ("tron", {"object": "StatefulSet/tron"}, "availability"),
        ("vault-server", {"min_ready": 2}, ""),
        ("vault-server", {"disruption_budget": {"max-unavailable": 2}}, "availability"),
    ],
)
def test_a_notice_names_the_analysis_that_no_longer_holds(name: str, stated: Any, answer: str) -> None:
    notices = list(describe_unapplied_settings(meshlab.load("hardened").update(name, **stated)))
    assert [f"{answer})" in notice or f"{answer}," in notice for notice in notices] == [True] * bool(answer)
