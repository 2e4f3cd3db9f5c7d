"""Seeded designs with chains, for property tests and benchmarks.

Each has the control plane of `hardened`, and one worker for each replica. A chain's workload is named after its role,
its machines `ethereum-1` and so on, and the sites `site-1` and so on. A Service can have two further members:
`ethereum-small` has half the limit, and `ethereum-later` has a `starts` in the future.
"""

from __future__ import annotations

import copy
import random
from collections import Counter
from datetime import timedelta
from functools import cache
from itertools import combinations_with_replacement

import meshlab
from meshlab.base.environment.clock import today

ROLES = ("ethereum", "solana", "tron")
GROUP_SHARES = {1: ("100%",), 2: ("60%", "40%"), 3: ("50%", "30%", "20%")}
GROUPS = ("europe", "america", "asia")
LOADS = (0.01, 0.1, 0.2, 0.3, 0.3, 0.42, 0.42, 0.55, 0.7, 0.9, 1.3)
"""The peak rate, as a share of what all replicas can serve."""
CURRENT_LIGHTHOUSE = "sigp/lighthouse:v99.0.0"
"""It has every known fork."""
OFFERS = (
    {"name": "large", "cores": 48, "memory": "768GiB", "monthly-cost": 1100},
    {"name": "medium", "cores": 16, "memory": "128GiB", "monthly-cost": 400},
)


