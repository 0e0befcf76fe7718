"""The URL paths of the JSON gateway (docs/protocol/http.md#json-gateway)."""

from __future__ import annotations

from typing import Final

_PATHS: Final = """
    KV Range kv/range
    KV Put kv/put
    KV DeleteRange kv/deleterange
    KV Txn kv/txn
    KV Compact kv/compaction
    Watch Watch watch
    Lease LeaseGrant lease/grant
    Lease LeaseRevoke lease/revoke kv/lease/revoke
    Lease LeaseKeepAlive lease/keepalive
    Lease LeaseTimeToLive lease/timetolive kv/lease/timetolive
    Lease LeaseLeases lease/leases kv/lease/leases
    Cluster MemberAdd cluster/member/add
    Cluster MemberRemove cluster/member/remove
    Cluster MemberUpdate cluster/member/update
    Cluster MemberList cluster/member/list
    Cluster MemberPromote cluster/member/promote
    Maintenance Alarm maintenance/alarm
    Maintenance Status maintenance/status
    Maintenance Defragment maintenance/defragment
    Maintenance Hash maintenance/hash
    Maintenance HashKV maintenance/hashkv
    Maintenance Snapshot maintenance/snapshot
    Maintenance MoveLeader maintenance/transfer-leadership
    Maintenance Downgrade maintenance/downgrade
    Auth AuthEnable auth/enable
    Auth AuthDisable auth/disable
    Auth AuthStatus auth/status
    Auth Authenticate auth/authenticate
    Auth UserAdd auth/user/add
    Auth UserGet auth/user/get
    Auth UserList auth/user/list
    Auth UserDelete auth/user/delete
    Auth UserChangePassword auth/user/changepw
    Auth UserGrantRole auth/user/grant
    Auth UserRevokeRole auth/user/revoke
    Auth RoleAdd auth/role/add
    Auth RoleGet auth/role/get
    Auth RoleList auth/role/list
    Auth RoleDelete auth/role/delete
    Auth RoleGrantPermission auth/role/grant
    Auth RoleRevokePermission auth/role/revoke
    Lock Lock lock/lock
    Lock Unlock lock/unlock
    Election Campaign election/campaign
    Election Proclaim election/proclaim
    Election Leader election/leader
    Election Observe election/observe
    Election Resign election/resign
"""
_PACKAGES: Final = {"Lock": "v3lockpb", "Election": "v3electionpb"}

GATEWAY_PATHS: Final = {
    f"/v3/{path}": f"/{_PACKAGES.get(words[0], 'etcdserverpb')}.{words[0]}/{words[1]}"
    for words in map(str.split, _PATHS.strip().splitlines())
    for path in words[2:]
}
"""The gRPC path for each URL path."""
