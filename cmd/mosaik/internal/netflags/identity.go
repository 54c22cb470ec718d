package netflags

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// Identity holds the flags that give a command's node a fixed identity and the tickets that were issued for it.
type Identity struct {
	KeyFile string // the value of --identity
	tickets []string

	// AllowMissingTicket lets the node start before the ticket files contain a ticket for it. Only "mosaik node" sets
	// it. The other commands fail immediately, because they would otherwise time out.
	AllowMissingTicket bool
}

// Add defines the flags.
func (f *Identity) Add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.KeyFile, "identity", "", "`file` with the node's private key (see \"mosaik ticket id\"); only one process may use it at a time")
	cmd.Flags().StringArrayVar(&f.tickets, "ticket", nil, "`file` with a ticket for the node's id; may be repeated")
}

// Options returns the node options for the flags.
func (f *Identity) Options() (opts []mosaik.Option, err error) {
	if len(f.tickets) > 0 && !f.AllowMissingTicket {
		if err := f.checkTickets(); err != nil {
			return nil, err
		}
	}
	if f.KeyFile != "" {
		opts = append(opts, Option("identity", mosaik.WithKeyFile(f.KeyFile)))
	}
	for _, file := range f.tickets {
		opts = append(opts, Option("ticket", mosaik.WithTicketFile(file)))
	}
	return opts, nil
}

// checkTickets returns an error unless every ticket file contains a token for the identity.
func (f *Identity) checkTickets() error {
	if f.KeyFile == "" {
		return errors.New(`--ticket requires --identity, because a ticket is bound to a node id; create an identity with "mosaik ticket id node.key"`)
	}
	if _, err := os.Stat(f.KeyFile); err != nil { // a new identity cannot have a ticket
		return fmt.Errorf("--identity: %w", err)
	}
	self, err := LoadOrCreateIdentity(f.KeyFile)
	if err != nil {
		return fmt.Errorf("--identity: %w", err)
	}
	for _, file := range f.tickets {
		text, err := input.ReadFile(file, MaxTokenBytes)
		if err != nil {
			return fmt.Errorf("--ticket: %w", err)
		}
		var token jwt.Token
		if _, token, err = ParseTicket(text); err == nil {
			err = token.UsableBy(self)
		}
		if err != nil {
			return fmt.Errorf("--ticket: %s: %w", file, err)
		}
	}
	return nil
}

// LoadOrCreateIdentity returns the node id for the key file at path. It creates the file if it does not exist.
func LoadOrCreateIdentity(path string) (id.PeerID, error) {
	var c node.Config
	if err := mosaik.WithKeyFile(path)(&c); err != nil {
		return id.PeerID{}, errors.Unwrap(err) // strip the option's name
	}
	return id.PeerIDOf(c.Key), nil
}

// MaxTokenBytes limits the size of a token or key that is read from a file or from standard input.
const MaxTokenBytes = 1 << 20

// ParseTicket parses the text of a ticket, and returns it with its unverified claims.
func ParseTicket(text []byte) (t tickets.Ticket, token jwt.Token, err error) {
	if t, err = jwt.ParseTicket(text); err == nil {
		token, err = jwt.Read(t)
	}
	return t, token, err
}
