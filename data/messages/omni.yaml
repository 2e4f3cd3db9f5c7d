# Omni 0.30 to 1.10.
# Rows: [kind, level, pattern...]. The first match wins.

server:
  - [membership, critical, '^etcd audit: removed orphan']
  - [membership, error, '^etcd audit: failed to remove orphan']
  - [membership, '', '^etcd audit: ']
  - [membership, warning, '^node force etcd leave was requested']
  - [peer-lost, warning, '^peer\((?P<peer>[^)]+)\) - (?:Failed to send handshake|Handshake did not complete)']
  - [peer-back, '', '^peer\((?P<peer>[^)]+)\) - Received handshake']
  - [change, warning, '^resetting node|^teardown cluster machine|^wiped Talos|^machineset torn down|^deleted the node',
     '|^deleted nodes|^removing machine set node|^removed without reset']
  - [change, notice, '^scaling machine set|^scale (?:up|down)|^create cluster machine|^created machine set',
     '|^bootstrapping cluster|^running upgrade|^upgrading the machine|^Talos upgrade initiated',
     '|^maintenance upgrade request|^rotating machine secret|^starting rotation']
  - [change, error, '[Uu]pgrade failed| failed permanently']
  - [unhealthy, warning, '^healthcheck failed|holding the upgrade']
  - [refused, warning, 'join token rejected|connection rejected|not allowed to join']
  - [snapshot, '', '[Bb]ackup']
  - [stopped, warning, '^signal received, stopping Omni|^context canceled, wait for the runtime']
  - [started, notice, '^starting Omni|^starting embedded etcd server']

embedded-etcd:
  - [slow-disk, warning, 'slow fdatasync']
  - [nospace, critical, 'NOSPACE|no space']
