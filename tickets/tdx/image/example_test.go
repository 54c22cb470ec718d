package image_test

import (
	"fmt"
	"log"
	"maps"
	"os"
	"slices"

	"github.com/mosaik-go/mosaik/tickets/tdx/image"
)

func ExampleMeasure() {
	firmware, err := os.ReadFile("testdata/firmware.fd")
	if err != nil {
		log.Fatal(err)
	}
	kernel, err := os.ReadFile("testdata/kernel")
	if err != nil {
		log.Fatal(err)
	}
	profile, err := image.Measure("orders 1.4.2", image.Files{
		Firmware:    firmware,
		Kernel:      kernel,
		Initrd:      []byte("an initrd with the program"),
		CommandLine: "console=ttyS0",
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(profile.Kind, slices.Sorted(maps.Keys(profile.Registers)))
	// Output: tdx [mrtd rtmr1 rtmr2]
}
