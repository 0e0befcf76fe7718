"""A script that sends the requests with which Apache APISIX reads its routes."""
