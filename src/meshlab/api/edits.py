"""Add, update and remove the components of a topology, for the edit methods of `Cluster`.

Edits are made on the spec document, so that they pass the same checks as a YAML file. An "entry" is the dict of
one component in that document. Its "gaps" list the values that were assumed rather than specified, each as
``key: explanation``. A "place" is a zone or a site. `context` is the call that error messages cite.
"""

from __future__ import annotations

import copy
import os
import warnings
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from meshlab.api import machine_edits, site_edits
from meshlab.api.edit_errors import adapt_problems
from meshlab.api.site_edits import Entry as Entry
from meshlab.api.site_edits import drop_gaps, set_gap
from meshlab.api.spec_values import keep_spreads
from meshlab.api.spec_values import to_yaml_value as to_yaml_value
from meshlab.base.errors import Problem
from meshlab.capacity.cost.offers import build_machine, find_offer, find_own_price
from meshlab.capacity.relocation import find_site, move_machine, needs_conversion, relocate
from meshlab.model import InputError, Link, Machine, Site, Topology, UnknownComponent, Zone
from meshlab.model.assumptions.gaps import get_gap_value, record_assumed_values
from meshlab.model.components import Application, Uplink
from meshlab.model.hardware.instances import get_instance_size
from meshlab.model.platform.chain_data import find_files_folder
from meshlab.model.platform.chain_names import keep_replica_names
from meshlab.model.reference_date import resolve_date
from meshlab.model.spec import build
from meshlab.model.spec.profile_file import read_profiles
from meshlab.model.spec.schemas.workloads import ApplicationSpec, WorkloadSpec
from meshlab.model.spec.talos_options import relocate_patch_paths
from meshlab.model.spec.validation.chain_checks import check_chain_services
from meshlab.model.spec.validation.checks import run_spec_checks
from meshlab.model.spec.validation.repair import SchemaRecovery
from meshlab.model.spec.validation.source_map import YamlSourceMap
from meshlab.model.spec.writing.write import to_spec_dict
from meshlab.model.tables.loading import find_table_files
from meshlab.model.tables.validation import COLUMNS
from meshlab.model.topology import get_stated_components

SETTINGS_SECTIONS = {"versions": "versions", "networks": "networks", "settings": "control-plane"}
"""Sections that are not components, by the name of their `Topology` attribute."""
TABLE_KEYS = ("prices", "growth", "requirements", "forks", "facts", "offers", "invoices")
_SECTIONS_WITHOUT_COMPONENTS = (
    "drawn",
    "left-out",
    "profiles",
    "patches",
    "extensions",
    "demand",
    "usage",
    "users",
)
_REFERENCE_KEYS = (
    *("site", "zone", "host", "between", "discovery", "within", "group", "needs", "leader", "part-of"),
    *("voters", "members", "machines", "targets", "sources", "destinations"),
    *("optional-needs", "not-ready", "not-started", "internet-via"),
)
"""Spec keys whose values name other components, and so follow a rename."""
_USER_CALL_DEPTH = 5
"""The stack level, from `set_fields`, of the code that calls a method of `Cluster`."""


def validate_spec(spec: Entry, context: str, origin: str = "") -> Topology:
    """Build the topology of a spec document, or raise `InputError` with all its problems."""
    parsed = SchemaRecovery(spec, YamlSourceMap(context, None))
    problems = list(parsed.problems)
    if parsed.spec is not None:
        problems += run_spec_checks(parsed.spec, parsed.locate, parsed.placeholders, context)
    if problems:
        raise InputError(adapt_problems(problems, spec))
    if parsed.spec is None:
        raise InputError.single(context, "this is not a valid spec")
    topology = build.topology_from_spec(parsed.spec, origin)
    if violations := list(check_chain_services(parsed.spec, topology)):
        raise InputError(Problem(context, 0, 0, item.message, item.hint) for item in violations)
    return record_assumed_values(topology)


