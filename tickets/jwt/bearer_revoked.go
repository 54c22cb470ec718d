package jwt

import (
	"slices"
	"time"
)

// HasRevocations reports whether the validator has a source of revoked tokens, from [RevokedFile] or [Revoked].
func (b *BearerValidator) HasRevocations() bool { return len(b.v.revoked) > 0 }

// InRevokedFile reports whether entry is the first word of a line in a [RevokedFile]. A server that also accepts other kinds of
// tokens can thus report a token that the file lists in vain.
func (b *BearerValidator) InRevokedFile(entry string) bool {
	return slices.ContainsFunc(b.v.revoked, func(r revocationSource) bool { return r.isFile && r.has(entry, time.Now()) })
}
