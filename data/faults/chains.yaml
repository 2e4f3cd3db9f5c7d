# Faults of chain nodes. The format is described in docs/faults.md.

unclean-shutdown:
  title: the {component} node was killed before it saved its state
  role: cause
  severity: major
  subject: chain
  persistent: true
  leads-to: [chain-stands, chain-behind]
  check: kubectl get pods -A -o wide
  advice:
    do: let it replay, and raise terminationGracePeriodSeconds
    why: it recomputes its in-memory state from the last state on disk
    never: 'do not delete its database or restart it: the replay would start over'
  scenario: 'rewind: ethereum, by: 4d'
  names-scenario: true
  injection:
    effect: restart ethereum --machine worker-2
    symptoms: inject-log unclean-shutdown worker-2
    log:
      by: ethereum
      source: "ethereum/go-ethereum 1.16.3, internal/shutdowncheck/shutdown_tracker.go, core/blockchain.go [S]"
      lines: |
        WARN [$geth] Unclean shutdown detected booted=2026-05-02T03:00:10+0000 age=1m
        WARN [$geth] Head state missing, repairing number=21,000,128 hash=8a51c3..0d27e4
        INFO [$geth] Rewound to block with state number=21,000,000 hash=f5e1d1..b3c09a

missed-fork:
  title: the {component} node is too old for a network fork
  role: cause
  severity: critical
  subject: chain
  persistent: true
  leads-to: [chain-stands, bad-block, timeout, unhealthy, crash]
  check: kubectl get pods -A -o wide
  advice:
    do: upgrade the {component} node
    why: it rejects every block that uses the new rules
    never: 'do not wipe its database before upgrading: it would reject the same block'
    destructive: if it followed the wrong chain, resync it from a checkpoint
  scenario: 'fail: ethereum, for: 2h'
  injection:
    effect: kill ethereum --machine worker-2
    symptoms: inject-log missed-fork worker-2
    log:
      by: ethereum
      source: "sigp/lighthouse#4202 [R]; the first line is not in the source of Lighthouse 4.0.1"
      lines: |
        $lighthouse ERRO Error decoding gossip block error: UnknownFork([1, 2, 3, 4]), service: network
        $lighthouse INFO Syncing est_time: --, distance: 310 slots, peers: 25, service: slot_notifier

missed-upgrade:
  title: the {component} node is too old for a protocol upgrade
  role: cause
  severity: critical
  subject: chain
  state: syncing
  persistent: true
  leads-to: [chain-stands, bad-block, timeout, unhealthy, crash]
  signatures:
    - event: [peer-lost]
      operation: Handshake Receive from
      error: 'reason: INCOMPATIBLE_VERSION'
      min-count: 3
      matches: "03:04:05.120 INFO  [peer-1] [net](HandshakeService.java:60) Handshake Receive from /192.0.2.9:18888, type: P2P_DISCONNECT\nreason: INCOMPATIBLE_VERSION"
      ignores: 'reason: TOO_MANY_PEERS'
  check: kubectl get pods -A -o wide
  advice:
    do: upgrade the {component} node
    why: it rejects every block that uses the new rules
    never: 'do not wipe its database before upgrading: it would reject the same block'
    destructive: if it followed the wrong chain, resync it from a checkpoint
  scenario: 'fail: ethereum, for: 2h'
  injection:
    effect: kill ethereum --machine worker-2
    limitation: reproduces the effect only, without the fault's log lines

bad-block:
  title: the {component} node rejects a block that the network accepted
  role: intermediate
  severity: critical
  subject: chain
  state: syncing
  persistent: true
  leads-to: [chain-stands, crash]
  signatures:
    - error: 'duplicate confirmed slot \d+ with hash \w+, but our version has hash|repair duplicate slot: \d+ more than .* freeze a block with bankhash'
      matches: '[2026-05-02T03:04:05.120000000Z WARN  solana_core::repair] Cluster duplicate confirmed slot 17 with hash 7q2Z, but our version has hash 6aw1'
      ignores: '[2026-05-02T03:04:05.120000000Z WARN  solana_core::repair] Cluster duplicate confirmed slot 17 with hash 7q2Z'
  check:
    - kubectl -n {namespace} logs {pod}
    - kubectl get pods -A -o wide
  advice:
    do: compare its version with the network's
    why: either its software or its state differs from the network's
    destructive: if the version is right, replace its database with a fresh copy
  injection:
    symptoms: inject-log bad-block worker-1
    log:
      by: solana
      source: "anza-xyz/agave at 0712be36, core/src/repair/cluster_slot_state_verifier.rs [S]"
      lines: |
        [$nanos WARN  solana_core::repair::cluster_slot_state_verifier] Cluster duplicate confirmed slot 468521173 with hash 7q2ZkP4v, but our version has hash 6aw1Hn9c

damaged-chain:
  title: the database of {component} is corrupt
  kind: corrupt
  role: cause
  severity: critical
  subject: chain
  state: down
  persistent: true
  leads-to: [chain-stands, chain-behind, bad-block, crash, unhealthy, timeout]
  signatures:
    - program: [solana, tron, java-tron, ethereum, geth, erigon, reth, besu, nethermind, lighthouse, prysm, teku, nimbus, lodestar]
      event: [corrupt]
      fallback: true
      matches: 'thread ''main'' panicked at ''Failed to open ledger: Corruption: SST file is ahead'', core/src/validator.rs:599:9'
      ignores: '[2026-05-02T03:04:05.120000000Z ERROR solana_core::validator] no port is free'
  check:
    - kubectl -n {namespace} logs {pod}
    - kubectl get pods -A -o wide
  advice:
    do: check the disk and how the node last stopped
    why: the chain can be recovered from other nodes
    never: do not delete its keys with its database
    destructive: restore a snapshot into a new directory
  injection:
    symptoms: inject-log damaged-chain worker-3
    log:
      by: tron
      source: "tronprotocol/java-tron 4.8.0, LevelDbDataSourceImpl.java [S]"
      lines: |
        $tron ERROR [main] [DB](LevelDbDataSourceImpl.java:155) Database account corrupted, please delete database directory(output-directory) and restart.

