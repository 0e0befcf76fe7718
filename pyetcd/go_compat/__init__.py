"""Byte-identical versions of Go's formatting, parsing and sorting, which etcd's clients and tools can observe."""
