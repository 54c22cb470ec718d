package transfer

import (
	"io"

	"github.com/mosaik-go/mosaik/internal/base/stateform"
)

// SetPortable sets whether later views are written and hashed as v0.15 does it. That concerns only the states that package codec
// writes. SetPortable is safe for concurrent use.
func (s *Snapshots) SetPortable(portable bool) { s.portable.Store(portable) }

// InSavedForm returns a view that writes v in the form that all members can restore. Releasing the result releases v.
func (s *Snapshots) InSavedForm(v View) View {
	if s.portable.Load() {
		return s.inForm(v, stateform.Portable)
	}
	return s.inForm(v, stateform.Exact)
}

// comparedForm returns the form in which the members compare their states.
func (s *Snapshots) comparedForm() stateform.Form {
	if s.portable.Load() {
		return stateform.Portable
	}
	return stateform.Digest
}

func (s *Snapshots) inForm(v View, form stateform.Form) View {
	if pv, ok := v.(*PartView); ok { // PartsOf must still find the parts
		return &PartView{View: s.inForm(pv.View, form), Parts: pv.Parts, Index: pv.Index}
	}
	return formView{v, form, s}
}

// formView is a view whose form is fixed, so that it always writes the same bytes.
type formView struct {
	View
	form      stateform.Form
	snapshots *Snapshots
}

// WriteTo implements [View].
func (v formView) WriteTo(w io.Writer) (int64, error) {
	request := &stateform.Writer{Writer: w, Form: v.form}
	n, err := v.View.WriteTo(request)
	if request.MayDiffer {
		v.snapshots.mayDiffer.Store(true)
	}
	return n, err
}
