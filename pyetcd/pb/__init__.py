"""etcd's protobuf messages, generated from protos/etcd by protos/generate.py. Do not edit the *_pb2 files."""
