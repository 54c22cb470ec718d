package input

import "testing"

func TestSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "0.0": 0, "0GB": 0, "1": 1, "100.0": 100, "0.5G": 5e8, ".5Gi": 512 << 20, "0.1KiB": 102, "'2 mb'\r": 2e6,
		"1,500,000": 15e5, "15,00,000": 15e5, "1,500MB": 15e8, "1,500.5 kB": 1_500_500, "429496729.6": 429496729,
	} {
		if got, err := Size(text); got != want || err != nil {
			t.Errorf("%q: got %d, %v, want %d", text, got, err, want)
		}
	}
	for _, text := range []string{
		"1,5GB", "1,50GB", "1,5000GB", "0,500GB", ",5GB", "1.500,5MB", "1,500,5", "0.5", ".8 B", "1.5", "500.000", "0.0001kB", "", "-1", "9EiB",
	} {
		if got, err := Size(text); err == nil {
			t.Errorf("%q was read as %d bytes", text, got)
		}
	}
}
