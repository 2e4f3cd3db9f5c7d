"""Runners for etcd-io/raft's quorum and confchange traces, which need no Raft members."""

from __future__ import annotations

from trace_file import Directive
from trace_interaction import parse_changes

from meshlab.simulate.raft.membership import ConfigChanger, MembershipError, RaftConfiguration
from meshlab.simulate.raft.quorum import MAX_INDEX, JointConfig


class QuorumRunner:
    """Runs the ``committed`` and ``vote`` directives of a ``quorum/`` trace."""

    def run(self, directive: Directive) -> str:
        incoming = directive.get_numbers("cfg")
        outgoing = [] if directive.keys.get("cfgj") == ["zero"] else directive.get_numbers("cfgj")
        joint = JointConfig(frozenset(incoming), frozenset(outgoing))
        swapped = JointConfig(joint.outgoing, joint.incoming)
        order = list(dict.fromkeys(incoming + outgoing))
        values = directive.keys.get("idx" if directive.command == "committed" else "votes", [])
        if len(values) != len(order):
            formatted = f"map[{' '.join(f'{voter}:{{}}' for voter in sorted(order))}]"
            encoded = " ".join(map(_encode_value, values))
            return f"error: mismatched input (explicit or _) for voters {formatted}: [{encoded}]"
        known = {voter: value for voter, value in zip(order, values, strict=True) if value != "_"}
        if directive.command == "vote":
            votes = {voter: value == "y" for voter, value in known.items()}
            assert joint.tally(votes) is swapped.tally(votes)
            return joint.tally(votes).value
        acknowledged = {voter: int(value) for voter, value in known.items()}
        index = joint.find_committed_index(acknowledged)
        assert index == swapped.find_committed_index(acknowledged)
        return f"{_render_chart(order, acknowledged)}{'∞' if index == MAX_INDEX else index}"


def _encode_value(value: str) -> str:
    return {"_": "0", "n": "1", "y": "2"}.get(value, value)


def _render_chart(voters: list[int], acknowledged: dict[int, int]) -> str:
    """Draw a bar for each voter, with one x for every voter that is behind it."""
    if not voters:
        return "<empty majority quorum>"
    width = len(voters)
    values = [acknowledged.get(voter, 0) for voter in voters]
    lines = [" " * width + "    idx"]
    for voter in sorted(voters):
        value = acknowledged.get(voter, 0)
        bar = sum(other < value for other in values)
        mark = "x" * bar + ">" + " " * (width - bar) if voter in acknowledged else "?" + " " * width
        lines.append(f"{mark} {value:5d}    (id={voter:x})")
    return "\n".join(lines) + "\n"


class ConfChangeRunner:
    """Applies the changes of a ``confchange/`` trace to one configuration."""

    def __init__(self) -> None:
        self.changer = ConfigChanger(RaftConfiguration(), {}, 0, 10)

    def run(self, directive: Directive) -> str:
        before = self.changer
        requested = parse_changes(directive.input)
        try:
            match directive.command:
                case "simple":
                    result = before.apply_simple(*requested)
                case "enter-joint":
                    result = before.enter_joint(directive.get_flag("autoleave"), *requested)
                case "leave-joint" if not requested:
                    result = before.leave_joint()
                case "leave-joint":
                    raise MembershipError("this command takes no input")
                case _:
                    return "unknown command"
        except MembershipError as error:
            self.changer = ConfigChanger(before.configuration, before.followers, before.last_index + 1, 10)
            return str(error)
        self.changer = ConfigChanger(*result, before.last_index + 1, 10)
        lines = [f"{member}: {progress}" for member, progress in sorted(result[1].items())]
        return "\n".join([str(result[0]), *lines])
