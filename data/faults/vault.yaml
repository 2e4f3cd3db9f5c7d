# Faults of Vault and OpenBao. The format is described in docs/faults.md.

disruptive-rejoin:
  title: '{component} rejoined and forced a healthy Vault leader to step down'
  role: cause
  severity: minor
  subject: vault
  leads-to: [election, no-leader]
  check: vault operator raft list-peers
  advice:
    do: no immediate action is needed; check that every server has Raft pre-vote (hashicorp/raft 1.7 or later)
    why: a follower that missed heartbeats raises the term, and the leader steps down
  scenario: 'pause: vault, machine: master-2, for: 30s'
  injection:
    effect: pause vault --machine master-2

removed-by-autopilot:
  title: autopilot removed {component} from the Vault cluster
  kind: membership
  role: cause
  severity: major
  subject: vault
  persistent: true
  leads-to: [sealed, unhealthy]
  check: vault operator raft autopilot get-config
  advice:
    do: raise dead_server_last_contact_threshold above the time a snapshot transfer takes
    why: a server sends no heartbeats while it installs a snapshot, so autopilot considers it dead
    destructive: wipe the raft data of {component} and let it join again
    confirmed-by: vault-server-down
  scenario: 'remove: vault, machine: master-2'
  injection:
    symptoms: inject-log removed-by-autopilot master-2
    log:
      by: vault
      by-peer: true
      source: "hashicorp/vault 1.20.4, physical/raft/raft_autopilot.go [S]"
      lines: |
        $iso [INFO]  storage.raft: removing dead server from raft configuration: id=$pod

vault-removed:
  title: '{component} was removed from the Vault cluster'
  kind: membership
  role: intermediate
  severity: major
  subject: vault
  persistent: true
  leads-to: [sealed, unhealthy]
  check: vault operator raft list-peers
  advice:
    do: search the audit log for sys/storage/raft/remove-peer to see whether this was intended
    why: a removed server has no vote and does not rejoin by itself
    never: do not restart another server until it votes again
    destructive: if it was not, wipe the raft data of {component}, let it join again and unseal it
    confirmed-by: vault-server-down
  scenario: 'remove: vault, machine: master-2'
  injection:
    effect: remove-peer master-2

audit-blocked:
  title: '{component} cannot write its audit log and rejects requests'
  role: cause
  severity: critical
  subject: vault
  state: down
  persistent: true
  leads-to: [unhealthy, timeout]
  signatures:
    - event: [audit-blocked]
      error: (?:write|open) /
      matches: '2026-05-02T03:04:05.120Z [ERROR] core: failed to audit request: path=auth/token error="write /vault/audit/audit.log: no space left on device"'
      ignores: '2026-05-02T03:04:05.120Z [ERROR] core: failed to take snapshot: error="no space left on device"'
    - event: [audit-blocked]
      matches: '2026-05-02T03:04:05.120Z [ERROR] core: failed to audit response'
  recovery:
    # Unconfirmed: current Vault releases do not contain this message.
    - error: audit device recovered
      matches: audit device recovered
  check:
    - kubectl -n {namespace} exec {pod} -- df -h
    - kubectl get pods -A -o wide -l 'app.kubernetes.io/name in (vault,openbao)'
  advice:
    do: restore the audit device (free its volume if it is full), then enable a second audit device
    why: Vault rejects requests that it cannot audit, and recovers as soon as one device is writable
    never: 'do not restart the standbys: they come back sealed'
  scenario: 'block-audit: vault, for: 12m'
  injection:
    symptoms: inject-log audit-blocked master-2
    log:
      by: vault
      source: "hashicorp/vault 1.20.4, vault/request_handling.go [S]; our pods audit on their standard output too, so a full volume does not stop them"
      lines: |
        $iso [ERROR] core: failed to audit request: path=auth/kubernetes/login error="write /vault/audit/audit.log: no space left on device"

