package writeid

import "context"

type fingerprintKey struct{}

// WithFingerprint returns a context whose write is identified by a hash of the request instead of by its operations.
//
// A collection normally compares the operations of two writes to detect the reuse of an idempotency key. The HTTP
// server derives its operations from the current state, for example from an ETag, so they can differ between attempts
// of one request.
func WithFingerprint(ctx context.Context, hash uint64) context.Context {
	return context.WithValue(ctx, fingerprintKey{}, hash)
}

// Fingerprint returns the hash that was passed to [WithFingerprint].
func Fingerprint(ctx context.Context) (uint64, bool) {
	hash, ok := ctx.Value(fingerprintKey{}).(uint64)
	return hash, ok
}

type tentativeKey struct{}

// Tentative returns a context whose write uses up its idempotency key only if its conditions hold, so that the server
// can try again with other conditions.
func Tentative(ctx context.Context) context.Context {
	return context.WithValue(ctx, tentativeKey{}, true)
}

// IsTentative reports whether ctx is from Tentative.
func IsTentative(ctx context.Context) bool { return ctx.Value(tentativeKey{}) != nil }
