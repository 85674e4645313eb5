"""The client's side of docs/internals/protocol.md, with the files and rules of the Go driver's session.

This package does no I/O and starts no thread. All of it runs on the client's loop, so a frame's id, its place in the
stream and the set of held leases change together.
"""
