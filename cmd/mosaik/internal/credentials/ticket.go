// Package credentials implements "mosaik ticket" and "mosaik token".
package credentials

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/revocation"
	"github.com/mosaik-go/mosaik/internal/base/tokentext"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// TicketCommand returns "mosaik ticket".
func TicketCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ticket",
		Short: "Generate keys, and issue, inspect, verify and revoke tickets",
		Long: `A ticket is a signed credential that admits one node to the resources that require it. The holder of
the private key issues tickets:

  mosaik ticket keygen ops.key
  mosaik ticket id node.key
  mosaik ticket issue ops.key PEER --audience orders >node.jwt
  mosaik ticket verify node.jwt --keys ops.key.pub --audience orders
  mosaik ticket revoke revoked.txt PEER

keygen writes ops.key and ops.key.pub, and id prints PEER, the id of a node.

Commands that join a network present a ticket with --identity node.key --ticket node.jwt.

TOKEN is a file name, - for standard input, or the token itself.`,
	}
	cmd.AddCommand(keygenCommand("tickets"), ticketIDCommand(), ticketIssueCommand(), ticketInspectCommand(), ticketVerifyCommand(), ticketRevokeCommand())
	return cmd
}

// keygenCommand returns the subcommand that generates a key for signing "tickets" or "tokens".
func keygenCommand(what string) *cobra.Command {
	var alg string
	cmd := &cobra.Command{
		Use:   "keygen FILE",
		Short: "Write a new private key to FILE and its public key to FILE.pub",
		Long: `Writes a new private key to FILE for the issuer, and its public key to FILE.pub for all nodes.
FILE.pub is a JWK set. To rotate keys without a restart, add the new key to that set.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			alg = strings.ToUpper(input.Setting(alg))
			if alg == "EDDSA" {
				alg = "EdDSA"
			}
			key, err := jwt.GenerateKey(alg)
			if err != nil {
				return err
			}
			private, err := key.JWK()
			if err != nil {
				return err
			}
			if err := createFile(args[0], private, 0o600); err != nil {
				return err
			}
			out := cmd.OutOrStdout()
			written := fmt.Sprintf("%s: private key for %s, keep it secret\n", args[0], key.Algorithm())
			public, err := key.Public()
			if err != nil { // HMAC has no public key
				fmt.Fprintln(out, written+"every validator needs the same key, and can issue "+what+" with it")
				return nil
			}
			publicJWK, err := public.JWK()
			if err != nil {
				return err
			}
			set, err := json.MarshalIndent(map[string][]json.RawMessage{"keys": {publicJWK}}, "", "  ")
			if err != nil {
				return err
			}
			if err := createFile(args[0]+".pub", set, 0o644); err != nil {
				return errors.Join(err, os.Remove(args[0])) // do not leave the new key next to an unrelated public key
			}
			fmt.Fprintf(out, "%s%s.pub: public key for all nodes\n", written, args[0])
			return nil
		},
	}
	cmd.Flags().StringVar(&alg, "alg", "EdDSA", "`algorithm`: EdDSA, ES256, ES384, ES512, ES256K, RS256, RS384, RS512, PS256, PS384, PS512, HS256, HS384 or HS512")
	return cmd
}

// createFile writes data and a newline to the file path, which must not exist. It removes the file if the write fails.
func createFile(path string, data []byte, mode fs.FileMode) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = file.Write(append(data, '\n'))
	if err = errors.Join(err, file.Close()); err != nil {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}

func ticketIssueCommand() *cobra.Command {
	var claims netflags.Claims
	var lifetime time.Duration
	cmd := &cobra.Command{
		Use:   "issue KEYFILE PEER",
		Short: "Issue a ticket for the node with id PEER and print it",
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := netflags.ReadSigningKey(args[0])
			if err != nil {
				return err
			}
			peer, err := id.ParsePeerID(input.Setting(args[1]))
			if err != nil {
				return err
			}
			if lifetime < 0 {
				return fmt.Errorf("--for: %v is negative", lifetime)
			}
			opts, err := claims.Options()
			if err != nil {
				return err
			}
			issuer, err := jwt.NewIssuer(key, opts...)
			if err != nil {
				return err
			}
			t, err := issuer.Issue(peer, lifetime)
			if err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), string(t.Data))
			return nil
		},
	}
	claims.Add(cmd.Flags())
	cmd.Flags().DurationVar(&lifetime, "for", 24*time.Hour, "how long the ticket is valid; 0 means no expiry, which validators reject by default")
	return cmd
}

func ticketRevokeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "revoke FILE PEER...",
		Short: "Revoke all tickets of the nodes with these ids",
		Long: `Adds node ids to FILE, the revocation file of the validators (jwt.RevokedFile). PEER is a full id of
64 hexadecimal digits, or its first 10 digits. Each node that reads FILE disconnects the revoked
nodes within a second, and rejects all their current and future tickets. Run the command on each
host, or copy FILE to each host.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			var peers []string
			for _, arg := range args[1:] {
				peer, ok := revocation.NodeID(input.Text(arg))
				if !ok {
					return fmt.Errorf("%q is not a node id: want 64 hexadecimal digits, or the first 10", arg)
				}
				peers = append(peers, peer)
			}
			for _, peer := range peers {
				switch added, err := revocation.Add(args[0], peer); {
				case errors.Is(err, fs.ErrNotExist): // no validator would read a new file
					return fmt.Errorf("%w; specify the file that the validators read", err)
				case err != nil:
					return err
				case added:
					fmt.Fprintf(cmd.OutOrStdout(), "node %s is revoked in %s\n", peer, args[0])
				default:
					fmt.Fprintf(cmd.OutOrStdout(), "node %s was already revoked in %s\n", peer, args[0])
				}
			}
			return nil
		},
	}
}

