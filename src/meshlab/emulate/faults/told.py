"""Faults that no process here can be given: what would be said of them is put where evidence is collected.

They need root, or a program that is a stand-in here (a kubelet, a chain node, Auto Scaling). Only the words are made.
What such a fault does (a process ends, a machine loses power) is another fault beside it.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any

from meshlab.emulate.faults.interface import Asked, Struck, named, powered
from meshlab.emulate.faults.processes import child_of
from meshlab.emulate.world import World
from meshlab.model import MeshlabError

KERNEL = {
    # mm/oom_kill.c, __oom_kill_process
    "oom-kill": "Out of memory: Killed process 4211 (vault) total-vm:7340032kB, anon-rss:6291456kB, file-rss:0kB",
    # kernel/panic.c
    "kernel-failed": "Kernel panic - not syncing: Fatal exception in interrupt",
    # block/blk-mq.c, blk_print_req_error
    "hardware": "critical medium error, dev nvme1n1, sector 81920 op 0x0:(READ) flags 0x0 phys_seg 1 prio class 2",
    # net/netfilter/nf_conntrack_core.c
    "connections-full": "nf_conntrack: nf_conntrack: table full, dropping packet",
    # Talos, controllers/runtime/oom.go
    "killed-by-oom-controller": '[talos] Sending SIGKILL to cgroup {"controller": "runtime.OOMController",'
    ' "cgroup": "/sys/fs/cgroup/kubepods/burstable/pod1"}',
    # Talos, internal/pkg/ntp/ntp.go
    "clock-step": "[talos] adjusting time (jump) by 1m30s via 192.0.2.123, state TIME_OK, status STA_NANO",
}
"""What a kernel's log has, by the word of the vocabulary."""
_LEASE = 'Put \\"https://127.0.0.1:7445/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/NAME\\"'
KUBELET = {
    # kubernetes/kubernetes#87615
    "stale-connection": f"{_LEASE}: write tcp 127.0.0.1:41522->127.0.0.1:7445: use of closed network connection",
    # Go, net/net.go, DNSError
    "dns": f"{_LEASE}: dial tcp: lookup api.example.org on 127.0.0.53:53: server misbehaving",
    # connect(2), EADDRNOTAVAIL
    "ports-used-up": f"{_LEASE}: dial tcp 127.0.0.1:7445: connect: cannot assign requested address",
    # kubernetes/kubernetes#107678
    "webhook": 'Internal error occurred: failed calling webhook \\"check.example.org\\": context deadline exceeded',
    # apimachinery, api/errors/errors.go
    "overload": "the server has received too many requests and has asked us to try again later",
}
"""Why a kubelet cannot renew its lease (component-helpers, apimachinery/lease/controller.go)."""
PODS = {
    # vault/request_handling.go. Our pods audit on their standard output too, so a full volume does not stop them.
    "audit-blocked": (
        "vault",
        "%Y-%m-%dT%H:%M:%S.MSZ [ERROR] core: failed to audit request: path=auth/kubernetes/login"
        ' error="write /vault/audit/audit.log: no space left on device"',
    ),
    # go-ethereum, internal/shutdowncheck and core/blockchain.go
    "unclean-shutdown": (
        "ethereum",
        "WARN [%m-%d|%H:%M:%S.MS] Unclean shutdown detected age=1m",
        "WARN [%m-%d|%H:%M:%S.MS] Head state missing, repairing number=21,000,128",
        "INFO [%m-%d|%H:%M:%S.MS] Rewound to block with state number=21,000,000",
    ),
    # sigp/lighthouse#4202
    "missed-fork": (
        "ethereum",
        "%b %d %H:%M:%S.MS ERRO Error decoding gossip block error: UnknownFork([1, 2, 3, 4]), service: network",
        "%b %d %H:%M:%S.MS INFO Syncing est_time: --, distance: 310 slots, peers: 25, service: slot_notifier",
    ),
}
"""The role of a workload, and its lines as formats of `strftime`; MS stands for the milliseconds."""
IMPAIRED, ENDED = "instance-impaired", "terminated-by-asg"
WORDS = (*KERNEL, *KUBELET, *PODS, IMPAIRED, ENDED)


async def says(world: World, asked: Asked) -> Struck:
    """Lets a machine, one of its programs or its cloud say that it has a fault."""
    name, word = named(asked, "component"), named(asked, "word")
    if word not in WORDS:
        raise MeshlabError(f"nothing is said of {word!r}; known: {', '.join(WORDS)}")
    machine, text = powered(world, name), f"what is collected of {name} tells of {word}"
    if word in KERNEL:
        machine.kernel.put(KERNEL[word], "user" if KERNEL[word].startswith("[talos]") else "kern", "err")
    elif word in KUBELET:
        if "kubelet" not in machine.services.logs:
            raise MeshlabError(f"no kubelet runs on {name}: it has no configuration yet")
        machine.services.logs["kubelet"].extend(kubelets_lines(word, name))
    elif word in PODS:
        role = PODS[word][0]
        own = (one.name for one in world.topology.workloads if one.role == role and name in one.machines)
        if (workload := next(own, None)) is None:
            raise MeshlabError(f"{word} is said by {role}, which does not run on {name}")
        with child_of(world, workload, name).log.open("a") as log:
            log.writelines(f"{line}\n" for line in pods_lines(word))
    else:
        return _by_the_cloud(world, machine, word, text)
    return Struck((name,), text)


def kubelets_lines(word: str, machine: str) -> list[str]:
    """Gives the five tries of a kubelet to renew its lease."""
    said = f'controller.go:195] "Failed to update lease" err="{KUBELET[word].replace("NAME", machine)}"'
    now = datetime.now(UTC)
    return [f"E{now + timedelta(milliseconds=number):%m%d %H:%M:%S.%f}       1 {said}" for number in range(5)]


def pods_lines(word: str) -> list[str]:
    """Gives what a pod says of a fault now."""
    now = datetime.now(UTC)
    return [now.strftime(line.replace(".MS", f".{now.microsecond // 1000:03}")) for line in PODS[word][1:]]


def _by_the_cloud(world: World, machine: Any, word: str, text: str) -> Struck:
    instance = machine.hardware.instance_id
    if not instance:
        raise MeshlabError(f"{machine.name} is no instance of AWS")
    if word == ENDED:
        world.cloud.log.ended_by_group(instance, world.topology.machine(machine.name).site)
        return Struck((machine.name,), text)
    world.cloud.instances.impair(instance)

    async def undo() -> None:
        if instance in world.cloud.instances:
            world.cloud.instances.impair(instance, False)

    return Struck((machine.name,), text, undo)