bad-snapshot:
  title: the startup snapshot of {component} is corrupt or incompatible
  kind: corrupt
  role: cause
  severity: critical
  subject: chain
  state: down
  persistent: true
  leads-to: [chain-stands, crash, unhealthy]
  signatures:
    - program: [solana]
      event: [corrupt]
      error: snapshot
      matches: '[2026-05-02T03:04:05.120000000Z ERROR solana_runtime::bank] Snapshot bank for slot 17 failed to verify'
      ignores: '[2026-05-02T03:04:05.120000000Z INFO  solana_runtime::bank] Loading bank from snapshot'
  check:
    - kubectl -n {namespace} logs {pod}
    - kubectl get pods -A -o wide
  advice:
    do: move the archive aside, download one from a known validator, and check that the version matches the network's
    why: it loads the same archive at every start
    never: do not delete its keys with its ledger
  injection:
    symptoms: inject-log bad-snapshot worker-1
    log:
      by: solana
      source: "anza-xyz/agave at 01277824, runtime/src/snapshot_bank_utils.rs [S]"
      lines: |
        thread 'main' panicked at runtime/src/snapshot_bank_utils.rs:232:9:
        Snapshot bank for slot 468500000 failed to verify

duplicate-identity:
  title: two validators use the identity of {component}
  kind: unhealthy
  role: cause
  severity: critical
  subject: chain
  state: down
  persistent: true
  leads-to: [chain-stands, crash]
  signatures:
    - error: duplicate running instances of the same validator node
      matches: 'duplicate running instances of the same validator node: 2g6S'
      ignores: duplicate shred received
  check: solana gossip
  advice:
    do: find the other instance, decide which one votes, and give the other its own identity
    why: two validators that share a key cast conflicting votes
    never: do not restart both
  injection:
    symptoms: inject-log duplicate-identity worker-1
    log:
      by: solana
      source: "anza-xyz/agave, gossip/src/cluster_info.rs, as #8752 cites it [S]"
      lines: |
        [$nanos ERROR solana_gossip::cluster_info] duplicate running instances of the same validator node: 2g6SkP4vHn9c

too-slow:
  title: the {component} node exceeds the time limit for a transaction
  kind: bad-block
  role: cause
  severity: major
  subject: chain
  state: syncing
  persistent: true
  leads-to: [chain-stands, chain-behind, crash]
  check: kubectl top pods -A
  advice:
    do: raise vm.maxTimeRatio, and run it on a faster machine with a supported JDK
    why: it aborts a transaction that the network completed, and so rejects the block
    never: 'do not replace its database: it would stall at the next such block'
  injection:
    symptoms: inject-log too-slow worker-3
    log:
      by: tron
      source: "tronprotocol/java-tron 4.8.0, TransactionTrace.java and TronNetDelegate.java [S]"
      times: 2
      lines: |
        $tron ERROR [sync-handle-block] [net](TronNetDelegate.java:281) Process block failed, Num:89491200,ID:0000000005558700, reason: different resultCode txId: 9f3c, expect: SUCCESS, actual: OUT_OF_TIME

snapshot:
  title: snapshot downloads of the {component} node are too slow
  role: intermediate
  severity: major
  subject: chain
  state: down
  leads-to: [chain-stands]
  signatures:
    - error: 'snapshot download is too slow, throughput: (?P<throughput>\d+)'
      min-count: 3
      matches: '[2026-05-02T03:04:05.120000000Z WARN  agave_validator::bootstrap] The snapshot download is too slow, throughput: 2097152 < min speed 10485760 bytes/sec'
      ignores: '[2026-05-02T03:04:05.120000000Z WARN  agave_validator::bootstrap] No snapshot package found'
  recovery:
    - error: 'snapshot untar took'
      matches: '[2026-05-02T03:04:05.120000000Z WARN  solana_runtime::snapshot_utils] snapshot untar took 59.3s'
  check:
    - kubectl -n {namespace} logs {pod}
    - kubectl get pods -A -o wide
  advice:
    do: configure known validators with fast downloads
    why: it aborts every download below its minimum speed
  injection:
    symptoms: inject-log snapshot worker-1
    log:
      by: solana
      source: "Agave, validator/src/bootstrap.rs [S]"
      times: 3
      lines: |
        [$nanos WARN  agave_validator::bootstrap] The snapshot download is too slow, throughput: 2097152 < min speed 10485760 bytes/sec, will abort and try a different node.

chain-stands:
  title: the {component} node is not advancing
  role: symptom
  severity: major
  subject: chain
  state: syncing
  check:
    - kubectl -n {namespace} logs {pod}
    - kubectl get pods -A -o wide
  advice:
    do: check its peers and, for Ethereum, its other client
    why: it is waiting for blocks that do not arrive
  scenario: 'halt: solana, for: 5h'
  names-scenario: true
  injection:
    effect: halt solana
