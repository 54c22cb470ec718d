package diagnose

import (
	"strings"

	"github.com/mosaik-go/mosaik/status"
)

// IsUnmetRequirement reports whether all rejections in a reason come from a predicate such as streams.Require, with
// which a program selects its peers. It has to read the text, because a rejected ticket has the same code.
func IsUnmetRequirement(code status.Code, reason string) bool {
	unmet := strings.Count(reason, "a requirement is not met")
	return code == status.CodeNotAllowed && unmet > 0 && unmet >= strings.Count(reason, "not allowed")
}

// ForReason is like [For], but gives no advice about tickets for an unmet requirement.
func ForReason(code status.Code, reason string) Advice {
	if IsUnmetRequirement(code, reason) {
		return unmetRequirement
	}
	return For(code)
}
