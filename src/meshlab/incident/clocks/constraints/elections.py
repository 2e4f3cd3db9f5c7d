"""Raft: votes are given after they are asked for, and a leader is elected before others say that it leads.

The words are those of etcd-io/raft 3.3 to 3.6 (raft.go, node.go); hashicorp/raft says the same by kind and term.
"""

from __future__ import annotations

import re

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import Ledger, Moment, Thing
from meshlab.incident.clocks.streams import Stream
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import DAY_S

ANSWERED_S = 1.0
"""A vote is asked for and given as fast as the network and a disk are."""
HEARD_S = 3.0
"""Who took part in an election hears at once who won it. Others may have been away, or have just started."""
_ASKS = re.compile(r"([0-9a-f]+) became candidate at term (\d+)")
_GIVES = re.compile(r"([0-9a-f]+) \[logterm: [^]]*\] cast MsgVote for ([0-9a-f]+) .*at term (\d+)")
_GETS = re.compile(r"([0-9a-f]+) received MsgVoteResp from ([0-9a-f]+) at term (\d+)")
_IS_ASKED = re.compile(r"received a MsgVote message with higher term from ([0-9a-f]+) \[term: (\d+)\]")


class Elections(Witness):
    """Campaigns, votes and leaders, by their terms."""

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
            late = HEARD_S if self._took_part.get(stream) == term else DAY_S
            ledger.begun(leads(said.program, str(said.fields.get("leader", "")), term), 1, at, late)
        elif said.kind == "campaign" and (asks := _ASKS.search(said.text)):
            ledger.begun((f"{asks[1]} asks for votes", int(asks[2])), 0, at)
            self._took_part[stream] = int(asks[2])

    def _vote(self, text: str, at: Moment, ledger: Ledger) -> None:
        if asked := _IS_ASKED.search(text):
            ledger.begun((f"{asked[1]} asks for votes", int(asked[2])), 1, at, ANSWERED_S)
            self._took_part[at.stretch.stream] = int(asked[2])
        elif gives := _GIVES.search(text):
            voter = gives[1]
            candidate = gives[2]
            term = int(gives[3])
            ledger.begun((f"{candidate} asks for votes", term), 1, at, ANSWERED_S)
            ledger.begun((f"{voter} votes for {candidate}", term), 0, at)
            self._took_part[at.stretch.stream] = term
        elif (gets := _GETS.search(text)) and gets[1] != gets[2]:
            ledger.begun((f"{gets[2]} votes for {gets[1]}", int(gets[3])), 1, at, ANSWERED_S)


def leads(program: str, leader: str, term: int) -> Thing:
    """Gives the leadership of a term. Only etcd names its members alike everywhere."""
    return f"the leader of term {term}", leader if program == "etcd" else program
