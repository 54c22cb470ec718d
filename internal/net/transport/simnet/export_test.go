package simnet

// Conns returns the number of connections with at least one open endpoint.
func (f *Fabric) Conns() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.conns)
}
