"""What documents say of a design, as they say it: parts that hold only the fields that were stated.

Every importer gives a `Stated`; several documents make one by `merge`; `complete` makes a topology of it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import accumulate
from typing import Any

from meshlab.model.components import Component, Disk, DrawnEdge, Machine
from meshlab.model.observed import desired_labels, desired_taints, markers
from meshlab.model.parsing import YAML, beyond
from meshlab.model.units import size

_LISTS = ("machines", "voters", "members", "targets", "other_addresses")
"""Fields that two documents each say a part of."""
_VALUES_OF_A_MACHINE = 100
"""Of the limit on a spec's values; with the comments on its gaps a machine takes about that share of its size too."""


@dataclass(frozen=True)
class Part:
    """What is said of one component.

    `said` maps fields of the component's class to values as the class has them (units of the model); what is not
    said is not in it. `where` is the place: "design.md:5". `doubts` are things said that had to be guessed at, each
    as "field: text": they become gaps of the component.

    `ids` are further names of a machine, by what they are: ``{"uuid": …, "instance": "i-…", "hostname": …}``; another
    document may know it by one of them. `named` is false where the document gives no name and this one was made up.
    `places` has where single fields stand, where that is another document than `where`.
    """

    kind: type[Component]
    name: str
    said: Mapping[str, Any] = field(default_factory=dict)
    where: str = ""
    doubts: tuple[str, ...] = ()
    ids: Mapping[str, str] = field(default_factory=dict)
    named: bool = True
    places: Mapping[str, str] = field(default_factory=dict)

    def at(self, name: str) -> str:
        """Gives where a field is said."""
        return self.places.get(name, self.where)

    def get(self, name: str, default: Any = None) -> Any:
        """Gives a field's value, or the default where nothing is said of it."""
        return self.said.get(name, default)


@dataclass(frozen=True)
class Question:
    """A thing in a document that nothing tells what it is: its id there, its label, its line."""

    id: str
    label: str
    line: int


@dataclass(frozen=True)
class Stated:
    """All that one or more documents say.

    `versions`, `networks` and `settings` map the fields of `Versions`, `Networks` and `ControlPlane`; `places` has
    where each of them stands. `absent` are kinds of components that the design says it does not have: an overlay,
    where KubeSpan is off. `left_out` is what was found and not taken, each with its place; `questions` are those of
    them that a person can answer. `doubts` are those of the cluster as a whole; `name` is what the documents call it.
    `ranges` are those that machines have their addresses from, by their own interfaces.
    """

    parts: tuple[Part, ...] = ()
    versions: Mapping[str, Any] = field(default_factory=dict)
    networks: Mapping[str, Any] = field(default_factory=dict)
    settings: Mapping[str, Any] = field(default_factory=dict)
    absent: frozenset[type[Component]] = frozenset()
    drawn: tuple[DrawnEdge, ...] = ()
    left_out: tuple[str, ...] = ()
    questions: tuple[Question, ...] = ()
    places: Mapping[str, str] = field(default_factory=dict)
    doubts: tuple[str, ...] = ()
    name: str = ""
    ranges: tuple[str, ...] = ()
    classes: tuple[Part, ...] = ()
    """Machine fields that hold for every member of the group of the same name."""
    sketch: bool = False
    """Whether a source is a diagram or prose rather than a configuration."""
    machine_configs: bool = False
    """Whether a source has Talos machine configs, so that an omitted setting has its Talos default."""
    running: bool = False
    """Whether a source is a snapshot of a running cluster."""

    def of(self, kind: type[Component]) -> tuple[Part, ...]:
        """Gives the parts of one kind, in the order of the documents."""
        return self._by_kind.get(kind, ())

    @cached_property
    def _by_kind(self) -> dict[type[Component], tuple[Part, ...]]:
        kinds = dict.fromkeys(part.kind for part in self.parts)
        return {kind: tuple(part for part in self.parts if part.kind is kind) for kind in kinds}

    def one(self, kind: type[Component]) -> Part | None:
        """Gives the only part of a kind that a cluster has one of."""
        return next(iter(self.of(kind)), None)


