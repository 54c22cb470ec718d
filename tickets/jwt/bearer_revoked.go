package jwt

// HasRevocations reports whether the validator has a source of revoked tokens, from [RevokedFile] or [Revoked].
func (b *BearerValidator) HasRevocations() bool { return len(b.v.revoked) > 0 }