def to_spec(topology: Topology) -> Entry:
    """Return the spec document of a topology, without the references that `without()` leaves dangling."""
    try:
        spec = to_spec_dict(topology)
    except (TypeError, AttributeError, ValueError) as error:
        hint = "with_component() takes bytes and seconds; use update() for values with units"
        raise InputError.single(topology.name, f"a field has the wrong type ({error})", hint) from None
    for entry in _iter_entries(spec):
        for key in ("discovery", "within", "group", "part-of"):
            if key in entry and entry[key] not in topology:
                del entry[key]
        for key in entry.keys() & {"needs", "optional-needs"}:
            entry[key] = [name for name in entry[key] if name in topology]
        _drop_unused_sources(entry)
    for offer in _list_offers_with_sites(spec):
        offer["sites"] = [name for name in offer["sites"] if name in topology]
        if not offer["sites"]:  # an empty list would mean every hosted site
            spec["offers"].remove(offer)
    for step in list(spec.get("demand", ())):
        if step.get("workloads"):
            step["workloads"] = [name for name in step["workloads"] if name in topology]
            if not step["workloads"]:  # an empty list would mean all of them
                spec["demand"].remove(step)
    for workload in spec.get("workloads", ()):
        if workload.get("role") and (workload.get("machines") or not workload.get("starts")):
            workload["replicas"] = min(workload.get("replicas", 1), len(workload.get("machines", ())))
    for firewall in spec.get("firewalls", ()):
        _drop_removed_peers(firewall, topology)
    return spec


def _drop_removed_peers(firewall: Entry, topology: Topology) -> None:
    for rules_key, peers_key in (("rules", "sources"), ("egress", "destinations")):
        for rule in firewall.get(rules_key, ()):
            # A peer with a slash is a CIDR, not a component name.
            rule[peers_key] = [peer for peer in rule[peers_key] if "/" in peer or peer in topology]
    # An empty egress list allows everything, so an emptied egress rule stays and fails validation.
    if "rules" in firewall:
        firewall["rules"] = [rule for rule in firewall["rules"] if rule["sources"]]


def _list_offers_with_sites(spec: Entry) -> list[Entry]:
    return [entry for entry in spec.get("offers", ()) if isinstance(entry, dict) and entry.get("sites")]


def _drop_unused_sources(entry: Entry) -> None:
    """Forget where a dependency was inferred from, once it has been removed."""
    if isinstance(sources := entry.get("inferred-from"), dict):
        lists = (entry.get(key) for key in ("needs", "optional-needs"))
        needed = [name for names in lists if isinstance(names, list) for name in names]
        entry["inferred-from"] = {name: source for name, source in sources.items() if name in needed}


def relocate_files(topology: Topology, folder: Path) -> Entry:
    """Return the spec document with its file names relative to another folder.

    A table that applies because it is beside the spec is named too.
    """
    spec = relocate_patch_paths(to_spec(topology), topology.origin, folder)

    def relocate_name(name: str, base: Path = Path(topology.origin).parent) -> str:
        return name if name.startswith(("/", "~")) else get_relative_name(base / name, folder)

    for workload in spec.get("workloads", ()):
        if "files" in workload:
            base = find_files_folder(topology.origin)
            workload["files"] = [relocate_name(name, base) for name in workload["files"]]
    for key in TABLE_KEYS:
        entries = [spec[key]] if isinstance(spec.get(key), str) else spec.get(key, [])
        if not any(isinstance(entry, str) for entry in entries):
            entries = [*(file.name for file in find_table_files(topology, key)), *entries]
        entries = [relocate_name(entry) if isinstance(entry, str) else entry for entry in entries]
        if entries:
            spec[key] = entries[0] if len(entries) == 1 and isinstance(entries[0], str) else entries
    for index, entry in enumerate(spec.get("usage", ())):
        if isinstance(entry, str):
            spec["usage"][index] = relocate_name(entry)
        else:
            entry["files"] = [relocate_name(name) for name in entry["files"]]
            if "measured-on" in entry:
                entry["measured-on"] = relocate_name(entry["measured-on"])
    return spec


def get_relative_name(file: Path, folder: Path) -> str:
    """Return the name by which a spec in `folder` refers to a file."""
    resolved_file = file.parent.resolve() / file.name
    try:
        return Path(os.path.relpath(resolved_file, folder.resolve())).as_posix()
    except ValueError:  # on another Windows drive
        return str(resolved_file)


