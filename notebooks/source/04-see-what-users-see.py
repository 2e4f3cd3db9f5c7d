# %% [markdown]
# # What do my users see?
#
# Requests can fail although replicas are left. The first cell cuts the power of each chain's servers in turn, for 20
# minutes, and plots the worst. The rest of the notebook follows that server and its chain.

# %%
import meshlab

cluster = meshlab.load()
failed = {}
for chain in cluster.chains().to_frame().index:
    for server in cluster[chain].machines:
        outage = cluster.simulate(fail=server, duration="20m", replicates=1).to_frame()
        failed[chain, server] = outage["failed_requests_p50"].fillna(outage["failed_p50_s"])[chain]

worst = dict(sorted(failed, key=failed.get)[-1:])  # or your own choice: {"CHAIN": "SERVER"}
faults = [{"at": "1m", "fail": server, "for": "20m"} for server in worst.values()]
name = " ".join(["crash of", *worst.values()])
crash = cluster.simulate({"name": name, "horizon": "2h", "faults": faults}, replicates=20)
crash.plot_requests()

# %% [markdown]
# The shaded requests fail. About a minute of them is a failover: Kubernetes
# keeps the dead pod in the Service until the node's lease expires. A [proxy](../docs/proxy.md) with health checks
# shortens it. If they fail until the server has caught up, the chain needs another replica.
# `crash.requests()` has the series, and `failed` a count for each server. Without a request rate, that count assumes
# one request a second.
#
# ## A spike
#
# The three spikes are an experiment: each chain is 60 % full, and its callers wait 3 s. `LIMIT` is an example, for a
# chain whose spec has no [measured limit](../docs/chains.md#request-capacity).

# %%
LIMIT = 1000  # requests per second of one replica

chains = cluster.chains().to_frame()
followed = [chains.loc[chain].get("service", chain) for chain in worst]

limits = {chain: cluster[chain].max_requests_per_second or LIMIT for chain in chains.index}
busy = cluster
for chain, limit in limits.items():
    peak = 0.6 * limit * cluster[chain].replicas
    busy = busy.update(chain, requests_per_second=peak, max_requests_per_second=limit)
    busy = busy.update(chain, request_timeout="3s", request_retries=0, proxy=None)

# %% [markdown]
# Three times the traffic arrives for 20 s.

# %%
surges = [{"at": "1m", "load": chain, "times": 3, "for": "20s"} for chain in followed]
spike = {"name": "spike at 60 % load", "horizon": "10m", "faults": surges}
busy.simulate(spike, replicates=1).plot_requests()

# %% [markdown]
# A request counts when it arrives, so *served* exceeds the limit while a queue fills. If requests go on failing after
# those 20 s, the replicas are still busy with those whose callers have left.
#
# ## The same spike, with retries
#
# Now each caller retries three times, as viem does.

# %%
retrying = busy
for chain in followed:
    retrying = retrying.update(chain, request_retries=3)
retrying.simulate(spike | {"name": "spike with retries"}, replicates=1).plot_requests()

# %% [markdown]
# If the failures never end, the overload feeds itself: late answers cause retries, and those keep the answers late.
# Someone must then cut the traffic by hand. You cannot choose your callers' retries, so the remedy must be on your
# side.
#
# ## The same retries, behind a proxy
#
# A proxy rejects at once what the replicas cannot take. This one allows each replica a quarter of a second of work,
# and adds no retries of its own.

# %%
import math

protected = retrying
for chain in followed:
    proxy = {"max-in-flight": math.ceil(limits[chain] / 4), "retries": 0, "health-check": "2s"}
    protected = protected.update(chain, proxy=proxy)
protected.simulate(spike | {"name": "spike behind a proxy"}, replicates=1).plot_requests()

# %% [markdown]
# Only the proxy differs from the previous plot. If far fewer requests fail, it has kept the queue short, and it
# belongs in your spec. If more fail, it rejects requests that would have succeeded after waiting: raise
# `max-in-flight`, or do without it. A proxy adds no capacity.
#
# ## A resync at the peak
#
# Back at the load in your spec, the server loses its disk, and gets a new one two hours later.

# %%
faults = [{"at": "1h", "lose-disk": server, "for": "2h"} for server in worst.values()]
cluster.simulate({"name": "resync", "horizon": "4d", "faults": faults}, replicates=5).plot_requests()

# %% [markdown]
# The plot covers the time in which requests fail, which can be only the failover.
# Until the new disk is in sync, the chain lacks a replica. With one, it is down. Of two replicas at 60 %, the last
# one gets 120 %; of three, each gets 90 %. So size a chain for the load after a loss, and shorten the sync with
# [`initial-data`](../docs/chains.md).
#
# ## Your turn: two failures at once
#
# The control plane is down for an hour. A quarter of an hour into that, the server crashes as before.

# %%
faults = [{"at": "5m", "fail": node.name, "for": "1h"} for node in cluster.control_plane]
faults += [{"at": "20m", "fail": server, "for": "20m"} for server in worst.values()]
both = {"name": "control plane, then server", "horizon": "2h", "faults": faults}
cluster.simulate(both, replicates=20).plot_requests()

# %% [markdown]
# Compare this with the first plot. Only the control plane can remove a dead pod from its Service, so a failover waits
# for it, unless a proxy has its own health checks. To see the difference, run the same faults on `retrying` and
# on `protected`, which differ only in the proxy.
#
# [Requests to a chain](../docs/requests.md) explains the model. The next notebook searches for the replicas, sites,
# clients and proxies that fail the fewest requests for their price.
#
# Next: [plan capacity](05-plan-capacity.ipynb).
