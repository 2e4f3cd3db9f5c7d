"""A runner for etcd-io/raft's interaction traces, which drive several members."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial

from trace_file import Directive
from trace_text import format_entries, format_message, format_ready

from meshlab.simulate.raft.member import RaftMember
from meshlab.simulate.raft.messages import (
    APPEND_THREAD,
    APPLY_THREAD,
    INFINITE_BYTES,
    MESSAGE_NAMES,
    ChangeKind,
    ConfChange,
    ConfChangeTransition,
    HardState,
    MemberChange,
    Membership,
    MessageType,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)
from meshlab.simulate.raft.ready import RawNode, UnknownPeer
from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.state import ProposalDropped
from meshlab.simulate.raft.storage import RaftStorage

LEVELS = ("DEBUG", "INFO", "WARN", "ERROR", "FATAL", "NONE")
KINDS = {text: kind for kind, text in MESSAGE_NAMES.items()}


class HistoryStorage(RaftStorage):
    """Storage whose snapshot always reflects the last applied entry."""

    def __init__(self) -> None:
        super().__init__()
        self.history: list[RaftSnapshot] = []

    def snapshot(self) -> RaftSnapshot:
        return self.history[-1]


@dataclass
class TracePeer:
    """A member with its storage and the queues of its append and apply threads."""

    node: RawNode
    storage: HistoryStorage
    to_append: list[RaftMessage] = field(default_factory=list)
    to_apply: list[RaftMessage] = field(default_factory=list)

    @property
    def member(self) -> RaftMember:
        return self.node.member


class InteractionRunner:
    """Runs one trace, dispatching each directive to a ``do_`` method. Members time out only when directed to."""

    def __init__(self) -> None:
        self.players: list[TracePeer] = []
        self.messages: list[RaftMessage] = []
        self._lines: list[str] = []
        self._level = 0

    def run(self, directive: Directive) -> str:
        """Execute a directive and return its output."""
        self._lines = []
        handler = getattr(self, "do_" + directive.command.replace("-", "_"), None)
        if handler is None:
            return "unknown command"
        try:
            handler(directive)
        except (ProposalDropped, UnknownPeer) as error:
            if self._level == LEVELS.index("NONE"):
                return str(error)
            self._write(str(error))
        return "".join(self._lines).rstrip("\n") or "ok"

    # --- output

    def _write(self, text: str) -> None:
        if self._level < LEVELS.index("NONE"):
            self._lines.append(text)

    def _write_line(self, text: str) -> None:
        self._write(f"{text}\n")

    def _log(self, level: str, text: str) -> None:
        if self._level <= LEVELS.index(level):
            self._write_line(f"{level} {text}")

    @contextmanager
    def _indent(self) -> Iterator[None]:
        outer, self._lines = self._lines, []
        yield
        inner = "".join(self._lines)
        self._lines = outer
        self._lines += [f"  {line}\n" for line in inner.splitlines()]

    # --- set-up

    def do_log_level(self, directive: Directive) -> None:
        self._level = LEVELS.index(directive.args[0].upper())

    def do_add_nodes(self, directive: Directive) -> None:
        index = int(directive.keys.get("index", ["0"])[0])
        content = directive.keys.get("content", [""])[0].encode()
        members = Membership(
            tuple(directive.get_numbers("voters")), (), tuple(directive.get_numbers("learners"))
        )
        snapshot = RaftSnapshot(index, 1 if index else 0, members, content)
        settings = RaftSettings(
            election=3,
            heartbeat=1,
            prevote=directive.get_flag("prevote"),
            check_quorum=directive.get_flag("checkquorum"),
            lease_reads="lease-based" in directive.keys.get("read-only", []),
            max_inflight=int(directive.keys.get("inflight", [2**31 - 1])[0]),
            max_committed=int(directive.keys.get("max-committed-size-per-ready", [0])[0]),
            max_message=INFINITE_BYTES,
            asynchronous=directive.get_flag("async-storage-writes"),
            checks_changes=not directive.get_flag("disable-conf-change-validation"),
            step_down_on_removal=directive.get_flag("step-down-on-removal"),
        )
        for _ in range(directive.get_number()):
            storage = HistoryStorage()
            storage.history.append(snapshot)
            if index:
                storage.apply_snapshot(snapshot)
            member = RaftMember(len(self.players) + 1, settings, storage, lambda: 10**9, self._log, index)
            self.players.append(TracePeer(RawNode(member), storage))

    def _get_peer(self, directive: Directive, position: int = 0) -> TracePeer:
        return self.players[directive.get_number(position) - 1]

    def do_set_randomized_election_timeout(self, directive: Directive) -> None:
        self._get_peer(directive).member.timeout = directive.get_numbers("timeout")[0]

    # --- member inputs

    def do_campaign(self, directive: Directive) -> None:
        self._get_peer(directive).member.step(RaftMessage(MessageType.HUP))

    def do_tick_election(self, directive: Directive) -> None:
        member = self._get_peer(directive).member
        for _ in range(member.settings.election):
            member.tick()

    def do_tick_heartbeat(self, directive: Directive) -> None:
        member = self._get_peer(directive).member
        for _ in range(member.settings.heartbeat):
            member.tick()

    def do_propose(self, directive: Directive) -> None:
        member = self._get_peer(directive).member
        entry = RaftEntry(0, 0, directive.args[1].encode())
        member.step(RaftMessage(MessageType.PROP, sender=member.id, entries=(entry,)))

    def do_propose_conf_change(self, directive: Directive) -> None:
        simple = directive.get_flag("v1")
        transition = directive.keys.get("transition", ["auto"])[0]
        change = ConfChange(parse_changes(directive.input), ConfChangeTransition[transition.upper()], simple)
        self._get_peer(directive).member.step(
            RaftMessage(MessageType.PROP, entries=(RaftEntry(0, 0, change=change),))
        )

    def do_transfer_leadership(self, directive: Directive) -> None:
        leader = self.players[directive.get_numbers("from")[0] - 1].member
        leader.step(RaftMessage(MessageType.TRANSFER_LEADER, sender=directive.get_numbers("to")[0]))

    def do_forget_leader(self, directive: Directive) -> None:
        self._get_peer(directive).member.step(RaftMessage(MessageType.FORGET_LEADER))

    def do_report_unreachable(self, directive: Directive) -> None:
        self._get_peer(directive).member.step(
            RaftMessage(MessageType.UNREACHABLE, sender=directive.get_number(1))
        )

    def do_send_snapshot(self, directive: Directive) -> None:
        peer = self._get_peer(directive)
        message = RaftMessage(
            MessageType.SNAP,
            to=directive.get_number(1),
            sender=peer.member.id,
            term=peer.member.term,
            snapshot=peer.storage.snapshot(),
        )
        self.messages.append(message)
        self._write(format_message(message))

    def do_compact(self, directive: Directive) -> None:
        self._get_peer(directive).storage.compact(directive.get_number(1))
        self.do_raft_log(directive)

    # --- inspection

    def do_raft_log(self, directive: Directive) -> None:
        storage = self._get_peer(directive).storage
        first = storage.first_index
        last = storage.last_index
        if last < first:
            self._write(f"log is empty: first index={first}, last index={last}")
        else:
            self._write(format_entries(storage.entries(first, last + 1, INFINITE_BYTES)))

    def do_raft_state(self, _: Directive) -> None:
        for member in (peer.member for peer in self.players):
            is_voter = member.id in member.configuration.voters.ids
            self._write_line(
                f"{member.id}: {member.role.value} {'(Voter)' if is_voter else '(Non-Voter)'} "
                f"Term:{member.term} Lead:{member.lead}"
            )

    def do_status(self, directive: Directive) -> None:
        member = self._get_peer(directive).member
        if member.role.value == "StateLeader":
            for member_id, progress in sorted(member.followers.items()):
                self._write_line(f"{member_id}: {progress}")

    # --- messages and work

    def do_deliver_msgs(self, directive: Directive) -> None:
        kind = KINDS[directive.keys["type"][0]] if "type" in directive.keys else None
        delivered = sum(self._deliver(int(member_id), kind, drop=False) for member_id in directive.args)
        delivered += sum(
            self._deliver(member_id, kind, drop=True) for member_id in directive.get_numbers("drop")
        )
        if not delivered:
            self._write_line("no messages")

    def _deliver(self, to: int, kind: MessageType | None = None, *, drop: bool = False) -> int:
        chosen = [
            m for m in self.messages
            if m.to == to and not (drop and _is_local(m)) and (kind is None or m.kind is kind)
        ]  # fmt: skip
        self.messages = [m for m in self.messages if not any(m is other for other in chosen)]
        for message in chosen:
            self._write_line(f"{'dropped: ' if drop else ''}{format_message(message)}")
            if not drop:
                try:
                    self.players[to - 1].node.step(replace(message))
                except (ProposalDropped, UnknownPeer) as error:
                    self._write_line(str(error))
        return len(chosen)

    def _run_for_each(self, directive: Directive, activity: str, work: Callable[[TracePeer], None]) -> None:
        for member_id in (int(text) for text in directive.args):
            peer = self.players[member_id - 1]
            if len(directive.args) == 1:
                work(peer)
                continue
            self._write_line(f"> {member_id} {activity}")
            with self._indent():
                work(peer)

    def do_process_ready(self, directive: Directive) -> None:
        self._run_for_each(directive, "handling Ready", self._handle_ready)

    def do_process_append_thread(self, directive: Directive) -> None:
        self._run_for_each(directive, "processing append thread", self._append)

    def do_process_apply_thread(self, directive: Directive) -> None:
        self._run_for_each(directive, "processing apply thread", self._apply)

    def _handle_ready(self, peer: TracePeer) -> None:
        batch = peer.node.ready()
        self._write(format_ready(batch))
        threads = {APPEND_THREAD: peer.to_append, APPLY_THREAD: peer.to_apply}
        asynchronous = peer.member.settings.asynchronous
        if not asynchronous:
            self._store(peer, batch.hard, batch.snapshot, batch.entries)
            self._apply_entries(peer, batch.committed)
        for message in batch.messages:
            threads.get(message.to, self.messages).append(message)
        if not asynchronous:
            peer.node.advance()

    def _append(self, peer: TracePeer) -> None:
        if not peer.to_append:
            self._write("no append work to perform")
            return
        work = peer.to_append.pop(0)
        self._write_processing(work)
        hard = HardState(work.term, work.vote, work.commit)
        self._store(peer, hard if hard != HardState() else None, work.snapshot, work.entries)
        self._send_responses(work)

    def _apply(self, peer: TracePeer) -> None:
        if not peer.to_apply:
            self._write("no apply work to perform")
            return
        work = peer.to_apply.pop(0)
        self._write_processing(work)
        self._apply_entries(peer, work.entries)
        self._send_responses(work)

    def _write_processing(self, work: RaftMessage) -> None:
        self._write_line("Processing:")
        self._write_line(format_message(replace(work, responses=())))

    def _send_responses(self, work: RaftMessage) -> None:
        self._write_line("Responses:")
        for response in work.responses:
            self._write_line(format_message(response))
        self.messages += work.responses

    def _store(
        self,
        peer: TracePeer,
        hard: HardState | None,
        snapshot: RaftSnapshot | None,
        entries: tuple[RaftEntry, ...],
    ) -> None:
        if hard is not None:
            peer.storage.hard_state = hard
        if snapshot is not None:
            peer.storage.apply_snapshot(snapshot)
        else:
            peer.storage.append(entries)

    def _apply_entries(self, peer: TracePeer, entries: Iterable[RaftEntry]) -> None:
        for entry in entries:
            last = peer.storage.history[-1]
            members = last.members if entry.change is None else peer.member.apply_change(entry.change)
            peer.storage.history.append(
                RaftSnapshot(entry.index, entry.term, members, last.data + entry.data)
            )

    # --- stabilisation

    def do_stabilize(self, directive: Directive) -> None:
        level = self._level
        if "log-level" in directive.keys:
            self._level = LEVELS.index(directive.keys["log-level"][0].upper())
        chosen = [self.players[int(text) - 1] for text in directive.args] or self.players
        while self._run_round(chosen):
            pass
        self._level = level

    def _run_round(self, peers: list[TracePeer]) -> bool:
        busy = False
        for peer in peers:
            if peer.node.has_ready:
                busy = self._run_section(peer, "handling Ready", partial(self._handle_ready, peer))
        for peer in peers:
            member_id = peer.member.id
            if any(message.to == member_id for message in self.messages):
                busy = self._run_section(peer, "receiving messages", partial(self._deliver, member_id))
        for peer in peers:
            if peer.to_append:
                busy = self._run_section(peer, "processing append thread", partial(self._drain_append, peer))
        for peer in peers:
            if peer.to_apply:
                busy = self._run_section(peer, "processing apply thread", partial(self._drain_apply, peer))
        return busy

    def _run_section(self, peer: TracePeer, activity: str, work: Callable[[], object]) -> bool:
        self._write_line(f"> {peer.member.id} {activity}")
        with self._indent():
            work()
        return True

    def _drain_append(self, peer: TracePeer) -> None:
        while peer.to_append:
            self._append(peer)

    def _drain_apply(self, peer: TracePeer) -> None:
        while peer.to_apply:
            self._apply(peer)


def parse_changes(text: str) -> tuple[MemberChange, ...]:
    """Parse tokens such as ``v2 l3 r1 u4``."""
    return tuple(MemberChange(ChangeKind(token[0]), int(token[1:])) for token in text.split())


def _is_local(message: RaftMessage) -> bool:
    """Return whether a message stays within a member and its storage threads."""
    threads = (APPEND_THREAD, APPLY_THREAD)
    return message.sender == message.to or message.sender in threads or message.to in threads
