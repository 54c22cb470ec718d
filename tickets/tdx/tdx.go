// Package tdx implements attestation with Intel TDX for package [github.com/mosaik-go/mosaik/tickets/attest].
//
// Attestation is experimental: it has never run on real hardware.
//
//	verifier, err := tdx.NewVerifier(tdx.Collateral("collateral.json"))
//	proven, err := attest.Require(verifier, attest.Profiles("profiles"), attest.Publisher(key))
//
// Verification needs no special hardware and no network access. The verifier reads Intel's published data, the
// collateral, from a file, and reloads it when it changes.
//
// Profiles use these register names:
//
//	mrtd                                  the guest's firmware
//	rtmr0                                 the guest's memory, processors, devices and ACPI tables
//	rtmr1                                 kernel
//	rtmr2                                 command line and initrd
//	rtmr3                                 available to programs
//	mrconfigid, mrowner, mrownerconfig    chosen by the owner of the host
package tdx
