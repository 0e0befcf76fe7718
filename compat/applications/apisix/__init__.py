"""Tests etcd's JSON gateway with the same requests that Apache APISIX sends."""
