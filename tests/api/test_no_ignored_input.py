"""Every number in a spec, set to an extreme, changes each analysis that it bears on, or is named as not modelled."""

from __future__ import annotations

import json
import re
from functools import cache
from typing import get_args

import pytest
from pydantic import BaseModel

import meshlab
from meshlab.api.design import get_topology_fields
from meshlab.base.parsing import parse_yaml, strip_positions
from meshlab.model import Distribution
from meshlab.model.spec import parse
from meshlab.model.spec.schemas.cluster import Spec
from meshlab.simulate.scenario.file import parse_scenario

SPEC = """
meshlab: v1
name: small
networks: {pod-mtu: 1370}
sites:
  - name: cloud
    place: aws-region
    region: us-east-1
    zones: [{name: zone-a, fails: 0.1/y}]
    fails: 0.1/y
  - {name: rack, fails: 0.1/y}
hosts: [{name: hypervisor, cores: 32, memory: 128GiB, monthly-cost: 100, fails: 0.1/y}]
machines:
  - &cp
    name: cp-1
    role: control-plane
    zone: zone-a
    public-address: true
    instance-type: m6i.xlarge
    cores: 4
    memory: 16GiB
    network-rate: 1Gbps
    fails: 0.5/y
    disks: [{name: xvda, size: 100GiB, medium: gp3, system: true}]
  - {<<: *cp, name: cp-2}
  - {<<: *cp, name: cp-3}
  - &worker
    name: wk-1
    role: worker
    site: rack
    cores: 8
    memory: 32GiB
    network-rate: 10Gbps
    extended-resources: {example.com/gpu: 4}
    fails: 0.5/y
    monthly-cost: 50
    disks: [{name: sda, size: 100GiB, system: true}, {name: sdb, size: 500GiB, endurance: 5PB}]
  - {<<: *worker, name: wk-2, host: hypervisor, monthly-cost: null}
  - {<<: *worker, name: wk-3, cores: 32, memory: 128GiB, disks: [{name: sda, size: 8TiB, system: true, endurance: 9PB}]}
links:
  - {between: [zone-a, zone-a], latency: 0.2ms, bandwidth: 5Gbps}
  - {between: [rack, rack], latency: 0.1ms, bandwidth: 10Gbps}
  - {between: [cloud, rack], latency: 5ms, bandwidth: 1Gbps, fails: 1/y}
overlay: {discovery: discovery, fails: 0.1/y}
discovery: {fails: 1/y}
orchestrator: {fails: 1/y}
raft-groups:
  - {name: etcd, engine: etcd, voters: [cp-1, cp-2, cp-3], database-size: 100MiB}
  - {name: vault, engine: hashicorp, voters: [cp-1, cp-2, cp-3]}
services:
  - {name: api, role: api, members: [cp-1, cp-2, cp-3], needs: [etcd]}
  - {name: mesh, role: mesh, members: [kubespan]}
  - {name: management, role: management, members: [omni]}
workloads:
  - {name: vault-server, role: vault, group: vault, machines: [cp-1, cp-2, cp-3], replicas: 3, storage: 10GiB,
     cores: 0.5, memory: 1GiB, seal: awskms, audit-devices: [file], audit-storage: 2GiB, snapshot-storage: 4GiB,
     snapshot-every: 6h}
  - {name: ethereum, role: ethereum, machines: [wk-3], storage: 4TiB, cores: 6, memory: 48GiB, grace-period: 5m}
applications:
  - name: web
    machines: [wk-1, wk-1]
    replicas: 2
    cores: 1
    memory: 2GiB
    needs: [db]
    node-affinity: ['kubernetes.io/hostname in (wk-1, wk-2)']
    extended-resources: {example.com/gpu: 1}
    spread: [{topology: node, max-skew: 2}]
    disruption-budget: {max-unavailable: 1}
  - {name: batch, machines: [wk-2], cores: 3, memory: 1GiB, node-selector: kubernetes.io/hostname=wk-2}
  - {name: db, machines: [wk-1, wk-2, wk-3], replicas: 3, controller: statefulset, software: acme-db, cores: 0.5,
     memory: 1GiB, leader: wk-1, storage: 50GiB, storage-driver: acme-disk, disruption-budget: {min-available: 2},
     extra-volumes: [{name: wal, size: 10GiB, driver: acme-disk}]}
profiles:
  - {name: acme-db, quorum: majority, failover: 10s, switchover: 1s}
  - {name: acme-disk, drivers: [disk.acme.io], replicas: 3, stored-on: [workers]}
load-balancers: [{name: endpoint, technology: aws-nlb, targets: [cp-1, cp-2, cp-3]}]
groups: [{name: switch, technology: switch, machines: [wk-1, wk-2]}]
firewalls:
  - name: firewall
    machines: [cp-1, cp-2, cp-3]
    rules: [{protocol: udp, ports: 51820, sources: [0.0.0.0/0]}, {protocol: tcp, ports: 2379-2380, sources: [firewall]}]
    egress: [{protocol: udp, ports: 1-65535, destinations: [0.0.0.0/0]},
             {protocol: tcp, ports: 1-65535, destinations: [0.0.0.0/0]}]
"""
OUTAGE = """
horizon: 3h
leaders: {etcd: cp-1, vault: cp-1}
faults:
  - {at: 1m, fail: wk-1, for: 20m}
  - {at: 1h, fail: cp-1, for: 20m}
  - {at: 2h, partition: [[cp-2], [cp-1, cp-3]], for: 5m}
"""
DRAIN = "horizon: 1h\nfaults: [{at: 1m, drain: wk-1, for: 20m}]"

