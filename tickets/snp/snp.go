// Package snp implements attestation with AMD SEV-SNP for package [github.com/mosaik-go/mosaik/tickets/attest]. It
// supports Milan, Genoa and Turin processors.
//
// Attestation is experimental: it has never run on real hardware.
//
//	verifier, err := snp.NewVerifier(snp.Collateral("amd"), snp.MinTCB("Genoa", snp.TCB{Bootloader: 10, SNP: 23, Microcode: 84}))
//	proven, err := attest.Require(verifier, attest.Profiles("profiles"), attest.Publisher(key))
//
// A processor signs reports with its VCEK, a key that is derived from the chip and its firmware versions, the [TCB].
// AMD certifies the VCEK with an intermediate key, the ASK, and certifies the ASK with a root key, the ARK.
// Verification needs no special hardware and no network access: the ASKs and ARKs are built in, and AMD's revocation
// lists are read from files.
//
// Profiles use these register names:
//
//	measurement    the guest's firmware and the initial state of its processors;
//	               includes kernel, command line and initrd only if QEMU runs with kernel-hashes=on
//	policy         what the guest permits the host, such as SMT: 8 bytes, little-endian
//	host_data, family_id, image_id, id_key_digest, author_key_digest
//	               chosen by the owner of the host
package snp
