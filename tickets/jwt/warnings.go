package jwt

import (
	"fmt"
	"time"
)

// Warnings implements tickets.Warner.
func (v *validator) Warnings() (out []string) {
	if v.bindsByAudience() && len(v.subject)+len(v.claims)+len(v.checks) == 0 {
		out = append(out, v.label()+" has BindByAudience without Subject, Claim or Check, so it accepts every client of the identity provider")
	}
	return append(out, v.fileWarnings()...)
}

// fileWarnings returns the problems of the key file and the revocation files.
func (v *validator) fileWarnings() (out []string) {
	warn := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	now := time.Now()
	if v.file != nil {
		switch all, err := v.file.Load(now); {
		case err != nil:
			warn("a %s cannot read its key file, so the previous keys remain valid: %v", v.kind(), err)
		case len(all.keys) == 0:
			warn("a %s has no keys in its key file, so it rejects all tokens that the removed keys signed: %v", v.kind(), all.unusable)
		case all.unusable != nil:
			warn("%s skips a part of the file: %v", v.label(), all.unusable)
		}
	}
	for _, r := range v.revoked {
		if warning := r.warning(now); warning != "" {
			warn("a %s %s", v.kind(), warning)
		}
	}
	return out
}

func (v *validator) kind() string {
	if v.bearer {
		return "token validator"
	}
	return "ticket validator"
}

// label identifies the validator in warnings.
func (v *validator) label() string {
	switch {
	case v.file != nil:
		return "the " + v.kind() + " with the key file " + v.file.Path
	case len(v.issuers) > 0:
		return "the ticket validator for the issuer " + quoteList(v.issuers)
	}
	return "the ticket validator with the signature " + v.signature.Short()
}
