"""Tests CoreDNS with its etcd plugin while DNS records are added and removed."""
