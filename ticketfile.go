package mosaik

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/clockskew"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

const ticketFileInterval = time.Second // between reads of the ticket files

// WithTicketFile adds the JSON Web Token in a file to the node's tickets; see package tickets/jwt. The node rereads the
// file every second. When the token changes, the node presents both tokens until the older token expires or the file
// changes again, so that peers without the latest keys can still accept the node. If a validator on this node accepts only
// the older token, the node reports that, and keeps the older token through further changes.
//
// If the file is missing or has no currently valid token for this node, the node keeps its tickets and reports the
// problem in its log and in Status().Notes. It also reports there when only a fifth of the ticket's lifetime remains,
// counted from its issue time. The option can be repeated for several files.
func WithTicketFile(path string) Option {
	return func(c *node.Config) error {
		if input.Setting(path) == "" {
			return fmt.Errorf("WithTicketFile: the path is empty")
		}
		c.TicketFiles = append(c.TicketFiles, path)
		return nil
	}
}

// ticketFiles is the service that keeps the node's tickets in sync with their files.
type ticketFiles struct {
	node  *node.Node
	files []*ticketFile // owned by the watch goroutine, except for the fields that mu guards
	stop  context.CancelFunc
	done  chan struct{}

	mu sync.Mutex // guards the note and the credential of each file
}

type ticketFile struct {
	source     fileutil.Reloader[tickets.Ticket]
	latest     heldTicket        // the ticket that was last loaded from the file
	former     heldTicket        // the ticket before latest
	suspect    bool              // latest is unchecked, or a validator on this node accepts only former
	rejecter   tickets.Validator // that validator; nil if there is none
	rejection  error             // its first error for latest
	note       string            // the current problem; empty if there is none
	credential node.Credential   // describes the ticket on which the node relies
}

// heldTicket is a ticket that the node presents. The zero value means no ticket.
type heldTicket struct {
	tickets.Ticket
	id      id.ID
	renewAt time.Time // when the status starts asking for a new ticket; zero means never
	expires time.Time // zero means never
}

func startTicketFiles(n *node.Node) (*ticketFiles, error) {
	ctx, stop := context.WithCancel(context.Background())
	f := &ticketFiles{node: n, stop: stop, done: make(chan struct{})}
	for _, path := range n.TicketFiles {
		f.files = append(f.files, &ticketFile{
			source: fileutil.Reloader[tickets.Ticket]{Path: path, Parse: fileutil.ParseSingle(jwt.ParseTicket), Quiet: true},
		})
	}
	f.refreshAll(ctx)
	go f.watch(ctx)
	return f, nil
}

