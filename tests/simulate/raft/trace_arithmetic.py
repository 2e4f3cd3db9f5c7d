"""Runners for etcd-io/raft's quorum and confchange traces, which need no Raft members."""

from __future__ import annotations

from trace_file import Directive
from trace_stage import changes

from meshlab.simulate.raft.membership import Changer, Configuration, MembershipError
from meshlab.simulate.raft.quorum import INFINITE, Joint


class Arithmetic:
    """Runs the ``committed`` and ``vote`` directives of a ``quorum/`` trace."""

    def run(self, given: Directive) -> str:
        incoming = given.numbers("cfg")
        outgoing = [] if given.keys.get("cfgj") == ["zero"] else given.numbers("cfgj")
        joint = Joint(frozenset(incoming), frozenset(outgoing))
        swapped = Joint(joint.outgoing, joint.incoming)
        order = list(dict.fromkeys(incoming + outgoing))
        values = given.keys.get("idx" if given.command == "committed" else "votes", [])
        if len(values) != len(order):
            formatted = f"map[{' '.join(f'{voter}:{{}}' for voter in sorted(order))}]"
            return f"error: mismatched input (explicit or _) for voters {formatted}: [{' '.join(map(_plain, values))}]"
        known = {voter: value for voter, value in zip(order, values, strict=True) if value != "_"}
        if given.command == "vote":
            votes = {voter: value == "y" for voter, value in known.items()}
            assert joint.verdict(votes) is swapped.verdict(votes)
            return joint.verdict(votes).value
        acknowledged = {voter: int(value) for voter, value in known.items()}
        index = joint.committed(acknowledged)
        assert index == swapped.committed(acknowledged)
        return f"{_drawn(order, acknowledged)}{'∞' if index == INFINITE else index}"


def _plain(value: str) -> str:
    return {"_": "0", "n": "1", "y": "2"}.get(value, value)


def _drawn(voters: list[int], acknowledged: dict[int, int]) -> str:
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


class Memberships:
    """Applies the changes of a ``confchange/`` trace to one configuration."""

    def __init__(self) -> None:
        self.changer = Changer(Configuration(), {}, 0, 10)

    def run(self, given: Directive) -> str:
        before = self.changer
        requested = changes(given.given)
        try:
            match given.command:
                case "simple":
                    result = before.simple(*requested)
                case "enter-joint":
                    result = before.enter_joint(given.flag("autoleave"), *requested)
                case "leave-joint" if not requested:
                    result = before.leave_joint()
                case "leave-joint":
                    raise MembershipError("this command takes no input")
                case _:
                    return "unknown command"
        except MembershipError as error:
            self.changer = Changer(before.configuration, before.followers, before.last_index + 1, 10)
            return str(error)
        self.changer = Changer(*result, before.last_index + 1, 10)
        lines = [f"{member}: {progress}" for member, progress in sorted(result[1].items())]
        return "\n".join([str(result[0]), *lines])
