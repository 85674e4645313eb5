"""Addresses, credentials and calls to the servers, over gRPC and HTTP."""