// verifyFlags describe the validator that checks a token, and the node that presents it.
type verifyFlags struct {
	netflags.Validator
	peer string
}

func (f *verifyFlags) add(cmd *cobra.Command) {
	f.Validator.Add(cmd.Flags())
	cmd.Flags().StringVar(&f.peer, "peer", "", "`id` of the node that presents the ticket (default the ticket's subject)")
}

// validate returns the node that the ticket admits and the ticket's expiration, or the reason for rejecting the ticket.
func (f *verifyFlags) validate(cmd *cobra.Command, t tickets.Ticket, token *jwt.Token) (id.PeerID, tickets.Expiration, error) {
	text := f.peer
	text = cmp.Or(text, token.Subject)
	peer, err := id.ParsePeerID(input.Setting(text))
	switch {
	case err != nil && f.peer != "":
		return peer, tickets.Expiration{}, fmt.Errorf("--peer: %w", err)
	case err != nil && token.Confirms != "":
		return peer, tickets.Expiration{}, errors.New("the ticket is bound to a key thumbprint; specify its node with --peer")
	case err != nil && len(f.BindBy) > 0:
		return peer, tickets.Expiration{}, errors.New("the ticket's subject is not a node id; specify its node with --peer")
	}
	v, err := f.Build()
	if err != nil {
		return peer, tickets.Expiration{}, err
	}
	until, err := v.Validate(cmd.Context(), t.Data, tickets.Subject{Peer: peer})
	if w, ok := v.(tickets.Warner); ok { // The validation may have added a warning about the revocation file.
		for _, warning := range w.Warnings() {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
		}
	}
	return peer, until, err
}

func ticketVerifyCommand() *cobra.Command {
	var flags verifyFlags
	cmd := &cobra.Command{
		Use:   "verify TOKEN",
		Short: "Verify a ticket as a node would; exit with code 1 if it is rejected",
		RunE: func(cmd *cobra.Command, args []string) error {
			if !flags.HasKeys() {
				return errors.New("--keys is missing; specify the file with the keys that verify tickets")
			}
			t, token, err := readTicket(cmd, args[0])
			if err != nil {
				return err
			}
			peer, until, err := flags.validate(cmd, t, &token)
			if err != nil {
				return fmt.Errorf("rejected: %w", err)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "accepted: node %s, %s\n", peer, describeExpiry(until.At, time.Now()))
			return nil
		},
	}
	flags.add(cmd)
	return cmd
}

