"""Which machines a box or frame is called after: master-1, k3s-control-01, Worker Node 2, worker-1..8, 3x worker."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Literal

Role = Literal["control-plane", "worker", ""]


def slug(text: str) -> str:
    """Gives a text as a name: what is no letter or digit becomes one hyphen."""
    return re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")


_CONTROL = r"masters?|control[-_ ]?planes?|control|controllers?(?=[-_ ]?\d)|ctrl|cplane|cp|managers?"
_WORKER = r"workers?|wrk|wkr?|agents?|minions?|compute|gpu"
_EITHER = r"servers?|nodes?|bare-?metal|bm|vms?|hosts?|machines?"
_NOUN = r"(?:[-_ ]?(?:nodes?|servers?|vms?|hosts?|machines?))"
_WORD = rf"(?:{_CONTROL}|{_WORKER}|{_EITHER}){_NOUN}*"
_NUMBER = r"(?:\d{1,4}|[a-h])"
_NAMED = re.compile(
    rf"(?<![\w.-])(?P<stem>(?:[a-z][a-z0-9]*[-_.]){{0,6}}{_WORD})(?P<gap>[-_ #]{{0,2}})(?P<number>{_NUMBER})"
    r"(?P<rest>(?:[-_][a-z0-9]+)*)(?![\w-])",
    re.IGNORECASE,
)
_ADDRESS = re.compile(r"(?<![\w.-])\d{1,3}(?:\.\d{1,3}){3}(?:[/:]\d+)?(?![\w.-])")
_IN_BRACKETS = re.compile(rf"\((?:k[38]s )?({_CONTROL}|{_WORKER}){_NOUN}*\)\s*$", re.IGNORECASE)
_SEVERAL = re.compile(r"(?:masters|workers|agents|nodes|servers|vms|hosts|machines)$", re.IGNORECASE)
_UNNUMBERED = re.compile(rf"(?:the |a )?(?P<stem>(?:[a-z][a-z0-9]*[-_ ]){{0,3}}{_WORD})", re.IGNORECASE)
_TO = r"\s*(?:\.{2,3}|…|\bto\b|\bthrough\b|[-–—])\s*"
_MORE = re.compile(rf"(?P<to>{_TO})(?:[a-z][\w .-]*?[-_ ]?)?(?P<last>\d{{1,4}})(?![\w.])", re.IGNORECASE)
_BRACKETS = re.compile(r"[\[{](\d{1,4})(?:\.\.|-|–|…)(\d{1,4})[\]}]")
_LIST = re.compile(
    r"\s*(?:,|/|&|\+|\band\b)\s*(?:[a-z][\w-]*?[-_ ])?(\d{1,4})(?![\w.:]|\s*(?:v?cpus?|cores?|gi?b|ti?b|x\b))",
    re.I,
)
_COUNT = re.compile(
    rf"(?<![\w.])(?:(?P<before>\d{{1,4}})\s*(?:[x×*]\s*)?(?P<a>(?:[a-z][a-z0-9]*[- ]){{0,3}}?{_WORD})(?!\w)"
    rf"|(?P<b>{_WORD})\s*(?:[(\[]?\s*[x×*]\s*(?P<after>\d{{1,4}})|[(\[]\s*(?P<within>\d{{1,4}})\s*(?:nodes?|machines?|vms?)?\s*[)\]]))",
    re.IGNORECASE,
)
_BROKEN = re.compile(
    r"(?:planes?|nodes?|servers?|vms?|hosts?|machines?)\b(?:[-_ #]{0,2}\d{1,4})?\s*$", re.IGNORECASE
)
"""A second line that only ends what the first one begins: "Worker", "Nodes"."""
_PART = re.compile(
    r"\s+(?:local )?(?:nvme|ssd|hdd|disks?|storage|volumes?|osds?|gpus?|nics?)s?\s*", re.IGNORECASE
)
"""What stands behind a machine's name where a part of it is meant."""
BOTH_ROLES = re.compile(
    r"\b(?:control[- ]?plane|master|server)\s*(?:[+/&,]|and)\s*(?:worker|agent)\b"
    r"|\b(?:worker|agent)\s*(?:[+/&,]|and)\s*(?:control[- ]?plane|master|server)\b(?! ?nodes)",
    re.IGNORECASE,
)
"""How a master is described that takes ordinary pods too."""
_SERVER = re.compile(r"\b(?:k3s|rke2)[-_ ]servers?\b(?![-_ ]?\d)|^\W*servers?\W*$", re.IGNORECASE)
"""What k3s and RKE2 call a control plane; their workers are agents."""
_NO_MACHINE = re.compile(r"\w control$|^(?:(?:host|local|dev\w*) machine|local ?host)$", re.IGNORECASE)
"""Titles that sound like a machine of the cluster: "Access Control", the "Host machine" that somebody types on."""
_PROGRAM = re.compile(r"\w[-_ ](?:managers?|agents?|servers?)$|^virtual[-_ ]nodes?$", re.IGNORECASE)
"""Titles that programs have far more often than machines: "Cert Manager", "Cilium Agent", "Git Server"."""
_OF_A_CLUSTER = re.compile(
    r"(?<![a-z])(?:k[038]s|rke2?|kubernetes|talos|swarm|master|worker|control|edge|gpu|metal|physical|dedicated)(?![a-z])",
    re.IGNORECASE,
)
"""What makes a machine of such a title: "k3s agent"."""
_ROLE_LINE = re.compile(
    rf"(?:k[38]s )?(?:(?:{_CONTROL}|{_WORKER}){_NOUN}*(?:\s*(?:[+/&,]|and)\s*|\s*$)){{1,2}}", re.IGNORECASE
)
"""A line that says a machine's roles and no more: "Control Plane + Worker"."""
_MOST = 1000
_TITLE = 3
"""A machine's title has few words before its role."""
SOFTWARE = re.compile(
    r"etcd|vault|openbao|kube(?!rnetes)-?\w+|scheduler|controller(?!s?[-_ ]?\d)|"
    r"postgres|mysql|maria|mongo|redis|kafka|rabbit|nats|minio|ceph|longhorn|"
    r"prometheus|grafana|loki|argo|flux\b|nginx|traefik|ingress|envoy|istio|cert-manager|core-?dns|metallb|haproxy|"
    r"keycloak|gitlab|jenkins|harbor|registry|elastic|kibana|solana|ethereum|\bgeth\b|\btron\b|web ?server|exporter|"
    r"\bapi\b|\bapps?\b|\bpods?\b|deployment|statefulset|daemonset|\bdb\b|database|\bdns\b|\bproxy\b|\bntp\b|\bnfs\b",
    re.IGNORECASE,
)


