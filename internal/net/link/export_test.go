package link

// BufferCap returns the capacity of the reader's buffer.
func (r *Reader) BufferCap() int { return cap(r.buf) }

// BufferCap returns the capacity of the buffer for pending frames.
func (w *Writer) BufferCap() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return cap(w.buf)
}

// Done is closed when the writer's goroutine has exited.
func (w *Writer) Done() <-chan struct{} { return w.done }

// CodeNames returns every code that has a name.
func CodeNames() map[Code]string { return codeNames }
