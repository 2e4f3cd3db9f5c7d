# The etcd leader crash-loops for a minute while its machine stays up.
# Expect: with three or more members, a new leader after about a second. The API server on that machine uses only its
# local etcd and fails until etcd is back. Talos retries every 5 s, so etcd is back within 5 s of the last crash.
meshlab: v1
name: crash-etcd
horizon: 10m
leaders: {$etcd: $etcd.first, $vault: $vault.first}
faults:
  - {at: 1m, fail: $etcd, machine: $etcd.first, for: 1m}