def generate_design(seed: int, workers: int | None = None) -> meshlab.Cluster:
    """Return a random design. By default, each of its one to three chains has one to four replicas."""
    rng = random.Random(seed)
    roles = rng.sample(ROLES, min(rng.randint(1, 3), workers or 3))
    counts = _divide(workers, roles) if workers else {role: rng.choice([1, 2, 2, 3, 3, 4]) for role in roles}
    # Uplinks grow with a large design, so that they are not always its bottleneck.
    scale = max(sum(counts.values()) // 6, 1)
    sites = [_draw_site(rng, number, scale) for number in range(1, rng.randint(1, 3) + 1)]
    spec = _start_spec(rng, f"generated-{seed}", sites, group_count=rng.randint(0, 3))
    for role, count in counts.items():
        _draw_chain(rng, spec, role, count, [site["name"] for site in sites])
    if rng.random() < 0.2:
        spec["demand"] = [{"at": _format_later_date(rng), "scale": rng.choice([1.5, 2])}]
    return _finish(spec)


def three_site_design(workers: int, seed: int = 0) -> meshlab.Cluster:
    """Return three chains at 42 % of their limits, on rented servers in three sites of two providers.

    It has three groups of users, two offers, proxies, two retries and a daily cycle. The seed sets only latencies.
    """
    providers = ("acme", "acme", "globex")
    uplinks = [f"{max(workers // 6, 1) * 10}Gbps"]
    sites = [_build_site(number, provider, uplinks) for number, provider in enumerate(providers, 1)]
    spec = _start_spec(random.Random(seed), "three-sites", sites, group_count=3)
    for number, (role, count) in enumerate(_divide(workers, ROLES).items()):
        places = [sites[(number + replica) % len(sites)]["name"] for replica in range(count)]
        machines = [_add_worker(spec, role, place, "10Gbps") for place in places]
        requests = {
            "requests-per-second": round(0.42 * 2000 * count),
            "max-requests-per-second": 2000,
            "request-retries": 2,
            "daily-low": "45%",
            "proxy": {"retries": 1},
        }
        spec["workloads"].append(_build_chain(role, role, machines, is_exposed=True) | requests)
    return _finish(spec)


@cache
def _load_hardened() -> dict:
    return meshlab.load("hardened").to_dict()


@cache
def _load_control_plane() -> dict:
    return meshlab.load("hardened").remove(*ROLES, "dc-1").to_dict()


def _divide(workers: int, roles) -> Counter:
    return Counter(roles[number % len(roles)] for number in range(workers))


def _format_later_date(rng: random.Random) -> str:
    return (today() + timedelta(days=rng.randint(60, 500))).isoformat()


def _build_site(number: int, provider: str, uplinks: list[str]) -> dict:
    """Return a hosted site, or without a provider a data centre."""
    name = f"site-{number}"
    place = {"place": "hosted", "provider": provider} if provider else {"place": "datacentre"}
    return place | {
        "name": name,
        "network": f"10.{60 + number}.0.0/16",
        "fails": "0.3/y",
        "repair": {"median": "2h", "sigma": 1.0},
        "uplinks": [
            {"name": f"{name}-isp-{index}", "bandwidth": bandwidth, "fails": "1/y", "repair": "30m"}
            for index, bandwidth in enumerate(uplinks, 1)
        ],
    }


def _draw_site(rng: random.Random, number: int, scale: int) -> dict:
    uplinks = [f"{scale * rng.choice([2, 10, 10, 10, 25, 40])}Gbps" for _ in range(rng.randint(1, 2))]
    return _build_site(number, rng.choice(["acme", "acme", "globex", ""]), uplinks)


def _start_spec(rng: random.Random, name: str, sites: list[dict], group_count: int) -> dict:
    """Return the control plane with some sites, their links, their offers and the users."""
    spec = copy.deepcopy(_load_control_plane()) | {"name": name}
    names = [site["name"] for site in sites]
    spec["sites"] += sites
    pairs = [*(("us-east-1", site) for site in names), *combinations_with_replacement(names, 2)]
    for one, other in pairs:
        latency = "0.05ms" if one == other else f"{rng.randint(4, 40)}ms"
        spec["links"].append({"between": [one, other], "latency": latency, "fails": "0.1/y", "repair": "20m"})
    for rule in spec["firewalls"][0]["rules"]:
        if rule["reason"] == "trustd":
            rule["sources"] = ["control-plane-firewall", *names]
    if any(site["place"] == "hosted" for site in sites):
        common = {"storage": "7.68TB", "network-rate": "10Gbps", "delivery": "2d"}
        spec["offers"] = [offer | common for offer in OFFERS]
    if group_count:
        spec["users"] = [
            {"name": group, "share": share, "latency": {site: f"{rng.randint(5, 120)}ms" for site in names}}
            for group, share in zip(GROUPS, GROUP_SHARES[group_count], strict=False)
        ]
    return spec


def _add_worker(spec: dict, role: str, site: str, port_rate: str) -> str:
    """Add a machine that can hold a replica of a chain, and return its name."""
    number = 1 + sum(machine["name"].startswith(role) for machine in spec["machines"])
    index = len(spec["machines"])
    offer = OFFERS[0] if role == "solana" else OFFERS[1]
    network = 60 + int(site.removeprefix("site-"))
    spec["machines"].append(
        offer
        | {
            "name": f"{role}-{number}",
            "role": "worker",
            "site": site,
            "address": f"10.{network}.{index // 200}.{10 + index % 200}",
            "public-address": True,
            "network-rate": port_rate,
            "disks": [
                {"name": "sda", "size": "480GB", "medium": "ssd", "system": True},
                {"name": "nvme0n1", "size": "7.68TB", "medium": "nvme", "endurance": "14PB"},
            ],
            "fails": "0.1/y",
            "repair": {"median": "8h", "sigma": 1.0},
        }
    )
    return f"{role}-{number}"


def _build_chain(name: str, role: str, machines: list[str], *, is_exposed: bool) -> dict:
    template = next(entry for entry in _load_hardened()["workloads"] if entry["name"] == role)
    chain = {key: value for key, value in template.items() if key != "replica-names"}
    if role == "ethereum":
        chain["consensus-image"] = CURRENT_LIGHTHOUSE
    if is_exposed:
        chain["expose"] = {"type": "NodePort", "sources": ["10.50.0.0/24"]}
    return chain | {"name": name, "replicas": len(machines), "machines": machines}


def _draw_chain(rng: random.Random, spec: dict, role: str, count: int, sites: list[str]) -> None:
    """Add the workers and the workloads of one Service."""
    first_site, spread = rng.randrange(len(sites)), rng.choice([1, len(sites), len(sites)])
    port_rate = rng.choice(["10Gbps", "25Gbps"] if role == "solana" else ["1Gbps", "10Gbps", "10Gbps"])
    places = [sites[(first_site + replica % spread) % len(sites)] for replica in range(count)]
    machines = [_add_worker(spec, role, place, port_rate) for place in places]
    limit = rng.choice([500, 2000, 4000])
    callers = _draw_callers(rng, limit)
    is_exposed = "users" in spec or "proxy" in callers or rng.random() < 0.5
    extra = rng.choice(["", "", "", "", "small", "later"]) if count > 1 else ""
    extra_machines = [machines.pop()] if extra else []
    capacity = limit * len(machines) + (limit // 2 if extra == "small" else 0)
    rates = {"requests-per-second": round(rng.choice(LOADS) * capacity), "max-requests-per-second": limit}
    spec["workloads"].append(_build_chain(role, role, machines, is_exposed=is_exposed) | rates | callers)
    if extra:
        member = _build_chain(f"{role}-{extra}", role, extra_machines, is_exposed=is_exposed)
        member["max-requests-per-second"] = limit // 2 if extra == "small" else limit
        if extra == "later":
            member["starts"] = _format_later_date(rng)
        spec["workloads"].append(member)
    if rng.random() < 0.4:
        growth = {"quantity": "requests-growth", "value": rng.choice([20, 100]), "unit": "%/year"}
        spec.setdefault("growth", []).append(growth | {"workload": role})


def _draw_callers(rng: random.Random, limit: int) -> dict:
    """Return the keys that describe a chain's requests. Those that are left out have their defaults."""
    # The default service time has a mean of about 4 ms, so a replica works on `limit / 250` requests at once.
    proxies = [
        {},
        {"retries": 1},
        {"max-in-flight": limit // 50, "retries": 1},
        {"max-in-flight": limit // 125},
    ]
    choices = {
        "proxy": [None] * 4 + proxies,
        "request-retries": [None, None, 1, 2, 3],
        "request-timeout": [None, None, "10s", "2s", "500ms"],
        "response-size": [None, None, None, "2KB", "20KB", "100KB"],
        "daily-low": [None, "45%", "70%"],
    }
    drawn = {key: rng.choice(values) for key, values in choices.items()}
    return {key: value for key, value in drawn.items() if value is not None}


def _finish(spec: dict) -> meshlab.Cluster:
    workers = [machine["name"] for machine in spec["machines"] if machine["role"] == "worker"]
    rules = [{"protocol": "udp", "ports": 51820, "sources": ["0.0.0.0/0"], "reason": "KubeSpan"}]
    spec["firewalls"].append({"name": "worker-firewall", "machines": workers, "rules": rules})
    return meshlab.load(spec)
