"""etcd's own test suites, run against our server.

`tests/common` (built with the tag e2e) and `tests/e2e` of etcd 3.7.1 start a program called ``etcd`` from a folder and
drive it with etcdctl, etcdutl and curl.  Here that folder holds a launcher for the server under test.  All other
programs are official, also ``gateway``, ``grpc-proxy``, and 3.6 as the last release: some clusters are mixed.
Time limits are tight: a case that fails runs once more, and then its logs stay in build/upstream/.

The suites come from the Go module go.etcd.io/etcd/tests/v3 and stay in a cache outside the tree; what is kept here is
plain text:

    selected.txt   the cases, with what official etcd made of those that it was asked for
    left_out.txt   those that upstream itself skips
    reasons.txt    why a case fails on ours

    python -m tests.upstream                          every case on ours; updates docs/concepts/verification.md
    python -m tests.upstream --only Snapshot          some of them; writes nothing
    python -m tests.upstream --server .peers/bin/etcd the same on another program
    python -m tests.upstream survey                   the same on official etcd; writes selected.txt and left_out.txt
    python -m tests.upstream robustness               tests/robustness: traffic, a fault, a judgement; no list, no table
"""
