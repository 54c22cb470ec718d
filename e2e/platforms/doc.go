// Package platforms tests programs that are built for another system: for Windows under Wine, and for ARMv7 under QEMU.
// The parts wine and arm of .ci/long run the tests inside .ci/emulate, which gives them a private network.
package platforms