func (f *ticketFiles) watch(ctx context.Context) {
	defer close(f.done)
	ticker := time.NewTicker(ticketFileInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			f.refreshAll(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// refreshAll reloads all files and logs each new problem.
func (f *ticketFiles) refreshAll(ctx context.Context) {
	for _, file := range f.files {
		note := ""
		if err := f.refresh(ctx, file); err != nil {
			note = fmt.Sprintf("ticket file %s: %v", file.source.Path, err)
		}
		f.mu.Lock()
		changed := note != "" && note != file.note
		file.note = note
		file.credential = file.describe()
		f.mu.Unlock()
		if changed {
			f.node.Logger.Warn("no new ticket for this node", "file", file.source.Path, "reason", note)
		}
	}
}

// refresh reloads a file and adds its ticket to the node if it has changed. It returns the file's current problem.
func (f *ticketFiles) refresh(ctx context.Context, file *ticketFile) error {
	now := time.Now()
	t, err := file.source.Load(now)
	if cause, ok := errors.AsType[*os.PathError](err); ok { // the path is in the note
		return fmt.Errorf("%w; it is for a ticket of node %s", cause.Err, f.node.ID())
	} else if err != nil {
		err = errors.Unwrap(err) // remove the path
	} else if t.ID() != file.latest.id {
		err = f.replace(file, t)
	}
	err = cmp.Or(err, f.checkRenewal(ctx, file))
	if !file.suspect && expired(file.former.expires, now) {
		if err := f.setFormer(file, heldTicket{}); err != nil {
			return err
		}
	}
	switch expiry := file.latest.expires.Format(time.RFC3339); {
	case err != nil:
		return err
	case expired(file.latest.expires, now):
		return fmt.Errorf("the ticket expired at %s: write a new ticket to the file", expiry)
	case expired(file.latest.renewAt, now):
		return fmt.Errorf("the ticket expires at %s: write a new ticket to the file", expiry)
	}
	return nil
}

// checkRenewal returns an error while a validator on this node that has accepted the former ticket rejects the latest ticket.
func (f *ticketFiles) checkRenewal(ctx context.Context, file *ticketFile) error {
	if !file.suspect {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, ticketFileInterval)
	defer cancel()
	var err error
	if file.rejecter != nil || file.former.valid(time.Now()) {
		file.rejecter, err = f.node.RenewalRejecter(ctx, file.rejecter, file.former.Ticket, file.latest.Ticket)
	}
	if err == nil {
		file.suspect = false
		return nil
	}
	file.rejection = cmp.Or(file.rejection, err) // The text of err may change every second.
	return fmt.Errorf("this node rejects the new ticket: %w", file.rejection)
}

// replace adds a new ticket to the node. The latest ticket becomes the former ticket, and the previous former ticket is
// removed. If the latest ticket was rejected or partly written, it is removed instead.
func (f *ticketFiles) replace(file *ticketFile, t tickets.Ticket) error {
	token, err := jwt.Read(t)
	if err == nil {
		err = token.UsableBy(f.node.ID())
	}
	if err != nil {
		return err
	}
	if now := time.Now(); file.latest.valid(now) { // a valid ticket is replaced only by another valid ticket
		switch {
		case expired(token.Expires, now):
			return fmt.Errorf("the token in it expired at %s", token.Expires.Format(time.RFC3339))
		case bytes.HasPrefix(file.latest.Data, t.Data):
			return errors.New("the token in it is truncated")
		case now.Add(clockskew.NotBefore(token.NotBefore, token.IssuedAt)).Before(token.NotBefore):
			return fmt.Errorf("the token in it is not valid before %s", token.NotBefore.Format(time.RFC3339))
		}
	}
	if err := f.node.Disc.AddTicket(t); err != nil {
		return err
	}
	before := file.latest
	file.latest = heldTicket{Ticket: t, id: t.ID(), expires: token.Expires}
	if !token.Expires.IsZero() {
		file.latest.renewAt = token.Expires.Add(-max(0, node.RenewalPeriod(file.issued(token), token.Expires)))
	}
	if file.suspect || before.Data != nil && bytes.HasPrefix(t.Data, before.Data) {
		before, file.former = file.former, before
	}
	file.suspect, file.rejection = true, nil
	return f.setFormer(file, before)
}

// describe returns the credential for the ticket on which the node relies.
func (file *ticketFile) describe() node.Credential {
	now, t := time.Now(), file.latest
	if file.suspect {
		t = file.former
	}
	c := node.Credential{Kind: "ticket", Name: file.source.Path, Expires: t.expires, Due: expired(t.renewAt, now)}
	switch expiry := c.Expires.Format(time.RFC3339); {
	case expired(c.Expires, now):
		c.Note = fmt.Sprintf("the ticket expired at %s; its file is %s", expiry, c.Name)
	case c.Due:
		c.Note = fmt.Sprintf("the ticket expires at %s; its file is %s", expiry, c.Name)
	}
	return c
}

// issued returns the start of a token's lifetime. For a token that does not state it, the file's modification time gives a
// result that survives a restart.
func (file *ticketFile) issued(token jwt.Token) time.Time {
	written := time.Now()
	if info, err := os.Stat(file.source.Path); err == nil && info.ModTime().Before(written) {
		written = info.ModTime()
	}
	return cmp.Or(token.IssuedAt, token.NotBefore, written)
}

// setFormer replaces the former ticket of a file. It removes the previous former ticket from the node unless a file
// still uses it.
func (f *ticketFiles) setFormer(file *ticketFile, t heldTicket) error {
	old := file.former.id
	file.former = t
	if old.IsZero() || slices.ContainsFunc(f.files, func(o *ticketFile) bool { return o.latest.id == old || o.former.id == old }) {
		return nil
	}
	return f.node.Disc.RemoveTicket(old)
}

// valid reports whether there is a ticket that has not expired.
func (t heldTicket) valid(now time.Time) bool { return !t.id.IsZero() && !expired(t.expires, now) }

// expired reports whether at has been reached. The zero time is never reached.
func expired(at, now time.Time) bool { return !at.IsZero() && !now.Before(at) }

// credentials returns the credential of each file, if it expires.
func (f *ticketFiles) credentials() (all []node.Credential) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, file := range f.files {
		if !file.credential.Expires.IsZero() {
			all = append(all, file.credential)
		}
	}
	return all
}

// Describe implements node.Service.
func (f *ticketFiles) Describe(s *status.Node) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, file := range f.files {
		if file.note != "" {
			reason.AddNote(s, status.CodeTicketFile, file.note)
		}
	}
}

// Close implements node.Service.
func (f *ticketFiles) Close(context.Context) error {
	f.Kill()
	return nil
}

// Kill implements node.Service.
func (f *ticketFiles) Kill() {
	f.stop()
	<-f.done
}
