"""What the messages of Ethereum's clients mean; `ethereum` says from which versions they are.

Blanks that only pad a message are taken out before it is looked up. Where a message is followed by numbers of note,
those are named as in all chains: ``block``, ``slot``, ``head``, ``behind``, ``peers``.
"""

from __future__ import annotations

import re

from meshlab.incident.parse.parsers.chains.openings import Openings

_N = r"\d+(?:,\d{3})*"
_SILENT = r"(?i:timed ?out|time-?out|deadline exceeded)"
_REFUSED = r"(?i:connection ?refused)"
MESSAGES = Openings(
    (
        (
            "unclean-stop",
            "warning",
            (
                r"Unclean shutdown detected",
                r"Old unclean shutdowns found",
                rf"Detected corrupted block tree data \((?P<to_block>{_N}) < (?P<from_block>{_N})\)",
                r"Truncating uncommitted changeset offset records after crash",
                r"Inconsistent storage\. Restart node to heal",
            ),
        ),
        (
            "rewind",
            "warning",
            (
                rf"Head state missing, repairing(?: number=(?P<from_block>{_N}))?",
                r"Head (?:block|header) missing, resetting chain",
                r"Empty database, resetting chain",
                rf"Rewinding blockchain to block target=(?P<to_block>{_N})",
                r"Rewinding (?:blockchain|chain|limit)",
                rf"Block state missing, rewinding further number=(?P<to_block>{_N})",
                rf"Rewound (?:to block with (?:available )?state|blockchain to past state) number=(?P<to_block>{_N})",
                rf"Truncating ancient chain from=(?P<from_block>{_N}) to=(?P<to_block>{_N})",
                r"Missing block in the middle, resetting to genesis",
                r"Executing an unwind after a failed storage consistency check\."
                rf"(?: unwind_target=(?:Unwind\()?(?P<to_block>{_N}))?",
                r"Rolled back chain segment",
                r"Reverting (?:invalid head )?block",
                rf"\[[^\]]+\] Unwind \w+ from=(?P<from_block>{_N}) to=(?P<to_block>{_N})",
            ),
        ),
        (
            "chain-behind",
            "warning",
            (
                r"Loaded most recent local (?:full )?block .* age=",
                rf'Syncing .*\bdistance: "?(?P<behind>{_N}) slots',
                rf"Syncing \*\*\* Slot: (?P<head>{_N}), Head slot: (?P<slot>{_N}), "
                rf"(?:Remaining slots: (?P<behind>{_N}))?.*Connected peers: (?P<peers>\d+)",
                r"Syncing previously downloaded blocks from DB",
                r"Head is optimistic",
                r"Execution endpoint is not synced",
                r"Execution client (?:not in sync|is not syncing)",
                r"Beacon node not in sync",
                r"Fallen behind peers; reverting to initial sync",
            ),
        ),
        (
            "chain-behind",
            "",
            (
                r"Imported new .* age=",
                rf"Forkchoice requested sync to new head(?: number=(?P<head>{_N}))?",
                r"Fetching the unknown forkchoice head",
                r"Received forkchoice updated message when syncing",
                r"Syncing: (?:chain|state|beacon)",
                r"Syncing beacon headers",
                r"Chain is stateless, wait state sync",
                r'Processing blocks .*currentSlot="?(?P<slot>\d+)/(?P<head>\d+)',
                rf"Processing block .*?(?P<block>{_N})/(?P<head>{_N}) - estimated time remaining",
                rf"Backward sync phase .*current head (?P<block>{_N}), target head (?P<head>{_N})",
                r"Backward sync phase",
                rf"Downloaded (?P<block>{_N}) / (?P<head>{_N})",
                r'Slot start (?!.*\bpeers=0\b).*\bsync="?(?!almost |synced)',
            ),
        ),
        (
            "chain-stands",
            "error",
            (
                r"Beacon client online, but no consensus updates received (?P<waited>(?:in|for) a while)",
                r"Beacon client online, but (?:no|never received) consensus updates",
                r"Post-merge network, but (?:no|never seen) beacon client",
                r"Execution engine not called in \d+ seconds, consensus client may not be connected",
                r"not called in \d+ seconds, consensus client may not be connected",
                r"No incoming messages from (?:the )?Consensus Client",
                r"No execution client connected",
                r"No beacon client seen\.",
                r"Merge is configured, but (?:no|previously seen) beacon client",
                r"Execution engine offline",
                r"Error during execution engine upcheck .*onnection refused",
                r"Execution engine call failed .*onnection refused",
                r"Could not connect to execution endpoint .*onnection refused",
            ),
        ),
        (
            "chain-stands",
            "warning",
            (
                r"Looking for peers peercount=0\b",
                r"Searching for peers",
                r'Low peer count peer_count: "?0\b',
                r"Status .*\bconnected_peers=0\b",
                r"Slot start .*\bpeers=0\b",
                r"No sync target, waiting for peers\. Current peers: (?P<peers>\d+)",
                r"Beacon backfilling failed",
                r"Synchronisation failed, (?:dropping peer|retrying)",
                r"Chain failed! Syncing to its head won't be retried",
                r"Waiting for (?:valid peers|enough suitable peers|better peers)",
            ),
        ),
        (
            "timeout",
            "warning",
            (
                rf"Execution engine call failed .*{_SILENT}",
                rf"Error whilst processing payload status .*{_SILENT}",
                rf"Error during execution engine upcheck .*{_SILENT}",
                r"Execution Client request timed out",
                rf"Could not connect to execution endpoint .*{_SILENT}",
                rf"Skip processing batched blocks .*{_SILENT}",
            ),
        ),
        (
            "refused",
            "error",
            (
                rf"Execution engine call failed .*{_REFUSED}",
                rf"Error during execution engine upcheck .*{_REFUSED}",
                rf"Execution Client request failed.*{_REFUSED}",
                rf"Could not connect to execution endpoint .*{_REFUSED}",
                r"Failed jwt authorization",
                r"HTTP authentication to your execution client is not working",
            ),
        ),
        (
            "unhealthy",
            "error",
            (
                r"Execution engine call failed",
                r"Error during execution engine upcheck",
                r"Execution Client request failed",
                r"Could not connect to execution endpoint",
                r"newPayload failed - check execution client",
                r"Execution endpoint required",
                r"Skip processing batched blocks",
                r"Not ready for (?P<fork>\w+)",
                r"Beacon node has mismatched (?P<fork>\w+) fork epoch",
            ),
        ),
        (
            "healthy",
            "notice",
            (
                r"Execution engine online",
                r"Execution Client is (?:online|responding)",
                r"Connection to EL node restored",
                r"Connected to new endpoint",
            ),
        ),
        (
            "bad-block",
            "error",
            (
                r"########## BAD BLOCK.*?\n(?:Block|Number): (?P<block>\d+).*?\nError: (?P<error>[^\n]+)",
                r"########## BAD BLOCK",
                r"NewPayload: inserting block failed",
                r"NewPayloadV1: inserting block failed",
                r"Invalid NewPayload params",
                r"Marked new chain head as invalid",
                r"Encountered invalid block",
                r"Invalid block error on new payload",
                r"Bad block with ",
                r"Received invalid forkchoice updated message",
                r"Error decoding gossip .*UnknownFork",
                r"Invalid execution payload .*validation_error: Some\(\"(?P<error>[^\"]+)",
                r"Invalid execution payload",
                r"Head execution payload is invalid",
                r"The justified checkpoint is invalid",
                r"Failed to sync chain built on invalid parent",
                r"Block is not processed",
                r"Finalized block has an invalid payload",
                rf"Invalid - block (?P<block>{_N})",
                rf"Invalid block {_N}: (?P<error>.*)",
                r"Invalid block ",
                r"Stage encountered a validation error: (?P<error>.*?)(?: stage=.*)? bad_block=(?P<block>\d+)",
                r"Stage encountered a validation error: (?P<error>.*)",
                rf"(?P<error>Processed block (?P<block>{_N}) .*is not valid)",
                r"Rejected invalid block",
                r"Got a validation error in (?:newPayload|forkChoiceUpdated)",
                r"Pruned invalid blocks",
                r"Received (?:blocks|value) from an unviable fork",
                r"execution payload (?:invalid from EL|forkChoiceUpdated status INVALID)",
                rf"\[[^\]]+\] (?:Wrong trie root of block|Previously known bad block) ?(?P<block>{_N})?",
            ),
        ),
        (
            "slow",
            "warning",
            (r"Database compacting, degraded performance", r"Long-lived read transaction", r"Slow block"),
        ),
        ("nospace", "critical", (r"Low disk space\.", r"Disk space is running low", r"Free disk space")),
        (
            "corrupt",
            "critical",
            (
                r"Corrupted DB detected",
                r"Database is corrupted",
                r"Failed to start beacon node.*missing from database",
            ),
        ),
        (
            "clock",
            "warning",
            (r"System clock seems off by (?P<off>\S+),", r"Time discrepancy with beacon node"),
        ),
        (
            "clock-step",
            "warning",
            (r"System time adjusted backwards", r"Time moved forwards by more than an epoch"),
        ),
        (
            "started",
            "notice",
            (
                r"Starting peer-to-peer node(?: instance=(?P<version>\S+))?",
                r"Starting (?:Erigon|Besu|[Rr]eth)\b(?: version: (?P<version>\S+))?",
                r"Starting beacon node",
                r"Launching beacon node",
                r"Lighthouse started",
                r"Teku version: (?P<version>.*)",
                r"Nethermind (?:is starting up|starting initialization)",
            ),
        ),
        (
            "stopped",
            "notice",
            (
                r"Got interrupt, ",
                r"Blockchain stopped",
                r"Shutting down\.\.",
                r"Internal shutdown received",
                r"Stopping beacon node",
                r"Graceful shutdown",
            ),
        ),
        (
            "crash",
            "critical",
            (
                r"Task panic\. This is a bug",
                r"Exiting due to fatal error",
                r"shutting down due to error",
                r"Failed to start beacon node",
                r"Encountered fatal error",
                r"Fatal error in consensus engine",
            ),
        ),
        ("state", "info", (rf"Status connected_peers=(?P<peers>\d+) latest_block=(?P<block>{_N})",)),
        (
            "",
            "",
            (
                rf"Imported new (?:potential )?chain segment .*\bnumber=(?P<block>{_N})",
                rf"Imported #(?P<block>{_N})",
                rf'Synced .*\bslot: "?(?P<slot>{_N})',
                rf"Synced [Cc]hain [Hh]ead to (?P<block>{_N})",
                rf"Synced new block .*\bslot=(?P<slot>{_N})",
                rf"Slot Event \*\*\* Slot: (?P<slot>{_N}).*, Peers: (?P<peers>\d+)",
                rf"Slot start .*\bslot=(?P<slot>{_N}).*\bpeers=(?P<peers>\d+)",
                rf"Canonical chain committed number=(?P<block>{_N})",
                rf"Block added to canonical chain number=(?P<block>{_N})",
            ),
        ),
    )
)
ANYWHERE = (
    ("o space left on device", "nospace", "critical"),
    ("orrupt", "corrupt", "critical"),
    ("CORRUPT", "corrupt", "critical"),
    ("issing trie node", "corrupt", "error"),
    ("ould not find block in DB", "corrupt", "error"),
    ("in the chain between ancients and", "corrupt", "critical"),
    ("retrieve genesis from ancient", "corrupt", "critical"),
    ("nsupported fork", "bad-block", "error"),
    ("oo many open files", "overload", "error"),
    ("annot allocate memory", "overload", "error"),
)
"""What decides wherever it stands in a warning or an error; it is often only in the error's text."""
_LACKS = (
    ("consensus client", re.compile(r"(?i:consensus (?:updates|client)|beacon client)")),
    ("execution client", re.compile(r"No execution client|[Ee]xecution (?:engine|endpoint)")),
    ("peers", re.compile(r"(?i:peers|peer_?count)")),
)


def lacks(text: str) -> str:
    """Gives whom a client misses that says that it stands; nothing where it misses nobody."""
    return next((whom for whom, words in _LACKS if words.search(text)), "")


TOO_OLD = re.compile(
    r"UnknownFork|nsupported fork|called post-[a-z]+\b|withdrawals before shanghai"
    r"|missing (?:withdrawalsHash|withdrawals root|excessBlobGas|blobGasUsed|(?:parent)?[bB]eaconRoot|requestsHash)"
    r"|does not appear to support the required engine api methods|received an undefined execution engine error"
)
"""Errors of a client that knows nothing of the fork that the chain has taken (go-ethereum's consensus/beacon and
eth/catalyst, Lighthouse's types and execution_layer)."""