def add(topology: Topology, section: str, fields: Entry, template_name: str | None, context: str) -> Topology:
    """Add a link, workload, application or demand step, optionally starting from a copy of another."""
    spec = to_spec(topology)
    entry = copy.deepcopy(_find_entry(spec, template_name)) if template_name else {}
    entry.pop("replica-names", None)  # they are the template's StatefulSets
    set_fields(entry, to_yaml_value(keep_spreads(fields, topology[template_name] if template_name else None)))
    spec.setdefault(section, []).append(entry)
    if entry.get("role") == "vault" and "group" not in entry:
        is_name_taken = "vault" in topology or entry["name"] == "vault"
        entry["group"] = "vault-raft" if is_name_taken else "vault"
        group = {"name": entry["group"], "engine": "hashicorp", "voters": entry.get("machines", [])}
        spec.setdefault("raft-groups", []).append(group)
    extended = validate_spec(spec, context, topology.origin)
    added = extended.workload(entry["name"]) if section == "workloads" else None
    # The rates of a Service's workloads add up, so a copied one would double its traffic.
    joins_template = added and template_name in extended.platform.list_service_members(added.name)
    has_own_rate = fields.keys() & {"requests_per_second", "requests-per-second"}
    if joins_template and not has_own_rate and entry.pop("requests-per-second", None):
        extended = validate_spec(spec, context, topology.origin)
    # Capacity plans size a planned chain for the day on which it starts.
    if added and added.is_designed_chain and added.machines and not added.starts:
        from meshlab.api.chain_defaults import complete_chain

        complete_chain(extended, entry)
        return validate_spec(spec, context, topology.origin)
    return extended


def add_link(topology: Topology, endpoints: list[str], fields: Entry) -> Topology:
    """Add a link between two components that have none yet."""
    context = f"add_link({endpoints[0]!r}, {endpoints[1]!r})"
    for link in get_stated_components(topology, Link):
        if endpoints in ([link.a, link.b], [link.b, link.a]):
            raise InputError.single(context, "this link already exists", f"use update({link.name!r}, ...)")
    return add(topology, "links", {"between": endpoints, **fields}, None, context)


def add_site(topology: Topology, name: str, fields: Entry, latency: Any) -> Topology:
    """Add a site. With a `latency`, it is linked to all others."""
    spec = to_spec(topology)
    if latency is not None:
        spec.setdefault("links", []).extend(to_yaml_value(site_edits.build_links(spec, name, latency)))
    entry: Entry = {}
    set_fields(entry, to_yaml_value({"name": name, **fields}))
    spec["sites"].append(entry)
    return validate_spec(spec, f"add_site({name!r})", topology.origin)


def copy_site(topology: Topology, name: str, like: str, fields: Entry, latency: Any = None) -> Topology:
    """Add a site with the failure rates, uplinks and links of another, but without its machines and addresses."""
    context = f"add_site({name!r})"
    template = topology[like]
    if template.kind != "site" or any(zone.site == like for zone in get_stated_components(topology, Zone)):
        raise InputError.single(
            context, f"{like} is not a site without zones", "omit `like`, and use add_link()"
        )
    spec = to_spec(topology)
    entry = copy.deepcopy(_find_entry(spec, like))
    for key in ("network", "vpc-id", "candidate"):
        entry.pop(key, None)
    for uplink in entry.get("uplinks", ()):
        uplink["name"] = f"{name}-{uplink['name'].removeprefix(f'{like}-')}"
    set_fields(entry, to_yaml_value(keep_spreads(fields, template)) | {"name": name})
    spec["sites"].append(entry)
    links = [link for link in spec.get("links", ()) if like in link["between"]]
    copies = []
    for link in links:
        ends = [name if end == like else end for end in link["between"]]
        copies.append(link | {"between": ends})
    # The link between the two sites is like the first that leaves the original.
    if outgoing := [link for link in links if set(link["between"]) != {like}]:
        copies.append(outgoing[0] | {"between": [like, name]})
    for link in copies:
        link.pop("name", None)
        if len(set(link["between"])) > 1:  # The new site can be anywhere.
            set_gap(link, "latency", f"not specified; that of a link of {like} is assumed")
        spec["links"].append(link)
    if latency is not None and len(spec["sites"]) == 2:  # there was no link between sites to copy
        _internal, to_original, _ = site_edits.build_links(spec, name, latency)
        spec.setdefault("links", []).append(to_yaml_value(to_original))
    extended = validate_spec(spec, context, topology.origin)
    for new_link in get_stated_components(extended, Link):
        if latency is not None and new_link.name not in topology and new_link.a != new_link.b:
            extended = update(extended, new_link.name, {"latency": latency})
    return extended


