"""Checks whether Vault and Patroni keep their etcd locks during an etcd leader failure and during migrations."""
