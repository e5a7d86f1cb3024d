package poison

import (
	"slices"
	"testing"
)

func TestFill(t *testing.T) {
	b := make([]byte, 1000)
	Fill(nil)
	Fill(b[:0])
	if slices.Contains(b, 0) == isEnabled {
		t.Errorf("enabled is %t, and the buffer is %x", isEnabled, b)
	}
}
