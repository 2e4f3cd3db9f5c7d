# Vault, OpenBao, hashicorp/raft and raft-autopilot. Versions: incident/parse/parsers/vault.py.
# Rows: [kind, level, pattern...]. The first match wins.

server:
  - [audit-blocked, critical, 'failed to audit|no audit backend succeeded|not processed by enough ''sink'' nodes',
     '|backend failed to log (?:request|response)|failed to (?:create audit entry|setup audit table)']
  - [healthy, notice, '(?P<audit>audit device) recovered']
  - [nospace, critical, 'no space left on device']
  # The reconstructed unseal key does not match the data (vault/barrier_aes_gcm.go)
  - [sealed, error, 'cipher: (?P<foreign>message authentication failed)|(?P<foreign_>Unseal failed, invalid key)']
  # Raft leadership
  - [election, notice, '^election won']
  - [leader-known, '', '^entering leader state']
  - [follower, '', '^entering follower state']
  - [campaign, '', '^entering candidate state|^Election timeout reached, restarting']
  - [campaign, warning, '^heartbeat timeout reached, starting election']
  - [campaign, '', '^pre-vote (?:successful|campaign failed)']
  - [campaign, warning, '^rejecting (?:pre-)?vote request since (?P<reason>.+?)(?::|$)']
  - [no-quorum, error, '^failed to contact quorum of nodes, stepping down']
  - [deposed, warning,
     '^peer has newer term|^new leader elected, stepping down|^leadership lost|^lost leadership because',
     '|^stepping down from active operation']
  - [leader-lost, error, 'local node not active but active cluster node not found']
  - [leader-known, notice, '^acquired lock, enabling active operation']
  - [leader-transfer, notice, '^starting leadership transfer|^Transferring leadership']
  # Raft membership
  - [membership, notice, '^updating configuration']
  - [membership, warning, '^Attempting removal of (?P<dead>failed)']
  - [membership, warning, '^removing (?P<dead>dead) server']
  - [membership, warning, '^removed server|^removed peer, stopping replication|^removed ourself']
  - [membership, '', '^added peer, starting replication|^initial configuration|^updating peer']
  - [membership, notice, '^Promoting server|^Demoting server|^promoting non-voter|^demoting voter']
  - [membership, warning, '(?P<outside>not part of) (?:a )?stable configuration']
  - [membership, warning, 'no known peers, aborting']
  - [membership, notice, '(?P<answered>answered) the raft bootstrap']
  - [membership, notice, 'successfully joined the raft cluster']
  - [membership, '', '^asking for (?:pre-)?vote']
  - [membership, '', '^attempting to join possible raft leader']
  - [membership, '', '^failed to (?:retry )?join raft|^join attempt failed|^failed to get raft chall']
  # Raft connectivity
  - [peer-lost, '', '^failed to contact']
  - [peer-lost, '', '^failed to (?:heartbeat to|appendEntries to|pipeline appendEntries|make requestV)']
  - [peer-lost, '', '^failed to start pipeline replication|^failed to send snapshot']
  - [peer-back, '', '^pipelining replication']
  - [snapshot, '', '[Ss]napshot']
  # Seal status, lifecycle and request handling
  - [sealed, error, '^(?:vault|Vault|OpenBao) is sealed|^marked as sealed']
  - [sealed, warning, 'stored unseal keys?(?:\(s\))? (?:are )?supported,? but (?P<empty>none)']
  - [sealed, '', '^failed to unseal|still sealed after']
  - [sealed, '', '^security barrier (?P<empty>not) initialized']
  - [unsealed, notice, '^vault is unsealed']
  - [healthy, notice, '^post-unseal setup (?P<active>complete)']
  - [started, '', '^proxy environment']
  - [stopped, notice, '^shutting down core|^shutdown called']
  - [unhealthy, error, 'seal health test value|seal backend may be unreachable']
  - [healthy, notice, '^seal backend is now healthy again']
  - [change, '', '^(?:enabled|disabled) credential backend|^successful mount|^successfully unmounted']
  - [change, notice, '^updated autopilot configuration|^rekey initialized|^security barrier rekeyed']
  - [expiry, warning, 'lease count exceeds']
  - [expiry, '', '^failed to revoke lease|^error restoring leases|irrevocable']
  - [refused, '', 'no TLS config found for ALPN']