def add_profiles(topology: Topology, profiles: str | Path | Iterable[Mapping[str, Any]]) -> Topology:
    """Add platform profiles from a file or a list, ahead of those that the topology has."""
    context = "with_profiles()"
    entries = read_profiles(Path(profiles)) if isinstance(profiles, str | Path) else to_yaml_value(profiles)
    if not isinstance(entries, list) or not all(isinstance(entry, dict) for entry in entries):
        raise InputError.single(context, "expected a file name or a list of dicts", "pass [{'name': ...}]")
    spec = to_spec(topology)
    names = [entry.get("name") for entry in entries]
    spec["profiles"] = [
        *entries,
        *(entry for entry in spec.get("profiles", ()) if entry["name"] not in names),
    ]
    return validate_spec(spec, context, topology.origin)


def add_machine(topology: Topology, name: str, like: Machine | None, fields: Entry) -> Topology:
    """Add a machine, with a free address and the memberships of its role."""
    context = f"add_machine({name!r})"
    spec = to_spec(topology)
    if str(name) in topology:
        raise InputError.single(context, f"the name is taken by a {topology[name].kind}", "choose another")
    fields = keep_spreads(fields, like)
    entry: Entry = copy.deepcopy(_find_entry(spec, like.name)) if like else {"role": "worker"}
    if like and (usd := find_own_price(topology, like)) is not None:  # A price row names only the original.
        entry["monthly-cost"] = usd
    # At a site of another provider, the template's hardware has to be converted.
    if like and needs_conversion(topology, like, place := _get_destination(topology, like, fields)):
        entry = _find_entry(to_spec(topology.with_component(relocate(topology, like, place))), like.name)
        fields = _without_place(fields)
        like = None  # its memberships are those of another site
    if fields.get("offer"):
        site = str(to_yaml_value(fields.get("site")) or entry.get("site") or "")
        if not site:
            raise InputError.single(context, "an offer is ordered at a site", "pass `site` too")
        ordered = build_machine(topology, find_offer(topology, site, str(fields["offer"])), site, name, like)
        entry = _find_entry(to_spec(topology.with_component(ordered)), name)
    for key in ("address", "other-addresses", "not-ready"):
        entry.pop(key, None)
    set_fields(entry, to_yaml_value(fields) | {"name": name or ""})
    peers = [machine for machine in topology.machines if machine.role == entry.get("role")]
    if not {"site", "zone"} & entry.keys():
        places = {("zone" if m.zone else "site", m.place) for m in peers or topology.machines}
        if len(places) == 1:
            key, only_place = places.pop()
            entry[key] = only_place
    if "address" not in fields:
        machine_edits.assign_address(topology, entry, context)
    spec["machines"].append(entry)
    machine_edits.join_peers(topology, spec, entry, like)
    site_edits.join_other_racks(spec, entry)
    _resolve_shared_site_gap(topology, spec, entry)
    if entry.get("role") == "worker" and not (topology.workers or topology.all_workloads):
        _drop_assumed_scheduling(spec)
    return validate_spec(spec, context, topology.origin)


def _drop_assumed_scheduling(spec: Entry) -> None:
    """Stop scheduling pods on the control plane, if that was assumed only because there was no worker."""
    for entry in _iter_entries(spec):
        gaps = [gap for gap in entry.get("gaps", ()) if not gap.startswith("allow-scheduling: not specified")]
        if len(gaps) < len(entry.get("gaps", ())):
            entry["gaps"] = gaps
            spec.get("control-plane", {}).pop("allow-scheduling", None)


