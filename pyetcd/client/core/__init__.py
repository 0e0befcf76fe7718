"""The client logic: building requests, interpreting responses and retrying. It uses no sockets, clocks or threads.

The core is written with ``async def`` on top of a ``Transport``, and it does not depend on an event loop. The transport
of ``AsyncClient`` waits in the event loop. The transport of ``Client`` blocks, so its coroutines are never suspended.
"""
