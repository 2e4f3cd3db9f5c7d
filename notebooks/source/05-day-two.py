# ---
# jupyter:
#   jupytext:
#     text_representation:
#       extension: .py
#       format_name: percent
#   kernelspec:
#     display_name: Python 3 (ipykernel)
#     language: python
#     name: python3
# ---

# %% [markdown]
# # Day-two operations
#
# Part 3 of 4: [plan the cluster](01-capacity-planning.ipynb) → [build it](02-guided-bring-up.ipynb) →
# **upgrade a client and lose a replica** → [write the post-mortem](03-incident-post-mortem.ipynb)
#
# A fork is coming, and the Ethereum replicas need a newer client. This notebook upgrades them one at a time, and then
# powers one of them off to see whether the chain keeps serving. Both happen on the embedded cluster of part 2, and only
# after you approve them.
#
# For your own spec, set `IMAGE` to upgrade a client. Without it, or without chains, the operation is a reboot.
# To follow the example in a project, set `SPEC = None` here and in part 2.

# %% tags=["parameters"]
SPEC = None  # your spec; None: "hardened", as part 2 built it
OUT = "../out"
TARGET = None  # None: the embedded cluster. For real infrastructure, the path of a target file.
KUBECONFIG = None  # the kubeconfig of a cluster to which you deployed only the workloads
WORKLOAD = None  # the chain to upgrade, resync and drill; None: Ethereum, or else the first chain
IMAGE = None  # its new image
OPERATION = None  # or "chain-image", "reboot", "upgrade" (Talos), "resync", "snapshot", "defragment", "none"
MACHINE = None  # the machine to reboot, resync or power off; None: chosen below
DRAIN = None  # None: evict its pods before a reboot if the node is Ready; False: do not
TALOS = None  # the version to upgrade to; None: the version in the spec
DRILL = True  # end with a failure drill, which only the embedded cluster allows

# %%
from html import escape
from pathlib import Path

from IPython.display import HTML, display

import meshlab

cluster = meshlab.load(SPEC or "hardened")
image = IMAGE
if not SPEC:
    image = IMAGE or cluster["ethereum"].image
    cluster = cluster.update("ethereum", image="ethereum/client-go:v1.17.11")

# %%
chains = [workload for workload in cluster.workloads if workload.is_blockchain and workload.machines]
chains.sort(key=lambda workload: workload.role != "ethereum")
chain = cluster.workload(WORKLOAD) if WORKLOAD else next(iter(chains), None)
control_plane = [machine.name for machine in cluster.control_plane]
victim = MACHINE or (chain.machines if chain else control_plane)[0]
operation = OPERATION or ("chain-image" if image else "reboot")
if operation in ("chain-image", "resync") and not chain:
    raise ValueError(f"{cluster.name} has no chain: unset IMAGE, and choose another OPERATION")
has_drill = DRILL and not (TARGET or KUBECONFIG)

# %% [markdown]
# ## Does a client need an upgrade?
#
# A client that lacks a fork keeps answering, but stops following its chain. The review compares each image with the
# known forks, and names the version to set. The example upgrades geth; no Lighthouse release with this fork is
# known yet. With `TALOS`, the cell reviews that upgrade instead.

# %%
outdated = [finding for finding in cluster.review() if finding.rule == "chain-client-too-old"]
advice = [f"{finding.severity}: {finding.message}. {finding.fix}" for finding in outdated]
paragraphs = "".join(f"<p>{escape(text)}</p>" for text in advice or ["No client is known to lack a fork."])
cluster.review(upgrade=f"talos={TALOS}") if TALOS else HTML(paragraphs)

# %% [markdown]
# ## Connect
#
# To use your own clients, replace the first line with `live = cluster.bind(talos=..., kubernetes=..., vault=...)`, and
# unset `DRILL`. If the embedded cluster has not been built yet, its bring-up panel appears here first.

# %% tags=["varies"]
live = cluster.bind(TARGET, kubernetes=KUBECONFIG) if TARGET or KUBECONFIG else cluster.emulate()
status = live.status()
if not live.binding.target.real and "up" not in set(status.to_frame().loc[control_plane, "state"]):
    bring_up = live.plan().widget()
    display(bring_up)
    bring_up.result()
    status = live.status()
status

# %% [markdown]
# ## Plan the operation
#
# An upgrade is an edit of the spec, followed by a plan. A new image reaches one replica at a time, and each must follow
# the head again before the next restarts. In the example, the plan's two changes are these restarts.
#
# If the operation has an unfinished run, for example after a kernel restart, you get its plan back. Once a reboot or
# a snapshot has finished, running this cell again makes a new plan that needs a new approval.

