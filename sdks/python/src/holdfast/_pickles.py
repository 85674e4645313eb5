"""Lets pickles pass between releases, as they do in caches and task queues. A pickle names the module of each class."""

import sys

# The modules that pickles of 0.12.0 and earlier can name, and where their classes are today.
OLD_MODULES = {
    "_acquisition": "_locks.acquisition",
    "_catch_up": "_jobs.catch_up",
    "_endpoint": "_transport.endpoint",
    "_entries": "_locks.entries",
    "_lease": "_locks.lease",
    "_lock": "_locks.lock",
    "_once": "_records.once",
    "_schedule": "_jobs.schedule",
    "_sequencer": "_locks.sequencer",
    "_servers": "_transport.servers",
    "_watch": "_watching.watch",
    "_watch_state": "_watching.watch_state",
}


def register_old_modules() -> None:
    for old, current in OLD_MODULES.items():
        sys.modules[f"{__package__}.{old}"] = sys.modules[f"{__package__}.{current}"]


def use_public_names(*classes: type) -> None:
    """Makes new pickles name a class as `holdfast.Tick`, which earlier releases can load too."""
    for each in classes:
        each.__module__ = str(__package__)
