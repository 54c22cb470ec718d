package engine

import "context"

// BindStep implements clientopt.Attempt.
func (a *Attempt) BindStep(ctx context.Context, name string) (_ context.Context, key string, err error) {
	s := &step{attempt: a, name: name}
	id, err := s.writeID(ctx)
	if err != nil {
		return nil, "", err
	}
	key, err = s.StableText(ctx)
	return context.WithValue(ctx, WriteIDKey{}, id), key, err
}