FAILURES = "fail simulate availability"
FLEET = f"{FAILURES} capacity"
RATED = [
    *(
        "sites.1",
        "sites.0.zones.0",
        "hosts.0",
        "machines.3",
        "links.2",
        "overlay",
        "orchestrator",
        "raft-groups.0",
    ),
    *("services.0", "workloads.1", "applications.0", "load-balancers.0", "groups.0"),
]
EXTREMES = [
    # The path in the spec, an extreme value, the analyses that it bears on, and any values that make it matter.
    *((f"{path}.fails", "50/y", "availability") for path in RATED),
    ("machines.3.fails-between", ["0.01/y", "100/y"], "availability"),
    ("machines.3.repair", "90d", "availability"),
    ("networks.pod-mtu", 9000, f"{FAILURES} latency review"),
    ("sites.1.monthly-cost", 1e6, "cost"),
    ("hosts.0.cores", 1, "capacity"),
    ("hosts.0.memory", "1GiB", FLEET),
    ("hosts.0.monthly-cost", 1e6, "cost"),
    ("machines.0.cores", 1, FLEET),
    ("machines.0.memory", "1GiB", FLEET),
    ("machines.4.cores", 1, FLEET),
    ("machines.4.memory", "2GiB", FLEET),
    ("machines.4.reserved-cores", 7.5, FLEET),
    ("machines.4.reserved-memory", "31GiB", FLEET),
    ("machines.4.max-pods", 1, FLEET),
    ("machines.4.extended-resources", {"example.com/gpu": 0}, FLEET),
    ("machines.4.ephemeral-storage", "1MiB", FLEET, {"applications.0.ephemeral-storage": "1GiB"}),
    ("machines.3.network-rate", "1kbps", f"{FAILURES} latency"),
    ("machines.5.network-rate", "1kbps", "capacity"),
    ("machines.3.boot", "1h", "simulate"),
    ("machines.3.monthly-cost", 1e6, "cost"),
    ("machines.0.disks.0.size", "1GiB", f"{FLEET} cost"),
    ("machines.0.disks.0.fsync", "5s", f"{FAILURES} latency"),
    ("machines.0.disks.0.iops", 1, "capacity"),
    ("machines.0.disks.0.iops", 16000, "cost"),
    ("machines.0.disks.0.throughput", "1kB", "capacity"),
    ("machines.5.disks.0.endurance", "1GB", "capacity"),
    ("links.2.latency", "5s", f"{FAILURES} latency"),
    ("links.2.loss", "90%", f"{FAILURES} latency"),
    (
        "sites.1.uplinks.0.bandwidth",
        "1kbps",
        FLEET,
        {"sites.1.uplinks": [{"name": "isp", "bandwidth": "1Gbps"}]},
    ),
    ("links.2.bandwidth", "1kbps", f"{FLEET} latency"),
    ("links.2.mtu", 576, f"{FAILURES} latency review"),
    ("overlay.mtu", 9000, f"{FAILURES} latency review"),
    ("overlay.port", 1, "review"),
    ("overlay.claimed-prefix", 8, "review"),
    ("orchestrator.monthly-cost", 1e6, "cost"),
    ("raft-groups.0.heartbeat", "1ms", "simulate"),
    ("raft-groups.0.election", "50s", "simulate"),
    ("raft-groups.0.quota", "1MiB", FLEET),
    ("raft-groups.0.database-size", "1TiB", FLEET),
    ("raft-groups.1.lease", "100us", FAILURES),
    ("raft-groups.1.dead-server-after", "1m", FAILURES),
    ("workloads.0.audit-storage", "1TiB", FLEET),
    ("workloads.0.snapshot-storage", "1TiB", FLEET),
    ("workloads.1.storage", "100TiB", FLEET),
    ("workloads.1.cores", 1000, FLEET),
    ("workloads.1.memory", "10TiB", FLEET),
    ("workloads.1.planned-restarts", "1/d", "availability"),
    ("workloads.1.software-faults", "1/d", "availability"),
    ("workloads.1.bad-changes", "1/d", "availability"),
    ("workloads.1.proxy.outages", "1/d", "availability", {"workloads.1.proxy": {"retries": 1}}),
    (
        "workloads.1.dns-outages",
        "1/d",
        "availability",
        {"workloads.1.expose": {"type": "NodePort", "sources": ["0.0.0.0/0"]}},
    ),
    (
        "sites.1.provider-outages",
        "1/d",
        "availability",
        {"sites.1.provider": "acme", "sites.1.place": "hosted"},
    ),
    (
        "workloads.1.consensus-memory-share",
        "10%",
        "review",
        {"workloads.1.role": "ethereum", "workloads.1.memory": "24GiB"},
    ),
    ("workloads.1.grace-period", "1s", "review"),
    ("applications.0.replicas", 1, FLEET, {"applications.0.machines": [], "applications.0.spread": ["node"]}),
    (
        "applications.0.unscheduled",
        1,
        FLEET,
        {"applications.0.machines": ["wk-1"], "applications.0.spread": ["node"]},
    ),
    ("applications.0.max-replicas", 1000, FLEET),
    ("applications.0.cores", 100, FLEET),
    ("applications.0.memory", "1TiB", FLEET),
    ("applications.0.ephemeral-storage", "1PB", FLEET),
    ("applications.0.extended-resources", {"example.com/gpu": 100}, FLEET),
    ("applications.0.storage", "1PB", FLEET),
    ("applications.0.min-ready", 2, FAILURES, {"applications.0.machines": ["wk-1", "wk-2"]}),
    ("applications.0.eviction-delay", "10h", "simulate availability"),
    ("applications.0.startup", "1h", "simulate availability drain"),
    ("applications.0.grace-period", "1h", "drain"),
    ("applications.0.spread.0.max-skew", 1, "fail capacity"),
    (
        "applications.0.spread.0.min-domains",
        100,
        FLEET,
        {
            "applications.0.replicas": 6,
            "applications.0.machines": [],
            "applications.0.min-ready": 5,
            "applications.0.node-affinity": ["kubernetes.io/hostname in (wk-2, wk-3)"],
        },
    ),
    ("applications.0.disruption-budget.max-unavailable", 0, "drain review"),
    ("applications.0.priority", 1000, FLEET, {"applications.0.cores": 3}),
    ("applications.2.disruption-budget.min-available", 3, "drain review"),
    ("applications.2.storage", "1PB", "capacity"),
    ("applications.2.storage-replicas", 1, FLEET),
    ("applications.2.extra-volumes.0.size", "1PB", "capacity"),
    ("applications.2.extra-volumes.0.replicas", 1, FLEET),
    ("profiles.0.failover", "10m", "simulate"),
    ("profiles.0.switchover", "10m", "drain"),
    ("profiles.1.replicas", 1, FLEET),
    ("profiles.1.usable-share", "0.1%", "capacity"),
    ("load-balancers.0.ports", [1], "fail"),
    ("firewalls.0.rules.0.ports", 1, "review"),
]
PLAN_ONLY = {
    "workloads.expose.node-port",
    "workloads.extra-ports.port",
    "workloads.run-as-user",
    "firewalls.egress.ports",
    "backups.every",
    "orchestrator.backup-every",
    "orchestrator.workers-at-once",
    "raft-groups.backup-every",
    "workloads.snapshot-every",
}
"""Only provisioning reads these; ``tests/provision/plan/test_spec_coverage.py`` covers plans."""
PURCHASING_ONLY = {
    "sites.included-traffic",
    "offers.cores",
    "offers.memory",
    "offers.storage",
    "offers.network-rate",
    "offers.monthly-cost",
    "offers.setup-cost",
    "offers.purchase-cost",
    "machines.purchase-cost",
    "offers.delivery",
    "workloads.response-size",
    "demand.scale",
    "users.share",
    "users.latency",
    "users.failover",
    "workloads.requests-per-second",
    "workloads.max-requests-per-second",
    "workloads.service-time",
    "workloads.request-timeout",
    "workloads.max-load",
    "workloads.max-latency",
    "workloads.daily-low",
    "workloads.request-retries",
    "workloads.proxy.max-in-flight",
    "workloads.proxy.retries",
    "workloads.proxy.health-check",
    "workloads.proxy.monthly-cost",
    "groups.max-cores",
    "groups.max-memory",
    "groups.max-nodes",
    "workloads.containers.cores",
    "workloads.containers.cpu-limit",
    "workloads.containers.memory",
    "workloads.containers.memory-limit",
}
"""``tests/capacity`` checks these."""


