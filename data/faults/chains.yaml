# Faults of chain nodes. The format is described in docs/faults.md.

unclean-shutdown:
  title: the {component} node was killed before it saved its state
  role: cause
  severity: major
  subject: chain
  persistent: true
  leads-to: [chain-stands, chain-behind]
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: let it replay, and raise terminationGracePeriodSeconds
    why: it recomputes its in-memory state from the last state on disk
    prevent: 'stop the client cleanly: give it time to save its state, and keep free space on its volume'
    never: 'do not delete its database or restart it: the replay would start over'
  scenario: 'rewind: ethereum, by: 4d'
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
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: upgrade the {component} node
    why: it rejects every block that uses the new rules
    prevent: 'upgrade before each fork: MeshlabForkApproaching alerts if monitoring is on'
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
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: upgrade the {component} node
    why: it rejects every block that uses the new rules
    prevent: 'upgrade before each fork: MeshlabForkApproaching alerts if monitoring is on'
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
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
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
    - program: [chain-client]  # any program of a registered chain
      event: [corrupt]
      fallback: true
      matches: 'thread ''main'' panicked at ''Failed to open ledger: Corruption: SST file is ahead'', core/src/validator.rs:599:9'
      ignores: '[2026-05-02T03:04:05.120000000Z ERROR solana_core::validator] no port is free'
    - error: 'gap in the chain between ancients|freezer table \S+ has (?:a )?differing|failed to retrieve genesis from ancient|genesis (?:block|config|state) missing from db|Failed to repair (?:state )?history|Database corrupt: fork choice|Database corruption may be present'
      matches: 'Fatal: Failed to register the Ethereum service: gap in the chain between ancients [0 - #90] and leveldb [#120 - #400]'
    - operation: 'Fatal: (?:Failed to (?:register the Ethereum|create the protocol)|Could not open database)|Failed to start (?:beacon node|validator)|Failed to open ledger|Open Database \S+ failed|Can.t initialize database'
      unless: 'snapshot'
      fallback: true
      error: 'corrupt|checksum mismatch|missing (?:trie node|head header)|Missing(?:Split|EpochBoundary)State|Unable to load fork choice from disk|\.(?:sst|ldb): no such file'
      matches:
        - 'May 02 03:04:05.000 CRIT Failed to start beacon node             reason: Unable to open database: HotColdDBError(MissingSplitState(0x01, Slot(64)))'
        - 'Fatal: Failed to register the Ethereum service: pebble/table: invalid table 000123 (checksum mismatch at 0/4096)'
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: check the disk and how the node last stopped
    why: the chain can be recovered from other nodes
    prevent: 'stop the client cleanly: give it time to save its state, and keep free space on its volume'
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
    - unless: 'no space left|permission denied|too many open files|Cannot allocate memory'
      error: 'failed to load bank(?:: .*snapshot archive| from snapshot)|there is no local state to startup from'
      matches: '[2026-05-02T03:04:05.120000000Z ERROR agave_validator] Failed to start validator: failed to load bank from snapshot ''/ledger/snapshots/90'': I/O error: unexpected end of file'
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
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
  signatures:
    - unless: 'Process (?:sync )?block|bad block'
      error: 'different resultCode txId: \w+, expect: \w+, actual: OUT_OF_TIME'
      matches: '03:04:05.000 ERROR [main] [DB](Manager.java:500) different resultCode txId: 9f3c, expect: SUCCESS, actual: OUT_OF_TIME'
      ignores: '03:04:05.000 ERROR [main] [DB](Manager.java:500) different resultCode txId: 9f3c, expect: SUCCESS, actual: REVERT'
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
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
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

no-snapshot-source:
  title: the {component} node finds no peer from which to get a snapshot
  kind: snapshot
  role: cause
  severity: critical
  subject: chain
  state: down
  leads-to: [crash, unhealthy, chain-stands]
  signatures:
    - error: 'Failed to get RPC nodes: (?:Unable to find any RPC peers|Giving up, did not get newer snapshots)'
      matches: '[2026-05-02T03:04:05.120000000Z ERROR agave_validator::bootstrap] Failed to get RPC nodes: Unable to find any RPC peers. Consider checking system clock'
      ignores: '[2026-05-02T03:04:05.120000000Z INFO  agave_validator::bootstrap] Total 0 RPC nodes found. 0 known, 0 blacklisted'
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - solana gossip
  advice:
    do: check its clock and its UDP ports, remove --only-known-rpc, and list running validators in --known-validator
    why: without a recent local snapshot, it accepts only one whose hash a known validator announces
    never: 'do not erase its data: an empty node needs the same peers'
  injection:
    symptoms: inject-log no-snapshot-source worker-1
    log:
      by: solana
      source: "crate agave-validator 4.4.0, src/bootstrap.rs [S]"
      lines: |
        [$nanos ERROR agave_validator::bootstrap] Failed to get RPC nodes: Unable to find any RPC peers. Consider checking system clock, removing `--no-port-check`, or adjusting `--known-validator ...` arguments as applicable