# %% tags=["varies"]
operations = {
    "chain-image": {"only": "workloads" if KUBECONFIG else None},
    "reboot": {"reboot": MACHINE or control_plane[-1], "drain": DRAIN},
    "upgrade": {"upgrade": "talos"},
    "resync": {"resync": chain and f"{chain.name}@{victim}"},
    "snapshot": {"snapshot": "etcd"},
    "defragment": {"defragment": True},
}
desired = live.update("versions", talos=TALOS) if operation == "upgrade" and TALOS else live
if operation == "chain-image" and image:
    desired = live.update(chain.name, image=image)
plan = None if operation == "none" else desired.plan(**operations[operation])
plan

# %% [markdown]
# ## Approve and run
#
# Type the approval phrase, then use **Next step**, **Run to here**, **Run all** and **Pause**. While the run is
# paused, the panel warns about a node that is still cordoned or a Vault pod that may still be sealed. Before each
# node, the run waits until its applications and storage replicas can spare it.

# %% tags=["varies"]
panel = None if plan is None or plan.empty else plan.widget()
panel

# %% [markdown]
# ## Check the result
#
# The notebook stops here until the panel shows *Done*. The step times are saved to `OUT`. An operation that drains a
# node also lists each application's predicted and observed interruption. After an upgrade, set the new image or
# version in your spec too.

# %% tags=["varies"]
if panel is None:
    print("No operation was run.")
else:
    panel.result()
    Path(OUT).mkdir(parents=True, exist_ok=True)
    plan.run.to_csv(Path(OUT) / f"{operation}.csv")
    display(plan.run.checks())
    if len(interruptions := plan.run.interruptions()):
        display(interruptions)

# %% [markdown]
# ## Lose a replica
#
# The drill cuts the power of a machine that runs a replica of the chain. In a cluster without chains, it is a
# control-plane node.
#
# ### Predict the outage
#
# *Degraded* means serving with reduced redundancy. That lasts until the replica has restarted and caught up.

# %%
expected = cluster.simulate(fail=victim, duration="2m", replicates=20) if has_drill else None
expected

# %% [markdown]
# ### Inject the fault
#
# Choose a fault and press the red button, or call `drill.run()`. The cluster is probed for 75 seconds, and the fault
# starts after the first ten. Each recording gets its own folder.

# %% tags=["varies"]
if has_drill:
    drill = desired.drill(machine=victim, folder=f"{OUT}/incident-notebook")
    display(drill)

# %% [markdown]
# ### Compare predicted and observed
#
# The notebook stops here until there is a recording. The diagnosis is not told which fault was injected: it simulates
# every candidate and compares each with the recording. Move the slider to step through the incident.
#
# Run the drill on an idle computer. On a busy one, probes time out, and the diagnosis also blames Omni or the
# Kubernetes API. A note under the result says when the computer was busy.

# %% tags=["varies"]
if has_drill:
    recording = drill.incident()
    display(recording, recording.widget())

# %% [markdown]
# Downtime outside its predicted interval means that the model or the cluster needs a closer look.

# %% tags=["varies"]
if has_drill:
    display(recording.outages(), recording.actions())

# %% [markdown]
# ### Share the results
#
# The report, and the slider as a page that works without Jupyter:

# %% tags=["varies"]
if has_drill:
    display(recording.report(drill.folder / "report.html"))
    display(recording.export_replay(f"{OUT}/incident.html"))

# %% [markdown]
# ## Next steps
#
# **Heal** in the drill panel removes the fault. `live.stop_emulator()` stops the embedded cluster and deletes its data.
# Each plan in this table has the same `.widget()`:
#
# | To | Call |
# |---|---|
# | Add, move or remove a chain replica | `live.update("tron", machines=[...], replicas=...).plan()` |
# | Add a machine | `live.add_machine(name, like=...).plan()` |
# | Remove a machine | `live.plan(retire=name)` |
# | Upgrade Kubernetes | `live.update("versions", kubernetes=...).plan(upgrade="kubernetes")` |
# | Rotate a CA | `live.plan(rotate_ca="talos")` |
# | See your options while control-plane nodes are down | `cluster.advise(name, ...)` |
# | Recover from permanent quorum loss | `live.plan(recover="etcd")`, then `live.plan(recover="vault")` |
#
# In production, nobody is recording when a replica fails. Next: [write the post-mortem](03-incident-post-mortem.ipynb)
# from its logs.
