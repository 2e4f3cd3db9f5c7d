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
# Reboots, upgrades, new chain clients and snapshots are plans too, with the same approval and controls as the
# [bring-up](02-guided-bring-up.ipynb). The first half of this notebook needs only the spec. The second half runs one
# operation on the embedded cluster, or on your target, once you approve it.

# %% tags=["parameters"]
SPEC = None
OUT = "../out"
TARGET = None  # None: the embedded cluster. For real infrastructure, the path of a target file.
KUBECONFIG = None  # the kubeconfig of a cluster to which you deployed only the workloads
OPERATION = "reboot"  # or "upgrade", "chain-image", "resync", "snapshot", "defragment"
MACHINE = None  # the machine to reboot, or of the replica to resync; None: the last control plane node
DRAIN = None  # None: evict its pods first if the node is Ready; False: do not
TALOS = None  # the version to upgrade to; None: the version in the spec
WORKLOAD = "ethereum"  # the chain that gets IMAGE, or whose replica on MACHINE is resynced
IMAGE = None  # its new image; None: the image in the spec
DRILL = False  # True: inject a fault into the embedded cluster instead of running the operation

# %%
from pathlib import Path

from IPython.display import display

import meshlab

cluster = meshlab.load(SPEC) if SPEC else meshlab.reference()
control_plane = [machine.name for machine in cluster.control_plane]
major, minor = cluster.versions.talos.split(".")[:2]
talos = TALOS or cluster.versions.talos
reviewed = TALOS or f"{major}.{int(minor) + 1}.0"

# %% [markdown]
# ## What would an upgrade break?
#
# The changes in `TALOS`, or else in the next minor release, that affect this design. The review also covers releases
# that meshlab cannot upgrade to yet.

# %%
try:
    review = cluster.review(upgrade=f"talos={reviewed}")
except meshlab.InputError as error:  # for example, the cluster already runs the newest known release
    review = str(error)
review

# %% [markdown]
# ## What if control plane nodes are down?
#
# Before each disruptive step, the quorum guard checks the live cluster and refuses the step if etcd or Vault would lose
# quorum. These are your options with one node down:

# %%
cluster.advise(control_plane[0])

# %% [markdown]
# And with a majority down:

# %%
cluster.advise(*control_plane[: len(control_plane) // 2 + 1])

# %% [markdown]
# ## Connect
#
# To use your own clients, replace the first line with `live = cluster.bind(talos=..., kubernetes=..., vault=...)`.
# If none of the embedded cluster's control plane nodes is up yet, its bring-up panel appears here first.

# %% tags=["varies"]
live = cluster.bind(TARGET, kubernetes=KUBECONFIG) if TARGET or KUBECONFIG else cluster.emulate()
status = live.status()
if not live.binding.target.real and "up" not in set(status.to_frame().loc[control_plane, "state"]):
    bring_up = live.plan().widget()
    display(bring_up)
    bring_up.result()
status

# %% [markdown]
# ## Plan the operation
#
# If this operation has an unfinished run, for example after a kernel restart, you get its plan back. Once it has
# finished, running this cell again makes a new plan that needs a new approval.
#
# The plan predicts how long each application is interrupted. For an upgrade, set `TALOS`: the plan is empty if every
# machine already runs that version, and refused if meshlab or Omni does not support it. To rehearse an upgrade, bring
# the embedded cluster up with an older version in the spec.
#
# A new `IMAGE` reaches one chain replica at a time, and each must follow the head again before the next restarts.

# %% tags=["varies"]
operations = {
    "reboot": {"reboot": MACHINE or control_plane[-1], "drain": DRAIN},
    "upgrade": {"upgrade": "talos"},
    "chain-image": {"only": "workloads"},
    "resync": {"resync": f"{WORKLOAD}@{MACHINE}"},
    "snapshot": {"snapshot": "etcd"},
    "defragment": {"defragment": True},
}
desired = live.update("versions", talos=talos) if OPERATION == "upgrade" else live
if OPERATION == "chain-image" and IMAGE:
    desired = live.update(WORKLOAD, image=IMAGE)
plan = desired.plan(**operations[OPERATION])
plan

# %% [markdown]
# ## Approve and run
#
# Type the approval phrase, then use **Next step**, **Run to here**, **Run all** and **Pause**. While the run is
# paused, the panel warns about a node that is still cordoned or a Vault pod that may still be sealed. Before each
# node, the run waits until its applications and storage replicas can spare it.

# %% tags=["varies"]
panel = None if plan.empty or DRILL else plan.widget()
panel

# %% [markdown]
# ## Check the result
#
# The notebook stops here until the panel shows *Done*. The step times are saved to `OUT`. The second table has each
# application's predicted and observed interruption.

# %% tags=["varies"]
if panel is None:
    print("No operation was run.")
else:
    panel.result()
    Path(OUT).mkdir(parents=True, exist_ok=True)
    plan.run.to_frame().to_csv(Path(OUT) / f"{OPERATION}.csv")
    display(plan.run.checks(), plan.run.interruptions())

# %% [markdown]
# ## Other operations
#
# After an upgrade, set the new version or image in your spec too. Each of these plans has the same `.widget()`:
#
# | Operation | Plan |
# |---|---|
# | Upgrade Kubernetes | `live.update("versions", kubernetes=...).plan(upgrade="kubernetes")` |
# | Add, move or remove a chain replica | `live.update("tron", machines=[...], replicas=...).plan()` |
# | Add a machine | `live.add_machine(name, like=...).plan()` |
# | Remove a machine | `live.plan(retire=name)` |
# | Rotate a CA | `live.plan(rotate_ca="talos")` |
# | Recover from permanent quorum loss | `live.plan(recover="etcd")`, then `live.plan(recover="vault")` |

# %% [markdown]
# ## Optional: run a failure drill
#
# The remaining cells run only with `DRILL = True`. They cut the power of a control plane node of the embedded
# cluster, and compare the recording with the simulation. This takes a few minutes and needs `TARGET = None`.
#
# ### Predict the outage

# %%
if DRILL:
    victim = control_plane[0]
    expected = cluster.simulate(fail=victim, duration="2m", replicates=50)
    display(expected, expected.plot())

# %% [markdown]
# ### Inject the fault
#
# Choose a fault and press the red button, or call `drill.run()`. The cluster is probed for 75 seconds, and the fault
# starts after the first ten. Each recording gets its own folder.

# %% tags=["varies"]
if DRILL:
    drill = live.drill(machine=victim, folder=f"{OUT}/incident-notebook")
    display(drill)

# %% [markdown]
# ### Compare predicted and observed
#
# The diagnosis is not told which fault was injected: it simulates every candidate and compares each with the
# recording. Move the slider to step through the incident.

# %% tags=["varies"]
if DRILL:
    recording = drill.incident()
    display(recording, recording.widget())

# %% [markdown]
# Downtime outside its predicted interval means that the model or the cluster needs a closer look.

# %% tags=["varies"]
if DRILL:
    display(recording.outages(), recording.actions())

# %% [markdown]
# ### Share the results
#
# The report, and the slider as a page that works without Jupyter:

# %% tags=["varies"]
if DRILL:
    display(recording.report(drill.folder / "report.html"))
    display(recording.export_replay(f"{OUT}/incident.html"))

# %% [markdown]
# **Heal** in the drill panel removes the fault. `live.stop_emulator()` stops the embedded cluster and deletes its data.
