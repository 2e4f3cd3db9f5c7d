# Errors of the operating system and of the databases (LevelDB, Pebble, RocksDB, MDBX) that chain clients pass on.
# Each is a whole message of its source. A word such as "corrupted" also occurs in routine warnings.
# Rows: [kind, level, pattern...]. The first match wins.
#
# In the tables of the clients, these named groups decide a replica's state besides its height:
#   unverified                  The head is optimistic.
#   finalized, finalized_epoch  The finalized block, root or epoch.
#   sync_phase, sync_done       A phase of a start or sync, and text that changes whenever the phase advances.
#   sync_pending                The work that is left of a state heal.

errors:
  - [nospace, critical, '\b[Nn]o space left on device\b']
  - [overload, error, '\b[Tt]oo many open files\b']
  - [overload, error, '\b[Cc]annot allocate memory\b']
  - [overload, critical, '\bjava\.lang\.OutOfMemoryError\b']
  - [corrupt, critical, '\bCorruption: |\bpebble: corruption\b|\bleveldb(?:/\w+)?: (?:manifest corrupted|corruption)\b']
  - [corrupt, critical, '\bMDBX_CORRUPTED\b|\bCorruptionException\b']
  - [corrupt, critical, '\bgap (?:\(#\d+\) )?in the chain between ancients and\b']
  - [corrupt, critical, '\b[Ff]ailed to retrieve genesis from ancient\b']
  - [corrupt, critical, '\bLoad from snapshot failed: |\bfailed to load bank: |\bSnapshot bank for slot \d+ failed to verify']
