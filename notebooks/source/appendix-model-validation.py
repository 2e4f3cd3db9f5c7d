# %% [markdown]
# # How accurate is the simulator?
#
# Faults were injected into real etcd, OpenBao, WireGuard and kube-apiserver processes on one machine, and the recovery
# was timed. The simulator was given the same configuration and faults. Its only measured inputs, such as fsync and
# round-trip times, were taken beforehand. This appendix does not depend on your spec.
#
# *KS* is the largest distance between the measured and simulated cumulative distributions: 0 if they are equal, 1 if
# they do not overlap.

# %%
import meshlab

accuracy = meshlab.accuracy()
accuracy

# %% [markdown]
# Rely on the simulator where a target is met in every experiment. Elsewhere, allow for the worst error.
#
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
accuracy.widget("vault-3-kill-leadership-delay0")

# %% [markdown]
# ## Measure on this machine
#
# This starts three etcd processes on loopback and kills their leader three times. It takes about ten seconds.
# This cell needs the `emulate` extra. Without it, the error prints the install command.

# %% tags=["varies"]
await accuracy.measure()

# %% [markdown]
# Three kills check the setup, and are too few to compare distributions.
# For a longer series, run `meshlab validate etcd --repeats 200` (also `vault`, `api` and `mesh`).
#
# Back to [simulating failures](03-simulate-failures.ipynb).
