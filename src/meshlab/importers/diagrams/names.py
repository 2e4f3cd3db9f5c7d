"""Parse machine names and roles from labels: master-1, k3s-control-01, Worker Node 2, worker-1..8, 3x worker."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from meshlab.importers.partial_spec import PartialComponent
from meshlab.model.components import Machine
from meshlab.model.profiles import CHAINS

Role = Literal["control-plane", "worker", ""]


def slug(text: str) -> str:
    """Lowercase a text and replace each run of non-alphanumeric characters with a hyphen."""
    return re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")


_CONTROL_PLANE_WORDS = (
    r"masters?|control[-_ ]?planes?|control|controllers?(?=[-_ ]?\d)|ctrl|cplane|cp|managers?"
)
_WORKER_WORDS = r"workers?|wrk|wkr?|agents?|minions?|compute|gpu"
_ROLE_NEUTRAL_WORDS = r"servers?|nodes?|bare-?metal|bm|vms?|hosts?|machines?"
_NODE_SUFFIX = r"(?:[-_ ]?(?:nodes?|servers?|vms?|hosts?|machines?))"
_MACHINE_TERM = rf"(?:{_CONTROL_PLANE_WORDS}|{_WORKER_WORDS}|{_ROLE_NEUTRAL_WORDS}){_NODE_SUFFIX}*"
_NUMBER = r"(?:\d{1,4}|[a-h])"
_NUMBERED_NAME = re.compile(
    rf"(?<![\w.-])(?P<stem>(?:[a-z][a-z0-9]*[-_.]){{0,6}}{_MACHINE_TERM})(?P<gap>[-_ #]{{0,2}})(?P<number>{_NUMBER})"
    r"(?P<rest>(?:[-_][a-z0-9]+)*)(?![\w-])",
    re.IGNORECASE,
)
_ADDRESS = re.compile(r"(?<![\w.-])\d{1,3}(?:\.\d{1,3}){3}(?:[/:]\d+)?(?![\w.-])")
_PARENTHESIZED_ROLE = re.compile(
    rf"\((?:k[38]s )?({_CONTROL_PLANE_WORDS}|{_WORKER_WORDS}){_NODE_SUFFIX}*\)\s*$", re.IGNORECASE
)
_PLURAL = re.compile(r"(?:masters|workers|agents|nodes|servers|vms|hosts|machines)$", re.IGNORECASE)
_UNNUMBERED_NAME = re.compile(
    rf"(?:the |a )?(?P<stem>(?:[a-z][a-z0-9]*[-_ ]){{0,3}}{_MACHINE_TERM})", re.IGNORECASE
)
_RANGE_SEPARATOR = r"\s*(?:\.{2,3}|…|\bto\b|\bthrough\b|[-–—])\s*"
_RANGE_END = re.compile(
    rf"(?P<to>{_RANGE_SEPARATOR})(?:[a-z][\w .-]*?[-_ ]?)?(?P<last>\d{{1,4}})(?![\w.])", re.IGNORECASE
)
_BRACKETED_RANGE = re.compile(r"[\[{](\d{1,4})(?:\.\.|-|–|…)(\d{1,4})[\]}]")
_NEXT_LIST_NUMBER = re.compile(
    r"\s*(?:,|/|&|\+|\band\b)\s*(?:[a-z][\w-]*?[-_ ])?(\d{1,4})(?![\w.:]|\s*(?:v?cpus?|cores?|gi?b|ti?b|x\b))",
    re.I,
)
_MACHINE_COUNT = re.compile(
    rf"(?<![\w.])(?:(?P<before>\d{{1,4}})\s*(?:[x×*]\s*)?(?P<a>(?:[a-z][a-z0-9]*[- ]){{0,3}}?{_MACHINE_TERM})(?!\w)"
    rf"|(?P<b>{_MACHINE_TERM})\s*(?:[(\[]?\s*[x×*]\s*(?P<after>\d{{1,4}})|[(\[]\s*(?P<within>\d{{1,4}})\s*(?:nodes?|machines?|vms?)?\s*[)\]]))",
    re.IGNORECASE,
)
_TITLE_CONTINUATION = re.compile(
    r"(?:planes?|nodes?|servers?|vms?|hosts?|machines?)\b(?:[-_ #]{0,2}\d{1,4})?\s*$", re.IGNORECASE
)
"""The second line of a wrapped title, such as "Nodes" after "Worker"."""
_HARDWARE_SUFFIX = re.compile(
    r"\s+(?:local )?(?:nvme|ssd|hdd|disks?|storage|volumes?|osds?|gpus?|nics?)s?\s*", re.IGNORECASE
)
"""A suffix that refers to a machine's disk or device instead of the machine."""
BOTH_ROLES = re.compile(
    r"\b(?:control[- ]?plane|master|server)\s*(?:[+/&,]|and)\s*(?:worker|agent)\b"
    r"|\b(?:worker|agent)\s*(?:[+/&,]|and)\s*(?:control[- ]?plane|master|server)\b(?! ?nodes)",
    re.IGNORECASE,
)
"""Descriptions of a control-plane node that also runs ordinary pods."""
_K3S_SERVER_TITLE = re.compile(r"\b(?:k3s|rke2)[-_ ]servers?\b(?![-_ ]?\d)|^\W*servers?\W*$", re.IGNORECASE)
"""k3s and RKE2 call control-plane nodes "servers" and workers "agents"."""
_NON_NODE_TITLE = re.compile(r"\w control$|^(?:(?:host|local|dev\w*) machine|local ?host)$", re.IGNORECASE)
"""Titles that only resemble cluster nodes, such as "Access Control" and "Host machine"."""
_SOFTWARE_TITLE = re.compile(r"\w[-_ ](?:managers?|agents?|servers?)$|^virtual[-_ ]nodes?$", re.IGNORECASE)
"""Titles that usually denote software: "Cert Manager", "Cilium Agent", "Git Server"."""
_CLUSTER_QUALIFIER = re.compile(
    r"(?<![a-z])(?:k[038]s|rke2?|kubernetes|talos|swarm|master|worker|control|edge|gpu|metal|physical|dedicated)(?![a-z])",
    re.IGNORECASE,
)
"""Words that make such a title a machine after all, as in "k3s agent"."""
_ROLE_LINE = re.compile(
    rf"(?:k[38]s )?(?:(?:{_CONTROL_PLANE_WORDS}|{_WORKER_WORDS}){_NODE_SUFFIX}*(?:\s*(?:[+/&,]|and)\s*|\s*$)){{1,2}}",
    re.IGNORECASE,
)
"""A line that contains only roles, such as "Control Plane + Worker"."""
_MAX_MACHINES_PER_LABEL = 1000
_MAX_WORDS_BEFORE_ROLE = 3
_CHAIN_MENTIONS = "|".join(chain.mentions for chain in CHAINS.values())
SOFTWARE = re.compile(
    r"etcd|vault|openbao|kube(?!rnetes)-?\w+|scheduler|controller(?!s?[-_ ]?\d)|"
    r"postgres|mysql|maria|mongo|redis|kafka|rabbit|nats|minio|ceph|longhorn|"
    r"prometheus|grafana|loki|argo|flux\b|nginx|traefik|ingress|envoy|istio|cert-manager|core-?dns|metallb|haproxy|"
    rf"keycloak|gitlab|jenkins|harbor|registry|elastic|kibana|{_CHAIN_MENTIONS}|web ?server|exporter|"
    r"\bapi\b|\bapps?\b|\bpods?\b|deployment|statefulset|daemonset|\bdb\b|database|\bdns\b|\bproxy\b|\bntp\b|\bnfs\b",
    re.IGNORECASE,
)


