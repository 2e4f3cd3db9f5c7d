"""Write files and folders so that a refusal, a kill or a full disk leaves the earlier content whole.

`staging` replaces one file, or several at once. `generated` adds an index of what meshlab wrote,
which protects the user's files and edits. `durable` has the calls that flush data to the disk.
"""

from meshlab.base.folders.access import explain_write_errors, lock_folder
from meshlab.base.folders.generated import add_files, commit_generated, write_document, write_folder
from meshlab.base.folders.staging import (
    Stage,
    hold_folder,
    keep_backup,
    recover_folder,
    replace_file,
    replacing_file,
    stage_folder,
)

__all__ = [
    "Stage",
    "add_files",
    "commit_generated",
    "explain_write_errors",
    "hold_folder",
    "keep_backup",
    "lock_folder",
    "recover_folder",
    "replace_file",
    "replacing_file",
    "stage_folder",
    "write_document",
    "write_folder",
]
