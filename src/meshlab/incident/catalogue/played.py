"""How faults of the vocabulary are played: by the simulator, and on the embedded cluster.

A scenario says what happens to the parts, and not why: a program that the kernel kills is one that ends. So several
faults are played alike, and only lines tell them apart. One without a scenario has no effect that the model could tell.
"""

from __future__ import annotations

from typing import NamedTuple


class Played(NamedTuple):
    """One example on the reference cluster.

    `faults` are those of a scenario file, without their `at`; `injected` is what follows ``meshlab emulate``, empty
    where no process of the embedded cluster can be given the fault: it needs root, or a program that is a stand-in.
    `said` follows it too, and puts that into what is collected. `but` says where both fall short, and why.
    """

    faults: tuple[str, ...]
    injected: str = ""
    said: str = ""
    but: str = ""


def _as(*faults: str, injected: str = "", said: str = "", but: str = "") -> Played:
    return Played(faults, injected, said, but)


def _only_said(machine: str, *words: str) -> dict[str, Played]:
    return {word: _as(said=f"say {word} {machine}") for word in words}


_MACHINE_LOST = _as("fail: master-2", injected="kill master-2")
_REPLACED = _as("fail: master-2, for: 5m", "lose-disk: master-2", injected="kill master-2")
_ENDS_ONCE = _as("restart: vault, machine: master-2", injected="restart vault --machine master-2")
_ETCD_ENDS = _as("fail: etcd, machine: master-2", injected="kill etcd --machine master-2")
_POD_ENDS = _as("fail: tron, machine: worker-3", injected="kill tron --machine worker-3")
_NO_KUBELET = _as("pause: kubelet, machine: worker-1", injected="kill kubelet --machine worker-1")
_NO_PODS = _as("refuse-pods: kubernetes-api")
_NO_NODE = _as("delete-node: worker-1", injected="delete-node worker-1")
_LOSSY = _as("degrade: [worker-1, us-east-1], loss: 30%", injected="delay worker-1 us-east-1 0ms --loss 30%")
_STALLED = _as("stall-disk: master-1, for: 1m", injected="stall-disk master-1")
_TOO_OLD = _as("fail: ethereum, for: 2h", injected="kill ethereum --machine worker-2")
_DEAD_VOTER = _as("add-voter: etcd", injected="member ghost master-1")
_BY_METRICS = "only a Prometheus tells it by this name, and the embedded cluster has none"

