package credentials

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/tickets/jwt"
	"github.com/mosaik-go/mosaik/web"
)

// TokenCommand returns "mosaik token".
func TokenCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Generate keys, and issue, inspect and revoke tokens for the HTTP API",
		Long: `A scoped token gives a client of the HTTP API limited access for a limited time. The holder of the
private key issues tokens, and the servers need only the public key:

  mosaik token keygen api.key
  mosaik node shop --data shop-data --http :7070 --token-keys api.key.pub --token-audience shop
  mosaik token issue api.key --audience shop --scope consume:queue/jobs >worker.token
  mosaik token revoke shop worker.token

keygen writes api.key and api.key.pub.
TOKEN is a file name, - for standard input, or the token itself.`,
	}
	cmd.AddCommand(keygenCommand("tokens"), tokenIssueCommand(), tokenInspectCommand(), tokenRevokeCommand())
	return cmd
}

func tokenIssueCommand() *cobra.Command {
	var claims netflags.Claims
	var scopes []string
	var lifetime time.Duration
	var rateLimit int
	cmd := &cobra.Command{
		Use:   "issue KEYFILE",
		Short: "Issue a token and print it",
		Long: `Issues a token and prints it. A scope is ACCESS:[KIND/]NAME. NAME may end with *, which matches
any suffix. KIND is a kind of collection, function or stream. Use the narrowest ACCESS:

  read     read, and subscribe to events
  call     call a function
  produce  push to a queue, append to a log, or publish to a stream
  consume  read, take jobs, use the cursors and worker groups of a log, or serve a function
  write    all of the above, and all other writes
  admin    also create, configure and delete a collection

The scope admin:* grants full access.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(scopes) == 0 {
				return errors.New("--scope is missing; specify what the token allows, such as consume:queue/jobs or read:*")
			}
			if _, err := scope.ParseSet(scopes); err != nil {
				return fmt.Errorf("--%w", err)
			}
			if lifetime <= 0 {
				return errors.New("--for: a token must expire; specify a duration such as 720h")
			}
			key, err := netflags.ReadSigningKey(args[0])
			if err != nil {
				return err
			}
			opts, err := claims.Options()
			if err != nil {
				return err
			}
			if cmd.Flags().Changed("rate-limit") {
				opts = append(opts, jwt.Claim(scope.RateClaim, rateLimit))
			}
			signer, err := jwt.NewIssuer(key, opts...)
			if err != nil {
				return err
			}
			token, err := web.IssueToken(signer, lifetime, scopes)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), token)
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&scopes, "scope", nil, "`scope` of the token, such as consume:queue/jobs; may be repeated")
	flags.DurationVar(&lifetime, "for", 30*24*time.Hour, "how long the token is valid")
	flags.StringVar(&claims.Subject, "subject", "", "`name` of the holder, for your records")
	flags.StringArrayVar(&claims.Audiences, "audience", nil, "`name` that servers require with --token-audience; may be repeated")
	flags.IntVar(&rateLimit, "rate-limit", 0, "maximum `number` of requests per second at each server, instead of the server's limit; 0 removes the limit")
	return cmd
}

func tokenInspectCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "inspect TOKEN",
		Short: "Show the id, scopes and expiry of a token, without verifying it",
		RunE: func(cmd *cobra.Command, args []string) error {
			_, token, err := readTicket(cmd, args[0])
			if err != nil {
				return err
			}
			var scopes []string
			if json.Unmarshal(token.Claims[scope.Claim], &scopes) != nil {
				return errors.New(`the token has no scopes; if it is a ticket, see "mosaik ticket inspect --help"`)
			}
			printScopedToken(cmd.OutOrStdout(), &token, scopes)
			return nil
		},
	}
}

func tokenRevokeCommand() *cobra.Command {
	var flags netflags.Metastore
	var isID bool
	cmd := &cobra.Command{
		Use:   "revoke NETWORK TOKEN",
		Short: "Revoke a token at all servers of a network",
		Long: `Revokes a token, and returns when all running servers reject it. The "mosaik node" processes of the
network store the revocation. TOKEN may also be the id that "mosaik token inspect" shows. An id that
looks like a file name requires --id, so that a mistyped file name is not revoked as an id.
The command has no effect on a static token; remove that from the token file.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			token, err := tokenToRevoke(cmd, args[1], isID)
			if err != nil {
				return err
			}
			if err := metastore.CheckTokenID(token.ID); err != nil {
				return err
			}
			return flags.Run(cmd.Context(), args[0], func(ctx context.Context, s *metastore.Store) error {
				if err := s.Revoke(ctx, token.ID, token.Expires); err != nil {
					return err
				}
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "token %s is revoked\n", strings.Map(cli.SanitizeRune, token.ID))
				return err
			})
		},
	}
	flags.Add(cmd)
	cmd.Flags().BoolVar(&isID, "id", false, "treat TOKEN as an id (jti), even if it looks like a file name")
	return cmd
}

var (
	// plainID matches Base32 ids, UUIDs and numbers.
	plainID = regexp.MustCompile(`^([A-Z2-7]{26,}|[0-9a-fA-F-]{32,36}|\d+)$`)
	// fileOrToken matches an explicit path, a name with an extension, and a damaged token.
	fileOrToken = regexp.MustCompile(`^[.~]*/|[\\\s]|\.[A-Za-z]{1,6}$|\beyJ`)
	// fileName matches the other likely file names, such as "worker-token" and "tokens/worker1".
	fileName = regexp.MustCompile(`/|^[\pL_.-]+\d{0,2}$|(?i:token|jwt)`)
)

// tokenToRevoke returns the token that an argument names. If the argument is an id, the token has no other claims.
func tokenToRevoke(cmd *cobra.Command, arg string, isID bool) (jwt.Token, error) {
	id := input.Setting(arg)
	if isID {
		return jwt.Token{ID: id}, nil
	}
	_, token, err := readTicket(cmd, arg)
	switch _, statErr := os.Lstat(arg); {
	case err == nil, arg == "-", statErr == nil, errors.Is(statErr, fs.ErrPermission):
		return token, err
	case strings.HasPrefix(id, "eyJ"): // a damaged token
		return token, err
	case plainID.MatchString(id):
	case fileOrToken.MatchString(id), fileName.MatchString(id):
		return token, fmt.Errorf("%w; if this is the id of a token, add --id", err)
	default:
		fmt.Fprintf(cmd.ErrOrStderr(), "mosaik: no file is named %q, so it is treated as the id of a token\n", id)
	}
	return jwt.Token{ID: id}, nil
}

// printScopedToken prints the claims of a token, without the characters that could control a terminal.
func printScopedToken(out io.Writer, t *jwt.Token, scopes []string) {
	line := func(name, text string) {
		if text != "" {
			fmt.Fprintf(out, "%-11s %s\n", name, strings.Map(cli.SanitizeRune, text))
		}
	}
	line("id", t.ID)
	line("subject", t.Subject)
	for _, s := range scopes {
		line("scope", s)
	}
	line("audience", strings.Join(t.Audience, ", "))
	line("rate limit", string(t.Claims[scope.RateClaim]))
	line("valid", describeExpiry(t.Expires, time.Now()))
}
