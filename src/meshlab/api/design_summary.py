"""The lines that a cluster shows below its diagram."""

from __future__ import annotations

from meshlab.api.result import format_name_list
from meshlab.model import Topology
from meshlab.model.components.settings import list_shown_users
from meshlab.views.shortlist import list_service_rows


def summarize_design(design: Topology) -> list[str]:
    """Return the size, versions, services and users of a design, and what it assumes."""
    sites = format_name_list(site.name for site in design.sites)
    lines = [
        f"Cluster {design.name}: {len(design.control_plane)} control-plane and {len(design.workers)} worker nodes "
        f"in {sites}",
        f"Talos {design.versions.talos}, Kubernetes {design.versions.kubernetes}",
        f"Services: {format_name_list(list_service_rows(design, design.service_names), 10) or 'none'}",
    ]
    if users := [f"{group.name} ({group.share:.0%})" for group in list_shown_users(design.users)]:
        lines.append(f"Users: {format_name_list(users)}")
    if candidates := [component.name for component in design.candidates if component.kind == "site"]:
        lines.append(f"Candidate sites: {format_name_list(candidates)}")
    if assumed_count := sum(len(component.gaps) for component in design):
        lines.append(f"Assumed values: {assumed_count} (see .gaps)")
    if design.inputs.batches:
        from meshlab.capacity.usage.readings import describe_readings

        lines += describe_readings(design)
    return lines
