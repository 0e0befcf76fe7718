"""``pyetcd compat replay``: send recorded requests to the server under test, and compare the responses.

The server under test is called the candidate. ``plan/`` sorts the recorded requests into a single sequence,
``server_under_test/`` runs the server, and ``plan_runner.py`` sends the requests one at a time.
docs/concepts/how-replay-works.md explains the ordering rules.
"""