def few_enough(counts: Iterable[int], file: str) -> None:
    """Refuses more machines than a spec holds that can be read again; it stops counting there.

    Raises
    ------
    InputError
        The counts add up to more.
    """
    most = YAML.raised().values // _VALUES_OF_A_MACHINE
    if any(total > most for total in accumulate(counts)):
        raise beyond(file, f"has more than {most:,} machines", "values")


def merge(documents: Iterable[Stated]) -> Stated:
    """Gives one design of several documents, each thing in it once.

    A machine is the same where its name, an id or an address is; one that a document only counts (three of a machine
    class) is taken for one that another names and that fits. Where two documents disagree the earlier one is
    taken, and a doubt names both places.
    """
    whole = Stated()
    for one in documents:
        whole, one = _with_cni(whole, one), _with_cni(one, whole)
        pairs = same_machines(whole.of(Machine), one.of(Machine))
        known, new = _names(pairs)
        before = _called(_doubted(whole, pairs), known)
        one = _called(_doubted(one, [(second, first) for first, second in pairs]), new)
        whole = Stated(
            united((*before.parts, *one.parts)),
            {**one.versions, **before.versions},
            {**one.networks, **before.networks},
            {**one.settings, **before.settings},
            before.absent | one.absent,
            tuple(dict.fromkeys((*before.drawn, *one.drawn))),
            tuple(dict.fromkeys((*before.left_out, *one.left_out))),
            (*before.questions, *one.questions),
            {**one.places, **before.places},
            tuple(dict.fromkeys((*before.doubts, *one.doubts, *_contradictions(before, one)))),
            before.name or one.name,
            tuple(dict.fromkeys((*before.ranges, *one.ranges))),
            (*before.classes, *one.classes),
            before.sketch or one.sketch,
            before.machine_configs or one.machine_configs,
            before.running or one.running,
        )
    present = {part.kind for part in whole.parts}
    return replace(whole, absent=whole.absent - present)


def _with_cni(document: Stated, other: Stated) -> Stated:
    """Talos' ``cni: none`` only means that Talos installs none, so another document may name the CNI."""
    if document.versions.get("cni") in ("none", "other") and other.versions.get("cni") in (
        "cilium",
        "calico",
    ):
        return replace(document, versions={**document.versions, "cni": other.versions["cni"]})
    return document


def united(parts: Iterable[Part]) -> tuple[Part, ...]:
    """Gives each thing once: what several parts say of it together."""
    found: dict[tuple[type[Component], str], Part] = {}
    for part in parts:
        key = part.kind, part.name
        found[key] = _both(found[key], part) if key in found else part
    return tuple(found.values())


def _doubted(document: Stated, pairs: list[tuple[Part, Part]]) -> Stated:
    """The document with a doubt where a machine that it only counts gives its site to a named one that has none."""
    lent = {
        own.name
        for own, other in pairs
        if own.get("site") and other.named and not (own.named or other.get("site") or own.ids)
        if not own.get("address") or own.get("address") != other.get("address")
    }

    def doubted(part: Part) -> Part:
        doubt = f"site: {part.where} lists unnamed machines in this site; assuming this is one of them"
        return replace(part, doubts=(*part.doubts, doubt))

    parts = (doubted(p) if p.kind is Machine and p.name in lent else p for p in document.parts)
    return replace(document, parts=tuple(parts)) if lent else document


def _names(pairs: list[tuple[Part, Part]]) -> tuple[dict[str, str], dict[str, str]]:
    """What machines of both are called from now on, by their names in each: the first name that is no makeshift."""
    known: dict[str, str] = {}
    new: dict[str, str] = {}
    for first, second in pairs:
        name = second.name if second.named and not first.named else first.name
        if first.name != name:
            known[first.name] = name
        if second.name != name:
            new[second.name] = name
    return known, new


