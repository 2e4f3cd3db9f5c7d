"""Import of PlantUML diagrams, host lists and pasted kubectl output."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.base.errors import InputError
from meshlab.importers import import_design, plantuml
from meshlab.model import components as c
from meshlab.model.topology import Topology

DEPLOYMENT = """
@startuml
!include <C4/C4_Container>
skinparam node {
  BackgroundColor white
}
' a comment with master-9 in it
cloud "AWS eu-west-3" {
  node "master-1\\n10.4.0.11" as m1 #white {
    [etcd]
  }
  Node(m2, "master-2", "m7i.large")
  node m3 [
    master-3
    ----
    m7i.large
  ]
}
frame "Rack in Oslo" as oslo {
  rectangle "worker-1" as w1 <<worker>>
}
note left of m1
  worker-9 { was here
end note
rectangle "API load balancer" as lb
lb -down-> m1 : 6443
lb --> m2
m3 <-- lb
m1 <-[#red]-> w1 : 18 ms
@enduml
"""


def read(tmp_path: Path, text: str) -> Topology:
    (tmp_path / "design.md").write_text(text)
    return import_design(tmp_path / "design.md").topology


def test_plantuml_deployment_diagram(tmp_path: Path) -> None:
    cluster = read(tmp_path, f"# Ours\n```puml{DEPLOYMENT}```\n")

    assert [(m.name, m.role, m.site) for m in cluster.machines] == [
        ("master-1", "control-plane", "eu-west-3"),
        ("master-2", "control-plane", "eu-west-3"),
        ("master-3", "control-plane", "eu-west-3"),
        ("worker-1", "worker", "oslo"),
    ]
    assert [balancer.targets for balancer in cluster.get_components(c.LoadBalancer)] == [
        ("master-1", "master-2", "master-3")
    ]
    assert [
        link.latency.quantile(0.5)
        for link in cluster.get_components(c.Link)
        if link.latency.source == "drawn"
    ] == [0.018]


def test_plantuml_sequence_diagram_is_rejected() -> None:
    with pytest.raises(InputError, match=r"2: .*PlantUML.* no machines"):
        plantuml.read("@startuml\nparticipant master\nmaster -> worker\n@enduml")


LISTS = """
# Cluster
## Masters
- **odin** (10.5.0.2): 4 cores
- `thor`: 10.5.0.3
1. Workers
   * 10.5.0.4 - freya
   * k8s-worker-7
2. Load balancers
   - lb-1: 10.5.0.9 (MASTER)
## Requirements
- 3 worker nodes
"""
KUBECTL_OUTPUT = """
NAME    STATUS     ROLES                  AGE   VERSION        INTERNAL-IP
alpha   Ready      control-plane,master   44m   v1.34.2+k3s1   10.6.0.2      <none>
beta    NotReady   <none>                 43m   v1.34.2+k3s1   10.6.0.3      <none>
"""


@pytest.mark.parametrize(
    ("text", "machines"),
    [
        (
            LISTS,
            [
                ("odin", "control-plane", "10.5.0.2"),
                ("thor", "control-plane", "10.5.0.3"),
                ("freya", "worker", "10.5.0.4"),
                ("k8s-worker-7", "worker", None),
            ],
        ),
        (
            f"```\n$ kubectl get nodes -o wide{KUBECTL_OUTPUT}```",
            [("alpha", "control-plane", "10.6.0.2"), ("beta", "worker", "10.6.0.3")],
        ),
        (
            "```\nk8s-master: 10.7.0.2\nk8s-nodes: 10.7.0.3 10.7.0.4\n```\n",
            [
                ("k8s-master", "control-plane", "10.7.0.2"),
                ("k8s-node-1", "worker", "10.7.0.3"),
                ("k8s-node-2", "worker", "10.7.0.4"),
            ],
        ),
        (
            "We have:\n- 2 master nodes\n",
            [("master-node-1", "control-plane", None), ("master-node-2", "control-plane", None)],
        ),
    ],
)
def test_host_lists_are_imported(
    tmp_path: Path, text: str, machines: list[tuple[str, str, str | None]]
) -> None:
    by_name = {machine.name: machine for machine in read(tmp_path, text).machines}
    assert list(by_name) == [name for name, _, _ in machines]
    for name, role, address in machines:
        assert by_name[name].role == role
        assert address in (None, by_name[name].address)


def test_a_list_that_explains_kubernetes_has_no_machines(tmp_path: Path) -> None:
    with pytest.raises(InputError, match="no diagram"):
        read(tmp_path, "- Master node: runs the API server\n- Worker nodes: run pods\n- kubelet 1.30\n")
