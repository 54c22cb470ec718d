package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// identityFlags give a command's node a fixed identity and the tickets that were issued for it.
type identityFlags struct {
	identity string
	tickets  []string

	// allowMissingTicket lets the node start before the ticket files contain a ticket for it. Only "mosaik node" sets
	// it. The other commands fail immediately, because they would otherwise time out.
	allowMissingTicket bool
}

func (f *identityFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.identity, "identity", "", "`file` with the node's private key (see \"mosaik ticket id\"); only one process may use it at a time")
	cmd.Flags().StringArrayVar(&f.tickets, "ticket", nil, "`file` with a ticket for the node's id; may be repeated")
}

func (f *identityFlags) options() (opts []mosaik.Option, err error) {
	if len(f.tickets) > 0 && !f.allowMissingTicket {
		if err := f.checkTickets(); err != nil {
			return nil, err
		}
	}
	if f.identity != "" {
		opts = append(opts, flagOption("identity", mosaik.WithKeyFile(f.identity)))
	}
	for _, file := range f.tickets {
		opts = append(opts, flagOption("ticket", mosaik.WithTicketFile(file)))
	}
	return opts, nil
}

// checkTickets returns an error unless every ticket file contains a token for the identity.
func (f *identityFlags) checkTickets() error {
	if f.identity == "" {
		return errors.New(`--ticket requires --identity, because a ticket is bound to a node id; create an identity with "mosaik ticket id FILE"`)
	}
	if _, err := os.Stat(f.identity); err != nil { // a new identity cannot have a ticket
		return fmt.Errorf("--identity: %w", err)
	}
	self, err := loadOrCreateIdentity(f.identity)
	if err != nil {
		return fmt.Errorf("--identity: %w", err)
	}
	for _, file := range f.tickets {
		text, err := input.ReadFile(file, maxTokenBytes)
		if err != nil {
			return fmt.Errorf("--ticket: %w", err)
		}
		var token jwt.Token
		if _, token, err = parseTicket(text); err == nil {
			err = token.UsableBy(self)
		}
		if err != nil {
			return fmt.Errorf("--ticket: %s: %w", file, err)
		}
	}
	return nil
}

// loadOrCreateIdentity returns the node id for the key file at path. It creates the file if it does not exist.
func loadOrCreateIdentity(path string) (id.PeerID, error) {
	var c node.Config
	if err := mosaik.WithKeyFile(path)(&c); err != nil {
		return id.PeerID{}, errors.Unwrap(err) // strip the option's name
	}
	return id.PeerIDOf(c.Key), nil
}

func ticketIDCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "id FILE",
		Short: "Print the node id for the private key in FILE, creating the key if needed",
		Long: `Prints the id of the node whose private key is in FILE, so that a ticket can be issued before the
node starts. It creates FILE if it does not exist. Pass FILE to --identity or mosaik.WithKeyFile.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			self, err := loadOrCreateIdentity(args[0])
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), self)
			return err
		},
	}
}