bus-error:
  title: '{component} was ended by SIGBUS'
  kind: crash
  role: cause
  severity: critical
  subject: chain
  state: down
  leads-to: [crash, unhealthy, chain-stands]
  source: java-tron 4.8.0 on a full volume
  signatures:
    - error: '#\s+SIGBUS \(0x[0-9a-f]+\) at pc='
      matches: '#  SIGBUS (0x7) at pc=0x00007f1c2a4b1f10, pid=1, tid=0x00007f1c20dfe6c0'
      ignores: 'SIGBUS: javaSignalHandler in libjvm.so'
  check:
    - talosctl -n {address} mounts
    - kubectl get pods -A -o wide
  advice:
    do: check whether its volume is full, and then the kernel log for I/O errors
    why: a write to a memory-mapped database file gets this signal if the volume has no free space
    never: 'do not assume that the database is intact after you have freed space'
  injection:
    symptoms: inject-log bus-error worker-3
    log:
      by: tron
      source: "java-tron 4.8.0 on OpenJDK 8 [R]"
      lines: |
        #  SIGBUS (0x7) at pc=0x00007f1c2a4b1f10, pid=1, tid=0x00007f1c20dfe6c0

chain-stands:
  title: the {component} node is stalled
  role: symptom
  severity: major
  subject: chain
  state: syncing
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: check its peers and, for Ethereum, its other client
    why: it is waiting for blocks that do not arrive
  scenario: 'halt: solana, for: 5h'
  injection:
    effect: halt solana

chain-halted:
  title: all replicas of {component} stopped at the same block
  kind: chain-stands
  role: intermediate
  severity: major
  subject: chain
  state: syncing
  leads-to: [unhealthy]
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: compare the height with a public source; if the network went on, check whether the clients' version supports its latest fork
    why: the replicas have peers, so either the chain has halted or they all lack a fork
    prevent: 'upgrade before each fork; if the network itself halted, no change to the cluster prevents it'
    never: 'do not resync a replica: it would stop at the same block'
  injection:
    effect: halt solana
    limitation: reproduces the effect only, without the fault's log lines

chain-down:
  title: the {component} node is down
  kind: chain-stands
  role: symptom
  severity: major
  subject: chain
  state: down
  check:
    - kubectl -n {namespace} describe pod {pod}
    - kubectl get pods -A -o wide
  advice:
    do: read how its log ends, and the Events of its pod
    why: its client does not run or does not answer
  injection:
    effect: kill ethereum --machine worker-2
    limitation: reproduces the effect only, without the fault's log lines

chain-lags:
  title: the {component} node is behind its chain
  kind: chain-stands
  role: intermediate
  severity: major
  subject: chain
  state: syncing
  leads-to: [unhealthy]
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: keep clients away from it until it has caught up; if the lag does not shrink, check its disk latency, CPU and peers
    why: it serves old state, and catches up only while it processes blocks faster than the chain produces them
    never: 'do not restart a node that is catching up: it loses more time'
  injection:
    effect: halt solana
    limitation: reproduces the effect only, without the fault's log lines

chain-no-peers:
  title: the {component} node has no peers
  kind: chain-stands
  role: intermediate
  severity: major
  subject: chain
  state: syncing
  leads-to: [chain-stands, unhealthy]
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: check its site's uplink, its peer-to-peer ports for TCP and UDP, and its clock
    why: it receives blocks only from peers
    prevent: 'give each replica static peers, and run the replicas behind different uplinks'
  injection:
    effect: halt solana
    limitation: reproduces the effect only, without the fault's log lines

chain-client-missing:
  title: the consensus and execution clients of {component} are not connected
  kind: chain-stands
  role: intermediate
  severity: major
  subject: chain
  state: syncing
  leads-to: [chain-stands, unhealthy]
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: check that the other client runs and is synced, and that both use the same Engine API address and JWT secret
    why: neither client can follow the chain alone
    prevent: 'remove what stopped the other client, such as a low memory limit or a changed secret'
  injection:
    effect: kill ethereum --machine worker-2
    limitation: reproduces the effect only, without the fault's log lines

