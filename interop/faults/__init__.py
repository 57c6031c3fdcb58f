"""Plays seeded faults on real clusters under load, and checks what their clients saw. See contributing/reliability.md.

`__main__` runs several plays side by side. A play (`play`) has namespaces of its own, with a `network`, one of the `stores`, three
servers, the faults of a `plan`, and clients (`load`) that write a `history`.
"""