PLAYED: dict[str, Played] = {
    # etcd
    "slow-disk": _STALLED,
    "nospace": _as("fill: etcd", injected="fill etcd"),
    "corrupt": _as(*_ETCD_ENDS.faults, injected="member spoil master-2"),
    "lost-log": _as(*_ETCD_ENDS.faults, injected="member forget master-2"),
    "peer-lost": _ETCD_ENDS,
    "removed-alive": _as("remove: etcd, machine: master-2", injected="member remove master-2"),
    "learner-stuck": _as("remove: etcd, machine: master-2", injected="member learner master-2"),
    "members-differ": _DEAD_VOTER,
    "zombie-voters": _DEAD_VOTER,
    "members-ended": _as("fail: etcd", injected="kill etcd"),
    "diskless": _as("lose-disk: master-2", injected="member wipe master-2"),
    "misjoined": _as(injected="member misjoin master-2"),
    "second-cluster": _as(injected="member bootstrap master-2"),
    "late-heartbeats": _as(injected="throttle etcd master-1", said="say late-heartbeats master-1"),
    "slow-answers": _as(
        injected="throttle etcd master-1",
        said="say slow-answers master-1",
        but="it is not named once a member has told of a slow disk or of late heartbeats, as on a busy host",
    ),
    **_only_said("master-1", "etcd-mute", "too-few-started", "revision-back"),
    # Vault
    "sealed": _as("seal: vault, machine: master-2", injected="seal"),
    "audit-blocked": _as("block-audit: vault, for: 12m", said="say audit-blocked master-2"),
    "vaults-ended": _as("fail: vault", injected="kill vault"),
    "vault-ended": _as(
        injected="kill vault --machine master-2", but="only a watch names it here, as `ended`"
    ),
    "vault-peer": _as(injected="partition master-2 us-east-1"),
    "peers-unreached": _as(injected="partition master-2 us-east-1"),
    "vault-removed": _as("remove: vault, machine: master-2", injected="remove-peer master-2"),
    "removed-by-autopilot": _as("remove: vault, machine: master-2", said="say removed-by-autopilot master-2"),
    "uninitialized": _as(
        said="say uninitialized master-2",
        but="beside a server that is open it is taken for one that joins, as it should be",
    ),
    **_only_said("master-2", "keeper-away", "other-keys", "vault-loopback"),
    "disruptive-rejoin": _as(
        "pause: vault, machine: master-2, for: 30s", injected="pause vault --machine master-2"
    ),
    # machines
    "machine-lost": _MACHINE_LOST,
    "kernel-failed": _MACHINE_LOST._replace(said="say kernel-failed master-2"),
    "instance": _MACHINE_LOST,
    "terminated-by-person": _as("fail: master-2", injected="stop master-2"),
    "instance-impaired": _as(
        "pause: master-2", injected="pause master-2", said="say instance-impaired master-2"
    ),
    "machine-restarted": _as("restart: master-2", injected="restart master-2"),
    "machine-hangs": _as("pause: master-2", injected="pause master-2"),
    "stalled": _as("pause: etcd, machine: master-2, for: 20s", injected="pause etcd --machine master-2"),
    "place-lost": _as("fail: us-east-1a", injected="kill us-east-1a"),
    "disk-lost": _as("lose-disk: worker-1", injected="pull-disk worker-1"),
    "hardware": _as("lose-disk: worker-1", injected="lose-disk worker-1", said="say hardware worker-1"),
    "terminated-by-asg": _REPLACED._replace(said="say terminated-by-asg master-2"),
    "terminated-by-aws": _REPLACED,
    "no-instance": _as(
        "fail: master-2, for: 8h", "lose-disk: master-2, for: 8h", injected="no-capacity us-east-1b"
    ),
    "full-disk": _as(*_ETCD_ENDS.faults, injected="fill-disk master-2"),
    "ended": _ENDS_ONCE,
    "oom-kill": _ENDS_ONCE._replace(said="say oom-kill master-2"),
    "killed-by-oom-controller": _ENDS_ONCE._replace(said="say killed-by-oom-controller master-2"),
    "crash": _ETCD_ENDS,
    "process-lost": _as("fail: tron", injected=_POD_ENDS.injected),
    "open-files": _POD_ENDS,
    "certificate": _as(*_ETCD_ENDS.faults, injected="member expire master-2"),
    "clock-skew": _as(*_NO_KUBELET.faults, said="skew worker-1"),
    "not-yet-valid": _as(*_ETCD_ENDS.faults, injected="member early master-2"),
    "clock-step": _as(*_NO_KUBELET.faults, said="say clock-step worker-1"),
    "ports-used-up": _NO_KUBELET._replace(said="say ports-used-up worker-1"),
    "throttled": _as(
        "pause: kubernetes-api, machine: master-1, for: 5m",
        injected="throttle etcd master-1",
        but=_BY_METRICS,
    ),
    "overload": _as("pause: kubernetes-api, machine: master-1, for: 5m", said="say overload worker-1"),
    "connections-full": _LOSSY._replace(said="say connections-full worker-1"),
    "small-skew": _as(said="skew worker-2 --seconds 3"),
    "certificate-name": _as(injected="member misname master-2"),
    "certificate-authority": _as(injected="member disown master-2"),
    "certificate-shown": _as(
        injected="member disown master-2", but="it is named only where the logs of the others are missing"
    ),
    "killed": _as(
        injected="restart tron --machine worker-3",
        but="the pods here do not say when a container ended, so it is not named",
    ),
    "filesystem": _as(said="say filesystem worker-2"),
    "limit": _as(said="say limit worker-1"),
    # network
    "cut-apart": _as("partition: [[us-east-1], [dc-1]]", injected="partition us-east-1 dc-1"),
    "one-way-path": _as(
        "partition: [[us-east-1a], [us-east-1b]], direction: forward",
        injected="partition us-east-1a us-east-1b --direction forward",
    ),
    "slow-path": _as("degrade: [us-east-1, dc-1], latency: 200ms", injected="delay us-east-1 dc-1 200ms"),
    "mesh-pair-down": _as("partition: [[master-1], [worker-1]]", injected="partition master-1 worker-1"),
    "mesh-down": _as(
        "partition: [[worker-1], [master-1, master-2, master-3, worker-2, worker-3]]",
        injected="partition worker-1 us-east-1",
    ),
    "timeout": _as("partition: [[master-1], [worker-1]]", injected="partition master-1 worker-1"),
    "mtu": _as("narrow: [us-east-1, dc-1]", injected="narrow us-east-1 dc-1"),
    "dns": _NO_KUBELET._replace(said="say dns worker-1"),
    "provider-away": _as("fail: omni", injected="kill omni"),
    "slow-way": _as(injected="delay worker-1 us-east-1 200ms", but=_BY_METRICS),
    "outside-away": _as(injected="kill discovery", said="say outside-away worker-1"),
    "talos-away": _as(injected="unlink worker-1"),
    "omni-link": _as(injected="unlink worker-1"),
    "name-gone": _as(said="say name-gone master-2"),
    **_only_said("worker-1", "dns-loop", "no-way-out", "no-answer"),
    # Kubernetes
    "kubelet-away": _as("fail: kubelet, machine: worker-1", injected="kill kubelet --machine worker-1"),
    "stale-connection": _NO_KUBELET._replace(said="say stale-connection worker-1"),
    "runtime-hangs": _NO_KUBELET,
    "deleted": _NO_NODE,
    "deleted-by-controller": _NO_NODE,
    "webhook": _NO_PODS._replace(said="say webhook worker-1"),
    "pod-security": _NO_PODS._replace(injected="restrict worker-1"),
    "addresses-used-up": _NO_PODS._replace(said="say addresses-used-up worker-3"),
    "no-place": _NO_PODS._replace(injected="cordon worker-3"),
    "api-away": _as(
        "fail: kubernetes-api, machine: master-1", injected="kill kubernetes-api --machine master-1"
    ),
    "evicted": _POD_ENDS,
    "ends-again": _POD_ENDS,
    "lease": _as(injected="partition worker-2 us-east-1", said="say lease worker-2"),
    "unhealthy": _as(injected="kill kubernetes-api --machine master-1", said="say unhealthy master-1"),
    "observation-gap": _as(
        injected="hide-metrics master-1",
        but="it takes a Prometheus that reads port 2381 of the masters, and `incident collect --prometheus`",
    ),
    **_only_said("master-1", "client-fault", "leads-no-more"),
    **_only_said("worker-3", "unknown-client", "network-plugin", "volume-held", "volume", "image"),
    **_only_said("worker-3", "runs-low", "probes-fail"),
    # chain nodes
    "unclean-shutdown": _as(
        "rewind: ethereum, by: 4d",
        injected="restart ethereum --machine worker-2",
        said="say unclean-shutdown worker-2",
    ),
    "missed-fork": _TOO_OLD._replace(said="say missed-fork worker-2"),
    "missed-upgrade": _TOO_OLD,
    "chain-stands": _as("halt: solana, for: 5h", injected="halt solana"),
    **_only_said("worker-1", "bad-block", "bad-snapshot", "duplicate-identity", "snapshot"),
    **_only_said("worker-3", "damaged-chain", "too-slow"),
}

