"""Link clocks through Raft elections: votes follow requests, and a leader wins before others report it.

Patterns match etcd-io/raft 3.3 to 3.6 (raft.go, node.go). hashicorp/raft records are matched by kind and term.
"""

from __future__ import annotations

import re

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import Ledger, Moment, Thing
from meshlab.incident.clocks.streams import Stream
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import DAY_S

ANSWERED_S = 1.0
"""A vote is delayed only by the network and a disk write."""
HEARD_S = 3.0
"""Participants learn the result promptly. Other members may have been down or may have just started."""
_ASKS = re.compile(r"([0-9a-f]+) became candidate at term (\d+)")
_GIVES = re.compile(r"([0-9a-f]+) \[logterm: [^]]*\] cast MsgVote for ([0-9a-f]+) .*at term (\d+)")
_GETS = re.compile(r"([0-9a-f]+) received MsgVoteResp from ([0-9a-f]+) at term (\d+)")
_IS_ASKED = re.compile(r"received a MsgVote message with higher term from ([0-9a-f]+) \[term: (\d+)\]")


class Elections(Witness):
    """Match campaigns, votes and leaders by Raft term."""

    kinds = ("election", "leader-known", "campaign", "follower")
    program = "etcd"
    words = "MsgVote"

    def __init__(self) -> None:
        self._took_part: dict[Stream, int] = {}

    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        if not said.kind:
            self._vote(said.text, at, ledger)
            return
        term = said.fields.get("term")
        member = str(said.fields.get("member", ""))
        stream = at.stretch.stream
        if said.program == "etcd" and member:
            ledger.members.setdefault(member, stream)
        if not isinstance(term, int):
            return
        if said.kind == "election":
            ledger.begun(leads(said.program, member, term), 0, at)
        elif said.kind == "leader-known" and said.fields.get("leader") != member:
            max_delay_s = HEARD_S if self._took_part.get(stream) == term else DAY_S
            ledger.begun(leads(said.program, str(said.fields.get("leader", "")), term), 1, at, max_delay_s)
        elif said.kind == "campaign" and (campaign := _ASKS.search(said.text)):
            ledger.begun((f"{campaign[1]} asks for votes", int(campaign[2])), 0, at)
            self._took_part[stream] = int(campaign[2])

    def _vote(self, text: str, at: Moment, ledger: Ledger) -> None:
        if request := _IS_ASKED.search(text):
            ledger.begun((f"{request[1]} asks for votes", int(request[2])), 1, at, ANSWERED_S)
            self._took_part[at.stretch.stream] = int(request[2])
        elif cast := _GIVES.search(text):
            voter = cast[1]
            candidate = cast[2]
            term = int(cast[3])
            ledger.begun((f"{candidate} asks for votes", term), 1, at, ANSWERED_S)
            ledger.begun((f"{voter} votes for {candidate}", term), 0, at)
            self._took_part[at.stretch.stream] = term
        elif (received := _GETS.search(text)) and received[1] != received[2]:
            ledger.begun((f"{received[2]} votes for {received[1]}", int(received[3])), 1, at, ANSWERED_S)


def leads(program: str, leader: str, term: int) -> Thing:
    """Return the event key for a term's leader. Only etcd uses the same member IDs in every log."""
    return f"the leader of term {term}", leader if program == "etcd" else program
