package jwt

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/fileutil"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/revocation"
)

// revocations is a list of revoked tokens and peers.
type revocations struct {
	has     func(entry string, now time.Time) bool
	version func(now time.Time) any    // comparable; differs after each change of the list
	warning func(now time.Time) string // what is wrong with the list; empty if nothing is
}

// RevokedFile rejects the peers and the tokens that are listed in a file, one id on a line:
//
//   - The id of a peer revokes all its tokens, including future ones. It has 64 hexadecimal digits, or the first 10, as logs
//     show it. Use this form to remove a node: after a renewal the node carries two valid tokens.
//   - The id of a token (jti) revokes that token only. It can be removed from the file when the token has expired.
//
// What follows the id after a space, comma or semicolon is ignored, and so is everything after a #. The file can be empty,
// and have up to 1 MiB. Tokens without an id are rejected, unless the validator has [BindByAudience] or [BindByClaim].
//
// Changes of the file apply within a second: connected peers whose tokens are revoked are disconnected.
//
// [NewValidator] fails if the file cannot be read, so that a restart does not let revoked tokens in. If the file becomes
// unreadable later, the ids that were read last remain revoked, all other tokens remain valid, a warning is logged with
// [slog.Default], and the status of the node has a note.
//
// The option can be repeated. The path and the ids are not part of the validator's signature, so that groups continue
// when tokens are revoked. Give all nodes the same ids, or use [Revoked] with a replicated set.
func RevokedFile(path string) Option {
	return func(s *settings) {
		s.only(validating, "RevokedFile")
		f := &fileutil.Reloader[revocation.List]{Path: path, Parse: fileutil.ParseSingle(revocation.Parse)}
		if _, err := f.Load(time.Now()); err != nil {
			s.fail("RevokedFile", err)
		}
		s.revoked = append(slices.Clip(s.revoked), revocations{
			has: func(entry string, now time.Time) bool {
				list, _ := f.Load(now)
				return list.IDs[input.Text(entry)]
			},
			version: func(now time.Time) any { return f.Revision(now) },
			warning: func(now time.Time) string {
				switch list, err := f.Load(now); {
				case err != nil:
					return fmt.Sprintf("a ticket validator cannot read its revocation file, so new revocations do not apply: %v", err)
				case len(list.Ignored) > 0:
					return fmt.Sprintf("a ticket validator ignores the node id %s in %s: move it to the start of a line to revoke the node, or behind a #", list.Ignored[0], path)
				}
				return ""
			},
		})
	}
}

// List is a list of peer ids and token ids that changes while it is used, such as a *collections.Set[string]. Both methods are called
// concurrently and must return at once.
type List[Version comparable] interface {
	Has(id string) bool
	Version() Version // differs from the previous one after each change
}

// Revoked is like [RevokedFile] for a list of the program. A peer is listed by its [id.PeerID.String] or [id.PeerID.Short]:
//
//	revoked, err := collections.NewSet[string](net, "revoked tickets")
//	valid, err := jwt.NewValidator(jwt.KeyFile("keys.json"), jwt.Audience("orders"), jwt.Revoked(revoked))
//
// Changes of the list apply within a second: connected peers whose tokens are revoked are disconnected. A replicated set
// is empty on a node that has just started. Wait until it is online before you use the validator, or peers with revoked
// tokens can connect for that time.
//
// The option can be repeated. The list is not part of the validator's signature.
func Revoked[Version comparable](list List[Version]) Option {
	return func(s *settings) {
		s.only(validating, "Revoked")
		if list == nil {
			s.fail("Revoked", errors.New("the list is nil"))
			return
		}
		s.revoked = append(slices.Clip(s.revoked), revocations{
			has:     func(entry string, _ time.Time) bool { return list.Has(entry) },
			version: func(time.Time) any { return list.Version() },
			warning: func(time.Time) string { return "" },
		})
	}
}

// notRevoked returns an error if the peer or its token is revoked, or if the token needs an id and has none.
func (s *settings) notRevoked(tokenID string, peer id.PeerID, now time.Time) error {
	for _, r := range s.revoked {
		switch {
		case r.has(peer.String(), now), r.has(peer.Short(), now):
			return fmt.Errorf("the peer %s is revoked", peer.Short())
		case tokenID == "" && len(s.binding) == 0:
			return errors.New("jti is missing: the token could not be revoked")
		case tokenID != "" && r.has(tokenID, now):
			return fmt.Errorf("jti is %s: the token is revoked", quote(tokenID))
		}
	}
	return nil
}
