package local

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"regexp"
)

// proofPrefix is the name prefix of proof files. It starts with tempPrefix, so List removes proofs that a crashed
// process abandoned.
const proofPrefix = tempPrefix + "proof-"

var proofName = regexp.MustCompile(`^[A-Z2-7]{26}$`)

// Prove creates a file that shows another node on this host that this process belongs to the same user, because only
// that user can write to the directory. The other node checks it with [Registry.Proven]. Prove returns the proof and a
// function that removes the file.
//
// An empty argument generates a new proof. To use one proof in several directories, pass the result of the first call.
func (r *Registry) Prove(proof string) (string, func(), error) {
	if proof == "" {
		proof = rand.Text()
	}
	path := filepath.Join(r.dir, proofPrefix+proof)
	err := retryIfRemoved(func() error {
		err := r.ensureDirs()
		if err == nil {
			err = os.WriteFile(path, nil, 0o600)
		}
		return err
	})
	return proof, func() { os.Remove(path) }, err
}

// Proven reports whether a process of this user on this host created the proof. It removes the file, so each proof is
// valid only once.
func (r *Registry) Proven(proof string) bool {
	if !proofName.MatchString(proof) || checkPrivate(r.dir) != nil {
		return false
	}
	path := filepath.Join(r.dir, proofPrefix+proof)
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || !owned(info) {
		return false
	}
	return os.Remove(path) == nil
}
