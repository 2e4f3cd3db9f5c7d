"""Suggest a method, argument or command by the meaning of a guessed name, or else by its spelling."""

import re
from collections.abc import Collection

from meshlab.base.messages.suggestions import suggest_names

GUESSES_BY_ANSWER = {
    "machines": "nodes servers instances",
    "machine": "node",
    "control_plane": "masters control_planes control_plane_nodes",
    "workloads": "pods deployments chains",
    "applications": "apps",
    "sites": "site regions datacenters uplinks",
    "zones": "zone az",
    "links": "link",
    "services": "service",
    "machine(name).disks": "disks volumes storage",
    "add_machine": "add add_node add_worker add_master add_server",
    "add_workload": "add_app add_application add_pod add_deployment",
    "update(name, disks=[...])": "add_disk resize_disk",
    "update(name, replicas=...)": "scale add_replica",
    "update": "set edit modify resize",
    "remove": "delete drop remove_node remove_machine remove_worker",
    "check": "diff compare gate ci test verify budget",
    "review": "validate lint audit findings risks analyze",
    "fail": "kill crash outage lose what_if whatif impact blast_radius partition quorum",
    "simulate": "run chaos failover scenario",
    "availability": "uptime downtime sla slo reliability spof",
    "capacity": "forecast growth n_plus_one usage size sizing buy purchases",
    "cost": "price prices pricing bill egress tco monthly_cost total_cost",
    "plot": "draw diagram visualize show",
    "show": "nodes machines workers masters pods list ls get describe info draw diagram plot graph topology",
    "to_frame": "df frame table dataframe to_dataframe to_pandas to_df head rows describe summary info",
    "to_dict": "json to_json as_dict",
    "save": "to_yaml dump write export",
    "load": "open read read_yaml from_yaml from_file load_spec load_cluster",
    'load("hardened")': "hardened",
    "init": "new create start setup connect",
    "bind": "connect",
    "apply": "up deploy provision bootstrap install bring_up bringup resume",
    "plan": "apply deploy provision bootstrap bring_up upgrade reboot drain destroy",
    "destroy": "down delete teardown",
    "status": "health",
    "load_incident": "incident postmortem post_mortem triage",
    "incident": "postmortem post_mortem timeline",
    "triage": "diagnose debug troubleshoot why logs incident postmortem post_mortem",
    "causes": "root_cause root_causes diagnosis why",
    "report": "postmortem post_mortem to_html to_markdown site",
    "lab": "notebook jupyter ui edit",
    "total_usd_per_month": "total sum monthly per_month usd",
    "json": "output format",
    "passed": "ok success",
    "request_timeout": "timeout deadline",
    "horizon": "months years days period",
    "replicates": "n runs iterations samples",
    "duration": "hours minutes seconds",
    "against": "base baseline before old compare diff",
    "components": "component node nodes machine zone az site link service",
}
"""The first answer that exists where the guess was made applies."""


def suggest_by_meaning(name: str, known: Collection[str]) -> list[str]:
    """Return a list with the best suggestion among the `known` names, or an empty list."""
    return find_by_meaning(name, known) or suggest_names(name, known)


def find_by_meaning(name: str, known: Collection[str]) -> list[str]:
    """Return a list with the `known` name that means the same, or an empty list."""
    guess = re.sub(r"^(get|list)_", "", name.lower().replace("-", "_"))
    if guess in known:
        return [guess]
    for answer, guesses in GUESSES_BY_ANSWER.items():
        if guess in guesses.split() and answer.partition("(")[0] in known:
            return [answer]
    return []