chain-network:
  title: '{component} is configured for a different network than its data or peers'
  kind: config
  role: cause
  severity: critical
  subject: chain
  state: down
  leads-to: [crash, unhealthy, chain-stands, chain-behind, refused]
  source: Agave, core/src/validator.rs; geth 1.17.11, core/genesis.go; Lighthouse 2e0eb6d1; java-tron 1e35f79a, Manager.java
  signatures:
    - unless: '\bpeer|handshake'
      error: 'database contains incompatible genesis|genesis mismatch: 0x|genesis hash mismatch: |shred version mismatch: |Snapshot state appears to be from the wrong network|Genesis block modify'
      matches:
        - 'Fatal: Failed to register the Ethereum service: database contains incompatible genesis (have d4e5, new 25a5)'
        - '03:04:05.000 ERROR [main] [DB](Manager.java:500) Genesis block modify, please delete database directory(output-directory) and restart.'
      ignores: 'DEBUG[05-02|03:04:05.000] Ethereum handshake failed err="genesis mismatch: 0xd4 (!= 0x25)"'
  recovery:
    - error: 'Imported new (?:potential )?chain segment|Validator initialized|Beacon chain initialized|PushBlock block number'
      matches: '[2026-05-02T03:04:05.120000000Z INFO  agave_validator] Validator initialized'
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: 'compare its network flag, genesis and expected shred version with the data directory or checkpoint URL that it uses'
    why: 'the client refuses data of another network'
    prevent: 'try each new version or setting on one replica, and wait until it follows its chain'
    never: 'do not delete the database before you have checked the flags'
  injection:
    symptoms: inject-log chain-network worker-1
    log:
      by: solana
      source: "Agave, core/src/validator.rs [S]"
      lines: |
        [$nanos ERROR agave_validator] Failed to start validator: shred version mismatch: actual 50093, expected 9065

chain-database-format:
  title: '{component} cannot use its database with this version or these flags'
  kind: config
  role: cause
  severity: critical
  subject: chain
  state: down
  leads-to: [crash, unhealthy, chain-stands, chain-behind, refused]
  source: java-tron 1e35f79a, RocksDbDataSourceImpl.java; geth 1.17.11, eth/backend.go and core/rawdb; Lighthouse 2e0eb6d1, schema_change.rs
  signatures:
    - error: 'database version is v\d+, Geth|db\.engine choice was|incompatible state scheme, stored|ancient chain segments already extracted|UnsupportedSchemaVersion|failed to check database: \S+ engine do not match'
      matches:
        - 'Fatal: Failed to register the Ethereum service: incompatible state scheme, stored: hash, provided: path'
        - 'May 02 03:04:05.000 CRIT Failed to start beacon node             reason: Unable to open database: HotColdDBError(UnsupportedSchemaVersion { target_version: SchemaVersion(19) })'
      ignores: 'INFO [05-02|03:04:05.000] State scheme set to already existing scheme=path'
  recovery:
    - error: 'Imported new (?:potential )?chain segment|Validator initialized|Beacon chain initialized|PushBlock block number'
      matches: '[2026-05-02T03:04:05.120000000Z INFO  agave_validator] Validator initialized'
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: 'use a client version, database engine, state scheme and paths that can read the data; if the version that wrote it failed, use a newer release with the fix'
    why: 'the error is about the format or location of the data, and does not show damage'
    prevent: 'try each new version or setting on one replica, and wait until it follows its chain'
    never: 'do not resync before you have checked these settings, and do not return to a version that was rolled back because it failed'
  injection:
    symptoms: inject-log chain-database-format worker-3
    log:
      by: tron
      source: "java-tron 1e35f79a, RocksDbDataSourceImpl.java [S]"
      lines: |
        $tron ERROR [main] [DB](RocksDbDataSourceImpl.java:170) failed to check database: account, engine do not match

