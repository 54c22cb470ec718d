//go:build !unix

package main

import (
	"context"
	"errors"
)

func interleaved(context.Context, [2]suite, result, int) ([2]string, error) {
	return [2]string{}, errors.New("-cpu needs a Unix system, because it suspends processes with SIGSTOP")
}