def update(topology: Topology, name: str, fields: Entry) -> Topology:
    """Change fields of a component or of a settings section; a new name is applied to all references."""
    context = f"update({name!r})"
    if name not in topology and any(name == provider.name for provider in topology.providers):
        topology = topology.with_component(topology[name])  # An implied KMS or registry needs an entry first.
    if name not in topology:
        return _update_settings(topology, name, to_yaml_value(fields), context)
    component = topology[name]
    if isinstance(component, Machine):
        place = _get_destination(topology, component, fields)
        if needs_conversion(topology, component, place):
            if "role" in fields:  # it decides which lists the machine leaves and joins
                topology = update(topology, name, {"role": fields["role"]})
                component = topology[name]
            topology = move_machine(topology, name, place)
            fields = _without_place(fields)
    spec = to_spec(topology)
    entry = _find_entry(spec, name)
    if isinstance(component, Application):  # its class also has the fields of Vault and blockchain nodes
        unused_keys = WorkloadSpec.model_fields.keys() - ApplicationSpec.model_fields.keys()
        fields = {k: v for k, v in fields.items() if k not in unused_keys or v != getattr(component, k)}
    changes = to_yaml_value(keep_spreads(fields, component), component)
    if component.kind == "site":
        site_edits.change_network(spec, entry, changes.get("network"))
        for old, new in site_edits.change_region(entry, changes).items():
            _find_entry(spec, old)["name"] = new
            _rename_references(spec, old, new)
    if isinstance(component, Link) and {"a", "b"} & changes.keys():
        changes["between"] = [changes.pop("a", component.a), changes.pop("b", component.b)]
    if isinstance(component, Zone | Uplink) and changes.get("site") == component.site:
        del changes["site"]  # a spec nests these in their site
    if isinstance(component, Machine):
        # `set_fields` clears both keys if one is given, so restate the one that stays.
        if changes.get("site") == component.site:
            changes.setdefault("zone", component.zone or None)
        if "zone" in changes and not changes["zone"]:
            changes.setdefault("site", component.site)
    set_fields(entry, changes)
    if isinstance(component, Application) and entry.get("role"):
        spec["applications"].remove(entry)
        spec.setdefault("workloads", []).append(entry)
    if isinstance(component, Machine) and (entry.get("zone") or entry.get("site")) != component.place:
        if "address" not in changes:
            entry.pop("address", None)
            machine_edits.assign_address(topology, entry, context)
        _resolve_shared_site_gap(topology, spec, entry)
    has_role = component.kind == "workload" or (component.kind == "application" and "role" in entry)
    if has_role and isinstance(entry.get("machines"), list) and "machines" in changes:
        entry["replicas"] = changes.get("replicas", len(entry["machines"]))
        if str(entry.get("group")) in topology:
            set_fields(_find_entry(spec, entry["group"]), {"voters": list(entry["machines"])})
    if isinstance(component, Machine) and entry.get("role") != component.role:
        machine_edits.leave_peers(topology, spec, component)
        machine_edits.join_peers(topology, spec, entry | {"name": name}, template=None)
    if changes.get("name"):
        _rename_references(spec, name, changes["name"])
    updated = validate_spec(spec, context, topology.origin)
    if "machines" in changes and "replica-names" not in changes:
        return _keep_replica_names(topology, updated, context)
    return updated


def _keep_replica_names(before: Topology, after: Topology, context: str) -> Topology:
    """Return the edited topology, with `replica-names` for each chain whose replicas the edit would renumber."""
    chains = {workload.name: workload for workload in before.workloads if workload.is_designed_chain}
    named = after
    for workload in after.workloads:
        if (
            workload.name in chains
            and (kept := keep_replica_names(chains[workload.name], workload)) != workload
        ):
            named = named.with_component(kept)
    return after if named is after else validate_spec(to_spec(named), context, before.origin)


