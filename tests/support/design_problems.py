"""Seeded problems for the design search: chains on rented servers, with candidate sites, offers and users."""

import random

import meshlab

GROUPS = {"europe": "60%", "asia": "40%"}
SIZES = (  # cores, GiB, TB and the usual USD per month
    (48, 768, 7.68, 1100),
    (16, 64, 7.68, 330),
    (24, 128, 7.68, 450),
    (8, 32, 1.92, 90),
    (32, 256, 15.36, 700),
)
FAILURES = {"repair": {"median": "2h", "sigma": 1.0}}


def build_problem(seed, roles, site_count, offer_count, max_busy_replicas=1.4):
    """Return a cluster that has one replica of each chain in `site-1`, on the first offer, which holds any chain.

    A role that is repeated gets a Service of its own. `max_busy_replicas` limits each chain's peak.
    """
    rng = random.Random(seed)
    spec = meshlab.load("hardened").remove("solana", "ethereum", "tron", "dc-1").to_dict()
    templates = {entry.get("role"): entry for entry in meshlab.load("hardened").to_dict()["workloads"]}
    sites = [f"site-{number}" for number in range(1, site_count + 1)]
    spec["sites"] += [_draw_site(rng, name, number) for number, name in enumerate(sites)]
    for index, name in enumerate(sites):
        spec["links"] += [_draw_link(rng, name, other) for other in ("us-east-1", *sites[: index + 1])]
    for rule in spec["firewalls"][0]["rules"]:
        rule["sources"] = [source for source in rule["sources"] if source != "dc-1"]
        rule["sources"] += ["10.0.0.0/8"] if rule["reason"] == "trustd" else []
    spec["offers"] = [_draw_offer(rng, number, sites) for number in range(offer_count)]
    spec["users"] = [
        {"name": name, "share": share, "latency": {site: f"{rng.randint(5, 120)}ms" for site in sites}}
        for name, share in GROUPS.items()
    ]
    cores, memory_gib, _, _ = SIZES[0]
    for number, role in enumerate(roles):
        name = role if role not in roles[:number] else f"{role}-{number}"
        spec["machines"].append(
            {
                "name": f"worker-{number + 1}",
                "role": "worker",
                "site": sites[0],
                "address": f"10.60.0.{11 + number}",
                "public-address": True,
                "cores": cores,
                "memory": f"{memory_gib}GiB",
                "network-rate": "10Gbps",
                "disks": [
                    {"name": "sda", "size": "480GB", "medium": "ssd", "system": True},
                    {"name": "nvme1n1", "size": "7.68TB"},
                ],
                "monthly-cost": spec["offers"][0]["monthly-cost"],
                "fails": "0.3/y",
                "repair": {"median": "8h", "sigma": 1.0},
            }
        )
        chain = {key: value for key, value in templates[role].items() if key != "replica-names"}
        spec["workloads"].append(
            chain
            | {
                "name": name,
                "replicas": 1,
                "machines": [f"worker-{number + 1}"],
                "requests-per-second": round(2000 * rng.uniform(0.2, max_busy_replicas)),
                "max-requests-per-second": 2000,
                "expose": {"type": "NodePort", "sources": ["10.50.0.0/24"], "node-port": 30100 + 10 * number},
            }
        )
    return meshlab.load(spec)


def _draw_site(rng, name, number):
    uplink = {"name": f"{name}-uplink", "bandwidth": "100Gbps", "fails": f"{rng.uniform(0.3, 3):.2f}/y"}
    return FAILURES | {
        "name": name,
        "place": "hosted",
        "provider": rng.choice(["acme", "globex", "initech"]),
        "candidate": True,
        "network": f"10.{60 + number}.0.0/24",
        "monthly-cost": rng.choice([0, 0, 80, 300]),
        "included-traffic": "1000TB",
        "fails": f"{rng.uniform(0.1, 1):.2f}/y",
        "uplinks": [uplink | {"repair": "30m"}],
    }


def _draw_link(rng, site, other):
    latency = "0.05ms" if site == other else f"{rng.randint(5, 100)}ms"
    return {"between": [other, site], "latency": latency, "fails": "0.1/y", "repair": "20m"}


def _draw_offer(rng, number, sites):
    cores, memory_gib, disk_tb, usd = SIZES[number % len(SIZES)]
    return {
        "name": f"offer-{number + 1}",
        "sites": [site for site in sites if (number, site) == (0, sites[0]) or rng.random() < 0.7]
        or sites[:1],
        "cores": cores,
        "memory": f"{memory_gib}GiB",
        "storage": f"{disk_tb}TB",
        "network-rate": "10Gbps",
        "monthly-cost": (monthly_usd := round(usd * rng.uniform(0.75, 1.3))),
        "setup-cost": monthly_usd % 3 * 400,
    }
