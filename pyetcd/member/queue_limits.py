"""The byte limits of a member's queues. Beyond a limit, clients get the error TooManyRequests."""

from typing import Final

REQUEST_OVERHEAD: Final = 1024
"""The bytes that each waiting request counts for its objects, in addition to its encoded size."""
MAX_PROPOSAL_BYTES: Final = 256 << 20
"""The limit on writes that wait for their results."""
MAX_LEADERLESS_BYTES: Final = 32 << 20
"""The limit on waiting writes while there is no leader, when none of them can make progress."""
MAX_READ_BYTES: Final = 128 << 20
"""The limit on linearizable reads that wait for the leader, or for entries to be applied."""
MAX_BACKLOG_BYTES: Final = 256 << 20
"""The limit on committed entries that wait to be applied. Beyond it, the member also takes no entries from peers."""
MAX_LEASE_WAIT_BYTES: Final = 16 << 20
"""The limit on lease requests that wait for the leader to apply entries. Renewals of known leases need no such wait."""
