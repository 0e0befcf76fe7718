"""Run etcd's own test suites against pyetcd.

`tests/common` (built with the e2e tag) and `tests/e2e` of etcd 3.7.1 start a binary called ``etcd`` from a directory,
and use it through etcdctl, etcdutl and curl. This package puts a launcher for the server under test in that directory.
All other binaries come from upstream etcd, including ``gateway`` and ``grpc-proxy``. etcd 3.6 serves as the previous
version, so some clusters are mixed.

A run passes if exactly the cases of reasons.txt fail. A case that selected.txt lists as failing on etcd may also fail,
but only if etcd fails it again in the same run.

The suites have tight time limits, so a case that fails unexpectedly runs a second time, alone. The output names the
cases that needed the second attempt. The logs of failed attempts are saved in build/upstream/.

The suites come from the Go module go.etcd.io/etcd/tests/v3, and are cached outside the repository. This directory has
three lists:

    selected.txt   The cases to run, each with its result on upstream etcd, or "unasked" if it was not run there.
    left_out.txt   The cases that the upstream suites skip.
    reasons.txt    The cases that fail on pyetcd, each with the reason.

Usage:

    python -m tests.upstream                           Run all cases, and update docs/concepts/verification.md.
    python -m tests.upstream --only Snapshot           Run the matching cases, without updating the page.
    python -m tests.upstream --server .peers/bin/etcd  Run the cases on another server.
    python -m tests.upstream survey                    Run upstream etcd, and write selected.txt and left_out.txt.
    python -m tests.upstream robustness                Run etcd's robustness tests. No list or page is updated.
"""
