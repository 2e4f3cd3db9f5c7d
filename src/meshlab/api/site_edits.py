"""The changes to a spec document that follow from a site's region, network, uplinks and latency.

An `Entry` is the document, or the dict of one component in it. An entry's ``gaps`` list the values that were assumed.
Default failure rates are copied from the links of the bundled reference cluster.
"""

from __future__ import annotations

import ipaddress
from typing import Any

from meshlab.model.spec import reference
from meshlab.model.spec.writing.write import to_spec_dict

Entry = dict[str, Any]

_RELIABILITY_KEYS = ("fails", "fails-between", "repair")
_ASSUMED_RATE = "fails: not specified; copied from meshlab's reference cluster"


def drop_gaps(entry: Entry, *keys: str) -> None:
    """Forget that the values of these keys were assumed."""
    entry["gaps"] = [gap for gap in entry.get("gaps", ()) if gap.partition(":")[0] not in keys]


def set_gap(entry: Entry, key: str, reason: str) -> None:
    """Record why a key's value is assumed, in place of any earlier reason."""
    drop_gaps(entry, key)
    entry["gaps"].append(f"{key}: {reason}")


def change_region(site: Entry, changes: Entry) -> dict[str, str]:
    """Drop the IDs that belong to a site's old region, and return the new name of each place named after it."""
    old, new = site.get("region"), changes.get("region")
    if not (old and isinstance(new, str) and new) or old == new:
        return {}
    site.pop("vpc-id", None)
    zones = [] if "zones" in changes else site.get("zones", [])
    for zone in zones:
        zone.pop("zone-id", None)
        zone.pop("subnet-id", None)
    places = zones if "name" in changes else [site, *zones]
    return {place["name"]: place["name"].replace(old, new) for place in places if old in place["name"]}


def change_network(spec: Entry, site: Entry, network: Any) -> None:
    """Move a site's subnets and addresses to the same offsets in another network.

    What does not fit is left for the spec's checks to report.
    """
    try:
        old, new = ipaddress.ip_network(site.get("network", "")), ipaddress.ip_network(str(network))
    except ValueError:
        return
    if old.version != new.version or old.overlaps(new):
        return

    def move(text: str) -> str:
        address, slash, prefix = text.partition("/")
        offset = int(ipaddress.ip_address(address)) - int(old.network_address)
        fits = 0 <= offset < min(old.num_addresses, new.num_addresses)
        return f"{new[offset]}{slash}{prefix}" if fits else text

    moved_ranges = {str(old): str(new)}
    for zone in site.get("zones", ()):
        if subnet := zone.get("subnet"):
            zone["subnet"] = moved_ranges[subnet] = move(subnet)
    places = {place["name"] for place in (site, *site.get("zones", ()))}
    machines = [machine for machine in spec["machines"] if machine.get("zone", machine.get("site")) in places]
    networks = spec.get("networks", {})
    for entry in (*machines, *spec.get("load-balancers", ())):
        address = entry.get("address")
        if not address or move(address) == address:
            continue
        entry["address"] = move(address)
        if "endpoint" in networks:
            networks["endpoint"] = networks["endpoint"].replace(f"//{address}:", f"//{entry['address']}:")
        if site.get("place") != "aws-region":  # a bring-up must not contact it unconfirmed
            set_gap(entry, "address", "the same offset in the new network is assumed")
    range_lists = [spec.get("control-plane", {}).get("advertised-subnets", [])]
    for firewall in spec.get("firewalls", ()):
        range_lists += [rule["sources"] for rule in firewall.get("rules", ())]
        range_lists += [rule["destinations"] for rule in firewall.get("egress", ())]
    for ranges in range_lists:
        ranges[:] = [moved_ranges.get(item, item) for item in ranges]


def expand_uplinks(site: Entry, changes: Entry) -> Entry:
    """Return the changes with each uplink that is only a bandwidth written in full.

    It keeps the name and failure rate of the site's uplink at its position. A further one is like the first.
    """
    wanted = changes.get("uplinks")
    wanted = [wanted] if isinstance(wanted, str) else wanted
    if not isinstance(wanted, list):
        return changes
    existing = site.get("uplinks", [])
    uplinks = []
    for index, uplink in enumerate(wanted):
        if not isinstance(uplink, str):
            uplinks.append(uplink)
            continue
        name = f"{changes.get('name', site.get('name'))}-uplink-{index + 1}"
        if index < len(existing):
            entry = existing[index]
        else:
            template = existing[0] if existing else _get_reference_reliability(is_internal=False)
            entry = template | {"name": name}
        uplinks.append(entry | {"bandwidth": uplink})
        drop_gaps(uplinks[-1], "bandwidth")
    return changes | {"uplinks": uplinks}


def build_links(spec: Entry, name: str, latency: Any) -> list[Entry]:
    """Return a new site's internal network, and a link to each of the spec's sites."""
    internal = _get_reference_reliability(is_internal=True)
    internal["gaps"].append("latency: not specified; one switch is assumed")
    links = [
        internal | {"between": [name, name], "latency": _get_reference_link(is_internal=True)["latency"]}
    ]
    for site in spec["sites"]:
        link = {"between": [site["name"], name], "latency": latency}
        links.append(_get_reference_reliability(is_internal=False) | link)
    return links


def join_other_racks(spec: Entry, machine: Entry) -> None:
    """Add a new server to the firewalls and pools that have all servers of its role, in whichever data centre."""
    racks = [site["name"] for site in spec["sites"] if site.get("place") not in ("aws-region", "cloud")]
    servers = (other for other in spec["machines"] if other is not machine and other.get("site") in racks)
    peers = [server["name"] for server in servers if server["role"] == machine.get("role")]
    if not peers or machine.get("site") not in racks:
        return
    pools = [group for group in spec.get("groups", ()) if group.get("technology", "pool") == "pool"]
    for entry in (*spec.get("firewalls", ()), *pools):
        members = entry.get("machines", [])
        if machine["name"] not in members and all(peer in members for peer in peers):
            members.append(machine["name"])


def _get_reference_link(is_internal: bool) -> Entry:
    ends = ["dc-1" if is_internal else "us-east-1", "dc-1"]
    links: list[Entry] = to_spec_dict(reference())["links"]
    return next(link for link in links if link["between"] == ends)


def _get_reference_reliability(*, is_internal: bool) -> Entry:
    link = _get_reference_link(is_internal)
    return {key: link[key] for key in _RELIABILITY_KEYS if key in link} | {"gaps": [_ASSUMED_RATE]}
