package mosaik

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/fileutil"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/reason"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

const (
	ticketFileEvery = time.Second // how often ticket files are read again
	renewPart       = 5           // a ticket should be renewed in the last fifth of its time
)

// WithTicketFile puts the JSON Web Token in a file on the node as a ticket, see package tickets/jwt. The file is read
// again each second. When it has another token, the node has both until the earlier one expires or a third one comes:
// peers that do not have the latest keys yet can still accept it. While there is no file, or none with a token for this
// node that is valid now, the log and Status().Notes tell that, and the node keeps its tickets. They also ask for a new
// one when a fifth of the ticket's time is left. The option can be repeated for several files.
func WithTicketFile(path string) Option {
	return func(c *node.Config) error {
		if input.Setting(path) == "" {
			return fmt.Errorf("WithTicketFile: the path is empty")
		}
		c.TicketFiles = append(c.TicketFiles, path)
		return nil
	}
}

// ticketFiles keeps the tickets of files on a node.
type ticketFiles struct {
	node *node.Node
	all  []*ticketFile // used by watch only, but for their notes
	stop context.CancelFunc
	done chan struct{}

	mu sync.Mutex // guards the notes
}

type ticketFile struct {
	source fileutil.Reloader[tickets.Ticket]
	latest heldTicket // of the file
	former heldTicket // the one before
	renew  time.Time  // from when on the status asks for another one; zero: never
	note   string     // what is wrong, empty if nothing is
}

// heldTicket is a ticket on the node. The zero value is none.
type heldTicket struct {
	id      id.ID
	expires time.Time // zero: never
}

func startTicketFiles(n *node.Node) (*ticketFiles, error) {
	ctx, stop := context.WithCancel(context.Background())
	f := &ticketFiles{node: n, stop: stop, done: make(chan struct{})}
	for _, path := range n.TicketFiles {
		f.all = append(f.all, &ticketFile{
			source: fileutil.Reloader[tickets.Ticket]{Path: path, Parse: fileutil.ParseSingle(jwt.ParseTicket), Quiet: true},
		})
	}
	f.look()
	go f.watch(ctx)
	return f, nil
}

func (f *ticketFiles) watch(ctx context.Context) {
	defer close(f.done)
	again := time.NewTicker(ticketFileEvery)
	defer again.Stop()
	for {
		select {
		case <-again.C:
			f.look()
		case <-ctx.Done():
			return
		}
	}
}

// look reads all files, and says what is wrong with one when that has changed.
func (f *ticketFiles) look() {
	for _, file := range f.all {
		note := ""
		if err := f.refresh(file); err != nil {
			note = fmt.Sprintf("ticket file %s: %v", file.source.Path, err)
		}
		f.mu.Lock()
		news := note != "" && note != file.note
		file.note = note
		f.mu.Unlock()
		if news {
			f.node.Logger.Warn("no new ticket for this node", "file", file.source.Path, "reason", note)
		}
	}
}

// refresh puts the token of a file on the node if it is another one than before.
func (f *ticketFiles) refresh(file *ticketFile) error {
	now := time.Now()
	t, err := file.source.Load(now)
	if cause, ok := errors.AsType[*os.PathError](err); ok { // the path is in the note
		return fmt.Errorf("%w; it is for a ticket of node %s", cause.Err, f.node.ID())
	} else if err != nil {
		err = errors.Unwrap(err) // remove the path
	} else if t.ID() != file.latest.id {
		err = f.replace(file, t)
	}
	if expired(file.former.expires, now) {
		if err := f.setFormer(file, heldTicket{}); err != nil {
			return err
		}
	}
	switch end := file.latest.expires.Format(time.RFC3339); {
	case err != nil:
		return err
	case expired(file.latest.expires, now):
		return fmt.Errorf("the ticket expired at %s: put a new one into the file", end)
	case expired(file.renew, now):
		return fmt.Errorf("the ticket expires at %s: put a new one into the file", end)
	}
	return nil
}

// replace puts another token on the node, and takes the one before the latest off it.
func (f *ticketFiles) replace(file *ticketFile, t tickets.Ticket) error {
	token, err := jwt.Read(t)
	if err == nil {
		err = token.UsableBy(f.node.ID())
	}
	if err != nil {
		return err
	}
	if now := time.Now(); file.latest.valid(now) { // and stays until the new one is, too
		switch {
		case expired(token.Expires, now):
			return fmt.Errorf("the token in it expired at %s", token.Expires.Format(time.RFC3339))
		case now.Before(token.NotBefore):
			return fmt.Errorf("the token in it is not valid before %s", token.NotBefore.Format(time.RFC3339))
		}
	}
	if err := f.node.Disc.AddTicket(t); err != nil {
		return err
	}
	before := file.latest
	file.latest, file.renew = heldTicket{t.ID(), token.Expires}, time.Time{}
	if !token.Expires.IsZero() {
		file.renew = token.Expires.Add(-time.Until(token.Expires) / renewPart)
	}
	return f.setFormer(file, before)
}

// setFormer replaces the former ticket of a file, and takes it off the node unless a file still has it.
func (f *ticketFiles) setFormer(file *ticketFile, t heldTicket) error {
	old := file.former.id
	file.former = t
	if old.IsZero() || slices.ContainsFunc(f.all, func(o *ticketFile) bool { return o.latest.id == old || o.former.id == old }) {
		return nil
	}
	return f.node.Disc.RemoveTicket(old)
}

// valid reports whether there is a ticket that has not expired.
func (t heldTicket) valid(now time.Time) bool { return !t.id.IsZero() && !expired(t.expires, now) }

// expired reports whether a time has come; the zero value never does.
func expired(at, now time.Time) bool { return !at.IsZero() && !now.Before(at) }

// Describe implements node.Service.
func (f *ticketFiles) Describe(s *status.Node) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, file := range f.all {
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
