// Package snp proves and verifies which program runs in a virtual machine with AMD SEV-SNP, for tickets of package
// tickets/attest. It knows the processors Milan, Genoa and Turin.
//
// Attestation is experimental: it has never run on real hardware.
//
//	verifier, err := snp.NewVerifier(snp.Collateral("amd"), snp.MinTCB("Genoa", snp.TCB{Bootloader: 10, SNP: 23, Microcode: 84}))
//	proven, err := attest.Require(verifier, attest.Profiles("profiles"), attest.Publisher(key))
//
// A processor signs reports with its VCEK, a key that depends on the processor and on the versions of its firmware, the
// [TCB]. AMD certifies the VCEK with an intermediate key, the ASK, and the ASK with a root key, the ARK. Verifying needs no
// special hardware and no network: the ASKs and ARKs are built in, and AMD's revocation lists are in files.
//
// The measurements have these names in profiles:
//
//	measurement    the firmware of the guest and the first state of its processors;
//	               kernel, command line and initrd only if QEMU runs with kernel-hashes=on
//	policy         what the guest permits the host, such as SMT: 8 bytes, the lowest first
//	host_data, family_id, image_id, id_key_digest, author_key_digest
//	               chosen by the owner of the machine
package snp