def _update_settings(topology: Topology, name: str, changes: Entry, context: str) -> Topology:
    """Change a settings section, or top-level keys if `name` is the cluster's."""
    if name != topology.name and name not in SETTINGS_SECTIONS:
        raise UnknownComponent(name, [*(component.name for component in topology), *SETTINGS_SECTIONS])
    if name == "versions":
        # This field of `Versions` is no key of a spec. It follows from the stated versions.
        changes = {key: value for key, value in changes.items() if key != "stated-defaults"}
    spec = to_spec(topology)
    sections = (changes.get(section) for section in SETTINGS_SECTIONS.values())
    stated_keys = set(changes) if name in SETTINGS_SECTIONS else changes.keys() & {"overlay"}
    stated_keys.update(*(section for section in sections if isinstance(section, dict)))
    # An import records its assumptions about the whole cluster on the API service, or else on the first site.
    for entry in (*spec.get("services", ()), *spec["sites"]):
        drop_gaps(entry, *stated_keys)
    set_fields(spec.setdefault(SETTINGS_SECTIONS[name], {}) if name in SETTINGS_SECTIONS else spec, changes)
    return validate_spec(spec, context, topology.origin)


def _get_destination(topology: Topology, machine: Machine, fields: Entry) -> str:
    """Return the zone or site that the fields name. If they are invalid, it is the machine's own."""
    site, zone = (to_yaml_value(fields.get(key)) for key in ("site", "zone"))
    if zone:
        zones = get_stated_components(topology, Zone)
        matches = (known.name for known in zones if known.name == zone and site in (None, known.site))
    else:
        matches = (known.name for known in get_stated_components(topology, Site) if known.name == site)
    return next(matches, machine.place)


def _without_place(fields: Entry) -> Entry:
    return {key: value for key, value in fields.items() if key not in ("site", "zone")}


def _resolve_shared_site_gap(topology: Topology, spec: Entry, machine: Entry) -> None:
    """Drop the assumption that all machines share a site, once the user places one elsewhere."""
    own_site = find_site(topology, machine.get("zone") or machine.get("site"))
    shared_sites = {site.name for site in topology.sites if get_gap_value(topology, site, "site")}
    for site in spec["sites"]:
        if own_site and site["name"] in shared_sites - {own_site.name}:
            drop_gaps(site, "site")


def remove(topology: Topology, names: tuple[str, ...]) -> Topology:
    """Remove components and their contents; a workload is never dropped without being named."""
    context = f"remove({', '.join(map(repr, names))})"
    # A workload and its Raft group are removed together.
    paired_names = []
    for workload in topology.workloads:
        if workload.group and (workload.name in names or workload.group in names):
            paired_names += [workload.name, workload.group]
    remaining_topology = topology.without(*names, *paired_names)
    orphaned_names = [
        component.name
        for component in topology
        if component.kind in ("workload", "application", "raft-group")
        and component.name not in remaining_topology
        and component.name not in (*names, *paired_names)
    ]
    if orphaned_names:
        hint = "move the component to another machine with update(), or name it in remove() too"
        raise InputError.single(context, f"no machine would be left for {', '.join(orphaned_names)}", hint)
    remaining = validate_spec(to_spec(remaining_topology), context, topology.origin)
    return _keep_replica_names(topology, remaining, context)


def _iter_entries(spec: Entry) -> Iterator[Entry]:
    """Yield the entry of every component."""
    for section, value in spec.items():
        if section in ("overlay", "discovery", "orchestrator", "kms", "registry"):
            yield value
        elif isinstance(value, list) and section not in (*_SECTIONS_WITHOUT_COMPONENTS, *TABLE_KEYS):
            for entry in value:
                yield entry
                yield from entry.get("zones", ())
                yield from entry.get("uplinks", ())


def _find_entry(spec: Entry, name: str) -> Entry:
    return next(
        entry
        for entry in _iter_entries(spec)
        if (entry.get("name") or build.default_link_name(*entry["between"])) == name
    )


