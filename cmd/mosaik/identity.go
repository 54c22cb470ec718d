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

// identityFlags give the node of a command a fixed id, and the tickets that were issued for that id.
type identityFlags struct {
	identity string
	tickets  []string

	// mayWait lets the node start before its files have a ticket for it. Other commands fail at once, because they would
	// only time out.
	mayWait bool
}

func (f *identityFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.identity, "identity", "", "`file` with the node's private key, see \"mosaik ticket id\"; for one process at a time")
	cmd.Flags().StringArrayVar(&f.tickets, "ticket", nil, "`file` with a ticket for the node's id; may be repeated")
}

func (f *identityFlags) options() (opts []mosaik.Option, err error) {
	if len(f.tickets) > 0 && !f.mayWait {
		if err := f.checkTickets(); err != nil {
			return nil, err
		}
	}
	if f.identity != "" {
		opts = append(opts, flagged("identity", mosaik.WithKeyFile(f.identity)))
	}
	for _, file := range f.tickets {
		opts = append(opts, flagged("ticket", mosaik.WithTicketFile(file)))
	}
	return opts, nil
}

// checkTickets returns an error unless each ticket file has a token for the identity.
func (f *identityFlags) checkTickets() error {
	if f.identity == "" {
		return errors.New(`--ticket needs --identity, because a ticket is bound to the id of one node: "mosaik ticket id FILE" creates an identity`)
	}
	if _, err := os.Stat(f.identity); err != nil { // a new identity cannot have a ticket
		return fmt.Errorf("--identity: %w", err)
	}
	self, err := identityOf(f.identity)
	if err != nil {
		return fmt.Errorf("--identity: %w", err)
	}
	for _, file := range f.tickets {
		text, err := input.ReadFile(file, maxTokenFile)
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

// identityOf returns the id of the node with this key file. It creates the file if it does not exist.
func identityOf(path string) (id.PeerID, error) {
	var c node.Config
	if err := mosaik.WithKeyFile(path)(&c); err != nil {
		return id.PeerID{}, errors.Unwrap(err) // without the name of the option
	}
	return id.PeerIDOf(c.Key), nil
}

func ticketIDCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "id FILE",
		Short: "Print the id of the node whose private key is in FILE; create FILE if needed",
		Long: `Prints the id of the node whose private key is in FILE, so that a ticket can be issued before the
node starts. FILE is created if it does not exist. Use it with --identity or mosaik.WithKeyFile.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			self, err := identityOf(args[0])
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), self)
			return err
		},
	}
}
