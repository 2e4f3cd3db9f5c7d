"""Faults of chain nodes."""

from __future__ import annotations

from meshlab.incident.catalogue.interface import CAUSE, LIKELY, SIGN, Advice, Fault

_UPGRADE = Advice(
    "upgrade the node of {0}; where it followed the wrong chain, sync it anew from a checkpoint",
    "it does not know a rule that the network follows, and refuses every block from then on",
    "do not wipe its database before the upgrade: the same block is refused again",
)

FAULTS = {
    "unclean-shutdown": Fault(
        "the node of {0} was killed before it had written its state",
        ("chain-stands", "chain-behind"),
        CAUSE,
        "kubectl -n chains get pods -o yaml",
        Advice(
            "let it replay; give it longer to stop (terminationGracePeriodSeconds)",
            "what it held in memory is computed again from the last state on disk",
            "do not delete its database, and do not restart it: it begins anew",
        ),
    ),
    "missed-fork": Fault(
        "the node of {0} is too old for a fork",
        ("chain-stands", "bad-block", "timeout", "unhealthy", "crash"),
        CAUSE,
        "kubectl -n chains get pods -o wide",
        _UPGRADE,
    ),
    "missed-upgrade": Fault(
        "the node of {0} is too old for a rule of its network",
        ("chain-stands", "bad-block", "timeout", "unhealthy", "crash"),
        CAUSE,
        "kubectl -n chains get pods -o wide",
        _UPGRADE,
    ),
    "bad-block": Fault(
        "the node of {0} refuses a block that the network took",
        ("chain-stands", "crash"),
        LIKELY,
        "kubectl -n chains logs POD",
        Advice(
            "compare its version with that of the network; where that is right, give it a new copy of the database",
            "either its software differs from the network's, or its state does",
        ),
    ),
    "damaged-chain": Fault(
        "the database of {0} is damaged",
        ("chain-stands", "chain-behind", "bad-block", "crash", "unhealthy", "timeout"),
        CAUSE,
        "kubectl -n chains logs POD",
        Advice(
            "put a new copy of the database in its place, from a snapshot; then find out why it was ended so hard",
            "the chain is on every other node, and nothing is to be rescued from this one",
            "do not delete its keys with its database",
        ),
    ),
    "bad-snapshot": Fault(
        "the snapshot that {0} begins with is damaged, or does not fit",
        ("chain-stands", "crash", "unhealthy"),
        CAUSE,
        "kubectl -n chains logs POD",
        Advice(
            "delete that archive, take one from a validator that is known, and see that the version is the network's",
            "it meets the same archive each time it starts",
            "do not delete its keys with its ledger",
        ),
    ),
    "duplicate-identity": Fault(
        "the identity of {0} runs twice",
        ("chain-stands", "crash"),
        CAUSE,
        "solana gossip",
        Advice(
            "find the other instance, and decide which one votes; start the other with an identity of its own",
            "two that vote with one key contradict each other, and the network holds it against the key",
            "do not start both again",
        ),
    ),
    "too-slow": Fault(
        "the node of {0} takes longer for a transaction than it may",
        ("chain-stands", "chain-behind", "crash"),
        CAUSE,
        "kubectl top pods -n chains",
        Advice(
            "raise vm.maxTimeRatio in its configuration; run it on a quicker machine, with the JDK that it is made for",
            "it gives up a transaction that the network had time for, and so refuses the whole block",
            "do not replace its database: it would stand at the next such block",
        ),
    ),
    "snapshot": Fault(
        "the node of {0} finds no snapshot that comes quickly enough",
        ("chain-stands",),
        LIKELY,
        "kubectl -n chains logs POD",
        Advice(
            "name nodes that are known to be quick", "it gives up each download that is slower than it wants"
        ),
    ),
    "chain-stands": Fault(
        "the chain of {0} stands",
        (),
        SIGN,
        "kubectl -n chains logs POD",
        Advice(
            "see whether its peers, or its other client, are there",
            "it waits for blocks that nobody gives it",
        ),
    ),
}
