"""Faults of etcd: its disks, its database, its members."""

from __future__ import annotations

from meshlab.incident.catalogue.interface import API, CAUSE, LIKELY, NO_LEADER, SIGN, Advice, Fault

FAULTS = {
    "slow-disk": Fault(
        "the disk of {0} is slow",
        (*NO_LEADER, *API, "peer-lost", "timeout", "hardware", "stalled"),
        CAUSE,
        "talosctl -n {0} read /proc/pressure/io",
        Advice(
            "take load off the disk of {0}, or give etcd one of its own that syncs 99 of 100 writes within 10 ms",
            "a leader sends its heartbeats late while it waits for its disk, and is deposed",
            "do not only raise the election time-out: every write of the API goes on waiting",
        ),
    ),
    "late-heartbeats": Fault(
        "{0} leads late: its disk is slow, or its processor busy",
        (*NO_LEADER, *API, "peer-lost", "timeout"),
        LIKELY,
        "talosctl -n {0} read /proc/pressure/io",
        Advice(
            "look at the pressure on disk and processor of {0}, and take away what competes with etcd",
            "a leader writes to its disk before it sends its heartbeats, and is deposed when they come late",
            "do not only raise the election time-out: every write of the API goes on waiting",
        ),
    ),
    "slow-answers": Fault(
        "{0} answers slowly",
        (*NO_LEADER, *API, "timeout", "unhealthy"),
        SIGN,
        "talosctl -n {0} read /proc/pressure/io",
        Advice(
            "look at the pressure on its disk and its processor, and for who asks for much at once",
            "each write waits until most members have it on their disks, and a large list keeps all others waiting",
            "do not only raise the time-outs of who asks",
        ),
    ),
    "nospace": Fault(
        "{0} is full and refuses writes",
        (*API, "audit-blocked", "crash"),
        CAUSE,
        "talosctl etcd alarm list",
        Advice(
            "compact, defragment the members one at a time (the leader last), then disarm the alarm; then raise the"
            " quota",
            "compaction alone gives nothing back to the disk, and the alarm stays until it is disarmed",
            "do not defragment all members at once: each stands still meanwhile",
        ),
    ),
    "corrupt": Fault(
        "the data of {0} are damaged",
        (*NO_LEADER, *API, "crash", "peer-lost", "diskless"),
        CAUSE,
        "talosctl -n {0} logs etcd",
        Advice(
            "take {0} out of the members, wipe its EPHEMERAL partition and let it join anew",
            "it gets a sound copy from the others",
            "do not restore a snapshot while the others have a quorum",
        ),
    ),
    "lost-log": Fault(
        "{0} lost its data and came back as the member that it was",
        (*NO_LEADER, *API, "crash", "peer-lost", "diskless"),
        CAUSE,
        "talosctl -n {0} logs etcd",
        Advice(
            "remove {0} from the members of etcd, wipe its EPHEMERAL partition and let it join as a new one",
            "the others count on what it had acknowledged, and it does not know of it any more",
            "do not start it again with its old identity, and restore no snapshot while the others have a quorum",
        ),
    ),
    "misjoined": Fault(
        "{0} is configured for another membership than etcd has",
        (*NO_LEADER, *API, "crash", "peer-lost", "membership", "diskless"),
        CAUSE,
        "talosctl etcd members",
        Advice(
            "hold its initial cluster against the list of members; remove its old entry, wipe its data, let it join",
            "etcd starts a member only where both lists are the same, and once only",
            "do not start it with --force-new-cluster: that makes a second cluster",
        ),
    ),
    "removed-alive": Fault(
        "{0} was removed from etcd's members while it ran",
        ("crash", "peer-lost", "membership", *NO_LEADER, *API),
        CAUSE,
        "talosctl -n {0} etcd members",
        Advice(
            "wipe EPHEMERAL of {0} alone (talosctl -n {0} reset --system-labels-to-wipe=EPHEMERAL --graceful=false"
            " --reboot): it joins anew",
            "its old data belong to a member that is no more, so its etcd ends each time it starts",
            "do not bootstrap it, and restore no snapshot: the others have the data",
        ),
    ),
    "zombie-voters": Fault(
        "members that were removed long ago vote again since {0} was upgraded",
        ("peer-lost", "membership", *NO_LEADER, *API),
        CAUSE,
        "talosctl -n {0} etcd members",
        Advice(
            "go back with {0} to the etcd that it had, upgrade all members to 3.5.26 first, then remove the dead ones",
            "etcd 3.6 reads its members from the v3 store, where older versions left removed ones",
            "do not upgrade a second member: the dead voters count for the quorum",
        ),
    ),
    "members-differ": Fault(
        "the members of {0} are others than those that run",
        ("peer-lost", *NO_LEADER, *API),
        LIKELY,
        "talosctl etcd members",
        Advice(
            "remove who is not there any more, one at a time, before anybody is added",
            "each dead voter counts for the quorum",
        ),
    ),
    "too-few-started": Fault(
        "{0} refuses to change its members: too few of them run",
        ("membership", "crash", "unhealthy"),
        LIKELY,
        "talosctl etcd members",
        Advice(
            "start the members that are listed and do not run, or remove them first; a member that is the only one"
            " cannot leave, so upgrade its machine in place",
            "etcd lets nobody come or go where the rest could not decide any more",
            "do not wipe a machine that holds the only copy",
        ),
    ),
    "second-cluster": Fault(
        "there is a second cluster of {0}",
        ("peer-lost", "membership", *NO_LEADER, *API),
        CAUSE,
        "talosctl etcd members",
        Advice(
            "find out which has the data; wipe EPHEMERAL of the machines of the other and let them join",
            "somebody bootstrapped a second time, or restored another cluster's data",
            "do not bootstrap again",
        ),
    ),
    "learner-stuck": Fault(
        "{0} stays a learner",
        ("membership", "unhealthy"),
        CAUSE,
        "talosctl -n {0} etcd members",
        Advice(
            "promote {0}, or remove it and let it join again, before anybody else joins",
            "etcd takes one learner at a time, and a learner has no vote",
            "do not bootstrap {0}",
        ),
    ),
    "diskless": Fault(
        "{0} has an empty disk",
        ("peer-lost", "membership", "sealed", *NO_LEADER, *API),
        LIKELY,
        "talosctl -n {0} etcd status",
        Advice(
            "remove the old member {0} from etcd and Vault first, then let it join anew",
            "it comes with nothing, and the member whose place it takes still counts for the quorum",
            "do not bootstrap it",
        ),
    ),
    "members-ended": Fault(
        "{0} ended on all its machines",
        ("crash", "peer-lost", *NO_LEADER, *API),
        LIKELY,
        "talosctl -n MASTER logs etcd",
        Advice(
            "read the last lines of one member, and take back what all of them were given last",
            "members do not end together by chance: they share their settings, certificates and release",
            "do not restore a snapshot, and wipe no member: their data are there",
        ),
    ),
    "etcd-mute": Fault(
        "{0} takes no writes",
        (*NO_LEADER, *API, "timeout"),
        SIGN,
        "talosctl etcd status",
        Advice(
            "see how many members answer, how quickly, and whether they agree on their leader",
            "reads may go on meanwhile: they need no quorum everywhere",
            "do not remove members while too few answer",
        ),
    ),
    "revision-back": Fault(
        "{0} knows older versions only than its clients have seen",
        ("unhealthy", "timeout"),
        LIKELY,
        "kubectl get --raw /readyz?verbose",
        Advice(
            "where etcd was restored: start all API servers anew, then controllers and kubelets; else see which API"
            " server lags behind",
            "clients wait for a version that comes much later, or never",
            "do not restore once more without raising the revision (etcdutl snapshot restore --bump-revision)",
        ),
    ),
    "peer-lost": Fault(
        "{0} is away",
        (*NO_LEADER, *API),
        SIGN,
        "talosctl -n {0} services",
        Advice(
            "find out whether {0} is off, its etcd has ended, or only the way there is cut",
            "the others say that they do not reach it, and cannot say why",
            "do not restart another member meanwhile",
        ),
    ),
}