keeper-away:
  title: auto-unseal fails on {component}
  kind: sealed
  role: cause
  severity: critical
  subject: vault
  state: sealed
  persistent: true
  leads-to: [sealed, unhealthy, crash, timeout, provider-away, election, no-leader]
  signatures:
    - program: [vault]
      event: [crash, sealed, unhealthy, timeout, dns, refused, certificate]
      error: fetching stored unseal keys failed|decrypt encrypted stored keys|error (?:de|en)crypting data|(?-i:KMS)|seal (?:health test|backend may be unreachable)|error (?:parsing Seal|finalizing seals|creating auto seal)|unseal with stored key failed|seal wrapper|transit seal|error configuring seal|download plugin "kms-
      unless: message authentication failed|Unseal failed, invalid key
      matches: '2026-05-02T03:04:05.120Z [ERROR] failed to unseal core: error="fetching stored unseal keys failed: AccessDeniedException"'
      ignores: '2026-05-02T03:04:05.120Z [ERROR] failed to unseal core: error="fetching stored unseal keys failed: cipher: message authentication failed"'
  recovery:
    - error: vault is unsealed|unsealed with stored key|seal wrapper is now healthy again
      matches: 'core: vault is unsealed'
  check:
    - kubectl -n {namespace} logs {pod}
    - kubectl get pods -A -o wide -l 'app.kubernetes.io/name in (vault,openbao)'
  advice:
    do: check that {component} can reach the key service (KMS or transit), is allowed to use the key and, from OpenBao 2.7, has the seal's plugin
    why: a server with auto-unseal needs its key at every start
    never: do not restart unsealed servers, and never delete the key
  injection:
    symptoms: inject-log keeper-away master-2
    log:
      by: vault
      source: "hashicorp/vault 1.20.4, command/server.go, vault/init.go, vault/seal_util.go, vault/seal/seal.go; go-kms-wrapping [S]"
      lines: |
        $iso [WARN]  failed to unseal core:
          error=
          | fetching stored unseal keys failed: failed to decrypt keys from storage: error decrypting seal wrapped value
          | error decrypting using seal awskms: error decrypting data encryption key: AccessDeniedException

other-keys:
  title: the unseal keys do not match the data of {component}
  kind: sealed
  role: cause
  severity: critical
  subject: vault
  state: sealed
  persistent: true
  leads-to: [sealed, unhealthy, election, no-leader]
  signatures:
    - event: [sealed]
      error: 'cipher: message authentication failed|Unseal failed, invalid key'
      matches: '2026-05-02T03:04:05.120Z [ERROR] failed to unseal core: error="cipher: message authentication failed"'
      ignores: 'E0502 03:04:05.000000 7 cacher.go:1] cipher: message authentication failed'
  recovery:
    - error: vault is unsealed
      matches: 'core: vault is unsealed'
  confirmation:
    - error: failed to (?:retry )?join raft cluster
      matches: '2026-05-02T03:04:05.120Z [ERROR] core: failed to retry join raft cluster'
  check: vault operator raft list-peers
  advice:
    do: check the key shares, and find the keys from the initialization that created this data
    why: the server was initialized separately, has another cluster's storage, or was given a wrong share
    never: do not initialize again, or wipe a server while no other is unsealed
    destructive: if another server is unsealed and has the data, wipe the raft data of {component} only and let it rejoin
    confirmed-by: vault-server-down
  injection:
    symptoms: inject-log other-keys master-2
    log:
      by: vault
      source: "hashicorp/vault 1.20.4, command/server.go, vault/init.go, vault/seal_util.go, vault/seal/seal.go [S]"
      lines: |
        $iso [WARN]  failed to unseal core:
          error=
          | fetching stored unseal keys failed: invalid key: failed to decrypt keys from storage: error decrypting seal wrapped value
          | error decrypting using seal awskms: cipher: message authentication failed

uninitialized:
  title: '{component} is not initialized or has lost its data'
  kind: sealed
  role: intermediate
  severity: major
  subject: vault
  state: sealed
  persistent: true
  leads-to: [sealed, unhealthy]
  recovery:
    - error: 'vault is unsealed'
      matches: 'core: vault is unsealed'
  check: kubectl get pvc -A
  advice:
    do: for a new cluster, run vault operator init once on one server; otherwise find the old volume first
    why: a server without data cannot be unsealed
    never: do not initialize it while another server, a volume or a snapshot has the data
  injection:
    symptoms: inject-log uninitialized master-2
    limitation: next to an unsealed server it counts as a joining server
    log:
      by: vault
      source: "hashicorp/vault 1.20.4, vault/init.go [S]"
      lines: |
        $iso [INFO]  core: security barrier not initialized

