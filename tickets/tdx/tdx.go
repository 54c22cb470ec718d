// Package tdx proves and verifies which program runs in a virtual machine with Intel TDX, for tickets of package
// tickets/attest.
//
// Attestation is experimental: it has never run on real hardware.
//
//	verifier, err := tdx.NewVerifier(tdx.Collateral("collateral.json"))
//	proven, err := attest.Require(verifier, attest.Profiles("profiles"), attest.Publisher(key))
//
// Verifying needs no special hardware and no network: what Intel publishes about its processors is in a file, the
// collateral, which is read again when it changes.
//
// The measurements have these names in profiles:
//
//	mrtd                                  the firmware of the guest
//	rtmr0                                 memory, processors and devices of the guest, ACPI tables
//	rtmr1                                 kernel
//	rtmr2                                 command line and initrd
//	rtmr3                                 free for programs
//	mrconfigid, mrowner, mrownerconfig    chosen by the owner of the machine
package tdx
