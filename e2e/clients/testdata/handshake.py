"""Makes one call over TLS. The argument is the CA file."""

import sys

import mosaik
from support import equal

equal(mosaik.connect(ca_file=sys.argv[1]).status(), {})
