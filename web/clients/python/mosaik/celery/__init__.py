"""A broker transport and a result backend for Celery. They need the extra "celery" of this package.

    app = Celery("shop", backend="mosaik://")
    app.conf.broker_transport = "mosaik.celery:Transport"

docs/clients/celery.md describes the options, the guarantees and the differences from Redis.
"""

from ._backend import Backend
from ._broker import Transport

__all__ = ["Backend", "Transport"]
