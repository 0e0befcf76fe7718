# `make docs` builds this site into build/docs. tools/docs_site.py adds the generated and the top-level pages.
site_name: pyetcd
site_description: An etcd-compatible key-value store written in Python
site_dir: build/docs
strict: true

theme:
  name: material
  font: false
  features: [content.code.copy, navigation.tabs, search.highlight]

extra_css: [site.css]
hooks: [tools/docs_site.py]

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [.]
          options:
            filters: ["!^_"]
            inherited_members: true
            merge_init_into_class: true
            members_order: source
            separate_signature: true
            show_if_no_docstring: true
            show_root_full_path: false
            show_root_heading: true
            show_root_toc_entry: false
            show_signature_annotations: true
            show_source: false

markdown_extensions:
  - pymdownx.superfences
  - toc:
      permalink: true
      # The same anchors as on GitHub, so that links work in both places.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

not_in_nav: reference/commands/

nav:
  - Home: index.md
  - Getting started:
      - getting-started/installation.md
      - getting-started/quickstart.md
      - getting-started/tutorial.md
  - Guides:
      - Run a server:
          - guides/deployment.md
          - guides/clustering.md
          - guides/kubernetes.md
          - guides/tls.md
          - guides/authentication.md
          - concepts/security.md
          - guides/sizing.md
          - guides/monitoring.md
          - guides/upgrades.md
          - guides/disaster-recovery.md
      - Backup:
          - guides/backup/point-in-time-recovery.md
          - guides/backup/partial-recovery.md
          - guides/backup/object-storage.md
          - guides/backup/kubernetes.md
      - Migration:
          - guides/migration/overview.md
          - guides/migration/move.md
          - guides/migration/kubernetes.md
          - guides/migration/kine.md
          - guides/migration/replication.md
          - guides/migration/hold-clients.md
          - guides/migration/check-applications.md
          - guides/migration/in-place.md
          - guides/migration/rolling-replacement.md
          - guides/migration/export.md
          - guides/migration/compare.md
      - Test an application:
          - guides/testing/pytest.md
          - guides/testing/other-languages.md
          - guides/testing/github-actions.md
          - guides/testing/kubernetes-operators.md
          - guides/testing/kubernetes-setup.md
          - guides/testing/coming-from-kind.md
          - guides/testing/fault-exploration.md
          - guides/testing/envtest.md
      - Test a server:
          - guides/conformance/conformance-testing.md
          - guides/conformance/fault-injection.md
      - Python client:
          - guides/python-client.md
          - guides/client/watches.md
          - guides/client/locks.md
          - guides/client/errors.md
          - guides/client/python-etcd3.md
      - guides/twisted.md
      - guides/troubleshooting.md
  - Reference:
      - reference/cli.md
      - reference/server-flags.md
      - reference/json-output.md
      - Server:
          - reference/tls.md
          - reference/metrics.md
          - reference/logs.md
          - reference/images.md
          - reference/error-messages.md
          - reference/upgrade-notes.md
      - Backup and recovery:
          - reference/backup.md
          - reference/recovery.md
          - reference/kubernetes-recovery.md
      - Migration:
          - reference/move.md
          - reference/cutover.md
          - reference/proxy.md
          - reference/mirror.md
          - reference/rolling-replacement.md
          - reference/import.md
          - reference/export.md
          - reference/replay.md
      - Testing:
          - reference/test-servers.md
          - reference/control-plane.md
          - reference/simulated-nodes.md
          - reference/fault-exploration.md
          - reference/envtest.md
          - reference/conformance.md
          - reference/faults.md
      - Python API:
          - reference/api/client.md
          - reference/api/client-asyncio.md
          - reference/api/client-transactions.md
          - reference/api/client-watches.md
          - reference/api/client-locks.md
          - reference/api/client-leases.md
          - reference/api/testing.md
          - reference/api/errors.md
          - reference/api/service.md
      - Compatibility with etcd:
          - reference/features.md
          - reference/limitations.md
          - reference/differences.md
          - reference/etcd-versions.md
      - reference/compatibility-promise.md
      - concepts/benchmarks.md
      - protocol/glossary.md
      - project/security-policy.md
      - project/changelog.md
  - Implementers and contributors:
      - internals.md
      - etcd protocol:
          - protocol/README.md
          - protocol/kv.md
          - protocol/watch.md
          - protocol/lease.md
          - protocol/concurrency.md
          - protocol/auth.md
          - protocol/maintenance.md
          - protocol/membership.md
          - protocol/cluster.md
          - protocol/peers.md
          - protocol/files.md
          - protocol/services.md
          - protocol/errors.md
          - protocol/grpc.md
          - protocol/http.md
          - protocol/flags.md
          - protocol/logs-and-metrics.md
          - protocol/kubernetes.md
          - protocol/differences.md
      - File formats:
          - reference/archive-format.md
          - reference/recording-format.md
      - Internals:
          - project/architecture.md
          - concepts/how-backup-works.md
          - concepts/how-migration-works.md
          - concepts/how-replay-works.md
          - concepts/how-conformance-works.md
          - concepts/how-the-client-works.md
      - Test results:
          - concepts/verification.md
          - concepts/other-servers.md
      - Contribute:
          - project/contributing.md
          - project/tests.md
          - project/conformance-suite.md
          - project/client-tests.md
