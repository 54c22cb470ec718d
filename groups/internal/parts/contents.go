package parts

// SetOf returns the set of a *groups.Parts. Package groups assigns it, and package machinetest calls it.
var SetOf func(public any) *Set

// Contents returns the data of each part without copying it. The table must not have been started.
func (s *Set) Contents() map[uint64][]byte {
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	contents := make(map[uint64][]byte, len(s.parts))
	for key, p := range s.parts {
		contents[key] = p.data
	}
	return contents
}