peers-unreached:
  title: '{component} cannot reach its Vault peers'
  kind: timeout
  role: intermediate
  severity: critical
  subject: vault
  leads-to: [sealed, unhealthy, election, no-leader]
  check: kubectl get pods -A -o wide -l 'app.kubernetes.io/name in (vault,openbao)'
  advice:
    do: check that port 8201 is open in both directions between the servers
    why: isolated servers keep starting elections that none can win
    never: 'do not restart them in turn: each comes back sealed'
  injection:
    effect: partition master-2 us-east-1

vault-loopback:
  title: '{component} advertises a loopback address to its Vault peers'
  kind: peer-lost
  role: cause
  severity: major
  subject: vault
  persistent: true
  leads-to: [peer-lost, sealed, unhealthy, election, no-leader]
  check: vault operator raft list-peers
  advice:
    do: set cluster_addr (VAULT_CLUSTER_ADDR) of {component} to an address that its peers can reach, then let it rejoin
    why: peers connect to the advertised address
  injection:
    symptoms: inject-log vault-loopback master-2
    log:
      by: vault
      by-peer: true
      source: "hashicorp/raft 1.7.3, raft.go [S]"
      lines: |
        $iso [INFO]  storage.raft: updating configuration: command=AddVoter server-id=$pod server-addr=127.0.0.1:8201 servers="[{Suffrage:Voter ID:$peer Address:$peer.vault-internal:8201} {Suffrage:Voter ID:$pod Address:127.0.0.1:8201}]"

vault-ended:
  title: Vault on {component} has exited or is sealed
  kind: peer-lost
  role: intermediate
  severity: major
  subject: vault
  persistent: true
  leads-to: [unhealthy, election, no-leader]
  check:
    - kubectl -n {namespace} logs {pod} --previous
    - kubectl get pods -A -o wide -l 'app.kubernetes.io/name in (vault,openbao)'
  advice:
    do: find out why Vault on {component} exited, and unseal it once it is running
    why: its node responds, but nothing listens on the Raft port
    never: do not restart another server until it votes again
  injection:
    effect: kill vault --machine master-2
    limitation: only a recording detects it, as `ended`

vaults-ended:
  title: several {component} servers have exited or are sealed
  kind: peer-lost
  role: intermediate
  severity: critical
  subject: vault
  persistent: true
  leads-to: [unhealthy, election, no-leader]
  check: kubectl get pods -A -o wide -l 'app.kubernetes.io/name in (vault,openbao)'
  advice:
    do: restart and unseal them
    why: the remaining servers cannot elect a leader without a majority
    never: 'do not wipe or restart a running server: it may have the newest data'
    destructive: only if their data is lost, restore it with meshlab apply --recover vault
    confirmed-by: operator
  scenario: 'fail: vault'
  injection:
    effect: kill vault

vault-peer:
  title: '{component} is unreachable from its Vault peers'
  kind: peer-lost
  role: symptom
  severity: major
  subject: vault
  leads-to: [sealed, unhealthy, election, no-leader]
  check: vault operator raft list-peers
  advice:
    do: check that it is running and still has the address in the peer list
    why: a server listed by pod IP is unreachable after a restart
    never: do not remove it from the peer list while it is only restarting
  injection:
    effect: partition master-2 us-east-1

sealed:
  title: '{component} is sealed'
  role: intermediate
  severity: major
  subject: vault
  state: sealed
  persistent: true
  leads-to: [unhealthy, election, no-leader]
  check:
    - kubectl -n {namespace} exec {pod} -- vault status
    - vault status
  advice:
    do: unseal {component} with the required number of key shares, and find out why it was sealed or restarted
    why: a sealed server neither votes nor serves requests
  scenario: 'seal: vault, machine: master-2'
  injection:
    effect: seal

