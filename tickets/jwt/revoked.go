package jwt

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/revocation"
)

// revocationSource is a revocation file or a [List].
type revocationSource struct {
	isFile  bool
	has     func(entry string, now time.Time) bool
	version func(now time.Time) any    // returns a comparable value that changes with the list
	warning func(now time.Time) string // describes a problem in words that follow the validator's name, or returns ""
}

// RevokedFile rejects the peers and tokens that are listed in a file, one id per line:
//
//   - A peer id revokes all tokens of the peer, including future tokens. Use the full 64 hexadecimal digits, or the
//     first 10 as shown in logs. Use this form to lock out a node, because a node has two valid tokens after a renewal.
//   - A token id (jti) or a whole token revokes only that token. It can be removed after the token has expired.
//
// The first word of a line is the entry. It may be in quotes, and ends at white space, a comma, a semicolon or a #, which
// starts a comment. The file is UTF-8 or has a byte-order mark. It may be empty; its maximum size is 1 MiB. Tokens without
// an id are rejected, unless [BindByAudience] or [BindByClaim] is set.
//
// A whole token is revoked anywhere before a comment. A further id on a line is not revoked, because it may be the
// replacement of the first. The node's log and status report its line, as they do for a whole token without an id. An id that
// looks like an ordinary word or number is reported once its token is presented.
//
// Changes to the file apply within a second, and revoked peers are disconnected. While the file is rewritten in place,
// removed ids stay revoked until it has not changed for 0.5 s, or for 3 s if it is empty. If the writer can pause for
// longer, write a temporary file and rename it. A new file can apply while it is still empty, so moving the old file
// away before writing is not safe.
//
// [NewValidator] fails if the file cannot be read, so that a restart cannot readmit revoked tokens. If the file becomes
// unreadable later, the last version remains in effect, a warning is logged with [slog.Default], and the node's status
// has a note.
//
// A line is bad if its first word is HTML or JSON, or is not printable ASCII. The other lines still apply, the status has a
// note with the line's number, and removed ids stay revoked until the line is corrected. A file that has only bad lines,
// or is an HTML or JSON document, counts as unreadable.
//
// The option can be repeated. The path and the ids are not part of the validator's signature, so revocations do not
// change the id of a group. Give all nodes the same file, or use [Revoked] with a replicated set.
func RevokedFile(path string) Option {
	return func(s *settings) {
		s.requireRole(roleValidator, "RevokedFile")
		f := &fileutil.Reloader[revocation.List]{Path: path, Merge: revocation.Merge, Parse: fileutil.ParseSingle(new(revocation.Parser).Parse)}
		if _, err := f.Load(time.Now()); err != nil {
			s.fail("RevokedFile", err)
		}
		s.revoked = append(slices.Clip(s.revoked), revocationSource{
			isFile: true,
			has: func(entry string, now time.Time) bool {
				list, _ := f.Load(now)
				return list.Revokes(input.Text(entry))
			},
			version: func(now time.Time) any { return f.Revision(now) },
			warning: func(now time.Time) string {
				list, err := f.Load(now)
				if err != nil {
					return fmt.Sprintf("cannot read its revocation file, so new revocations do not apply: %v", err)
				}
				if problems := list.Problems(); problems != nil {
					return fmt.Sprintf("cannot use a part of the revocation file %s: %s", path, strings.Join(problems, "; "))
				}
				return ""
			},
		})
	}
}

// List is a mutable set of revoked peer ids and token ids, such as a *collections.Set[string]. Its methods must be safe
// for concurrent use. The check of a ticket waits for them.
type List[Version comparable] interface {
	Has(id string) bool
	Version() Version // Version returns a different value after each change.
}

// Revoked is like [RevokedFile], but takes a [List]. List a peer by its [id.PeerID.String] or [id.PeerID.Short]:
//
//	revoked, err := collections.NewSet[string](net, "revoked tickets")
//	valid, err := jwt.NewValidator(jwt.KeyFile("keys.json"), jwt.Audience("orders"), jwt.Revoked(revoked))
//
// Changes to the list apply within a second, and revoked peers are disconnected. A replicated set is empty on a new node
// that cannot synchronize it within ten seconds. Wait until the set is online before using the validator; otherwise revoked
// peers can connect in that case.
//
// The option can be repeated. The list is not part of the validator's signature.
func Revoked[Version comparable](list List[Version]) Option {
	return func(s *settings) {
		s.requireRole(roleValidator, "Revoked")
		if list == nil {
			s.fail("Revoked", errors.New("the list is nil"))
			return
		}
		s.revoked = append(slices.Clip(s.revoked), revocationSource{
			has:     func(entry string, _ time.Time) bool { return list.Has(entry) },
			version: func(time.Time) any { return list.Version() },
			warning: func(time.Time) string { return "" },
		})
	}
}

// checkRevocation returns an error if the peer or its token is revoked, or if a required token id is missing.
func (s *settings) checkRevocation(tokenID string, peer id.PeerID, now time.Time) error {
	for _, r := range s.revoked {
		switch {
		case r.has(peer.String(), now), r.has(peer.Short(), now):
			return fmt.Errorf("the peer %s is revoked", peer.Short())
		case tokenID == "" && len(s.binding) == 0:
			return errors.New("jti is missing, so the token cannot be revoked")
		case tokenID != "" && r.has(tokenID, now):
			return fmt.Errorf("jti is %s: the token is revoked", quote(tokenID))
		}
	}
	return nil
}
