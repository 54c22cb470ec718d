package logread

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

// Locate resolves a position. It needs a quorum only if the result depends on items that the member may lack.
type Locate struct {
	Position Position
	Stale    bool

	// At has the offset, and the time of the previous item unless the offset is beyond the end.
	At Position
	// End is the offset of the next item. It is current only if it is not above At.
	End uint64
	// Estimated reports that items at or after the requested time were trimmed, so At is the start of the log.
	Estimated bool
	// Diverged reports that the item before the position is not the one that the position identifies.
	Diverged bool
}

// RequestFields encodes or decodes the request.
func (x *Locate) RequestFields(c *wirefmt.Coder) {
	x.Position.Fields(c)
	c.Bool(&x.Stale)
}

// ResponseFields encodes or decodes the response.
func (x *Locate) ResponseFields(c *wirefmt.Coder) {
	x.At.Fields(c)
	wirefmt.Uint(c, &x.End)
	c.Bool(&x.Estimated)
	c.Bool(&x.Diverged)
}

// Settled reports whether further items cannot change the result.
func (x *Locate) Settled() bool {
	return !x.Diverged && (x.At.Offset < x.End || x.Position.Kind == KindOffset && x.At.Offset == x.End)
}

// Resolve sets the response.
func (x *Locate) Resolve(v *View) (err error) {
	offset := v.Next()
	switch x.End, x.Estimated = v.Next(), false; x.Position.Kind {
	case KindOldest:
		offset, err = v.Oldest(v.Read, v.Now)
	case KindOffset:
		offset = x.Position.Offset
	case KindTime:
		offset, x.Estimated = 1, v.Dropped(x.Position.Time)
		if !x.Estimated {
			offset, err = v.Search(v.Read, x.Position.Time)
		}
	}
	x.At = AtOffset(offset)
	if x.Position.Kind == KindOffset && x.Position.Time != 0 {
		x.At = x.Position
		x.Diverged, err = v.diverges(x.At)
	} else if err == nil && offset <= x.End {
		x.At.Time, err = v.TimeBefore(v.Read, offset)
	}
	return err
}
