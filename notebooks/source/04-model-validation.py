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
# # How accurate is the simulator?
#
# Faults were injected into real etcd, OpenBao, WireGuard and kube-apiserver processes on one machine, and the recovery
# was timed. The simulator was given the same configuration and faults. Its only measured inputs, such as fsync and
# round-trip times, were taken beforehand. This notebook is an appendix to the other four, and does not depend on
# your spec.

# %% tags=["parameters"]
EXPERIMENT = "vault-3-kill-leadership-delay0"  # shown first in the panel; see accuracy.experiments

# %% [markdown]
# ## Accuracy targets
#
# *KS* is the largest distance between the measured and simulated cumulative distributions: 0 if they are equal, 1 if
# they do not overlap.

# %%
import meshlab

accuracy = meshlab.accuracy()
accuracy

# %% [markdown]
# ## The etcd leader is killed
#
# Where the dashed line stays inside the band, the simulation cannot be distinguished from the measurement.

# %%
accuracy.plot(experiment="etcd-3-kill-leadership-100-1000-delay0")

# %% [markdown]
# ## What Kubernetes API clients see
#
# A write that was forwarded to the dead leader waits for etcd's request timeout, long after the election. A read is
# retried as soon as there is a leader. The simulator does not model writes that reached the next leader's log in time.

# %%
api = "api-3-kill-outage-100-1000-delay0-timeout10-kube-apiserver"
accuracy.plot(experiment=api, quantity="outage_ms")

# %%
accuracy.plot(experiment=api, quantity="read_outage_ms")

# %% [markdown]
# ## WireGuard after a long partition
#
# Peers whose session keys have expired reconnect at the next handshake attempt from either side.

# %%
accuracy.plot(experiment="mesh-partition-200s-delay0", quantity="back_ms")

# %% [markdown]
# ## Where the simulator is wrong
#
# `latency` underestimates commits when many writers and the members compete for CPU. Size a busy etcd with a benchmark
# on the real machines.

# %%
accuracy.plot(experiment="etcd-3-commit-16-100-1000-delay0", quantity="latency_ms")

# %% [markdown]
# ## Browse the experiments
#
# The curve is simulated when you choose an experiment.

# %%
accuracy.widget(EXPERIMENT)

# %% [markdown]
# ## Check the model with networkx
#
# A cluster is a graph, so you can check its structure yourself. Which links limit the traffic between the starter's
# control plane and its workers?

# %%
import networkx as nx
from IPython.display import HTML

cluster = meshlab.starter()
physical = cluster.to_networkx("physical")
bandwidth, sides = nx.minimum_cut(physical, cluster.control_plane[0].name, cluster.workers[0].name)
links = [link for _, _, link in nx.edge_boundary(physical, *sides, data="link")]
HTML(f"The minimum cut is {bandwidth / 1e9:g} Gbps: {', '.join(links)}")

# %% [markdown]
# What depends on the database? The graph's answer should match the services that `fail` reports as down.

# %%
clients = nx.ancestors(cluster.to_networkx("dependencies"), "db")
HTML(f"These depend on db: {', '.join(sorted(clients))}")

# %%
cluster.fail("db")

# %% [markdown]
# ## Measure on this machine
#
# This starts three etcd processes on loopback and kills their leader three times. It takes about ten seconds.

# %% tags=["varies"]
await accuracy.measure()

# %% [markdown]
# For a longer series, run `meshlab validate etcd --repeats 200` (also `vault`, `api` and `mesh`).
#
# Next: [capacity planning](01-capacity-planning.ipynb).
