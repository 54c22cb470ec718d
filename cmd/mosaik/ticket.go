package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/revocation"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// maxTokenFile bounds the file of a token or a key, and standard input, in bytes.
const maxTokenFile = 1 << 20

func ticketCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ticket",
		Short: "Make keys, and issue, explain and revoke tickets",
		Long: `A ticket says that a node may take part in what requires one. Who has the private key issues them:

  mosaik ticket keygen ops.key       # writes ops.key and ops.key.pub
  mosaik ticket id node.key          # prints PEER, the id of a node
  mosaik ticket issue ops.key PEER --audience orders >node.jwt
  mosaik ticket verify node.jwt --keys ops.key.pub --audience orders
  mosaik ticket revoke revoked.txt PEER

Commands that join a network present a ticket with --identity node.key --ticket node.jwt.
TOKEN is a file, - for standard input, or the token itself.`,
	}
	cmd.AddCommand(ticketKeygenCommand(), ticketIDCommand(), ticketIssueCommand(), ticketInspectCommand(), ticketVerifyCommand(), ticketRevokeCommand())
	return cmd
}

func ticketKeygenCommand() *cobra.Command {
	var alg string
	cmd := &cobra.Command{
		Use:   "keygen FILE",
		Short: "Write a new private key to FILE and its public key to FILE.pub",
		Long: `Writes a new private key to FILE, for who issues tickets, and its public key to FILE.pub, for
all nodes. FILE.pub is a set of JWK: add further keys to its list to change keys without a restart.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if alg = strings.ToUpper(input.Setting(alg)); alg == "EDDSA" {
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
			if err := writeNew(args[0], private, 0o600); err != nil {
				return err
			}
			out := cmd.OutOrStdout()
			written := fmt.Sprintf("%s: private key for %s, keep it secret\n", args[0], key.Algorithm())
			public, err := key.Public()
			if err != nil { // HMAC
				fmt.Fprintln(out, written+"who checks tickets needs the same key, and can issue tickets with it")
				return nil
			}
			one, err := public.JWK()
			if err != nil {
				return err
			}
			set, err := json.MarshalIndent(map[string][]json.RawMessage{"keys": {one}}, "", "  ")
			if err != nil {
				return err
			}
			if err := writeNew(args[0]+".pub", set, 0o644); err != nil {
				return errors.Join(err, os.Remove(args[0])) // not beside the public key of another one
			}
			fmt.Fprintf(out, "%s%s.pub: public key for all nodes\n", written, args[0])
			return nil
		},
	}
	cmd.Flags().StringVar(&alg, "alg", "EdDSA", "`algorithm`: EdDSA, ES256, ES384, ES512, ES256K, RS256, RS384, RS512, PS256, PS384, PS512, HS256, HS384 or HS512")
	return cmd
}

// writeNew writes a file that must not be there yet. If it fails there is none.
func writeNew(path string, text []byte, mode fs.FileMode) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = file.Write(append(text, '\n'))
	if err = errors.Join(err, file.Close()); err != nil {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}

// claimFlags are what a token says, or has to say.
type claimFlags struct {
	issuers, audiences, claims []string
	subject                    string
}

func (f *claimFlags) add(flags *pflag.FlagSet) {
	flags.StringArrayVar(&f.issuers, "issuer", nil, "`name` of who issues the ticket (iss)")
	flags.StringArrayVar(&f.audiences, "audience", nil, "`name` of an intended audience (aud); may be repeated")
	flags.StringVar(&f.subject, "subject", "", "`name` of the holder (sub) in place of the node's id")
	flags.StringArrayVar(&f.claims, "claim", nil, "any other claim, as `NAME=VALUE`; the value is JSON or text; may be repeated")
}

func (f *claimFlags) options() (opts []jwt.Option, err error) {
	if len(f.issuers) > 0 {
		opts = append(opts, jwt.Issuer(f.issuers...))
	}
	if len(f.audiences) > 0 {
		opts = append(opts, jwt.Audience(f.audiences...))
	}
	if f.subject != "" {
		opts = append(opts, jwt.Subject(f.subject))
	}
	for _, c := range f.claims {
		name, text, ok := strings.Cut(c, "=")
		if !ok || name == "" {
			return nil, fmt.Errorf("--claim: %q is not NAME=VALUE", c)
		}
		value := any(text)
		if json.Valid([]byte(text)) {
			value = json.RawMessage(text)
		}
		opts = append(opts, jwt.Claim(name, value))
	}
	return opts, nil
}

func ticketIssueCommand() *cobra.Command {
	var claims claimFlags
	var life time.Duration
	cmd := &cobra.Command{
		Use:   "issue KEYFILE PEER",
		Short: "Print a ticket for the node with the id PEER",
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := readSigningKey(args[0])
			if err != nil {
				return err
			}
			peer, err := id.ParsePeerID(input.Setting(args[1]))
			if err != nil {
				return err
			}
			if life < 0 {
				return fmt.Errorf("--for: %v: want the time for which the ticket is valid", life)
			}
			opts, err := claims.options()
			if err != nil {
				return err
			}
			issuer, err := jwt.NewIssuer(key, opts...)
			if err != nil {
				return err
			}
			t, err := issuer.Issue(peer, life)
			if err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), string(t.Data))
			return nil
		},
	}
	claims.add(cmd.Flags())
	cmd.Flags().DurationVar(&life, "for", 24*time.Hour, "how long the ticket is valid; 0 for ever, which nodes refuse unless told otherwise")
	return cmd
}

// readSigningKey reads a file with one key that signs or verifies tickets.
func readSigningKey(path string) (jwt.Key, error) {
	text, err := input.ReadFile(path, maxTokenFile)
	if err != nil {
		return jwt.Key{}, err
	}
	key, err := jwt.ParseKey(text)
	if err != nil {
		return jwt.Key{}, fmt.Errorf("%s: %w", path, err)
	}
	return key, nil
}

func ticketRevokeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "revoke FILE PEER...",
		Short: "Revoke all tickets of the nodes with these ids",
		Long: `Adds node ids to FILE, the revocation file of the validators (jwt.RevokedFile). PEER has 64 digits,
or the first 10. Each node that reads FILE disconnects these nodes within a second, and rejects all
their current and future tickets. Run the command on each host, or copy FILE there.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			var peers []string
			for _, arg := range args[1:] {
				peer, ok := revocation.NodeID(input.Text(arg))
				if !ok {
					return fmt.Errorf("%q is not the id of a node: want 64 hexadecimal digits, or the first 10", arg)
				}
				peers = append(peers, peer)
			}
			for _, peer := range peers {
				switch added, err := revocation.Add(args[0], peer); {
				case errors.Is(err, fs.ErrNotExist): // a new file would revoke nothing
					return fmt.Errorf("%w: want the file that the validators read", err)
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

// checkFlags describe the validator that checks a token, and the node that presents it.
type checkFlags struct {
	validatorFlags
	peer string
}

func (f *checkFlags) add(cmd *cobra.Command) {
	f.validatorFlags.add(cmd.Flags())
	cmd.Flags().StringVar(&f.peer, "peer", "", "`id` of the node that has the ticket (default the one that it names)")
}

// check returns the node that a ticket lets in and until when, or why it is refused.
func (f *checkFlags) check(cmd *cobra.Command, t tickets.Ticket, token *jwt.Token) (id.PeerID, tickets.Expiration, error) {
	text := f.peer
	if text == "" {
		text = token.Subject
	}
	peer, err := id.ParsePeerID(input.Setting(text))
	switch {
	case err != nil && f.peer != "":
		return peer, tickets.Expiration{}, fmt.Errorf("--peer: %w", err)
	case err != nil && token.Confirms != "":
		return peer, tickets.Expiration{}, errors.New("the ticket names the key of its node: say with --peer which node has it")
	case err != nil && len(f.bindBy) > 0:
		return peer, tickets.Expiration{}, errors.New("the subject of the ticket is not a node id: say with --peer which node has it")
	}
	v, err := f.validator()
	if err != nil {
		return peer, tickets.Expiration{}, err
	}
	if w, ok := v.(tickets.Warner); ok {
		for _, warning := range w.Warnings() {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
		}
	}
	until, err := v.Validate(cmd.Context(), t.Data, tickets.Subject{Peer: peer})
	return peer, until, err
}

func ticketVerifyCommand() *cobra.Command {
	var flags checkFlags
	cmd := &cobra.Command{
		Use:   "verify TOKEN",
		Short: "Check a ticket as a node would; the exit code is 1 if it is refused",
		RunE: func(cmd *cobra.Command, args []string) error {
			if !flags.hasKeys() {
				return errors.New("--keys is missing: the file with the keys that verify tickets")
			}
			t, token, err := readTicket(cmd, args[0])
			if err != nil {
				return err
			}
			peer, until, err := flags.check(cmd, t, &token)
			if err != nil {
				return fmt.Errorf("refused: %w", err)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "accepted: node %s, %s\n", peer, ending(until.At, time.Now()))
			return nil
		},
	}
	flags.add(cmd)
	return cmd
}

func ticketInspectCommand() *cobra.Command {
	var flags checkFlags
	cmd := &cobra.Command{
		Use:   "inspect TOKEN",
		Short: "Explain a ticket: whose it is, until when, and why it is refused",
		Long: `Explains a ticket: whose it is, until when, and why nodes refuse it. With --keys, and whatever else
the nodes ask for, the signature and the claims are checked, too.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			t, token, err := readTicket(cmd, args[0])
			if err != nil {
				return err
			}
			out, now := cmd.OutOrStdout(), time.Now()
			explain(out, &token, now)
			if !flags.hasKeys() {
				fmt.Fprintln(out, "signature   not checked: give the keys with --keys")
				return nil
			}
			if _, _, err := flags.check(cmd, t, &token); err != nil {
				fmt.Fprintln(out, "refused     "+err.Error())
			} else {
				fmt.Fprintln(out, "accepted    the signature is right, and so is all that was asked for")
			}
			return nil
		},
	}
	flags.add(cmd)
	return cmd
}

// readTicket reads a token from an argument, the file that it names, or standard input.
func readTicket(cmd *cobra.Command, arg string) (t tickets.Ticket, token jwt.Token, err error) {
	var text []byte
	if arg == "-" {
		text, err = input.ReadAll(inputOf(cmd), maxTokenFile)
	} else if text, err = input.ReadFile(arg, maxTokenFile); err != nil && strings.Count(arg, ".") == 2 {
		text, err = []byte(arg), nil // the token itself
	}
	if err != nil {
		return t, token, err
	}
	return parseTicket(text)
}

func parseTicket(text []byte) (t tickets.Ticket, token jwt.Token, err error) {
	if t, err = jwt.ParseTicket(text); err == nil {
		token, err = jwt.Read(t)
	}
	return t, token, err
}

// explain prints what a token says. Texts in it are untrusted, so they are quoted.
func explain(out io.Writer, t *jwt.Token, now time.Time) {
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
		line("for", "%q, which is not the id of a node: only validators that bind by the audience or another claim can accept it", t.Subject)
	}
	if t.NotBefore.After(now) {
		line("valid", "from %s, in %s", t.NotBefore.Format(time.RFC3339), humanize.Span(t.NotBefore.Sub(now)))
	}
	line("valid", "%s", ending(t.Expires, now))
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
			others = append(others, fmt.Sprintf("%q: %s", name, strings.Map(visible, string(value))))
		}
	}
	slices.Sort(others)
	for _, o := range others {
		line("claim", "%s", o)
	}
}

// visible replaces what could steer a terminal.
func visible(r rune) rune {
	if unicode.IsPrint(r) || r == ' ' {
		return r
	}
	return unicode.ReplacementChar
}

// ending says until when a ticket is valid.
func ending(at, now time.Time) string {
	switch left := at.Sub(now); {
	case at.IsZero():
		return "for ever"
	case left <= 0:
		return fmt.Sprintf("until %s: it expired %s ago", at.Format(time.RFC3339), humanize.Span(-left))
	default:
		return fmt.Sprintf("until %s, for another %s", at.Format(time.RFC3339), humanize.Span(left))
	}
}
