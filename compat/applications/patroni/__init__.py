"""Tests the Patroni module that stores cluster state in etcd 3."""