vault-mlock:
  title: '{component} cannot lock its memory'
  kind: crash
  role: cause
  severity: critical
  subject: vault
  state: down
  persistent: true
  leads-to: [crash, sealed, unhealthy, peer-lost]
  source: Vault, vault/core.go
  signatures:
    - error: 'Failed to lock memory: \w'
      matches: 'Error initializing core: Failed to lock memory: cannot allocate memory'
      ignores: 'Mlock: supported: true, enabled: false'
  recovery:
    - error: 'vault is unsealed'
      matches: 'core: vault is unsealed'
  check:
    - kubectl -n {namespace} logs {pod} --previous
    - kubectl get pods -A -o wide -l 'app.kubernetes.io/name in (vault,openbao)'
  advice:
    do: grant the IPC_LOCK capability, or set disable_mlock with integrated storage and no swap
    why: Vault exits at startup when mlock fails
  scenario: 'seal: vault, machine: master-2'
  injection:
    effect: kill vault --machine master-2
    symptoms: inject-log vault-mlock master-2
    log:
      by: vault
      source: "hashicorp/vault 2.0.1 [S]"
      lines: |
        Error initializing core: Failed to lock memory: cannot allocate memory

vault-storage:
  title: '{component} cannot open its storage'
  kind: crash
  role: cause
  severity: critical
  subject: vault
  state: down
  persistent: true
  leads-to: [crash, sealed, unhealthy, peer-lost]
  source: Vault, physical/raft/fsm.go
  signatures:
    - operation: Error initializing storage|failed to open bolt file|failed to persist keyring|storage migration check error
      error: permission denied|timeout|no such file|read-only file system|connection refused
      matches: 'Error initializing storage of type raft: failed to open bolt file: open /vault/data/vault.db: permission denied'
      ignores: 'error reading secret/app: permission denied'
  recovery:
    - error: 'vault is unsealed'
      matches: 'core: vault is unsealed'
  check:
    - kubectl -n {namespace} logs {pod} --previous
    - kubectl get pods -A -o wide -l 'app.kubernetes.io/name in (vault,openbao)'
  advice:
    do: check the ownership and mount of its data directory, and that no second process uses it
    why: Vault needs exclusive write access to its database files
    never: do not delete vault.db or raft.db
  scenario: 'seal: vault, machine: master-2'
  injection:
    effect: kill vault --machine master-2
    symptoms: inject-log vault-storage master-2
    log:
      by: vault
      source: "hashicorp/vault 2.0.1 [S]"
      lines: |
        Error initializing storage of type raft: failed to open bolt file: open /vault/data/vault.db: permission denied

vault-leases:
  title: '{component} holds too many leases'
  kind: expiry
  role: intermediate
  severity: minor
  subject: vault
  leads-to: [oom-kill, election, no-leader, timeout]
  source: Vault, vault/expiration.go
  signatures:
    - error: lease count exceeds warning lease threshold
      matches: '2026-05-02T03:04:05.120Z [ERROR] expiration: lease count exceeds warning lease threshold: have=300000 threshold=256000'
      ignores: 'expiration: lease restore complete'
  check: vault read sys/leases/count type=irrevocable
  advice:
    do: find the client that keeps logging in, and shorten its TTL or make it reuse tokens
    why: every lease is held in memory and reloaded after a leader change
    never: do not revoke all leases at once
  injection:
    symptoms: inject-log vault-leases master-2
    log:
      by: vault
      source: "hashicorp/vault 2.0.1 [S]"
      lines: |
        $iso [WARN]  expiration: lease count exceeds warning lease threshold: have=300000 threshold=256000

vault-config:
  title: '{component} rejects its configuration'
  kind: crash
  role: cause
  severity: critical
  subject: vault
  state: down
  persistent: true
  leads-to: [crash, sealed, unhealthy, peer-lost]
  source: Vault, command/server.go and vault/core.go
  signatures:
    - error: Error initializing listener of type|Cluster address must be set when using raft storage|A storage backend must be specified|cannot seal migrate from
      unless: address already in use
      matches: 'Error initializing listener of type tcp: error loading TLS cert: open /vault/tls/tls.crt: no such file or directory'
      ignores: 'Listener 1: tcp (addr: "[::]:8200", tls: "enabled")'
    - error: 'error loading configuration from \S*(?:vault|bao|\.hcl)|Unknown storage type \w+$|disable_mlock must be configured|Error initializing service_registration of type|Error parsing (?:cluster address|api address|listener configuration)'
      matches: 'error loading configuration from /vault/config/server.hcl: At 12:3: illegal char'
    - error: 'raft recovery failed'
      matches: '2026-05-02T03:04:05.000Z [ERROR] core: failed to unseal: error="raft recovery failed to parse peers.json: unexpected EOF"'
  recovery:
    - error: 'vault is unsealed'
      matches: 'core: vault is unsealed'
  check:
    - kubectl -n {namespace} logs {pod} --previous
    - kubectl get pods -A -o wide -l 'app.kubernetes.io/name in (vault,openbao)'
  advice:
    do: correct the listener, seal or storage setting in the quoted error
    why: Vault validates its configuration at startup and exits
  injection:
    effect: kill vault --machine master-2
    symptoms: inject-log vault-config master-2
    log:
      by: vault
      source: "hashicorp/vault 2.0.1 [S]"
      lines: |
        Error initializing listener of type tcp: error loading TLS cert: open /vault/tls/tls.crt: no such file or directory

