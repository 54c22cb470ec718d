//go:build unix

package clients

import "testing"

// The Python client works with Django. The functions in testdata/django_site.py describe the cases.
func TestDjango(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, "")
	program := pythonWith(t, "django==6.1.4")
	for _, name := range []string{"connections", "logging_handler", "stopped_tail", "encoder"} {
		t.Run(name, func(t *testing.T) {
			s.scriptWith(t, program, "django_site", name).Finish()
		})
	}
}