def build_cluster(changes: str) -> meshlab.Cluster:
    """Return the cluster with the values of a JSON object from paths to values."""
    spec = json.loads(json.dumps(strip_positions(parse_yaml(SPEC, "spec"))))
    for path, value in json.loads(changes).items():
        *parents, key = (int(part) if part.isdigit() else part for part in path.split("."))
        entry = spec
        for parent in parents:
            entry = entry[parent]
        entry[key] = value
    return meshlab.Cluster(**get_topology_fields(parse(json.dumps(spec))))


@cache
def analyse(changes: str, analysis: str) -> tuple[str, tuple[str, ...]]:
    """Return the numbers and verdicts of an analysis as text, and its notes."""
    cluster = build_cluster(changes)
    if analysis in ("simulate", "drain"):
        result = cluster.simulate(
            parse_scenario(OUTAGE if analysis == "simulate" else DRAIN, cluster), replicates=2
        )
    elif analysis == "fail":
        result = cluster.fail("wk-1")
    elif analysis == "capacity":
        result = cluster.capacity(samples=100, on="2027-01-01")
    elif analysis in ("latency", "cost"):
        result = getattr(cluster, analysis)(samples=200)
    else:
        result = getattr(cluster, analysis)()
    frames = [result.to_frame()]
    if analysis == "fail":
        frames.append(result.workloads().drop(columns="detail"))
    if analysis == "capacity":
        frames += [result.n_plus_one(), result.machines()]
    return "".join(frame.to_csv() for frame in frames), tuple(result.notes)


