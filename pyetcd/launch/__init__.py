"""Run pyetcd or upstream etcd as a subprocess, on free ports and optionally with generated certificates."""
