# The data disk of a worker fails, preferably one that runs a blockchain node.
# Expect: a workload with a local volume there cannot move. It is down until the disk is replaced (median 4 h) and it has
# synced from scratch (about 6 h for Ethereum). Nothing else is affected.
meshlab: v1
name: lose-worker-disk
horizon: 3d
faults:
  - {at: 10m, lose-disk: $ethereum.first or $solana.first or $tron.first or $worker}
