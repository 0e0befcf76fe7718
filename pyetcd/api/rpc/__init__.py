"""The gRPC services, one per module. Each service decodes and validates a request, calls the member and builds the
response.
"""
