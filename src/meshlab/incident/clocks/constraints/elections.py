"""Link clocks through Raft elections: votes follow requests, and a leader wins before others report it.

Patterns match etcd-io/raft 3.3 to 3.6 (raft.go, node.go). hashicorp/raft records are matched by kind and term.
"""

import re

from meshlab.incident.clocks.constraints.interface import ConstraintExtractor
from meshlab.incident.clocks.observations import ClockObservations, ClockReading, SharedEventKey
from meshlab.incident.clocks.streams import TimestampStream
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import DAY_S

VOTE_DELAY_S = 1.0
"""A vote is delayed only by the network and a disk write."""
RESULT_DELAY_S = 3.0
"""Participants learn the result promptly. Other members may have been down or may have just started."""
_CANDIDATE_PATTERN = re.compile(r"([0-9a-f]+) became candidate at term (\d+)")
_VOTE_CAST_PATTERN = re.compile(
    r"([0-9a-f]+) \[logterm: [^]]*\] cast MsgVote for ([0-9a-f]+) .*at term (\d+)"
)
_VOTE_RECEIVED_PATTERN = re.compile(r"([0-9a-f]+) received MsgVoteResp from ([0-9a-f]+) at term (\d+)")
_VOTE_REQUEST_PATTERN = re.compile(
    r"received a MsgVote message with higher term from ([0-9a-f]+) \[term: (\d+)\]"
)


class ElectionExtractor(ConstraintExtractor):
    """Match campaigns, votes and leaders by Raft term."""

    kinds = ("election", "leader-known", "campaign", "follower")
    program = "etcd"
    text_pattern = "MsgVote"

    def __init__(self) -> None:
        self._last_election_term: dict[TimestampStream, int] = {}

    def extract(self, record: LogRecord, reading: ClockReading, observations: ClockObservations) -> None:
        if not record.kind:
            self._extract_vote(record.text, reading, observations)
            return
        term = record.fields.get("term")
        member = str(record.fields.get("member", ""))
        stream = reading.section.stream
        if record.program == "etcd" and member:
            observations.members.setdefault(member, stream)
        if not isinstance(term, int):
            return
        if record.kind == "election":
            observations.add_cause(build_leader_key(record.program, member, term), reading)
        elif record.kind == "leader-known" and record.fields.get("leader") != member:
            max_delay_s = RESULT_DELAY_S if self._last_election_term.get(stream) == term else DAY_S
            leader = str(record.fields.get("leader", ""))
            observations.add_effect(build_leader_key(record.program, leader, term), reading, max_delay_s)
        elif record.kind == "campaign" and (campaign := _CANDIDATE_PATTERN.search(record.text)):
            observations.add_cause((f"{campaign[1]} asks for votes", int(campaign[2])), reading)
            self._last_election_term[stream] = int(campaign[2])

    def _extract_vote(self, text: str, reading: ClockReading, observations: ClockObservations) -> None:
        if request := _VOTE_REQUEST_PATTERN.search(text):
            candidate, term = request[1], int(request[2])
            observations.add_effect((f"{candidate} asks for votes", term), reading, VOTE_DELAY_S)
            self._last_election_term[reading.section.stream] = term
        elif cast := _VOTE_CAST_PATTERN.search(text):
            voter, candidate, term = cast[1], cast[2], int(cast[3])
            observations.add_effect((f"{candidate} asks for votes", term), reading, VOTE_DELAY_S)
            observations.add_cause((f"{voter} votes for {candidate}", term), reading)
            self._last_election_term[reading.section.stream] = term
        elif received := _VOTE_RECEIVED_PATTERN.search(text):
            candidate, voter, term = received[1], received[2], int(received[3])
            if voter != candidate:
                observations.add_effect((f"{voter} votes for {candidate}", term), reading, VOTE_DELAY_S)


def build_leader_key(program: str, leader: str, term: int) -> SharedEventKey:
    """Return the event key for a term's leader. Only etcd uses the same member IDs in every log."""
    return f"the leader of term {term}", leader if program == "etcd" else program
