package pebble

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A file system that frees hundreds of megabytes at once can block all syncs for as many milliseconds, especially if it is
// mounted with the discard option. The store therefore frees the space of entry files and large images in steps.
const (
	reclaimStepBytes = entryFileBytes
	reclaimInterval  = 50 * time.Millisecond // between two steps
	maxReclaimTime   = 5 * time.Second       // the interval is shortened so that space is free after this time
	maxReclaimTasks  = 64                    // further tasks run immediately
)

// reclaimTask frees disk space in steps of about reclaimStepBytes.
type reclaimTask struct {
	steps int
	// step is called with the number of steps that remain after it.
	step     func(remaining int)
	deadline time.Time
}

// imageUse counts the readers of an image file.
type imageUse struct {
	readers int
	// reclaim frees the file after the last reader has closed it. It has no steps unless the image was dropped.
	reclaim reclaimTask
}

// reclaimer frees disk space in the background. It is safe for concurrent use. Before start and after stop, it frees
// space immediately.
type reclaimer struct {
	// shrinkable is true if the files are on the host's file system, and may be changed.
	shrinkable bool
	stopping   chan struct{}
	wg         sync.WaitGroup

	mu    sync.Mutex // guards all following fields
	tasks chan reclaimTask
	// uses holds the open images by path.
	uses map[string]*imageUse
}

func (r *reclaimer) start() {
	tasks := make(chan reclaimTask, maxReclaimTasks)
	r.tasks, r.stopping = tasks, make(chan struct{})
	r.wg.Go(func() {
		for t := range tasks {
			for remaining := t.steps - 1; remaining >= 0; remaining-- {
				t.step(remaining)
				if len(tasks) > maxReclaimTasks/2 {
					continue
				}
				select {
				case <-time.After(min(reclaimInterval, time.Until(t.deadline)/time.Duration(remaining+1))):
				case <-r.stopping:
				}
			}
		}
	})
}

// stop finishes the queued tasks without delay, and waits for them.
func (r *reclaimer) stop() {
	r.mu.Lock()
	close(r.tasks)
	r.tasks = nil
	r.mu.Unlock()
	close(r.stopping)
	r.wg.Wait()
}

// add queues a task, or runs it if the queue is full.
func (r *reclaimer) add(t reclaimTask) {
	if t.steps == 0 {
		return
	}
	t.deadline = time.Now().Add(maxReclaimTime)
	r.mu.Lock()
	select {
	case r.tasks <- t:
		t.steps = 0
	default:
	}
	r.mu.Unlock()
	for remaining := t.steps - 1; remaining >= 0; remaining-- {
		t.step(remaining)
	}
}

// useImage keeps the contents of the image at path intact until release is called. Call it before opening the file.
func (r *reclaimer) useImage(path string) (release func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	use := r.uses[path]
	if use == nil {
		use = new(imageUse)
		if r.uses == nil {
			r.uses = make(map[string]*imageUse)
		}
		r.uses[path] = use
	}
	use.readers++
	return sync.OnceFunc(func() {
		var task reclaimTask
		r.mu.Lock()
		use.readers--
		if use.readers == 0 {
			task = use.reclaim
			if r.uses[path] == use {
				delete(r.uses, path)
			}
		}
		r.mu.Unlock()
		r.add(task)
	})
}

// removeImage removes the name of an image immediately, and frees its space once it has no readers.
func (r *reclaimer) removeImage(fs vfs.FS, path string) error {
	if !r.shrinkable {
		return fs.Remove(path)
	}
	task, err := unlinkForShrinking(fs, path)
	if err != nil {
		return err
	}
	r.mu.Lock()
	if use := r.uses[path]; use != nil {
		use.reclaim, task = task, reclaimTask{}
		delete(r.uses, path)
	}
	r.mu.Unlock()
	r.add(task)
	return nil
}
