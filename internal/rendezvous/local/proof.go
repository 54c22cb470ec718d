package local

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"regexp"
)

// proofPrefix begins the names of proofs. It is one of temporary files, so List removes what a crashed process left.
const proofPrefix = tempPrefix + "proof-"

var proofName = regexp.MustCompile(`^[A-Z2-7]{26}$`)

// Prove makes a file by which [Registry.Proven] of another node on this host knows that this process is of the same user:
// only that user can write to the directory. It returns the proof, and a function that removes the file. Registries of
// several directories can share a proof: pass what the first returned. An empty one makes a new one.
func (r *Registry) Prove(proof string) (string, func(), error) {
	if proof == "" {
		proof = rand.Text()
	}
	path := filepath.Join(r.dir, proofPrefix+proof)
	err := inSpiteOfRemoval(func() error {
		err := r.ready()
		if err == nil {
			err = os.WriteFile(path, nil, 0o600)
		}
		return err
	})
	return proof, func() { os.Remove(path) }, err
}

// Proven reports whether a process of this user on this host made the proof, and removes it: it counts once.
func (r *Registry) Proven(proof string) bool {
	if !proofName.MatchString(proof) || private(r.dir) != nil {
		return false
	}
	path := filepath.Join(r.dir, proofPrefix+proof)
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || !owned(info) {
		return false
	}
	return os.Remove(path) == nil
}