chain-data-directory:
  title: '{component} cannot lock or write its data directory'
  kind: config
  role: cause
  severity: critical
  subject: chain
  state: down
  leads-to: [crash, unhealthy, chain-stands, chain-behind, refused]
  source: Agave, ledger/src/blockstore.rs; geth 1.17.11, node/errors.go; Lighthouse 2e0eb6d1; java-tron 1e35f79a
  signatures:
    - error: 'datadir already used by another process|Check if another validator is running'
      matches: 'Fatal: Failed to create the protocol stack: datadir already used by another process'
    - operation: 'Fatal: (?:Failed to (?:register the Ethereum|create the protocol)|Could not open database)|Failed to start (?:beacon node|validator)|Failed to open ledger|Open Database \S+ failed|Can.t initialize database'
      unless: 'no space left|JWT'
      error: 'permission ?denied|read-only file system|/LOCK: |resource temporarily unavailable'
      matches: 'May 02 03:04:05.000 CRIT Failed to start beacon node             reason: Unable to open database: DBError { message: "IO error: lock /data/chain_db/LOCK: Resource temporarily unavailable" }'
      ignores: 'open /etc/app.conf: permission denied'
  recovery:
    - error: 'Imported new (?:potential )?chain segment|Validator initialized|Beacon chain initialized|PushBlock block number'
      matches: '[2026-05-02T03:04:05.120000000Z INFO  agave_validator] Validator initialized'
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: 'check that no second process uses the directory, and that its owner matches the runAsUser and fsGroup of the pod'
    why: 'the database needs exclusive write access'
    prevent: 'try each new version or setting on one replica, and wait until it follows its chain'
    never: 'do not delete the LOCK file while another process runs'
  injection:
    symptoms: inject-log chain-data-directory worker-1
    log:
      by: solana
      source: "Agave, ledger/src/blockstore.rs [S]"
      lines: |
        [$nanos ERROR agave_validator] Failed to start validator: blockstore error: Permission denied (os error 13)

engine-jwt:
  title: 'the consensus and execution clients of {component} do not share a valid JWT secret'
  kind: config
  role: cause
  severity: critical
  subject: chain
  state: down
  leads-to: [crash, unhealthy, chain-stands, chain-behind, refused]
  source: Lighthouse 2e0eb6d1, execution_layer/src/engines.rs; geth 1.17.11, node/node.go
  signatures:
    - error: 'Failed jwt authorization|Failed to (?:read|open) JWT secret file|Fatal: .*invalid JWT secret|Auth\(InvalidToken'
      matches: 'May 02 03:04:05.000 ERRO Failed jwt authorization                error: InvalidToken, service: exec'
      ignores: 'INFO [05-02|03:04:05.000] Loaded JWT secret file path=/secrets/jwt.hex'
  recovery:
    - error: 'Execution engine online'
      matches: 'May 02 03:04:05.000 INFO Execution engine online                 service: exec'
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: 'give both clients the same 32-byte secret (--authrpc.jwtsecret and --execution-jwt), and compare their clocks'
    why: 'the Engine API rejects a token with another secret or an old timestamp'
    prevent: 'try each new version or setting on one replica, and wait until it follows its chain'
  injection:
    symptoms: inject-log engine-jwt worker-2
    log:
      by: ethereum
      source: "Lighthouse 2e0eb6d1, execution_layer/src/engines.rs [S]"
      lines: |
        $lighthouse ERRO Failed jwt authorization                error: InvalidToken, service: exec

checkpoint-sync:
  title: '{component} has no usable checkpoint to start from'
  kind: config
  role: cause
  severity: critical
  subject: chain
  state: down
  leads-to: [crash, unhealthy, chain-stands, chain-behind, refused]
  source: Lighthouse 2e0eb6d1, client/src/builder.rs
  signatures:
    - error: 'Error (?:loading checkpoint state|fetching finalized blo(?:ck|bs)) from remote|Checkpoint (?:state missing from remote|server is missing blobs)|Syncing from genesis is insecure|Ensure the checkpoint-sync-url refers'
      matches: 'May 02 03:04:05.000 CRIT Failed to start beacon node             reason: Error loading checkpoint state from remote: HttpClient(kind: timeout)'
      ignores: 'May 02 03:04:05.000 INFO Starting checkpoint sync'
  recovery:
    - error: 'Imported new (?:potential )?chain segment|Validator initialized|Beacon chain initialized|PushBlock block number'
      matches: '[2026-05-02T03:04:05.120000000Z INFO  agave_validator] Validator initialized'
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: 'set --checkpoint-sync-url to a reachable, trusted beacon node of the same network'
    why: 'an empty beacon node starts from a recent finalized state'
  injection:
    symptoms: inject-log checkpoint-sync worker-2
    log:
      by: ethereum
      source: "Lighthouse 2e0eb6d1, client/src/builder.rs [S]"
      lines: |
        $lighthouse CRIT Failed to start beacon node             reason: Checkpoint state missing from remote