@dataclass(frozen=True)
class Named:
    """The machines that a text names, as drawn; `role` is empty where the name does not tell it.

    `counted` where the text gives a number of machines and no names: these are made up. `several` where it speaks of
    more than one and says neither how many nor which: one is named.
    """

    names: tuple[str, ...]
    role: Role
    counted: bool = False
    several: bool = False


def machines_named(text: str) -> Named | None:
    """Gives the machines that the title of a label, or an id, is the name of."""
    line = _plain(title(text))
    spread = _BRACKETS.search(line)
    if spread:
        line = f"{line[: spread.start()]}{spread[1]}..{spread[2]}{line[spread.end() :]}"
    counted = _COUNT.search(line)
    if counted:
        return _counted(counted)
    match = _NAMED.search(line)
    if match is None or _is_software(f"{match['stem']}{match['gap']}{match['number']}"):
        return None
    if not role_of(f"{match['stem']}1") and _is_software(line[: match.start()]):
        return None  # "Ethereum node 1" is a node of a chain, "DNS server 1" a service
    stem = match["stem"]
    before = line[: match.start()]
    if " " in f"{stem}{match['gap']}" and len(before.split()) <= _TITLE:
        stem = f"{before}{stem}"  # "Edge Node 1" is a title, "rack master-1" a host in its place
    stem = _host(stem) + ("-" if match["gap"] or " " in match["stem"] else "")
    first = match["number"].lower()
    after = line[match.end() :]
    if _PART.fullmatch(after):
        return None  # "Node 1 NVMe" is a disk of node 1
    role = role_of(f"{match['stem']}1")
    spread = re.fullmatch(r"-(\d{1,4})", match["rest"])
    if spread and " " in match["gap"]:
        after = f"..{spread[1]}"  # "worker 1-8", unlike the host worker-1-8
    elif match["rest"] or not first.isdigit():
        return Named((f"{stem}{first}{match['rest'].lower().replace('_', '-')}",), role)
    more = _MORE.match(after)
    if more and int(first) < int(more["last"]) < int(first) + _MOST and _is_spread(more["to"], after):
        numbers = [str(n).zfill(len(first)) for n in range(int(first), int(more["last"]) + 1)]
    else:
        numbers = [first]
        while item := _LIST.match(after):
            numbers.append(item[1])
            after = after[item.end() :]
    return Named(tuple(dict.fromkeys(f"{stem}{number}" for number in numbers)), role)


