# %% [markdown]
# # What happens when something fails?
#
# `fail` gives the state of each service once the cluster has settled. Pass the names of any machines, zones, sites or
# links. Here the last node is down.

# %%
import pandas as pd

import meshlab

cluster = meshlab.load()
nodes = [*cluster.control_plane, *cluster.workers]
cluster.fail(nodes[-1])

# %% [markdown]
# A chain is *degraded* while 1 % of its requests fail, and *down* from 95 %. Any other service is degraded while it
# lacks a member. If a service survives no further loss, postpone all maintenance on its other nodes. One that is down
# here has a single point of failure.
#
# ## Combine failures
#
# Click a machine, zone or link to fail it. Click it again to restore it.

# %%
cluster.widget("../out")

# %% [markdown]
# The table beside the diagram follows each click. Look for the smallest set of failures that stops what you sell.
#
# ## How long does recovery take?
#
# A simulation adds elections, timeouts, reboots and unsealing. Here the first node is down for 20 minutes. Play the
# failure, or choose another one from the project's `scenarios` folder.

# %%
outage = cluster.simulate(fail=nodes[0], duration="20m", replicates=20)
outage.widget("../scenarios")

# %% [markdown]
# Seconds of downtime are a failover, which clients should cover with retries. Downtime as long as the failure means
# that nothing took over.
#
# ## What if a whole site is down for six hours?
#
# This time the site of the last node fails.

# %%
cluster.simulate(fail=nodes[-1].site, duration="6h", replicates=10)

# %% [markdown]
# Whatever exceeds the six hours is recovery: a chain node serves again only after it has restarted and caught up.
# A chain that is never down can still fail requests, during a failover or if the remaining replicas are overloaded.
# So tell your users for how long requests fail, or the p95 if that is longer. If the headline says "at least", the
# failures outlast the simulation: a replica is still syncing, or an overload never ends, as in notebook 04. The
# catch-up rates are estimates, which [you can replace](../docs/reference/models.md#recovery-of-chain-nodes).
#
# ## Your turn: which single failure harms the most?
#
# Fail each site, zone, connection and machine in turn, and count the services that stop or fail over 1 % of their
# requests. To try pairs, use `itertools.combinations`.

# %%
harmed = pd.DataFrame()
kinds = cluster.components.to_frame()["kind"]
for part in kinds[kinds.isin(["site", "zone", "link", "uplink", "machine"])].index:
    after = cluster.fail(part)
    stopped = after.to_frame()["serving"].eq(False)
    failed = pd.Series({chain: requests.failed_fraction for chain, requests in after.requests.items()})
    harmed[part] = stopped | failed.reindex(stopped.index).gt(0.01)
cluster.plot(color=harmed.sum().rename("services harmed"))

# %% [markdown]
# A component with 0 can fail alone without lasting harm. Add redundancy where a number above 0 includes a service
# that your users call; `harmed` names them.
#
# Next: [see what your users see](04-see-what-users-see.ipynb).
