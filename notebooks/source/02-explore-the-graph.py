# %% [markdown]
# # What stands between my chains and their users?
#
# A request crosses the internet, an uplink and a site before it reaches a replica. Which of these can stop a chain,
# and which makes it slow? First, meshlab fails one component at a time.

# %%
import networkx as nx
import pandas as pd

import meshlab

cluster = meshlab.load()
chains = cluster.chains()
chains.dependencies()

# %% [markdown]
# Each name is a single point of failure. If a chain fails requests without stopping, its other replicas are overloaded
# or out of reach; `cluster.fail(name)` says which. The kind before a name tells you the remedy:
#
# | If the row has | The chain needs |
# |---|---|
# | A machine, host or zone | Another replica outside it |
# | An uplink or a link | A second uplink, from another provider |
# | A site | A replica in another site. More servers in the same one do not help |
# | A provider | A replica in a site of another provider |
# | A client | A replica with [another client](../docs/software-faults.md), if the chain has one |
#
# A part that is in no row can still matter later: without the control plane, a dead replica stays in its Service.
#
# ## Which cut isolates them?
#
# A replica without the internet falls behind its chain, although it keeps running. A *cut* is a set of connections
# whose joint loss does that to all replicas.

# %%
cuts = chains.cuts()
cuts

# %% [markdown]
# A cut of one connection is a single point of failure. A larger one protects you only if its parts fail independently,
# so ask your providers whether they share a duct, a switch or an upstream network.
#
# ## Where are the users?
#
# The diagram marks the smallest cut, and shows the spec's [`users`](../docs/requests.md#state-the-requests) below the
# sites. If it states none, two assumed groups stand in for them.

# %%
sites = [site.name for site in cluster.sites]
examples = [
    {"name": "assumed-near", "share": "70%", "latency": dict.fromkeys(sites, "5ms")},
    {"name": "assumed-far", "share": "30%", "latency": dict.fromkeys(sites, "90ms")},
]
with_users = cluster.update(cluster.name, users=cluster.to_dict().get("users", examples))

smallest = cuts.to_frame().nsmallest(1, "size", keep="all")["components"].explode()
with_users.plot(color=dict.fromkeys(smallest, "smallest cut"))

# %% [markdown]
# A group that states its delays is joined to its nearest site. Each delay is one way. A request pays it twice.
#
# ## Where does the latency come from?

# %%
with_users.chains().latency()

# %% [markdown]
# The three mean times add up to what a group waits. Spend money on the largest one:
#
# | If most of it is in | Then |
# |---|---|
# | The network | Only a replica nearer to these users helps. A faster server changes little |
# | The queue | The replicas are nearly full, so add one |
# | The node | Faster hardware helps. [Measure `service-time`](../docs/chains.md#request-capacity) first |
#
# If a chain depends on one site and its users wait for the network, one change helps with both: a replica in a site
# near them. [Notebook 05](05-plan-capacity.ipynb) prices it only if the spec has that site (`candidate: true` for a
# new one), and the `users` state their `latency` to it.
#
# ## Your turn: ask networkx
#
# [`to_networkx()`](../docs/multi-site.md) returns an ordinary graph. How many of its shortest paths cross each site?

# %%
graph = cluster.to_networkx("physical")
shares = pd.Series(nx.betweenness_centrality(graph))
(100 * shares[sites]).round().to_frame("paths (%)")

# %% [markdown]
# The higher the share, the more routes within the cluster cross that site. Pass its name to `cluster.fail` to see what
# its loss stops.
#
# Next: [simulate failures](03-simulate-failures.ipynb).