@dataclass(frozen=True)
class MachineNames:
    """The machines that a label denotes. `role` is empty if the name implies none.

    `from_count` means that the names were generated from a count. `count_unknown` means that the label is a
    plural without a count, for which one name is generated.
    """

    names: tuple[str, ...]
    role: Role
    from_count: bool = False
    count_unknown: bool = False


def expand_machines(
    names: Sequence[str], role: str, fields: Mapping[str, Any], where: str, *, is_named: bool
) -> list[PartialComponent]:
    """Return the machines of one box, row or list item. Several machines cannot share its address."""
    shared = {"role": role, **fields} if role else dict(fields)
    if len(names) > 1:
        shared.pop("address", None)
    return [PartialComponent(Machine, name, shared, where, has_explicit_name=is_named) for name in names]


def parse_machine_names(text: str) -> MachineNames | None:
    """Parse a numbered name, range, list or count from a label's title or an id."""
    line = _clean_line(extract_title(text))
    range_match = _BRACKETED_RANGE.search(line)
    if range_match:
        line = f"{line[: range_match.start()]}{range_match[1]}..{range_match[2]}{line[range_match.end() :]}"
    count_match = _MACHINE_COUNT.search(line)
    if count_match:
        return _expand_count(count_match)
    match = _NUMBERED_NAME.search(line)
    if match is None or _is_software(f"{match['stem']}{match['gap']}{match['number']}"):
        return None
    if not detect_role(f"{match['stem']}1") and _is_software(line[: match.start()]):
        return None  # "Ethereum node 1" is a blockchain node, and "DNS server 1" is a service.
    stem = match["stem"]
    prefix = line[: match.start()]
    if " " in f"{stem}{match['gap']}" and len(prefix.split()) <= _MAX_WORDS_BEFORE_ROLE:
        stem = f"{prefix}{stem}"  # keep "Edge" in "Edge Node 1", but not "rack" in "rack master-1"
    stem = _to_hostname(stem) + ("-" if match["gap"] or " " in match["stem"] else "")
    first_number = match["number"].lower()
    suffix = line[match.end() :]
    if _HARDWARE_SUFFIX.fullmatch(suffix):
        return None  # "Node 1 NVMe" is a disk of node 1
    role = detect_role(f"{match['stem']}1")  # "controller" counts as a role only before a number.
    range_match = re.fullmatch(r"-(\d{1,4})", match["rest"])
    if range_match and " " in match["gap"]:
        suffix = f"..{range_match[1]}"  # "worker 1-8", unlike the host worker-1-8
    elif match["rest"] or not first_number.isdigit():
        return MachineNames((f"{stem}{first_number}{match['rest'].lower().replace('_', '-')}",), role)
    range_end = _RANGE_END.match(suffix)
    first, last = int(first_number), int(range_end["last"]) if range_end else 0
    if (
        range_end
        and first < last < first + _MAX_MACHINES_PER_LABEL
        and _is_number_range(range_end["to"], suffix)
    ):
        numbers = [str(n).zfill(len(first_number)) for n in range(first, last + 1)]
    else:
        numbers = [first_number]
        while item := _NEXT_LIST_NUMBER.match(suffix):
            numbers.append(item[1])
            suffix = suffix[item.end() :]
    return MachineNames(tuple(dict.fromkeys(f"{stem}{number}" for number in numbers)), role)


