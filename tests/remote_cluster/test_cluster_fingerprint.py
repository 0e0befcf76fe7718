"""The keys by which a cluster is recognized."""

from pyetcd.remote_cluster.cluster_fingerprint import ClusterFingerprint


def test_leased_key_still_identifies_the_cluster_after_the_other_keys_are_deleted():
    fingerprint = ClusterFingerprint({b"plain": 2})
    fingerprint.add(b"leased", 3, lease=7)
    assert fingerprint.newest() == (b"plain", 2)
    fingerprint.add(b"plain", 0, lease=0)
    assert (b"leased", 3) in fingerprint.latest_first()
