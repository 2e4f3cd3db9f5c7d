"""Faults of machines, their clocks and their processes."""

from __future__ import annotations

from meshlab.incident.catalogue.interface import API, CAUSE, LIKELY, NO_LEADER, SIGN, Advice, Fault

_GONE = (
    "peer-lost",
    "sealed",
    "instance",
    "diskless",
    "disruptive-rejoin",
    "unclean-shutdown",
    "mesh-down",
    *NO_LEADER,
    *API,
)

FAULTS = {
    "machine-lost": Fault(
        "{0} is lost",
        _GONE,
        LIKELY,
        "talosctl -n {0} version",
        Advice(
            "give {0} its power back, or replace it; then unseal its Vault pod",
            "its votes count for the quorums of etcd and Vault as long as it is a member",
            "do not restart another master meanwhile",
        ),
    ),
    "machine-restarted": Fault(
        "{0} was restarted",
        _GONE,
        LIKELY,
        "talosctl -n {0} dmesg",
        Advice(
            "unseal its Vault pod, and see why it was restarted", "a Shamir-sealed server waits for people"
        ),
    ),
    "machine-hangs": Fault(
        "{0} hangs",
        _GONE,
        LIKELY,
        "talosctl -n {0} dmesg",
        Advice("look at its console, then restart it", "it has power, and does nothing"),
    ),
    "place-lost": Fault(
        "{0} is lost",
        _GONE,
        LIKELY,
        "aws ec2 describe-instance-status --include-all-instances",
        Advice(
            "look at the provider's health page; see to it that the other places keep their quorums",
            "everything in a place goes with it",
            "do not restart a master of another place",
        ),
    ),
    "full-disk": Fault(
        "a disk of {0} is full",
        (
            "crash",
            "chain-stands",
            "audit-blocked",
            "unhealthy",
            "evicted",
            "pending",
            "corrupt",
            "chain-behind",
        ),
        CAUSE,
        "df -h",
        Advice(
            "make room or enlarge the volume, then start again what had stopped",
            "what cannot write ends, or stands and does not go on by itself",
            "do not delete files of a database by hand",
        ),
    ),
    "hardware": Fault(
        "{0} has a broken disk, memory or processor",
        ("slow-disk", "crash", "corrupt", "stalled", "peer-lost", "chain-stands", *NO_LEADER, *API),
        LIKELY,
        "talosctl -n {0} dmesg",
        Advice(
            "take {0} out of service and replace what is broken (on AWS: stop and start the instance)",
            "what is written there may not be what is read",
            "do not copy its data to others without a check",
        ),
    ),
    "filesystem": Fault(
        "a file system of {0} is damaged",
        ("crash", "corrupt", "diskless", "unhealthy", "peer-lost", "chain-stands", *NO_LEADER),
        LIKELY,
        "talosctl -n {0} dmesg",
        Advice(
            "unmount and repair it (xfs_repair, fsck); on Talos wipe EPHEMERAL of {0} alone and let it join anew",
            "a hard end of the machine damages it; where that happens again, look at the disk",
            "do not wipe it while it holds the only copy of something",
        ),
    ),
    "stalled": Fault(
        "{0} stood still for a while",
        ("slow-disk", "peer-lost", "timeout", "crash", *NO_LEADER, *API),
        LIKELY,
        "talosctl -n {0} dmesg",
        Advice(
            "see whether its host was overloaded or moved it, and what it waited for",
            "who stands still sends no heartbeats, and the others take it for dead",
        ),
    ),
    "ended": Fault(
        "a program of {0} ended by itself",
        ("unhealthy", "peer-lost", "sealed", "chain-stands", *NO_LEADER),
        SIGN,
        "talosctl -n {0} services",
        Advice(
            "read the last words of what ended on {0}, and what stood before them",
            "it is started again and may meet the same",
        ),
    ),
    "disk-lost": Fault(
        "the data disk of {0} is lost",
        ("chain-stands", "crash"),
        LIKELY,
        "talosctl -n {0} get disks",
        Advice("replace the disk; its chain node syncs anew", "what was on it is nowhere else"),
    ),
    "process-lost": Fault(
        "the process of {0} is lost",
        ("chain-stands", "unhealthy"),
        LIKELY,
        "kubectl -n chains get pods",
        Advice("read the last lines that it wrote", "it is started again and may meet the same"),
    ),
    "clock-skew": Fault(
        "the clock of {0} is off",
        ("certificate", "unhealthy", "peer-lost"),
        CAUSE,
        "talosctl -n {0} time",
        Advice(
            "see to it that {0} reaches its time server, and that all machines have the same one",
            "certificates are valid from a moment on, and {0} takes them for not yet valid",
            "do not issue the certificates anew: they are valid as soon as the clocks agree",
        ),
    ),
    "small-skew": Fault(
        "the clock of {0} is off by a little",
        (),
        SIGN,
        "talosctl -n {0} time",
        Advice(
            "see to it that {0} reaches its time server",
            "it harms nobody yet, and makes logs hard to compare",
        ),
    ),
    "not-yet-valid": Fault(
        "the clock of {0} is behind that of who made a certificate",
        ("certificate", "unhealthy", "peer-lost"),
        CAUSE,
        "talosctl -n {0} time",
        Advice(
            "see to it that {0} and who signs reach the same time server",
            "certificates are valid from a moment on, and {0} takes this one for not yet valid",
            "do not issue it anew where {0} is behind: it is valid as soon as the clocks agree",
        ),
    ),
    "clock-step": Fault(
        "the clock of {0} was set",
        ("certificate", "lease", *NO_LEADER),
        LIKELY,
        "talosctl -n {0} time",
        Advice("see why {0} was so far off before", "leases and certificates go by the clock"),
    ),
    "certificate": Fault(
        "a certificate is refused by {0}",
        ("peer-lost", *NO_LEADER, *API),
        LIKELY,
        "openssl s_client -connect {0}:2379",
        Advice(
            "issue the certificate anew, and see which else expire soon",
            "who refuses it answers nobody that shows it",
        ),
    ),
    "certificate-name": Fault(
        "a certificate that {0} is shown is made for other names",
        ("peer-lost", "sealed", "membership", *NO_LEADER, *API),
        CAUSE,
        "openssl s_client -connect ADDRESS | openssl x509 -noout -ext subjectAltName",
        Advice(
            "issue it anew with the name that is asked for, or give each machine its own certificate back",
            "it is valid, and says that it belongs to somebody else",
            "do not turn verification off: whoever answers would be believed",
        ),
    ),
    "certificate-shown": Fault(
        "others refuse the certificate of {0}",
        ("peer-lost", "membership", *NO_LEADER, *API),
        LIKELY,
        "openssl s_client -showcerts -connect {0}:2379",
        Advice(
            "look into the logs of those who refuse it: it expired, has another name, or is of another authority",
            "machines whose secrets were made apart never trust each other",
        ),
    ),
    "certificate-authority": Fault(
        "{0} does not know who signed the certificate that it is shown",
        ("peer-lost", "sealed", "membership", *NO_LEADER, *API),
        CAUSE,
        "openssl s_client -showcerts -connect ADDRESS",
        Advice(
            "give {0} the certificate of the authority, or let the other end show its whole chain",
            "a certificate is worth as much as who signed it, and {0} was not told of them",
            "do not turn verification off: whoever answers would be believed",
        ),
    ),
    "killed-by-oom-controller": Fault(
        "Talos' out-of-memory controller killed pods on {0}",
        (*API, "crash"),
        CAUSE,
        "talosctl -n {0} get oomactions",
        Advice(
            "raise or disable the trigger expression of OOMConfig, or upgrade Talos; look at the disk I/O of {0}",
            "the controller goes by pressure, which busy disks raise while memory is free",
        ),
    ),
    "kernel-failed": Fault(
        "the kernel of {0} failed",
        (
            "crash",
            "unclean-shutdown",
            "oom-kill",
            "stalled",
            "chain-stands",
            "sealed",
            "peer-lost",
            *NO_LEADER,
            *API,
        ),
        CAUSE,
        "talosctl -n {0} dmesg",
        Advice(
            "look its first words up in the notes of newer kernels, upgrade it, and test the memory if none knows them",
            "it fails again where nothing else changes",
        ),
    ),
    "oom-kill": Fault(
        "{0} ran out of memory, and the kernel killed a program",
        ("crash", "unclean-shutdown", "chain-stands", "sealed", "peer-lost", *NO_LEADER, *API),
        CAUSE,
        "talosctl dmesg",
        Advice(
            "see what grew before it was killed; give it more memory, or start it from a fresh snapshot",
            "it is killed again after the same time where nothing else changes",
        ),
    ),
    "crash": Fault(
        "a program on {0} ends again and again",
        ("unhealthy", "peer-lost", "sealed", *NO_LEADER),
        LIKELY,
        "talosctl -n {0} services",
        Advice("read the last lines that it wrote before it ended", "it is started again and meets the same"),
    ),
    "killed": Fault(
        "{0} was killed",
        ("unclean-shutdown", "chain-stands", "unhealthy", "peer-lost", "sealed", *NO_LEADER),
        LIKELY,
        "kubectl get events -A",
        Advice("find out who killed it", "a process does not get SIGKILL by itself"),
    ),
    "limit": Fault(
        "{0} ran into a limit of its system",
        ("crash", "chain-stands", "unclean-shutdown"),
        CAUSE,
        "sysctl vm.max_map_count fs.nr_open",
        Advice(
            "raise the limit and start {0} again",
            "the kernel calls it a lack of memory, however much is free",
        ),
    ),
    "open-files": Fault(
        "a program of {0} may open no more files or watches",
        ("crash", "unhealthy", "pending"),
        CAUSE,
        "sysctl fs.inotify.max_user_instances fs.inotify.max_user_watches fs.file-max",
        Advice(
            "raise fs.inotify.max_user_instances and max_user_watches (on Talos: machine.sysctls), and how many files"
            " the program itself may open",
            "each container takes some of them, and the default is 128 for all",
        ),
    ),
    "connections-full": Fault(
        "the kernel of {0} has no room for more connections and drops packets",
        ("timeout", "unhealthy", "dns", "lease", "peer-lost", *NO_LEADER, *API),
        CAUSE,
        "sysctl net.netfilter.nf_conntrack_count net.netfilter.nf_conntrack_max",
        Advice(
            "raise the limit (net.netfilter.nf_conntrack_max, or net.ipv4.neigh.default.gc_thresh3), and find who opens"
            " so many",
            "new connections fail at random, and those that are open go on",
        ),
    ),
    "ports-used-up": Fault(
        "{0} has no local ports left for new connections",
        ("timeout", "crash", *API),
        CAUSE,
        "talosctl -n {0} read /proc/sys/net/ipv4/ip_local_port_range",
        Advice(
            "find who opens so many connections (talosctl -n {0} netstat), or widen net.ipv4.ip_local_port_range",
            "each connection to one address takes a port, and keeps it for a minute after it is closed",
        ),
    ),
    "overload": Fault(
        "{0} is asked for more than it can do",
        ("timeout", *NO_LEADER, *API),
        LIKELY,
        "kubectl top nodes",
        Advice("find who asks so much", "answers come late for everybody"),
    ),
    "throttled": Fault(
        "{0} has used up the processor that it may use",
        ("slow", "timeout", "crash", *NO_LEADER, *API),
        CAUSE,
        "kubectl top pods -A --containers",
        Advice(
            "see what it computes; where that is its work, raise its limit",
            "a program at its limit stands still for the rest of each period, and all that call it wait",
        ),
    ),
    "instance-impaired": Fault(
        "the instance of {0} is impaired",
        _GONE,
        CAUSE,
        "aws ec2 describe-instance-status --include-all-instances",
        Advice(
            "drain {0}, then stop it and start it again: it comes up on another host",
            "its host is broken, and a reboot keeps it there",
            "do not wait for the announced time if it is a member of etcd or Vault",
        ),
    ),
    "terminated-by-asg": Fault(
        "its Auto Scaling group ended {0}",
        _GONE,
        CAUSE,
        "aws autoscaling describe-scaling-activities",
        Advice(
            "remove {0} from etcd's members before a new one is added; suspend AZRebalance, ReplaceUnhealthy and"
            " Terminate",
            "a group takes a member for one of many; the new instance is none until it is let in",
            "do not end another instance meanwhile",
        ),
    ),
    "terminated-by-person": Fault(
        "somebody ended {0}",
        _GONE,
        CAUSE,
        "aws cloudtrail lookup-events",
        Advice(
            "remove {0} from etcd's members before a new one is added", "its vote still counts for the quorum"
        ),
    ),
    "terminated-by-aws": Fault(
        "AWS ended {0}",
        _GONE,
        CAUSE,
        "aws ec2 describe-instance-status --include-all-instances",
        Advice(
            "remove {0} from etcd's members before a new one is added", "its vote still counts for the quorum"
        ),
    ),
    "no-instance": Fault(
        "AWS starts no instance for {0}",
        ("pending", "unhealthy"),
        LIKELY,
        "aws autoscaling describe-scaling-activities",
        Advice(
            "without capacity: allow another size or zone; at a limit: have the quota raised; Client.InternalError or a"
            " KMS key: let the role of the Auto Scaling group use the key of its disks (kms:CreateGrant)",
            "a group tries again by itself, and meets the same",
            "do not end instances that run, to have them replaced",
        ),
    ),
    "instance": Fault(
        "the instance of {0} is off",
        _GONE,
        LIKELY,
        "aws cloudtrail lookup-events",
        Advice("start it again, or replace it", "what the evidence does not say is who ended it"),
    ),
}