def set_fields(entry: Entry, changes: Entry) -> None:
    """Apply fields, and drop the old values and recorded assumptions that they make wrong. None removes a key."""
    changes = site_edits.expand_uplinks(entry, changes)
    implied_changes: Entry = {}
    if "fails" in changes:
        implied_changes |= {"fails-between": None, "source": None}
        if changes["fails"] is None:
            implied_changes["repair"] = None
    if {"site", "zone"} & changes.keys():
        implied_changes |= {"site": None, "zone": None}
    unknown_sizes = []
    if changes.get("public-address") is True and any(gap.startswith("nat:") for gap in entry.get("gaps", ())):
        implied_changes["nat"] = None
    if changes.get("instance-type") not in (None, entry.get("instance-type")):
        if size := get_instance_size(str(changes["instance-type"])):
            cores, memory_bytes = size
            implied_changes |= {"cores": cores, "memory": f"{memory_bytes:.0f}B"}
        else:
            implied_changes |= {"cores": None, "memory": None}
            unknown_sizes = [key for key in ("cores", "memory") if key not in changes]
    if "machines" in changes and entry.get("leader") not in (changes["machines"] or ()):
        implied_changes["leader"] = None
    if changes.get("machines", entry.get("machines")) != entry.get("machines"):
        implied_changes |= {"not-ready": None, "not-started": None}
    if "starts" in changes:
        starts = changes["starts"]
        changes = changes | {"starts": resolve_date(starts, "starts").isoformat() if starts else None}
    if "storage-driver" in changes:
        implied_changes["volume"] = None
    changes = implied_changes | changes
    if "observed" in entry:
        entry["observed"] = [
            marker for marker in entry["observed"] if _is_still_observed(marker, entry, changes)
        ]
    if "gaps" in entry:
        drop_gaps(entry, *changes)
    for key, value in changes.items():
        if value is None:
            entry.pop(key, None)
        else:
            entry[key] = [value] if key in ("machines", "voters") and isinstance(value, str) else value
    _drop_unused_sources(entry)
    if unknown_sizes and entry.get("instance-type"):
        reason = f"instance type {entry['instance-type']} is not in the catalogue"
        entry["gaps"] = [*entry.get("gaps", ()), *(f"{key}: {reason}; left unknown" for key in unknown_sizes)]
        message = (
            f"{reason}, so its size is unknown; check the name, or also set {' and '.join(unknown_sizes)}"
        )
        warnings.warn(message, UserWarning, stacklevel=_USER_CALL_DEPTH)


def _is_still_observed(marker: str, entry: Entry, changes: Entry) -> bool:
    """Return whether a value that was read from a live cluster still counts as observed after the changes.

    `marker` is a field name, ``labels.KEY`` or ``taints.TAINT``. A value that the user sets becomes part of the
    design. Labels and taints that are only carried over do not.
    """
    field, _, key = marker.partition(".")
    if field not in changes:
        return True
    if field == "labels" and isinstance(changes[field], dict):
        return bool(changes[field].get(key) == entry.get(field, {}).get(key))
    return field == "taints" and isinstance(changes[field], list) and key in changes[field]


def _rename_table_rows(spec: Entry, old: str, new: str) -> None:
    """Rename the subject of the rows that the spec itself holds. A row that names a role applies under any name."""
    roles = {workload.get("role") for workload in spec.get("workloads", ())}
    for kind, column in (("prices", "item"), ("growth", "workload"), ("requirements", "workload")):
        headers = (column, *COLUMNS[kind][column])
        for row in spec.get(kind, ()):
            if isinstance(row, dict) and old not in roles:
                row.update({key: new for key in row if key.lower() in headers and row[key] == old})


def _rename_references(spec: Entry, old: str, new: str) -> None:
    _rename_table_rows(spec, old, new)
    for group in (group for group in spec.get("users", ()) if old in group.get("latency", ())):
        group["latency"] = {new if site == old else site: delay for site, delay in group["latency"].items()}

    def rename_in(entry: Entry, keys: Iterable[str]) -> None:
        for mapping in (entry.get("inferred-from", {}), entry.get("replica-names", {})):
            if old in mapping:
                mapping[str(new)] = mapping.pop(old)
        for key in entry.keys() & set(keys):
            if isinstance(entry[key], list):
                entry[key] = [new if name == old else name for name in entry[key]]
            elif entry[key] == old:
                entry[key] = new

    for edge in spec.get("drawn", ()):
        rename_in(edge, ("source", "target"))
    for offer in _list_offers_with_sites(spec):
        rename_in(offer, ("sites",))
    for step in spec.get("demand", ()):
        rename_in(step, ("workloads",))
    for component in _iter_entries(spec):
        for entry in (component, *component.get("rules", ()), *component.get("egress", ())):
            rename_in(entry, _REFERENCE_KEYS)
