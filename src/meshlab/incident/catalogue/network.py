"""Faults of the network and the mesh, and of what connects through it."""

from __future__ import annotations

from meshlab.incident.catalogue.interface import API, CAUSE, LIKELY, NO_LEADER, SIGN, Advice, Fault

_CUT = (
    *("timeout", "peer-lost", "sealed", "chain-stands", "webhook", "pending", "provider-away", "dns"),
    *NO_LEADER,
    *API,
)

FAULTS = {
    "dns-loop": Fault(
        "{0} asks a name server that asks it again",
        ("dns", "crash", "unhealthy"),
        CAUSE,
        "kubectl -n kube-system get configmap coredns -o yaml",
        Advice(
            "let {0} ask a name server outside of the cluster: in its forward, or in the resolv.conf that the kubelet"
            " hands on",
            "a resolv.conf with 127.0.0.53 or the cluster's own address leads back to it",
            "do not only take the plugin loop out: it would ask itself until its memory is used up",
        ),
    ),
    "cut-apart": Fault(
        "{0} are cut apart",
        _CUT,
        LIKELY,
        "talosctl get kubespanpeerstatuses",
        Advice(
            "compare the byte counters of the peers at both ends, then the firewalls and routes between",
            "both places run, and each takes the other for dead",
            "do not replace machines: they are well",
        ),
    ),
    "slow-path": Fault(
        "the path between {0} is slow",
        _CUT,
        LIKELY,
        "mtr ADDRESS",
        Advice("measure delay and loss in both directions", "tunnels stay up, and every request waits"),
    ),
    "slow-way": Fault(
        "the network of {0} is slow",
        _CUT,
        LIKELY,
        "mtr ADDRESS",
        Advice(
            "look at the machine and the interface of {0}: what else sends there, and what shapes or drops packets",
            "it answers as quickly as ever, and all that goes to it waits on the way",
            "do not restart those that call it: they only wait",
        ),
    ),
    "no-way-out": Fault(
        "{0} has no way into the network",
        (*_CUT, "refused"),
        CAUSE,
        "talosctl -n {0} get links,addresses,routes",
        Advice(
            "look on its console: is there an interface, is it up, has it an address and a default route? A new kernel"
            " may lack the driver of its card",
            "nothing that it asks for can be reached from there, however well it runs",
            "do not look for the fault at those whom it asks",
        ),
    ),
    "provider-away": Fault(
        "{0} is away",
        ("unhealthy",),
        LIKELY,
        "curl -sI https://{0}",
        Advice(
            "wait, and change nothing through it",
            "what runs goes on without it; new machines and changes wait",
            "do not reboot machines whose disks it unlocks",
        ),
    ),
    "outside-away": Fault(
        "{0}, outside of the cluster, is not reached",
        ("unhealthy", "lease", "sealed", "pending", "timeout", "clock-skew", "certificate"),
        LIKELY,
        "curl -sI https://ADDRESS",
        Advice(
            "see on its status page and from another network whether it is away, or only cut off from here",
            "what runs goes on without it, and what asks it waits",
            "do not restart machines that need it to start",
        ),
    ),
    "no-answer": Fault(
        "{0} gets no answer from others",
        ("unhealthy", "lease"),
        SIGN,
        "nc -vz ADDRESS PORT",
        Advice(
            "see whether the other end runs, and whether a firewall or a policy stands between",
            "a time-out tells of the way, a refusal of the other end",
        ),
    ),
    "talos-away": Fault(
        "{0} runs, and its Talos API is not reached",
        (),
        CAUSE,
        "omnictl get machinestatuslinks; without Omni: nc -vz ADDRESS 50000",
        Advice(
            "look at the way to Talos on {0}: its tunnel to Omni, or what stands before its port 50000",
            "its pods answer through Kubernetes; of its etcd and its disks nothing is seen meanwhile",
            "do not replace or reset {0}, nor remove its member",
        ),
    ),
    "omni-link": Fault(
        "Omni has no tunnel to {0}",
        ("unhealthy", "provider-away", "timeout"),
        CAUSE,
        "omnictl get machinestatuslinks",
        Advice(
            "see whether the machine reaches Omni's address for machines (UDP 50180, or 443 by gRPC), then restart it",
            "the machine dials, and Omni waits for it; its cluster runs without Omni",
            "do not remove the machine from its cluster",
        ),
    ),
    "dns": Fault(
        "{0} cannot resolve names",
        (*_CUT, "crash"),
        LIKELY,
        "kubectl -n kube-system get pods -l k8s-app=kube-dns -o wide",
        Advice(
            "ask the name server for the same name from another pod and from the machine itself",
            "who is reached by name is away without one, however well it runs",
            "do not restart those who are looked for: they are well",
        ),
    ),
    "name-gone": Fault(
        "{0} asks for a name that there is not",
        ("peer-lost", "timeout"),
        SIGN,
        "kubectl get endpoints -A",
        Advice(
            "see whether the pod with this name runs",
            "a pod of a StatefulSet has its name only while it does",
        ),
    ),
    "one-way-path": Fault(
        "{0} is reached one way only",
        _CUT,
        CAUSE,
        "nc -vz {0} 8201",
        Advice(
            "open the way to {0} (Vault: port 8201), or have it advertise an address that the others reach",
            "it reaches the others, so it looks well from there",
        ),
    ),
    "mtu": Fault(
        "large packets are lost on {0}",
        _CUT,
        CAUSE,
        "ping -M do -s 1400 ADDRESS",
        Advice(
            "give the pods' interfaces no larger MTU than the path takes",
            "what is larger vanishes without a word: small requests work, long answers hang",
        ),
    ),
    "mesh-pair-down": Fault(
        "{0} have no tunnel between them",
        _CUT,
        CAUSE,
        "talosctl get kubespanpeerstatuses",
        Advice(
            "filter the endpoints that KubeSpan advertises (machine.network.kubespan.filters.endpoints) to those that"
            " others reach",
            "it tries one endpoint after the other, and most are reached from nowhere else",
        ),
    ),
    "mesh-down": Fault(
        "{0} has no tunnel at all",
        _CUT,
        CAUSE,
        "talosctl -n {0} get kubespanpeerstatuses",
        Advice(
            "look at the firewall of {0} for UDP 51820",
            "every peer is away for it, so the fault is near to it",
        ),
    ),
    "timeout": Fault(
        "{0} do not reach each other",
        _CUT,
        LIKELY,
        "talosctl get kubespanpeerstatuses",
        Advice("capture packets at both ends", "which way is lost shows only there"),
    ),
}