func ticketInspectCommand() *cobra.Command {
	var flags verifyFlags
	cmd := &cobra.Command{
		Use:   "inspect TOKEN",
		Short: "Show a ticket's holder, validity and claims, and whether nodes accept it",
		Long: `Shows the holder, validity and claims of a ticket. With --keys, the command also verifies the ticket
and shows why it is rejected, if it is. Pass the same validator settings as the nodes use.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			t, token, err := readTicket(cmd, args[0])
			if err != nil {
				return err
			}
			out, now := cmd.OutOrStdout(), time.Now()
			printToken(out, &token, now)
			if !flags.HasKeys() {
				fmt.Fprintln(out, "signature   not checked; specify the keys with --keys")
				return nil
			}
			if _, _, err := flags.validate(cmd, t, &token); err != nil {
				fmt.Fprintln(out, "rejected    "+err.Error())
			} else {
				fmt.Fprintln(out, "accepted    the signature and all required claims are valid")
			}
			return nil
		},
	}
	flags.add(cmd)
	return cmd
}

// readTicket reads the token that arg specifies: "-" for standard input, a file name, or the token itself.
func readTicket(cmd *cobra.Command, arg string) (t tickets.Ticket, token jwt.Token, err error) {
	var text []byte
	if arg == "-" {
		text, err = input.ReadAll(cli.InterruptibleStdin(cmd), netflags.MaxTokenBytes)
	} else if text, err = input.ReadFile(arg, netflags.MaxTokenBytes); err != nil && strings.Count(arg, ".") == 2 {
		text, err = []byte(arg), nil // the token itself
	}
	if err != nil {
		return t, token, err
	}
	if tokens, err := tokentext.Tokens(text, 1); err == nil && len(tokens) == 1 { // a token file may have comments
		text = []byte(tokens[0])
	}
	return netflags.ParseTicket(text)
}

// printToken prints the claims of a token. It quotes strings from the token, which are untrusted.
func printToken(out io.Writer, t *jwt.Token, now time.Time) {
	line := func(name, format string, args ...any) {
		fmt.Fprintf(out, "%-11s "+format+"\n", append([]any{name}, args...)...)
	}
	peer, err := id.ParsePeerID(t.Subject)
	switch {
	case t.Confirms != "":
		line("for", "%q, on the node whose key has the thumbprint %q", t.Subject, t.Confirms)
	case err == nil:
		line("for", "node %s", peer)
	default:
		line("for", "%q, which is not a node id: only validators that bind by the audience or another claim can accept it", t.Subject)
	}
	if t.NotBefore.After(now) {
		line("valid", "from %s, in %s", t.NotBefore.Format(time.RFC3339), humanize.Duration(t.NotBefore.Sub(now)))
	}
	line("valid", "%s", describeExpiry(t.Expires, now))
	if t.Issuer != "" || !t.IssuedAt.IsZero() {
		by, at := "", ""
		if t.Issuer != "" {
			by = fmt.Sprintf(" by %q", t.Issuer)
		}
		if !t.IssuedAt.IsZero() {
			at = " on " + t.IssuedAt.Format(time.RFC3339)
		}
		line("issued", "%s", strings.TrimSpace(by+at))
	}
	if len(t.Audience) > 0 {
		line("audience", "%q", t.Audience)
	}
	line("signed with", "%q, key %q", t.Algorithm, t.KeyID)
	var others []string
	for name, value := range t.Claims {
		if !slices.Contains([]string{"sub", "cnf", "exp", "nbf", "iat", "iss", "aud"}, name) {
			others = append(others, fmt.Sprintf("%q: %s", name, strings.Map(cli.SanitizeRune, string(value))))
		}
	}
	slices.Sort(others)
	for _, o := range others {
		line("claim", "%s", o)
	}
}

// describeExpiry formats the expiration time at relative to now. The zero time means that the ticket does not expire.
func describeExpiry(at, now time.Time) string {
	switch left := at.Sub(now); {
	case at.IsZero():
		return "without expiry"
	case left <= 0:
		return fmt.Sprintf("until %s: it expired %s ago", at.Format(time.RFC3339), humanize.Duration(-left))
	default:
		return fmt.Sprintf("until %s, for another %s", at.Format(time.RFC3339), humanize.Duration(left))
	}
}

func ticketIDCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "id FILE",
		Short: "Print the node id for the private key in FILE, creating the key if needed",
		Long: `Prints the id of the node whose private key is in FILE, so that a ticket can be issued before the
node starts. It creates FILE if it does not exist. Pass FILE to --identity or mosaik.WithKeyFile.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			self, err := netflags.LoadOrCreateIdentity(args[0])
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), self)
			return err
		},
	}
}