_ENDS = (
    *(
        "oom-kill",
        "killed-by-oom-controller",
        "crash",
        "killed",
        "open-files",
        "limit",
        "evicted",
        "vault-ended",
    ),
    *("corrupt", "lost-log", "removed-alive", "full-disk", "damaged-chain", "missed-fork", "missed-upgrade"),
)
_REFUSED = ("certificate", "not-yet-valid", "certificate-name", "certificate-authority", "certificate-shown")
_NO_POD = (
    "pod-security",
    "no-place",
    "addresses-used-up",
    "network-plugin",
    "image",
    "volume",
    "volume-held",
)
BEHIND: dict[str, tuple[str, ...]] = {
    "machine-lost": (
        *("terminated-by-asg", "terminated-by-aws", "terminated-by-person", "instance", "instance-impaired"),
        *("kernel-failed", "hardware"),
    ),
    "machine-restarted": ("kernel-failed", "diskless"),
    "machine-hangs": ("stalled", "instance-impaired", "kernel-failed"),
    "disk-lost": ("hardware", "filesystem"),
    "slow-disk": ("hardware",),
    "ended": (*_ENDS, *_REFUSED, "misjoined", "second-cluster", "keeper-away", "other-keys"),
    "api-away": _ENDS,
    "slow-path": ("connections-full",),
    "process-lost": (*_ENDS, *_NO_POD, "unclean-shutdown", "bad-snapshot", "duplicate-identity"),
    "kubelet-away": ("stale-connection", "runtime-hangs", "dns", "name-gone", "ports-used-up"),
    "cut-apart": ("mesh-pair-down", "mtu"),
    "members-differ": ("zombie-voters",),
    "members-ended": (*_ENDS, *_REFUSED),
    "vaults-ended": _ENDS,
}
"""By a fault that a watch is held against: those that lines name, and that look like it from outside."""