vault-corrupt:
  title: 'the Raft storage of {component} is corrupt'
  kind: corrupt
  role: cause
  severity: critical
  subject: vault
  state: down
  persistent: true
  leads-to: [crash, sealed, unhealthy, peer-lost]
  source: Vault 2.0.1, Raft storage and bbolt
  signatures:
    - operation: 'Error initializing storage|failed to open bolt file|\] +(?:core|storage\.raft): '
      error: 'invalid database|checksum error|file size too small|failed to load any existing snapshots|failed to get last log'
      matches: 'Error initializing storage of type raft: failed to create fsm: failed to open bolt file: invalid database'
      ignores: 'failed to open bolt file: timeout'
    - operation: 'panic: (?:freepages: |invalid freelist page|page \d+ already freed|assertion failed: Page expected|invalid page type)'
      error: 'hashicorp/vault|openbao/openbao|\b(?:vault|bao)\[\d+\]: '
      matches: 'May  2 03:04:05 node-1 vault[7]: panic: page 7 already freed'
    - program: [vault, openbao]
      error: 'panic: (?:freepages: |invalid freelist page|page \d+ already freed|assertion failed: Page expected|invalid page type)'
      matches: 'May  2 03:04:05 node-1 vault: panic: page 7 already freed'
  recovery:
    - error: 'vault is unsealed'
      matches: 'core: vault is unsealed'
  check:
    - kubectl -n {namespace} logs {pod} --previous
    - kubectl get pods -A -o wide
  advice:
    do: 'check that the other servers have quorum, and take a Raft snapshot from the active one'
    why: 'a server that joins with empty storage gets an intact copy from the leader'
    never: 'do not delete vault.db or raft.db unless another server or a snapshot has the data'
  injection:
    symptoms: inject-log vault-corrupt master-2
    log:
      by: vault
      source: "Vault 2.0.1, Raft storage and bbolt [S]"
      lines: |
        Error initializing storage of type raft: failed to create fsm: failed to open bolt file: invalid database

vault-setup:
  title: '{component} cannot load its keyring, mounts or audit devices'
  kind: sealed
  role: intermediate
  severity: critical
  subject: vault
  state: down
  leads-to: [crash, sealed, unhealthy, peer-lost, no-leader, election]
  source: Vault 2.0.1, post-unseal setup
  signatures:
    - unless: 'context canceled|leadership lost|node is not the leader'
      error: 'post-unseal setup failed|failed to setup (?:mount|auth|audit) table|keyring unexpectedly missing'
      matches: '2026-05-02T03:04:05.000Z [ERROR] core: post-unseal setup failed: error="failed to setup mount table"'
      ignores: '2026-05-02T03:04:05.000Z [ERROR] core: post-unseal setup failed: error="context canceled"'
  recovery:
    - error: 'post-unseal setup complete'
      matches: 'core: post-unseal setup complete'
  check:
    - kubectl -n {namespace} logs {pod} --previous
    - kubectl get pods -A -o wide
  advice:
    do: 'restore the plugin, audit path or storage that the preceding error names'
    why: 'a server gives up leadership if it cannot load them'
    never: 'do not initialize Vault again'
  injection:
    symptoms: inject-log vault-setup master-2
    log:
      by: vault
      source: "Vault 2.0.1, post-unseal setup [S]"
      lines: |
        $iso [ERROR] core: post-unseal setup failed: error="failed to setup mount table"