chain-host:
  title: 'the CPU or resource limits are insufficient for {component}'
  kind: limit
  role: cause
  severity: critical
  subject: chain
  state: down
  leads-to: [crash, unhealthy, chain-stands, chain-behind, refused]
  source: Agave, core/src/validator.rs
  signatures:
    - error: 'PoH hashes/second rate is slower than the cluster|Incompatible CPU detected: missing|Unable to increase the maximum (?:open file descriptor|memory lock) limit|OS network limit test failed'
      matches: '[2026-05-02T03:04:05.120000000Z ERROR agave_validator] Incompatible CPU detected: missing AVX2 support. Please build from source on the target'
      ignores: '[2026-05-02T03:04:05.120000000Z INFO  agave_validator] Maximum open file descriptors: 1000000'
  recovery:
    - error: 'Imported new (?:potential )?chain segment|Validator initialized|Beacon chain initialized|PushBlock block number'
      matches: '[2026-05-02T03:04:05.120000000Z INFO  agave_validator] Validator initialized'
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: 'raise the limit or sysctl in the quoted line, or use a CPU with the required speed and instructions'
    why: 'the validator tests its host at start'
    prevent: 'try each new version or setting on one replica, and wait until it follows its chain'
  injection:
    symptoms: inject-log chain-host worker-1
    log:
      by: solana
      source: "Agave, core/src/validator.rs [S]"
      lines: |
        [$nanos ERROR agave_validator] Failed to start validator: PoH hashes/second rate is slower than the cluster target: mine 7000000, cluster 10000000

chain-ports:
  title: 'the ports of {component} are not reachable from its network'
  kind: config
  role: cause
  severity: critical
  subject: chain
  state: down
  leads-to: [crash, unhealthy, chain-stands, chain-behind, refused]
  source: Agave, net-utils
  signatures:
    - error: 'Received no response at (?:tcp|udp)/\d+, check your port configuration'
      matches: '[2026-05-02T03:04:05.120000000Z ERROR agave_validator] Received no response at tcp/8001, check your port configuration'
      ignores: '[2026-05-02T03:04:05.120000000Z INFO  agave_validator] tcp/8001 is reachable'
  recovery:
    - error: 'Imported new (?:potential )?chain segment|Validator initialized|Beacon chain initialized|PushBlock block number'
      matches: '[2026-05-02T03:04:05.120000000Z INFO  agave_validator] Validator initialized'
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: 'open and forward the gossip port and the dynamic port range, for TCP and UDP'
    why: 'the validator exits if its entrypoint cannot connect back'
    prevent: 'try each new version or setting on one replica, and wait until it follows its chain'
  injection:
    symptoms: inject-log chain-ports worker-1
    log:
      by: solana
      source: "Agave, net-utils [S]"
      lines: |
        [$nanos ERROR agave_validator] Received no response at tcp/8001, check your port configuration

chain-signing-state:
  title: '{component} cannot load its signing keys or its record of earlier votes'
  kind: config
  role: cause
  severity: critical
  subject: chain
  state: down
  leads-to: [crash, unhealthy, chain-stands, chain-behind, refused]
  source: Agave, core/src/validator.rs; Lighthouse 2e0eb6d1, validator_client; java-tron 1e35f79a, Args.java
  signatures:
    - error: 'Requested mandatory tower restore failed|Failed to open (?:or create )?slashing protection database|Unable to initialize validators: |This is a witness node, but localWitnesses is null'
      matches: '03:04:05.000 ERROR [main] [DB](Manager.java:500) This is a witness node, but localWitnesses is null'
      ignores: 'May 02 03:04:05.000 INFO Initialized validators'
  recovery:
    - error: 'Imported new (?:potential )?chain segment|Validator initialized|Beacon chain initialized|PushBlock block number'
      matches: '[2026-05-02T03:04:05.120000000Z INFO  agave_validator] Validator initialized'
  check:
    - kubectl -n {namespace} logs {pod} --all-containers --ignore-errors --tail=100
    - kubectl get pods -A -o wide
  advice:
    do: 'restore the keys and the latest tower file or slashing protection database, and check that no other node signs with them'
    why: 'the record prevents conflicting votes'
    never: 'do not start with an empty record or disable the check'
  injection:
    symptoms: inject-log chain-signing-state worker-1
    log:
      by: solana
      source: "Agave, core/src/validator.rs [S]"
      lines: |
        [$nanos ERROR agave_validator] Requested mandatory tower restore failed: IO Error: No such file or directory
