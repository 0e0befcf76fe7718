"""The source of deploy/etcd_proxy.py. After a change, run ``python -m tools.generate_proxy``.

The modules share one namespace in that script, and can use only the standard library of Python 3.8.
"""
