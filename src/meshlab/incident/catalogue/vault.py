"""Faults of Vault and OpenBao."""

from __future__ import annotations

from meshlab.incident.catalogue.interface import CAUSE, LIKELY, NO_LEADER, SIGN, Advice, Fault

FAULTS = {
    "disruptive-rejoin": Fault(
        "{0} came back and deposed a leader that was well",
        NO_LEADER,
        CAUSE,
        "vault operator raft list-peers",
        Advice(
            "nothing now; upgrade to a version whose raft has pre-vote (hashicorp/raft 1.7)",
            "a follower that heard nothing for a while raises the term, and the leader steps down",
        ),
    ),
    "removed-by-autopilot": Fault(
        "{0} was removed from Vault's servers by autopilot",
        ("sealed", "unhealthy"),
        CAUSE,
        "vault operator raft autopilot get-config",
        Advice(
            "raise dead_server_last_contact_threshold above the time that a snapshot takes; then wipe the raft data of"
            " {0} and let it join again",
            "a server that installs a snapshot sends no heartbeats, and is taken for dead",
        ),
    ),
    "vault-removed": Fault(
        "{0} was removed from Vault's servers",
        ("sealed", "unhealthy"),
        LIKELY,
        "vault operator raft list-peers",
        Advice(
            "find out whether it was meant (the audit log: sys/storage/raft/remove-peer); if not, wipe the raft data of"
            " {0}, let it join again and unseal it",
            "a server that was removed has no vote, and does not come back by itself",
            "do not restart another server before it votes again",
        ),
    ),
    "audit-blocked": Fault(
        "{0} cannot write its audit log",
        ("unhealthy", "timeout"),
        CAUSE,
        "kubectl -n vault exec {0} -- df -h",
        Advice(
            "free the volume of the audit log; then enable a second audit device",
            "Vault answers nothing that it cannot audit, and works again as soon as there is room",
            "do not restart the standbys: they come back sealed",
        ),
    ),
    "keeper-away": Fault(
        "{0} does not get the key that unseals it",
        ("sealed", "unhealthy", "crash", "timeout", "provider-away", *NO_LEADER),
        CAUSE,
        "kubectl -n vault logs {0}",
        Advice(
            "see whether the service that keeps the key (KMS) is reached from {0}, and whether {0} may use the key",
            "a server with auto-unseal asks for its key at each start, and stays sealed without an answer",
            "do not restart the servers that are still open, and never delete or rotate away the key",
        ),
    ),
    "other-keys": Fault(
        "{0} holds data that its keys do not fit",
        ("sealed", "unhealthy", *NO_LEADER),
        CAUSE,
        "vault operator raft list-peers",
        Advice(
            "where another server is open and holds the data: wipe the raft data of {0} alone and let it join again;"
            " where none is, find the keys of the time when these data were made",
            "it was initialized by itself, or got the storage of another one; or one of the shares was a wrong one",
            "do not initialize anything, and wipe no server while no other one is open",
        ),
    ),
    "uninitialized": Fault(
        "{0} was never initialized, or lost its data",
        ("sealed", "unhealthy"),
        LIKELY,
        "kubectl -n vault get pvc",
        Advice(
            "if it never held anything: vault operator init, once, on one server; if it did, find its old volume first",
            "a server without data cannot be unsealed by anybody",
            "do not initialize it while another server, a volume or a snapshot holds the data",
        ),
    ),
    "peers-unreached": Fault(
        "{0} does not reach the other servers of Vault",
        ("sealed", "unhealthy", *NO_LEADER),
        LIKELY,
        "nc -vz ADDRESS 8201",
        Advice(
            "see whether port 8201 is open and quick in both directions between their machines",
            "each calls elections that nobody can win, while all of them run",
            "do not restart them one after the other: each comes back sealed",
        ),
    ),
    "vault-loopback": Fault(
        "{0} told the other servers of Vault an address that leads them to themselves",
        ("peer-lost", "sealed", "unhealthy", *NO_LEADER),
        CAUSE,
        "vault operator raft list-peers",
        Advice(
            "set cluster_addr (VAULT_CLUSTER_ADDR) of {0} to an address at which the others reach it, then let it join"
            " again",
            "each server tells the others where it is to be found",
        ),
    ),
    "vault-ended": Fault(
        "{0} ended, or is sealed",
        ("unhealthy", *NO_LEADER),
        LIKELY,
        "kubectl -n vault logs {0} --previous",
        Advice(
            "see why {0} ended, and unseal it when it runs again",
            "its machine answers, and nobody listens at the port of raft",
            "do not restart another server before it votes again",
        ),
    ),
    "vaults-ended": Fault(
        "several servers of {0} ended, or are sealed",
        ("unhealthy", *NO_LEADER),
        LIKELY,
        "kubectl -n vault get pods -o wide",
        Advice(
            "start them again and unseal them; only where their data is gone: meshlab apply --recover vault",
            "those that are left elect nobody unless they are more than half",
            "do not wipe or restart a server that still runs: it may hold the newest data",
        ),
    ),
    "vault-peer": Fault(
        "{0} is away for the other servers of Vault",
        ("sealed", "unhealthy", *NO_LEADER),
        SIGN,
        "vault operator raft list-peers",
        Advice(
            "see whether it runs, and whether the address by which it is listed is still its own",
            "a server that was listed by the address of its pod is not found after a restart",
            "do not remove it from the list while it only restarts",
        ),
    ),
    "sealed": Fault(
        "{0} is sealed",
        ("unhealthy", *NO_LEADER),
        LIKELY,
        "kubectl -n vault exec {0} -- vault status",
        Advice(
            "unseal {0} with as many shares as it asks for, and look why it was sealed or started again",
            "a sealed server neither votes nor answers",
        ),
    ),
}
