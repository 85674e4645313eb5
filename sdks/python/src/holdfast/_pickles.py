"""Lets pickles pass between releases, as they do in caches and task queues. A pickle names the module of each class."""


def use_public_names(*classes: type) -> None:
    """Makes pickles name a class as `holdfast.Tick`, which stays valid when its module moves."""
    for each in classes:
        each.__module__ = str(__package__)
