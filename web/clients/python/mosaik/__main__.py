"""Runs "python -m mosaik" in the installed package."""

from ._command import run_command

run_command()