@pytest.mark.parametrize(
    ("path", "value", "analysis", "given"),
    [
        pytest.param(path, value, analysis, dict(*given), id=f"{path}={value}-{analysis}")
        for path, value, analyses, *given in EXTREMES
        for analysis in analyses.split()
    ],
)
def test_extreme_value_changes_the_result_or_is_named(path, value, analysis, given):
    usual, usual_notes = analyse(json.dumps(given), analysis)
    extreme, notes = analyse(json.dumps(given | {path: value}), analysis)
    key = re.sub("^(audit|snapshot)-", "", path.rpartition(".")[2])
    assert extreme != usual or any(f"`{key}`" in note for note in set(notes) - set(usual_notes))


def list_numeric_keys(annotation, path: str) -> set[str]:
    if isinstance(annotation, type) and issubclass(annotation, BaseModel):
        fields = [
            field for name, field in annotation.model_fields.items() if name != "assumed"
        ]  # not an input
        return {
            key for field in fields for key in list_numeric_keys(field.annotation, f"{path}.{field.alias}")
        }
    if annotation in (int, float, Distribution):
        return {path}
    return {key for argument in get_args(annotation) for key in list_numeric_keys(argument, path)}


def normalize_path(path: str) -> str:
    """Drop indices. Workloads have all the keys of applications, and every component has the same failure keys."""
    path = re.sub(r"\.\d+", "", path).strip(".").replace("applications.", "workloads.")
    return re.sub(r".*\.(fails|fails-between|repair)$", r"\1", path)


def test_every_numeric_key_has_an_extreme():
    tested = {normalize_path(path) for path, *_ in EXTREMES}
    assert set(map(normalize_path, list_numeric_keys(Spec, ""))) == tested | PLAN_ONLY | PURCHASING_ONLY