def unnumbered(text: str) -> Named | None:
    """Gives the machine that a text is the name of although it has no number: "Master node", "gateway-vm"."""
    line = _plain(title(text)).strip(" .:-")
    one, _, other = line.partition("/")
    if other and role_of(one) == role_of(other) != "":
        line = one.strip()  # "Control Plane / Master Node": one thing under both its names
    match = _UNNUMBERED.fullmatch(line)
    if match is None or _is_software(line) or _NO_MACHINE.search(line):
        return None
    if _PROGRAM.search(line) and not _OF_A_CLUSTER.search(line):
        return None
    return Named((_host(match["stem"]),), role_of(match["stem"]), several=_SEVERAL.search(line) is not None)


def with_role(text: str) -> Named | None:
    """Gives the machine whose role stands behind its name: "Raspberry Pi (Worker)", or alone in a line below it."""
    line, *others = (_plain(line) for line in text.split("\n"))
    match = _IN_BRACKETS.search(line)
    if match and (name := _host(line[: match.start()])):
        return Named((name,), role_of(f"{match[1]}1"))
    role = next((other for other in others if _ROLE_LINE.fullmatch(other)), "")
    if not role or _is_software(line) or not re.search(r"\d", line):
        return None
    return Named((_host(line),), first_role(role))


def title(text: str) -> str:
    """Gives the first line of a label; where that was broken off, with what ends it: "Worker", "Nodes"."""
    first, _, rest = text.partition("\n")
    second = rest.split("\n", 1)[0]
    return f"{first} {second.strip()}" if role_of(first) and _BROKEN.match(second.strip()) else first


def host_like(text: str) -> str:
    """Gives the host's name that a text is, where it is one word that ends in a number: ``infra-0``; else nothing."""
    line = _plain(text.split("\n", 1)[0]).strip()
    return "" if _is_software(line) else _host(line) if re.fullmatch(r"[A-Za-z][\w.-]*\d", line) else ""


def role_of(text: str) -> Role:
    """Gives the role that a name, a label or a frame's title tells of; nothing where it tells both or neither."""
    control = re.search(rf"(?<![a-z])(?:{_CONTROL})(?![a-z])", text, re.IGNORECASE)
    worker = re.search(rf"(?<![a-z])(?:{_WORKER})(?![a-z])", text, re.IGNORECASE)
    if bool(control) == bool(worker):
        return ""
    return "control-plane" if control else "worker"


def first_role(text: str) -> Role:
    """Gives the role of a machine that may have both: "Control Plane + Worker" is a master that takes pods."""
    if _NO_MACHINE.search(text.strip()):
        return ""
    return role_of(text) or ("control-plane" if BOTH_ROLES.search(text) or _SERVER.search(text) else "")


def _counted(match: re.Match[str]) -> Named | None:
    stem = match["a"] or match["b"]
    count = int(match["before"] or match["after"] or match["within"])
    role = role_of(stem)
    if not 1 <= count <= _MOST or _is_software(stem):
        return None
    name = re.sub(r"s$", "", _host(stem))
    return Named(tuple(f"{name}-{i}" for i in range(1, count + 1)), role, counted=True)


def _is_spread(between: str, after: str) -> bool:
    """A single dash means "up to" only where nothing is between the numbers but it: "worker 1-8", "node-1 - node-4"."""
    return between.strip() not in "-–—" or bool(re.match(r"\s*[-–—]\s*(?:\d|[a-z][\w-]*\d)", after, re.I))


def _is_software(text: str) -> bool:
    return bool(SOFTWARE.search(text))


def _plain(line: str) -> str:
    """A line without mark-up and what stands in brackets after a name."""
    line = re.sub(r"<[^>]{1,40}>|[*`]{1,3}", "", line)
    line = _ADDRESS.sub(" ", line) if _ADDRESS.sub("", line).strip() else line
    return re.sub(r"[^\x00-\x7f–—…×]+", " ", line).strip()


def _host(text: str) -> str:
    """A name as a host can have it: lower case, dashes."""
    return re.sub(r"[^a-z0-9.]+", "-", text.strip().lower()).strip("-.")