def parse_unnumbered_name(text: str) -> MachineNames | None:
    """Parse a machine name without a number, such as "Master node" or "gateway-vm"."""
    line = _clean_line(extract_title(text)).strip(" .:-")
    first_title, _, second_title = line.partition("/")
    if second_title and detect_role(first_title) == detect_role(second_title) != "":
        line = first_title.strip()  # synonyms, as in "Control Plane / Master Node"
    match = _UNNUMBERED_NAME.fullmatch(line)
    if match is None or _is_software(line) or _NON_NODE_TITLE.search(line):
        return None
    if _SOFTWARE_TITLE.search(line) and not _CLUSTER_QUALIFIER.search(line):
        return None
    return MachineNames(
        (_to_hostname(match["stem"]),),
        detect_role(match["stem"]),
        count_unknown=_PLURAL.search(line) is not None,
    )


def parse_name_with_role(text: str) -> MachineNames | None:
    """Parse a name followed by a role, in parentheses ("Raspberry Pi (Worker)") or on its own line."""
    line, *others = (_clean_line(line) for line in text.split("\n"))
    match = _PARENTHESIZED_ROLE.search(line)
    if match and (name := _to_hostname(line[: match.start()])):
        return MachineNames((name,), detect_role(f"{match[1]}1"))
    role = next((other for other in others if _ROLE_LINE.fullmatch(other)), "")
    if not role or _is_software(line) or not re.search(r"\d", line):
        return None
    return MachineNames((_to_hostname(line),), primary_role(role))


