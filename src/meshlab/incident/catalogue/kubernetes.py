"""Faults of Kubernetes, and of its clients."""

from __future__ import annotations

from meshlab.incident.catalogue.interface import CAUSE, LIKELY, SIGN, Advice, Fault

FAULTS = {
    "deleted-by-controller": Fault(
        "a controller deleted the Node object of {0}",
        ("lease", "unhealthy"),
        CAUSE,
        "kubectl get node {0}",
        Advice(
            "restart the kubelet of {0} (talosctl -n {0} service kubelet restart)",
            "a kubelet registers its node once, when it starts",
            "do not replace the machine: it is well",
        ),
    ),
    "deleted": Fault(
        "{0} was deleted from Kubernetes",
        ("lease", "unhealthy"),
        LIKELY,
        "kubectl get node {0}",
        Advice("restart the kubelet of {0}", "a kubelet registers its node once, when it starts"),
    ),
    "unknown-client": Fault(
        "the API does not know {0}",
        ("unhealthy", "lease", "pending"),
        LIKELY,
        "kubectl get csr",
        Advice(
            "read in the log of the API server why it is refused; after a change of the authority reboot the machine:"
            " as it starts, Talos throws away a kubelet's certificate that no accepted authority signed",
            "it is answered as anybody is, and may do nothing",
            "do not give system:anonymous more rights",
        ),
    ),
    "client-fault": Fault(
        "clients of {0} cannot use what serves others",
        ("unhealthy", "lease", "crash", "certificate"),
        CAUSE,
        "kubectl get --raw /readyz?verbose",
        Advice(
            "bring back the member of etcd that is away, or start the API servers without it in --etcd-servers",
            "their client wants the certificate of the first endpoint, whichever member answers",
            "do not touch etcd: it has a quorum",
        ),
    ),
    "kubelet-away": Fault(
        "the kubelet of {0} hangs or does not run",
        ("lease", "unhealthy", "pending"),
        CAUSE,
        "talosctl -n {0} service kubelet",
        Advice(
            "restart the kubelet of {0} (talosctl -n {0} service kubelet restart) within 5 min",
            "its pods run on, but none that ends is started again; later they are told to go, end when it is back, and"
            " start anew: those of Vault sealed",
            "do not delete its pods by force: they still run, and a second one would write beside them",
        ),
    ),
    "lease": Fault(
        "the kubelet of {0} cannot renew its lease",
        ("unhealthy",),
        LIKELY,
        "talosctl -n {0} logs kubelet",
        Advice(
            "restart the kubelet of {0}",
            "it may hold a connection that died without a word, for up to 15 minutes",
        ),
    ),
    "stale-connection": Fault(
        "the kubelet of {0} uses a connection that is closed",
        ("unhealthy", "lease"),
        CAUSE,
        "talosctl -n {0} logs kubelet",
        Advice(
            "restart the kubelet of {0}, and upgrade Kubernetes: newer ones notice by themselves",
            "its client does not see that the connection is dead, and opens no other",
            "do not replace the machine, and do not touch the API servers: they are well",
        ),
    ),
    "api-away": Fault(
        "{0} does not answer",
        ("lease", "unhealthy"),
        SIGN,
        "talosctl -n MASTER service kubelet; crictl ps -a --name kube-apiserver",
        Advice(
            "see whether an API server runs behind that address, and what it said when it ended",
            "machines and pods go on, and nobody can tell Kubernetes so",
            "do not delete the nodes: they come back with it",
        ),
    ),
    "leads-no-more": Fault(
        "{0} lost the lease by which it leads",
        (),
        SIGN,
        "kubectl -n kube-system get leases",
        Advice("see why the API did not answer it in time", "it ends by itself, and another one leads"),
    ),
    "webhook": Fault(
        "a webhook does not answer {0}",
        ("lease", "pending", "timeout", "unhealthy", "crash"),
        LIKELY,
        "kubectl get validatingwebhookconfigurations,mutatingwebhookconfigurations",
        Advice(
            "delete the webhook's configuration (not its program), bring its pods back, then configure it anew"
            " without kube-system and leases",
            "the API server asks it before it writes, and waits for it each time",
            "do not restart the control plane: its controllers wait for the same webhook",
        ),
    ),
    "runtime-hangs": Fault(
        "the container runtime of {0} hangs",
        ("unhealthy", "lease", "pending"),
        LIKELY,
        "talosctl -n {0} logs cri",
        Advice(
            "look for what its runtime waits for (a dead network volume, a full or slow disk), then restart {0}",
            "the kubelet knows of its pods only what the runtime says",
            "do not delete its pods by force: they may still run and write",
        ),
    ),
    "network-plugin": Fault(
        "the network plugin gives {0} no network",
        ("pending", "unhealthy", "dns", "sealed"),
        LIKELY,
        "kubectl -n kube-system get pods -o wide",
        Advice(
            "read the last lines of the network plugin's own pod on that machine",
            "it writes the configuration without which no pod gets an address",
            "do not delete pods that run: they would come back without a network",
        ),
    ),
    "addresses-used-up": Fault(
        "there is no address left for {0}",
        ("pending",),
        CAUSE,
        "kubectl get nodes -o custom-columns=NAME:.metadata.name,CIDR:.spec.podCIDR",
        Advice(
            "free addresses of pods that are gone, or give the node a larger range",
            "each node has a range of its own, however empty the others are",
        ),
    ),
    "volume-held": Fault(
        "a volume of {0} is still held by another node",
        ("pending", "chain-stands", "sealed"),
        LIKELY,
        "kubectl get volumeattachments",
        Advice(
            "make sure that the old node is off, then taint it node.kubernetes.io/out-of-service, or wait six minutes",
            "a disk is taken from a node that does not answer only when nobody can write to it any more",
            "do not detach it by force while the old node may run: two writers destroy its data",
        ),
    ),
    "volume": Fault(
        "a volume of {0} is not mounted",
        ("chain-stands", "sealed"),
        LIKELY,
        "kubectl describe pod {0}",
        Advice("read why the volume is not mounted", "a container starts when all its volumes are there"),
    ),
    "image": Fault(
        "an image for {0} is not to be had",
        ("unhealthy",),
        LIKELY,
        "kubectl describe pod {0}",
        Advice(
            "see whether the image exists and the registry answers from that machine",
            "who runs already has it",
        ),
    ),
    "pod-security": Fault(
        "Pod Security does not admit {0}",
        ("unhealthy", "pending"),
        CAUSE,
        "kubectl get namespaces -L pod-security.kubernetes.io/enforce",
        Advice(
            "give the pod what the refusal asks for, or give its namespace back the level that it had",
            "a level is held against new pods only, so it shows when one is made anew",
            "do not delete pods of that namespace that still run: they would not come back",
        ),
    ),
    "no-place": Fault(
        "no node has a place for {0}",
        ("unhealthy",),
        SIGN,
        "kubectl describe pod {0}",
        Advice(
            "see what each node lacks, or whether nodes are away", "the scheduler says why each is refused"
        ),
    ),
    "runs-low": Fault(
        "{0} runs low on disk, memory or processes",
        ("evicted", "pending", "unhealthy", "crash"),
        LIKELY,
        "kubectl describe node {0}",
        Advice(
            "find what grows there (du, kubectl top pods), and move or limit it",
            "the kubelet deletes images first, and then sends pods away, those above their requests before others",
        ),
    ),
    "evicted": Fault(
        "a node ran low and sent pods away: {0}",
        ("pending", "unhealthy", "sealed", "chain-stands"),
        LIKELY,
        "kubectl describe nodes",
        Advice(
            "find what fills the disk or the memory of the node, and give it a limit",
            "the kubelet ends pods before the machine itself suffers",
            "do not delete volumes to make room",
        ),
    ),
    "ends-again": Fault(
        "containers of {0} end again and again",
        ("pending", "unhealthy"),
        SIGN,
        "kubectl logs --previous {0}",
        Advice("read the last lines that it wrote before it ended", "it is started again and meets the same"),
    ),
    "probes-fail": Fault(
        "{0} does not pass its probes",
        (),
        SIGN,
        "kubectl describe pod {0}",
        Advice(
            "see what it was busy with; if it is only slow, give it more processor time or its probes a longer timeout",
            "a liveness probe that fails has it restarted, and it begins anew",
        ),
    ),
    "unhealthy": Fault(
        "checks of {0} fail",
        (),
        SIGN,
        "kubectl get --raw /readyz?verbose",
        Advice("see which check fails, and on which machine", "others of its kind go on"),
    ),
    "observation-gap": Fault(
        "nothing was measured of {0}",
        (),
        SIGN,
        "up in Prometheus, over the gap",
        Advice(
            "find out why its metrics could not be read; trust no alert that began in that time",
            "an expression over missing data may fire by itself",
        ),
    ),
}
