"""A Twisted reactor that runs on an asyncio-compatible event loop and uses the loop's own transports."""
