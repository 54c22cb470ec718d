"""Keeps a running consumer of a log from creating its cursor or worker group again after a deletion."""


class Existence:
    """Tracks whether a response has shown that the consumer exists. Later requests then fail if it is missing."""

    confirmed = False

    def query(self) -> dict[str, str]:
        """Return the parameters for the next request that could create the consumer."""
        return {"existing": "true"} if self.confirmed else {}