def extract_title(text: str) -> str:
    """Return a label's first line, joined with the second if the title wraps."""
    first_line, _, rest = text.partition("\n")
    second_line = rest.split("\n", 1)[0].strip()
    is_wrapped = detect_role(first_line) and _TITLE_CONTINUATION.match(second_line)
    return f"{first_line} {second_line}" if is_wrapped else first_line


def parse_hostname(text: str) -> str:
    """Return the hostname in a one-word title that ends in a digit (``infra-0``), or an empty string."""
    line = _clean_line(text.split("\n", 1)[0]).strip()
    if _is_software(line) or not re.fullmatch(r"[A-Za-z][\w.-]*\d", line):
        return ""
    return _to_hostname(line)


def parse_word_as_name(text: str) -> str:
    """Return the machine name for a single word, or an empty string for any other text."""
    return (parse_hostname(text) or text.lower()) if re.fullmatch(r"[A-Za-z][\w.-]*", text) else ""


def detect_role(text: str) -> Role:
    """Return the role that a text mentions, or an empty string if it mentions both or neither."""
    control = re.search(rf"(?<![a-z])(?:{_CONTROL_PLANE_WORDS})(?![a-z])", text, re.IGNORECASE)
    worker = re.search(rf"(?<![a-z])(?:{_WORKER_WORDS})(?![a-z])", text, re.IGNORECASE)
    if bool(control) == bool(worker):
        return ""
    return "control-plane" if control else "worker"


def primary_role(text: str) -> Role:
    """Return the role in a text, treating "Control Plane + Worker" as control plane."""
    if _NON_NODE_TITLE.search(text.strip()):
        return ""
    return detect_role(text) or (
        "control-plane" if BOTH_ROLES.search(text) or _K3S_SERVER_TITLE.search(text) else ""
    )


def _expand_count(match: re.Match[str]) -> MachineNames | None:
    stem = match["a"] or match["b"]
    count = int(match["before"] or match["after"] or match["within"])
    role = detect_role(stem)
    if not 1 <= count <= _MAX_MACHINES_PER_LABEL or _is_software(stem):
        return None
    name = re.sub(r"s$", "", _to_hostname(stem))
    return MachineNames(tuple(f"{name}-{i}" for i in range(1, count + 1)), role, from_count=True)


def _is_number_range(separator: str, suffix: str) -> bool:
    """Return whether a separator denotes a range. A dash must be followed by a number or a numbered name."""
    return separator.strip() not in "-–—" or bool(re.match(r"\s*[-–—]\s*(?:\d|[a-z][\w-]*\d)", suffix, re.I))


def _is_software(text: str) -> bool:
    return bool(SOFTWARE.search(text))


def _clean_line(line: str) -> str:
    """Remove markup, IP addresses and most non-ASCII characters."""
    line = re.sub(r"<[^>]{1,40}>|[*`]{1,3}", "", line)
    line = _ADDRESS.sub(" ", line) if _ADDRESS.sub("", line).strip() else line
    return re.sub(r"[^\x00-\x7f–—…×]+", " ", line).strip()


def _to_hostname(text: str) -> str:
    return re.sub(r"[^a-z0-9.]+", "-", text.strip().lower()).strip("-.")
