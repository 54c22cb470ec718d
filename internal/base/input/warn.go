package input

import (
	"log/slog"
	"strconv"
)

// WarnIfNormalized logs a warning if normalization has changed a name. Earlier versions of mosaik do not normalize
// names, so their nodes derive a different id from the same input.
func WarnIfNormalized(log *slog.Logger, what, given, normalized string) {
	if given != normalized {
		log.Warn("the "+what+" name was normalized because of white space, invisible characters or decomposed accents; "+
			"nodes of earlier versions that use the original name will not match it", "given", strconv.Quote(given), "taken", normalized)
	}
}
