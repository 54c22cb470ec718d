package transfer

import (
	"errors"
	"fmt"
	"io"
)

// restore starts the goroutines that pass the chunks sent on feed to the state machine, and to the store if it is
// durable. restored receives the result once.
func (f *fetch) restore() (feed chan []byte, restored chan error) {
	feed, restored = make(chan []byte, 1), make(chan error, 1)
	r, w := io.Pipe()
	read := make(chan error, 1)
	f.wg.Go(func() {
		var err error
		if p := f.driver.Guard(func() { f.state, err = f.machine.Prepare(r, f.set) }); p != nil {
			err = p
		}
		if err != nil {
			err = fmt.Errorf("the state machine's Restore: %w", err)
			r.CloseWithError(err)
		} else {
			io.Copy(io.Discard, r) // the state machine may stop before the end of the stream
		}
		read <- err
	})
	f.wg.Go(func() {
		err := f.pump(feed, w)
		w.CloseWithError(err)
		f.driver.Restoring(f.chunksWritten) // until the state machine has read the last chunk
		failed := <-read
		f.driver.Restoring(0)
		switch {
		case f.staged && err == nil:
			err = f.openStaged()
		case !f.staged && failed != nil:
			err = failed
		}
		restored <- err
		for range feed { // unblock the sender until it receives from restored
		}
	})
	return feed, restored
}

// pump passes chunks to the state machine, and to the store if it is durable, until feed is closed.
func (f *fetch) pump(feed <-chan []byte, w *io.PipeWriter) error {
	if !f.store.Lasting() {
		for chunk := range feed {
			if err := f.makeRoom(0); err != nil {
				return err
			}
			if err := f.writeChunk(w, chunk); err != nil {
				return err
			}
			f.buffers.Put(&chunk)
		}
		return f.checkComplete()
	}
	if err := f.deferred.throttle(f.ctx, maxDeferredCalls); err != nil {
		return err
	}
	out, err := f.store.Create(f.name)
	if err != nil {
		return err
	}
	defer out.Abort()
	for chunk := range feed {
		if !f.staged && !f.fits(0) {
			f.staged = true
			w.CloseWithError(errStaged)
		}
		if _, err := out.Write(chunk); err != nil {
			return err
		}
		if err := f.writeChunk(w, chunk); err != nil {
			return err
		}
		f.buffers.Put(&chunk)
	}
	if err := f.checkComplete(); err != nil {
		return err
	}
	return out.Commit(f.raw)
}

// writeChunk passes a chunk to the state machine, unless the snapshot is staged.
func (f *fetch) writeChunk(w io.Writer, chunk []byte) error {
	if f.staged {
		return nil
	}
	f.limits.budget.Add(len(chunk))
	f.chunksWritten++
	f.driver.Restoring(f.chunksWritten)
	defer f.driver.Restoring(0)
	_, err := w.Write(chunk)
	return err
}

// checkComplete returns an error if feed was closed before all chunks were sent.
func (f *fetch) checkComplete() error {
	if !f.complete {
		return errors.New("groups: the snapshot fetch was canceled")
	}
	return nil
}