def same_machines(known: tuple[Part, ...], new: tuple[Part, ...]) -> list[tuple[Part, Part]]:
    """The machines that two documents both speak of: by name, id or address, then those that are only counted."""
    owner: dict[tuple[str, str], Part] = {}
    for part in known:
        for key in _keys(part):
            owner.setdefault(key, part)
    pairs: list[tuple[Part, Part]] = []
    taken: set[str] = set()
    left = list(new)
    for kinds in ({"hostname", "uuid", "instance"}, {"address"}):
        for part in tuple(left):
            keys = (key for key in _keys(part) if key[0] in kinds and key in owner)
            if same := next((owner[key] for key in keys if owner[key].name not in taken), None):
                taken.add(same.name)
                left.remove(part)
                pairs.append((same, part))
    free = [part for part in known if part.name not in taken]
    counted = [part for part in free if not part.named]
    for part in left:
        fitting = (other for other in (counted if part.named else free) if fits(other, part))
        if same := next(fitting, None):
            free.remove(same)
            if same in counted:
                counted.remove(same)
            pairs.append((same, part))
    return pairs


def _keys(part: Part) -> Iterable[tuple[str, str]]:
    """What a machine is known by, the surest first."""
    if part.named:
        yield "hostname", part.name.lower()
    yield from ((kind, name.lower()) for kind, name in part.ids.items())
    yield from (("address", one) for one in (part.get("address"), *part.get("other_addresses", ())) if one)


def fits(one: Part, other: Part) -> bool:
    """Whether nothing that is said of two machines speaks against their being one."""
    apart = any(other.ids.get(kind, name).lower() != name.lower() for kind, name in one.ids.items())
    guessed = _guessed(one) | _guessed(other)
    alike = {"role", "zone", "instance_type", "address"} - guessed
    return not apart and all(other.get(key, one.get(key)) == one.get(key, other.get(key)) for key in alike)


def _called(document: Stated, names: Mapping[str, str]) -> Stated:
    """The document with machines called as the names say, wherever it speaks of them."""
    if not names:
        return document
    return replace(
        document,
        parts=tuple(_renamed(part, names) for part in document.parts),
        drawn=tuple(
            replace(
                edge, source=names.get(edge.source, edge.source), target=names.get(edge.target, edge.target)
            )
            for edge in document.drawn
        ),
    )


def _renamed(part: Part, names: Mapping[str, str]) -> Part:
    said = {
        key: tuple(names.get(item, item) for item in value) if key in _LISTS else value
        for key, value in part.said.items()
    }
    name = names.get(part.name, part.name) if part.kind is Machine else part.name
    return replace(part, name=name, said=said)


def _both(first: Part, second: Part) -> Part:
    """What two parts say together: of each field what the first says, or the second where the first guesses."""
    said = {**second.said, **first.said}
    guessed = _guessed(first)
    sure = second.said.keys() - _guessed(second)
    disagreements = []
    metadata = node_metadata(first, second) if "observed" in said else {}
    said |= metadata
    for key in sorted((first.said.keys() & second.said.keys()) - metadata.keys()):
        one = first.said[key]
        other = second.said[key]
        if key == "machines" and "replicas" in said:  # one entry per pod
            said[key] = one if "replicas" in first.said else other
        elif key == "labels":
            said[key] = tuple(sorted(dict((*other, *one)).items()))
        elif key == "memory" and (hidden := _kernel_memory(first, second)) is not None:
            said["reserved_memory"] += hidden
        elif key in _LISTS:
            said[key] = tuple(dict.fromkeys((*one, *other)))
        elif key in guessed and key in sure:
            said[key] = other
        elif (
            one != other
            and key in sure
            and not (key == "address" and (_has(first, other) or _has(second, one)))
        ):
            disagreements.append(_disagreement(key, one, first.at(key), other, second.at(key)))
    if second.get("site", said.get("site")) != said.get("site") and "zone" not in first.said:
        said.pop("zone", None)  # it is one of the other site
    if said.get("address") in said.get("other_addresses", ()):
        said["other_addresses"] = tuple(a for a in said["other_addresses"] if a != said["address"])
    named = first.named or second.named
    open_ = [*_unsettled(first, sure), *_unsettled(second, first.said.keys())]
    doubts = [doubt for doubt in open_ if not (named and doubt.startswith("name:"))] + disagreements
    places = {
        key: second.at(key) for key in said if key not in first.said or (key in guessed and key in sure)
    }
    return replace(
        first,
        said=said,
        doubts=tuple(dict.fromkeys(doubts)),
        ids={**second.ids, **first.ids},
        named=named,
        places={**first.places, **places},
    )


