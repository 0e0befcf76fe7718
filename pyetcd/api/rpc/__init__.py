"""The gRPC services, one per module.

Each service decodes and validates a request, passes the request to the ``Member`` object, and builds the response.
"""