def node_metadata(first: Part, second: Part) -> dict[str, Any]:
    """Merge the labels and taints of one machine. A configured value takes precedence over an observed one."""
    labels = dict((*second.get("labels", ()), *first.get("labels", ())))
    taints = tuple(dict.fromkeys((*first.get("taints", ()), *second.get("taints", ()))))
    configured: set[str] = set()
    for part in (second, first):
        observed = part.get("observed", ())
        own = desired_labels(part.get("labels", ()), observed)
        labels.update(own)
        configured.update(markers(own, desired_taints(part.get("taints", ()), observed)))
    merged = tuple(sorted(labels.items()))
    observed = tuple(marker for marker in markers(merged, taints) if marker not in configured)
    return {"labels": merged, "taints": taints, "observed": observed}


def _kernel_memory(first: Part, second: Part) -> float | None:
    """Return how much of the first part's memory the kubelet does not see, or None if the two sizes conflict."""
    installed, node = (second, first) if "reserved_memory" in first.said else (first, second)
    hidden: float = installed.get("memory") - node.get("memory")
    if "reserved_memory" not in node.said or not 0 <= hidden < 0.1 * node.get("memory"):
        return None
    return hidden if installed is first else 0.0


def _guessed(part: Part) -> set[str]:
    """The fields that a part has a doubt about."""
    return {doubt.partition(":")[0].replace("-", "_") for doubt in part.doubts}


def _unsettled(part: Part, settled: Iterable[str]) -> list[str]:
    """The doubts of one part about fields that the other does not settle."""
    return [doubt for doubt in part.doubts if doubt.partition(":")[0].replace("-", "_") not in set(settled)]


def _has(part: Part, address: Any) -> bool:
    return address in part.get("other_addresses", ())


def _contradictions(first: Stated, second: Stated) -> list[str]:
    """What two documents say differently of the cluster as a whole."""
    found = []
    for ours, theirs in (
        (first.versions, second.versions),
        (first.networks, second.networks),
        (first.settings, second.settings),
    ):
        for key in sorted(ours.keys() & theirs.keys()):
            if ours[key] != theirs[key]:
                places = first.places.get(key, "one document"), second.places.get(key, "another")
                found.append(_disagreement(key, ours[key], places[0], theirs[key], places[1]))
    for without, having in ((first, second), (second, first)):
        for kind in sorted(without.absent, key=lambda kind: kind.kind):
            if part := having.one(kind):
                here = without.places.get(kind.kind, "one document")
                found.append(
                    f"{kind.kind}: disabled in {here} but present in {part.where or 'another'}; keeping it"
                )
    return found


def _disagreement(key: str, one: Any, here: str, other: Any, there: str) -> str:
    name = key.replace("_", "-")
    return f"{name}: {here} has {_told(key, one)}, {there} has {_told(key, other)}; using the first"


def _told(key: str, value: Any) -> str:
    """A value as a message says it."""
    if isinstance(value, tuple):
        return ", ".join(_told(key, item) for item in value) or "none"
    if isinstance(value, Disk):
        return f"{value.name} of {size(value.size)}"
    return size(value) if key in ("memory", "storage") else str(value)
